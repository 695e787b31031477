"""A data plane has no room for its own files. crmd has, so the cluster goes on."""
import time

from kit import status as st
from kit.cluster import device
from kit.host import until, within

from .case import case
from .owner import PAIR, Owner, need, need_data, scribble_line
from .returns import filled
from .swaps import FULL

NOTES = "/var/lib/crm/block"
DEFINITIONS = "/var/lib/crm/volumes"


def fill_up(o: Owner, node: str, place: str) -> None:
    o.must(f"cp -a {place} /tmp/state && mount -t tmpfs -o size=4M full {place}"
           f" && cp -a /tmp/state/. {place} && rm -r /tmp/state"
           f" && ! cat /dev/zero >{place}/filler", node)


def need_undo(o: Owner, data: str) -> None:
    until("the deletion", lambda: not st.open_jobs(o.status()))
    need(not o.do("crm undo --wait").code, "the volume cannot come back")
    o.need_copies("r0", data)


@case("own")
def delete_without_room(o: Owner) -> None:
    """No node can note what the disk of a deleted volume holds. The volume can come back."""
    data = o.filled("r0")
    o.manage("r0")
    for node in PAIR:
        fill_up(o, node, NOTES)
    o.do("timeout 6 crm delete r0-disks --force")
    for node in PAIR:
        o.must(f"rm {NOTES}/filler", node)
    need_undo(o, data)


@case("own")
def delete_with_broken_notes(o: Owner) -> None:
    """The same if the notes fail for another reason than room. The deletion waits."""
    data = o.filled("r0")
    o.manage("r0")
    for node in PAIR:
        o.must(f"mkdir {NOTES}/released.json", node)
    o.do("timeout 6 crm delete r0-disks --force")
    need(bool(st.open_jobs(o.status())), "the deletion has ended without its notes")
    for node in PAIR:
        o.must(f"rmdir {NOTES}/released.json", node)
    need_undo(o, data)


@case("own")
def undo_beside_old_metadata(o: Owner) -> None:
    """beta returns after a deletion, and cannot release its metadata in files. It is the older."""
    filled(o, FULL, "--option auto-promote=true")
    o.lose("beta")
    data = o.fill("r0")
    o.must("crm volume delete r0")
    o.machines.on("beta")
    fill_up(o, "beta", NOTES)
    o.cluster.start_daemons("beta")
    o.insist("crm undo")
    o.must(f"rm {NOTES}/filler", "beta")
    until("beta releases its disk", lambda: "signature of ext4" in str(o.status()))
    o.must("crm volume replace r0 beta --force")
    o.need_copies("r0", data)


@case("own")
def rollback_without_room(o: Owner) -> None:
    """A rollback waits for a node, so the owner starts the service. It never gets the old disk."""
    data = o.filled("r0")
    o.snapshot("r0")
    o.fill("r0")
    o.manage("r0")
    fill_up(o, "alpha", NOTES)
    o.do("timeout 6 crm snapshot rollback r0@s --yes")
    o.do("timeout 8 crm resource start r0-disks --wait")
    if o.has_device("r0", "alpha"):
        need_data(o.digest("alpha", device("r0")), data, "the volume after its rollback")
    o.must(f"rm {NOTES}/filler")
    o.insist("crm resource cleanup r0-disks")
    o.need_copies("r0", data)


@case("own")
def add_without_room(o: Owner) -> None:
    """The primary cannot store a new replica, is cut off and dies. No flushed write is lost."""
    o.filled("r0", "", ("alpha",))
    o.manage("r0")
    fill_up(o, "alpha", DEFINITIONS)
    o.do("crm volume add-replica r0 beta:@main")
    if not within(8, lambda: "beta" in st.in_sync(o.status(), "r0")):
        o.must(f"rm {DEFINITIONS}/filler")
        until("the new replica", lambda: "beta" in st.in_sync(o.status(), "r0"))
    # crmd repeats a refused definition every two seconds.
    time.sleep(4)
    o.insist("crm volume status r0 | grep 'beta .*UpToDate *Connected'")
    o.machines.cable("alpha", False)
    if o.do(f"timeout 6 {scribble_line('r0', 1)}").code:
        return
    data = o.digest("alpha", device("r0"))
    o.machines.off("alpha")
    if within(20, lambda: o.has_device("r0", "beta")):
        need_data(o.digest("beta", device("r0")), data, "beta, which was promoted,")


@case("own")
def promote_without_room(o: Owner) -> None:
    """A secondary cannot store a new replica. It does not write without it."""
    o.filled("r0", "", (*PAIR, "gamma"))
    o.insist("crm volume remove-replica r0 gamma")
    o.rest()
    fill_up(o, "beta", DEFINITIONS)
    o.insist("crm volume promote r0")
    o.do("crm volume add-replica r0 gamma:@main")
    until("the new replica", lambda: "gamma" in st.in_sync(o.status(), "r0"))
    o.insist("crm volume demote r0")
    if not o.do(f"crm volume promote r0 && timeout 6 {scribble_line('r0', 1)}", "beta").code:
        need("gamma" not in st.in_sync(o.status(), "r0"), "gamma is in sync, and lacks a write")
    o.must(f"rm {DEFINITIONS}/filler", "beta")
    o.need_copies("r0", o.fill("r0", "beta"), 3)
