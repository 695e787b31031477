"""A replica with its metadata in files has got a blank disk. No --force makes it the source."""
from kit.host import until

from .case import case
from .owner import Owner, need, scribble_line
from .rejoined import on_plain_disks, without_room


def boot_with_a_blank_disk(o: Owner) -> None:
    o.machines.on("beta")
    o.must("cd /data && truncate -r one new && mv new one && sync -f /data", "beta")
    o.cluster.start_daemons("beta")
    until("its report", lambda: "Inconsistent" in o.do("crm volume status r0", "beta").text)


def need_no_blank_source(o: Owner, words: str) -> None:
    def is_refused() -> bool:
        said = o.do("crm volume promote r0 --force", "beta")
        need(said.code, "a blank disk is promoted")
        return words in said.text
    until("the refusal", is_refused)


@case("own", only="directory")
def blank_disk_with_metadata_in_files(o: Owner) -> None:
    """The only node with the data is away."""
    without_room(o)
    data = on_plain_disks(o)
    o.must("sync -f /data")
    o.lose("beta")
    o.machines.off("alpha")
    o.home = "gamma"
    boot_with_a_blank_disk(o)
    need_no_blank_source(o, "alpha is away with it")
    o.regain("alpha")
    o.need_copies("r0", data)


@case("own", only="directory")
def blank_disk_beside_older_data_in_files(o: Owner) -> None:
    """The only good replica has lost its disk. The other one is behind, and is all that is left."""
    without_room(o)
    data = on_plain_disks(o)
    o.must("sync -f /data")
    o.insist("crm volume promote r0", "beta")
    o.home = "gamma"
    o.lose("alpha")
    o.using("r0", scribble_line("r0"), "beta")
    o.machines.off("beta")
    o.regain("alpha")
    boot_with_a_blank_disk(o)
    need_no_blank_source(o, "run this command on alpha")
    o.insist("crm volume promote r0 --force")
    o.need_copies("r0", data)
