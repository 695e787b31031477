"""A node misses the removal of its replica, and starts it again. Its disk may have other data."""
import re
from functools import partial

from kit import status as st
from kit.cluster import device
from kit.host import until, within

from .case import case
from .former_nodes import reuse_disk
from .owner import Owner, need, need_data, scribble_line
from .rejoined import (
    REFUSED,
    join_with_data_plane,
    join_without_pool,
    on_plain_disks,
    remove,
    without_room,
)


def remove_while_off(o: Owner) -> str:
    """Beta loses its replica, and boots without its daemons. Returns a file from before."""
    on_plain_disks(o)
    # The node may learn of the removal as it reads the log. A signature would then need --force.
    o.need_copies("r0", o.using("r0", scribble_line("r0")))
    file = o.export()
    o.lose("beta")
    o.insist("crm volume remove-replica r0 beta")
    o.machines.on("beta")
    return file


def need_disk_kept(o: Owner) -> None:
    other = o.digest("beta", "/data/one")
    o.cluster.start_daemons("beta")
    until("beta is online", lambda: st.online(o.status(), "beta"))
    need(not within(8, lambda: o.digest("beta", "/data/one") != other), "the disk is overwritten")


def need_a_person(o: Owner, data: str) -> None:
    need_disk_kept(o)
    until("the refusal", lambda: REFUSED in o.do("crm volume status r0").text)
    o.insist("crm volume replace r0 beta --force")
    o.need_copies("r0", data)


@case("own", only="directory")
def missed_removal_and_a_file(o: Owner) -> None:
    """The disk has raw data, and an old file names it."""
    file = remove_while_off(o)
    reuse_disk(o)
    data = o.fill("r0")
    o.must("crm apply -", text=file)
    need_a_person(o, data)


@case("own", only="directory")
def missed_removal_and_a_command(o: Owner) -> None:
    """The disk has another file system, and is added without --force."""
    remove_while_off(o)
    o.must("mkfs.ext4 -qF -E nodiscard /data/one 8M && sync -f /data", "beta")
    data = o.fill("r0")
    o.do("timeout 5 crm volume add-replica r0 beta:/data/one")
    need_a_person(o, data)


@case("own", only="directory")
def missed_removal_of_an_unchanged_disk(o: Owner) -> None:
    """Nothing has touched the disk, so it needs no --force."""
    remove_while_off(o)
    data = o.fill("r0")
    o.do("timeout 5 crm volume add-replica r0 beta:/data/one")
    o.cluster.start_daemons("beta")
    o.need_copies("r0", data)


@case("own", only="directory")
def missed_removal_of_the_node(o: Owner) -> None:
    """The node was removed too. It joins after the file, with the files of its data plane."""
    on_plain_disks(o)
    file = o.export()
    o.lose("beta")
    remove(o, "beta")
    data = o.fill("r0")
    o.must("crm apply -", text=file)
    join_with_data_plane(o, "beta")
    reuse_disk(o)
    need_a_person(o, data)


@case("own", only="directory")
def missed_removal_and_deletion(o: Owner) -> None:
    """The volume was deleted afterwards, and the file brings it back."""
    file = remove_while_off(o)
    reuse_disk(o)
    o.insist("crm configure delete r0")
    o.rest()
    o.must("crm apply -", text=file)
    need_disk_kept(o)


def replace_while_off(o: Owner) -> str:
    """Beta is given another disk, and boots without its daemons. Returns a file from before."""
    on_plain_disks(o)
    file = o.export()
    o.must("truncate -r /data/one /data/two && sync -f /data", "beta")
    o.insist("crm volume promote r0")
    o.lose("beta")
    o.do("timeout 4 crm volume replace r0 beta --with beta:/data/two")
    need(o.replicas("r0")["beta"] == "/data/two", "the disk was not replaced")
    o.machines.on("beta")
    return file


@case("own", only="directory")
def missed_replacement(o: Owner) -> None:
    """The former disk has got other data. Its replica runs before the node has read the log."""
    replace_while_off(o)
    other = reuse_disk(o)
    data = o.using("r0", scribble_line("r0"))
    o.cluster.start_daemon("beta", "blockd")
    need(not within(8, lambda: o.digest("beta", "/data/one") != other), "the disk is overwritten")
    o.cluster.start_daemon("beta", "daemon")
    o.need_copies("r0", data)
    need(o.digest("beta", "/data/one") == other, "the disk is overwritten at the change")


@case("own", only="directory")
def missed_replacement_and_back(o: Owner) -> None:
    """The replacement was a mistake, and is taken back before the node returns."""
    replace_while_off(o)
    data = o.using("r0", scribble_line("r0"))
    o.do(f"crm job cancel {st.last_job(o.status())}")
    o.do("timeout 4 crm volume replace r0 beta --with beta:/data/one")
    need(o.replicas("r0")["beta"] == "/data/one", "the former disk is not named again")
    o.cluster.start_daemons("beta")
    o.need_copies("r0", data)


