"""A volume is stopped at a merge, so its replicas have yet to compare their data."""
from kit.host import until

from .case import case
from .divergence import diverge, meet, merge, need_kept, serve, write
from .owner import Owner, need
from .rejoined import join_again


def merge_stopped(o: Owner, here: str, more: str = "") -> str:
    """Only beta writes, but a line on alpha takes it out of the record. Returns that data."""
    o.filled("r0")
    o.snapshot("r0")
    serve(o, "r0")
    o.must("crm resource stop r0-disks --wait")
    diverge(o)
    o.must("crm resource start r0-disks --wait", "beta")
    data = write(o, "r0", "beta")
    o.must("crm resource stop r0-disks --wait", "beta")
    o.must(here)
    meet(o)
    merge(o, more)
    return data


def need_refusals(o: Owner, *lines: str) -> None:
    for line in lines:
        said = o.do(line)
        need(said.code and "the others lack" in said.text, f"`{line}` is not refused: {said.text}")


LEAVE = ("crm volume replace r0 beta --with beta:@fast", "crm volume remove-replica r0 beta",
         "crm volume replace r0 beta --force", "crm volume far r0 beta",
         "crm snapshot rollback r0@s --yes")
RUN_ONCE = "crm resource start r0-disks --wait && crm resource stop r0-disks --wait"


@case("own")
def merged_replica_leaves_before_the_resync(o: Owner) -> None:
    """The volume is stopped at that merge, so the record names the older replica for a while."""
    data = merge_stopped(o, "crm volume far r0 beta", "--take theirs:r0")
    need_refusals(o, *LEAVE)
    o.must("crm resource start r0-disks")
    o.need_copies("r0", data)
    o.insist("crm volume far r0 beta")


@case("own")
def merged_replica_leaves_before_the_split_brain_shows(o: Owner) -> None:
    """Both sides have run the volume. Once the status says so, a side may leave."""
    data = merge_stopped(o, RUN_ONCE)
    need_refusals(o, *LEAVE)
    o.must("crm resource start r0-disks")
    o.insist("crm volume remove-replica r0 beta")
    need_kept(o, data)


@case("own")
def merged_replica_is_lost(o: Owner) -> None:
    """Its node goes before the replicas have met. The refusal names a way to go on."""
    merge_stopped(o, RUN_ONCE)
    join_again(o, "gamma")
    o.lose("beta")
    need_refusals(o, "crm volume replace r0 beta --force", "crm volume remove-replica r0 beta")
    o.must("crm resource start r0-disks")
    until("the promotion", lambda: o.has_device("r0", "alpha"))
    o.must("crm resource demote r0-disks --wait && crm volume promote r0 --force")
    o.must("crm volume remove-replica r0 beta")


@case("own")
def merged_replica_is_lost_after_the_resync(o: Owner) -> None:
    """It has met its peer, so it can be moved like any other."""
    data = merge_stopped(o, "crm volume far r0 beta", "--take theirs:r0")
    join_again(o, "gamma")
    o.must("crm resource start r0-disks")
    o.need_copies("r0", data)
    o.rest()
    o.lose("beta")
    said = o.do("crm volume move r0 beta gamma")
    need(not said.code, f"the move is refused: {said.text}")
    o.need_copies("r0", data)
