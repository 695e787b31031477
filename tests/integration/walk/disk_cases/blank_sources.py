"""A replica has got new metadata. `promote --force` takes its disk unless that is blank."""
from kit.cluster import device
from kit.host import until

from .case import case
from .owner import Owner, need, need_data, scribble_line
from .rejoined import on_plain_disks, without_room
from .strangers import reinstall

BLANK_DISK = "cd /data && truncate -r one new && mv new one && sync -f /data"
LARGER_DISK = "cd /data && truncate -s 32M new && mv new one && sync -f /data"
LOST_METADATA = "rm /var/lib/crm/block/r0.meta"


def in_files(o: Owner) -> str:
    """Makes the volume, and returns its data. Gamma stays to be asked."""
    without_room(o)
    data = on_plain_disks(o)
    for node in ("alpha", "beta"):
        o.must("sync -f /data", node)
    o.home = "gamma"
    return data


def boot_after(o: Owner, mishap: str) -> None:
    o.machines.on("beta")
    o.must(mishap, "beta")
    o.cluster.start_daemons("beta")
    until("its report", lambda: "Inconsistent" in o.do("crm volume status r0", "beta").text)


def need_no_blank_source(o: Owner, words: str = "is blank, and would overwrite alpha") -> None:
    def is_refused() -> bool:
        said = o.do("crm volume promote r0 --force", "beta")
        need(said.code, "a blank disk is promoted")
        return words in said.text
    until("the refusal", is_refused)


def go_on_without_alpha(o: Owner) -> str:
    """Beta writes alone, and goes off. Alpha is back. Returns the newest data."""
    o.insist("crm volume promote r0", "beta")
    o.lose("alpha")
    data = o.using("r0", scribble_line("r0"), "beta")
    o.must("sync -f /data", "beta")
    o.machines.off("beta")
    o.regain("alpha")
    return data


@case("own", only="directory")
def blank_disk_with_metadata_in_files(o: Owner) -> None:
    """The only node with the data is away."""
    data = in_files(o)
    o.lose("beta")
    o.machines.off("alpha")
    boot_after(o, BLANK_DISK)
    need_no_blank_source(o)
    o.regain("alpha")
    o.need_copies("r0", data)


@case("own", only="directory")
def blank_disk_beside_older_data_in_files(o: Owner) -> None:
    """The only good replica has lost its disk. The other one is behind, and is all that is left."""
    data = in_files(o)
    go_on_without_alpha(o)
    boot_after(o, BLANK_DISK)
    need_no_blank_source(o)
    o.insist("crm volume promote r0 --force")
    o.need_copies("r0", data)


@case("own", only="directory")
def blank_disk_beside_a_stopped_replica(o: Owner) -> None:
    """The older replica is in standby. The new disk is larger, and has room for its metadata."""
    data = in_files(o)
    o.manage("r0", "beta")
    o.must("crm node standby alpha --wait")
    o.must(scribble_line("r0"), "beta")
    o.machines.off("beta")
    boot_after(o, LARGER_DISK)
    need_no_blank_source(o)
    need_data(o.digest("alpha", "/data/one"), data, "alpha")


@case("own", only="directory")
def blank_disk_beside_a_silent_replica(o: Owner) -> None:
    """The metadata is on the disks. The older replica is online, but its data plane is not."""
    data = on_plain_disks(o)
    o.must("sync -f /data")
    o.home = "gamma"
    go_on_without_alpha(o)
    o.machines.off("alpha")
    o.machines.on("alpha")
    o.cluster.start_daemon("alpha", "daemon")
    boot_after(o, BLANK_DISK)
    until("alpha is heard", lambda: o.cluster.status("beta")["nodes"]["alpha"]["alive"])
    need_no_blank_source(o, "alpha is away with it")
    o.cluster.start_daemon("alpha", "blockd")
    o.insist("crm volume promote r0 --force")
    o.need_copies("r0", data)