def rename_while_off(o: Owner) -> str:
    """A file gives the disk of beta another path while that is off. Returns the data."""
    data = on_plain_disks(o)
    o.must("ln -s one /data/by-id && sync -f /data", "beta")
    o.lose("beta")
    before, _, after = o.export().rpartition("/data/one")
    o.must("crm apply -", text=f"{before}/data/by-id{after}")
    need(o.replicas("r0")["beta"] == "/data/by-id", "the disk has no other path")
    return data


@case("own", only="directory")
def missed_new_path(o: Owner) -> None:
    """It leads to the same disk, which catches up without a person."""
    rename_while_off(o)
    data = o.fill("r0")
    o.regain("beta")
    o.need_copies("r0", data)


@case("own", only="directory")
def missed_new_path_to_a_used_disk(o: Owner) -> None:
    """At the boot, both paths lead to another disk, which has raw data."""
    rename_while_off(o)
    o.machines.on("beta")
    o.must("cd /data && mv one old && truncate -r old one", "beta")
    reuse_disk(o)
    need_disk_kept(o)


@case("own", only="directory")
def missed_new_path_of_the_last_disk(o: Owner) -> None:
    """The other replica is lost. This one has its metadata in files, and keeps that."""
    without_room(o)
    data = rename_while_off(o)
    o.machines.off("alpha")
    o.home = "beta"
    o.regain("beta")
    o.insist("crm volume promote r0 --force", "beta")
    need_data(o.digest("beta", device("r0")), data, "r0")


@case("own", only="directory")
def missed_replacement_long_ago(o: Owner) -> None:
    """The node was to get another disk. The history no longer has the one that the file names."""
    file = replace_while_off(o)
    reuse_disk(o)
    o.must(scribble_line("r0"))
    o.must("for i in $(seq 66); do crm configure property resync-rate=$((100+i))MiB || exit; done")
    o.apply(file)
    need_disk_kept(o)


def release_late(o: Owner) -> None:
    o.cluster.start_daemons("beta")
    until("the removal", lambda: "removed the volume" in o.cluster.log_of("beta", "daemon"))
    o.rest()


@case("own", only="directory")
def late_release_and_a_file(o: Owner) -> None:
    """The node learns of the removal when the disk has raw data. Then an old file names it."""
    file = remove_while_off(o)
    other = reuse_disk(o)
    o.fill("r0")
    release_late(o)
    o.apply(file)
    need(not within(8, lambda: o.digest("beta", "/data/one") != other), "the disk is overwritten")


@case("own", only="directory")
def late_release_and_undo(o: Owner) -> None:
    """The first disk of a deleted volume has another file system by then. It is not the source."""
    o.must("crm volume create r0 16M --replica beta:/data/one --replica alpha:/data/one --wait")
    data = o.fill("r0")
    o.need_copies("r0", data)
    o.rest()
    o.must("sync -f /data", "beta")
    o.lose("beta")
    o.insist("crm configure delete r0")
    deletion = o.status()["state"]["version"]
    o.machines.on("beta")
    o.must("mkfs.ext4 -qF -E nodiscard /data/one 8M && sync -f /data", "beta")
    other = o.digest("beta", "/data/one")
    release_late(o)
    o.do(f"crm undo {deletion}")
    need_data(o.read("r0"), data, "r0")
    need_data(o.digest("beta", "/data/one"), other, "the disk of beta")
    o.insist("crm volume replace r0 beta --force")
    o.need_copies("r0", data)


@case("own", only="directory")
def refused_disk_is_the_last(o: Owner) -> None:
    """A file has named it, and the other node dies. The refusal names commands that use it."""
    data = on_plain_disks(o)
    file = o.export()
    o.lose("beta")
    remove(o, "beta")
    o.must("crm apply -", text=file)
    join_without_pool(o, "beta")
    until("the refusal", lambda: REFUSED in o.do("crm volume status r0").text)
    o.home = "beta"
    o.lose("alpha")
    until("alpha counts as dead", lambda: not o.status()["nodes"]["alpha"]["alive"])
    said = o.do("crm volume replace r0 beta --force", "beta").text
    lines = re.findall(r"`(crm volume [^`]*)`", said)
    need(lines, f"no way out: {said}")
    for line in lines:
        within(15, partial(o.cluster.works, "beta", f"timeout 6 {line}"))
    need(o.has_device("r0", "beta"), "the commands do not lead to a device")
    need_data(o.digest("beta", device("r0")), data, "r0")
