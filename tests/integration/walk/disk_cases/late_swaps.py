"""A deleted volume comes back. A plain disk is swapped after the commit, before its node has it."""
from kit import status as st
from kit.host import until, within

from .case import case
from .owner import Owner, need, need_data, scribble_line
from .rejoined import on_plain_disks


def delete(o: Owner) -> str:
    """Returns a file that has the volume."""
    file = o.export()
    o.insist("crm configure delete r0")
    o.rest()
    return file


def put_in(o: Owner, node: str, path: str) -> None:
    """Gives a disk the path of the replica, and has the node try again, as the refusal says."""
    o.must(f"mv {path} /data/one", node)
    for name in st.volumes(o.status()):
        o.do(f"timeout 5 crm volume replace {name} {node}")


def apply_while_busy(o: Owner, file: str, node: str) -> None:
    """The disk of a node is in use at the commit. /data/two has the same size."""
    o.must("truncate -r /data/one /data/two && sync -f /data", node)
    o.must("setsid -f flock /data/one sleep 20 >/dev/null 2>&1; sleep 0.5", node)
    said = o.apply(file).text
    need("committed" in said, f"the file is refused: {said}")


def apply_and_swap(o: Owner, file: str, node: str) -> None:
    apply_while_busy(o, file, node)
    o.must("ln /data/one /data/former", node)
    put_in(o, node, "/data/two")


def need_intact(o: Owner, node: str, data: str, why: str) -> None:
    need(not within(12, lambda: o.digest(node, "/data/one") != data), why)


@case("own", only="directory")
def blank_disk_for_the_source(o: Owner) -> None:
    """It does not overwrite the other disk. The volume starts when the right one is back."""
    data = on_plain_disks(o)
    apply_and_swap(o, delete(o), "alpha")
    need_intact(o, "beta", data, "a blank disk has become the source")
    until("the refusal", lambda: "has changed" in o.do("crm volume status r0").text)
    put_in(o, "alpha", "/data/former")
    o.need_copies("r0", data)


@case("own", only="directory")
def source_is_lost_after_the_commit(o: Owner) -> None:
    """The right disk does not come back. The volume goes on with the other one."""
    data = on_plain_disks(o)
    apply_and_swap(o, delete(o), "alpha")
    need_intact(o, "beta", data, "a blank disk has become the source")
    need(o.do("timeout 8 crm volume replace r0 alpha --force").code, "a blank source is taken")
    o.insist("crm volume promote r0 --force", "beta")
    o.insist("crm volume replace r0 alpha --force")
    o.need_copies("r0", data)


@case("own", only="directory")
def stranger_for_a_copy(o: Owner) -> None:
    """The disk that was found untouched may be overwritten. Another one may not."""
    data = on_plain_disks(o)
    file = delete(o)
    o.must("truncate -r /data/one /data/two && mkfs.ext4 -q /data/two", "beta")
    stranger = o.digest("beta", "/data/two")
    apply_and_swap(o, file, "beta")
    need_intact(o, "beta", stranger, "another disk is overwritten")
    o.insist("crm volume replace r0 beta --force")
    o.need_copies("r0", data)


@case("own", only="directory")
def blank_source_under_a_new_name(o: Owner) -> None:
    """The file has another name for the volume, whose data has no signature."""
    on_plain_disks(o)
    data = o.using("r0", scribble_line("r0"))
    o.need_copies("r0", data)
    apply_and_swap(o, delete(o).replace("r0", "r1"), "alpha")
    need_intact(o, "beta", data, "a blank disk has become the source")
    put_in(o, "alpha", "/data/former")
    o.need_copies("r1", data)
    need_data(o.read("r1"), data, "r1")


@case("own", only="directory")
def swap_after_a_force(o: Owner) -> None:
    """A --force for the busy source ends at a boot. The check of its disk holds again then."""
    data = on_plain_disks(o)
    apply_while_busy(o, delete(o), "alpha")
    o.do("timeout 5 crm volume replace r0 alpha --force; sync -f /data")
    o.machines.off("alpha")
    o.machines.on("alpha")
    o.must("ln /data/one /data/former && mv /data/two /data/one")
    o.cluster.start_daemons("alpha")
    until("alpha is online", lambda: st.online(o.status(), "alpha"))
    need_intact(o, "beta", data, "a blank disk has become the source")
    put_in(o, "alpha", "/data/former")
    o.insist("crm volume replace r0 alpha --force")
    o.need_copies("r0", data)