@case("own", only="directory")
def blank_disk_beside_a_missing_one(o: Owner) -> None:
    """Alpha is online, but its disk has not turned up at the boot."""
    data = in_files(o)
    o.lose("beta")
    o.machines.off("alpha")
    boot_after(o, BLANK_DISK)
    o.machines.on("alpha")
    o.must("mv /data/one /data/hidden && sync -f /data")
    o.cluster.start_daemons("alpha")
    until("its report", lambda: "No such file" in o.do("crm volume status r0", "beta").text)
    need_no_blank_source(o)
    o.must("mv /data/hidden /data/one")
    o.insist("crm volume replace r0 alpha")
    o.need_copies("r0", data)


@case("own", only="directory")
def blank_disk_in_a_new_cluster(o: Owner) -> None:
    """After a reinstallation, the export is applied while the node with the data is away."""
    data = on_plain_disks(o)
    o.must("sync -f /data")
    file = o.export()
    o.home = "gamma"
    reinstall(o.cluster)
    o.must(BLANK_DISK, "beta")
    o.lose("alpha")
    o.must("crm apply -", "beta", file)
    until("its report", lambda: "Inconsistent" in o.do("crm volume status r0", "beta").text)
    need_no_blank_source(o, "bring alpha back")
    o.regain("alpha")
    o.need_copies("r0", data)


@case("own", only="directory")
def blank_disk_beside_a_slow_pool(o: Owner) -> None:
    """The same, with the data in a pool. Its node dies after the export, and before its start."""
    data = on_plain_disks(o)
    o.must("crm volume replace r0 alpha --with alpha:@main --wait")
    o.need_copies("r0", data)
    o.must("rm /data/one && sync -f /data")
    file = o.export()
    o.home = "gamma"
    reinstall(o.cluster)
    o.rest()
    o.must(BLANK_DISK, "beta")
    o.must("fsfreeze -f /data")
    try:
        o.do("timeout 3 crm apply -", "beta", file)
        o.machines.cable("alpha", False)
    finally:
        o.must("fsfreeze -u /data")
    o.lose("alpha")
    o.machines.cable("alpha", True)
    until("its report", lambda: "Inconsistent" in o.do("crm volume status r0", "beta").text)
    need_no_blank_source(o, "bring alpha back")
    o.regain("alpha")
    o.need_copies("r0", data)


def choose_the_newest(o: Owner, mishap: str) -> None:
    """The only good replica has lost its metadata. The owner may choose it over an older one."""
    in_files(o)
    data = go_on_without_alpha(o)
    boot_after(o, mishap)
    o.rest()
    o.insist("crm volume promote r0 --force", "beta")
    o.need_copies("r0", data)


@case("own", only="directory")
def newest_disk_without_its_files(o: Owner) -> None:
    """Its new metadata is in files again."""
    choose_the_newest(o, LOST_METADATA)


@case("own", only="directory")
def newest_disk_has_grown_without_its_files(o: Owner) -> None:
    """Its new metadata is on the disk."""
    choose_the_newest(o, f"truncate -s 32M /data/one && {LOST_METADATA}")


@case("own", only="directory")
def last_disk_without_its_files(o: Owner) -> None:
    """Alpha is lost for good, and beta has only its disk."""
    data = in_files(o)
    o.lose("beta")
    o.machines.off("alpha")
    boot_after(o, LOST_METADATA)
    o.insist("crm volume promote r0 --force", "beta")
    need_data(o.digest("beta", device("r0")), data, "r0")


@case("own", only="directory")
def former_disk_is_the_last(o: Owner) -> None:
    """Alpha is lost before the new disk of beta is filled. The manual leads back to the old one."""
    data = in_files(o)
    o.must("truncate -r /data/one /data/two && sync -f /data", "beta")
    o.lose("beta")
    o.do("timeout 4 crm volume replace r0 beta --with beta:/data/two")
    o.machines.off("alpha")
    boot_after(o, "true")
    need_no_blank_source(o)
    o.do("crm volume replace r0 beta --with beta:/data/one", "beta")
    o.insist("crm volume replace r0 beta --force", "beta")
    o.insist("crm volume promote r0 --force", "beta")
    need_data(o.digest("beta", device("r0")), data, "r0")
