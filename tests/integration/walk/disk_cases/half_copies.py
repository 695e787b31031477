"""The in-sync record names the target of a resync, and the source is lost half way."""
from kit import status as st
from kit.host import until

from .case import case
from .divergence import need_kept
from .own_writes import discard_stopped, split_in_use
from .owner import Owner, need, need_data
from .rejoined import join_again
from .uncompared import merge_stopped


def copy_after_a_merge(o: Owner) -> tuple[str, str, str]:
    """Returns the snapshot from before the resync, its data, and the newer data of beta."""
    newer = merge_stopped(o, "crm volume far r0 beta", "--take theirs:r0")
    o.must("crm snapshot delete r0@s")
    disk = o.replicas("r0")["alpha"]
    old = o.digest("alpha", disk)
    join_again(o, "gamma")
    o.must("crm configure property resync-rate=512KiB && crm resource start r0-disks")
    until("the start of the copy", lambda: o.digest("alpha", disk) != old)
    return min(st.snapshots(o.status())), old, newer


def cut_after_a_merge(o: Owner) -> tuple[str, str, str]:
    """The same, and then the source is lost."""
    found = copy_after_a_merge(o)
    o.lose("beta")
    return found


def need_warning_and_snapshot(o: Owner, key: str) -> None:
    said = o.must("crm volume promote r0 --force", o.home)
    need(f"roll back to {key}" in said, f"no word of the mixture: {said}")
    need(st.snapshots(o.status())[key].get("expires_ms") is None, "the last whole data expires")


@case("own")
def source_leaves_after_a_merge(o: Owner) -> None:
    """The record does not name the source. It stays until the target has its data."""
    newer = copy_after_a_merge(o)[2]
    for line in ("crm volume remove-replica r0 beta",
                 "crm volume replace r0 beta --with gamma:/data/r0"):
        said = o.do(line).text
        need("beta has a whole copy" in said and "beta" in o.replicas("r0"), f"`{line}`: {said}")
    o.must("crm configure property resync-rate=100MiB")
    o.need_copies("r0", newer)


@case("own")
def half_copy_is_promoted_after_a_merge(o: Owner) -> None:
    """The owner is told of the mixture, and the snapshot from before it stays."""
    need_warning_and_snapshot(o, cut_after_a_merge(o)[0])


@case("own")
def half_copy_is_rolled_back_after_a_merge(o: Owner) -> None:
    """The manual says so. When the source returns, its newer data is kept."""
    key, old, newer = cut_after_a_merge(o)
    o.must(f"crm snapshot rollback {key} --yes")
    until("the promotion", lambda: o.has_device("r0", "alpha"))
    need_data(o.digest("alpha", o.replicas("r0")["alpha"]), old, "the volume")
    o.must("crm configure property resync-rate=100MiB")
    o.regain("beta")
    o.need_copies("r0", old)
    need_kept(o, newer)


@case("own")
def half_copy_is_promoted_after_a_split_brain(o: Owner) -> None:
    """The side in use is discarded, and the winner dies during the copy."""
    o.filled("r0")
    o.must("crm configure property resync-rate=512KiB")
    winner, loser, data = split_in_use(o)
    o.home = loser
    disk = o.replicas("r0")[loser]
    discard_stopped(o, loser)
    until("the start of the copy", lambda: o.digest(loser, disk) != data["r0", loser])
    o.must("crm configure property no-quorum-policy=ignore", loser)
    o.machines.off(winner)
    o.insist(f"crm node fence {winner} --confirm", loser)
    o.insist(f"crm node attribute {loser} set x 1", loser)
    need_warning_and_snapshot(o, max(st.snapshots(o.status())))
