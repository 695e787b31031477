"""A copy that was spare when somebody decided about it may be the last one when that is done."""
import time

from kit import exports
from kit import status as st
from kit.cluster import device
from kit.host import until, within
from kit.pools import POOLS

from .case import case
from .owner import Owner, need, need_data, scribble_line

# Such a volume is promoted while one of its nodes is away.
BY_USE = "--option auto-promote=true"
SLOW_COPIES = "crm configure property resync-rate=256KiB"


def lose_disk(o: Owner, name: str, node: str) -> None:
    """The node starts again, and its pool no longer has the disk of this volume."""
    path = o.replicas(name)[node]
    o.machines.off(node)
    o.machines.on(node)
    o.must(f"rm {path} && sync -f /data", node)
    o.cluster.start_daemons(node)
    until("the loss is noticed", lambda: st.disks(o.status(), node)[path].get("missing"))


def renamed(text: str, old: str, new: str) -> str:
    return text.replace(f"  {old}:", f"  {new}:").replace(f"by-name/{old}", f"by-name/{new}")


def stopped(o: Owner, name: str) -> str:
    data = o.filled(name)
    o.manage(name)
    o.must(f"crm resource stop {name}-disks --wait")
    return data


@case("own")
def resolve_then_write(o: Owner) -> None:
    """`resolve` without a split brain does not discard what the replica writes afterwards."""
    o.filled("r0", f"{BY_USE} --option auto-snapshot=false")
    o.home = "beta"
    # The fault shows in about one round of three.
    for _ in range(8):
        o.do("crm volume resolve r0 --discard beta", "beta")
        o.lose("alpha")
        data = o.fill("r0", "beta")
        o.rest()
        o.regain("alpha")
        until("alpha is in sync", lambda: "alpha" in st.in_sync(o.status(), "r0"))
        o.rest()
        need_data(o.read("r0", "beta"), data, "the volume")


@case("own")
def rename_in_file(o: Owner) -> None:
    """A file renames a volume. Deleting the new one, which never ran, leaves the old one's data."""
    data = o.filled("was")
    o.apply(renamed(o.export(), "was", "now"))
    o.rest()
    if o.do("crm volume promote now").code:
        o.do("crm volume delete --yes now")
    o.rest()
    need(o.holders(data), "`volume delete now` has removed the disks of `was`")


@case("own")
def rename_with_old_disk(o: Owner) -> None:
    """A deleted volume comes back under another name. Its old disk does not count as good."""
    o.create("r0", BY_USE)
    o.using("r0", scribble_line("r0"))
    saved = o.export()
    o.home = "beta"
    o.lose("alpha")
    data = o.using("r0", scribble_line("r0"), "beta")
    until("r0 is left out", lambda: o.apply(exports.without_volume(saved, "r0"), "beta").code == 0)
    o.regain("alpha")
    o.rest()
    o.apply(renamed(saved, "r0", "db"))
    o.rest()
    if o.replicas("db"):
        need_data(o.read("db"), data, "the volume")
    need(o.holders(data), "no disk has the newest data")


@case("own")
def rollback_beside_last_copy(o: Owner) -> None:
    """A kept disk has the only newest data in reach. A rollback does not make it spare."""
    o.filled("r0")
    o.snapshot("r0")
    data = o.fill("r0")
    o.must(f"{SLOW_COPIES} && crm volume replace r0 alpha --with alpha:@fast")
    o.lose("beta")
    o.do("crm snapshot rollback r0@s --yes")
    o.day()
    need(o.holders(data), "the data from before the rollback is left only on beta, which is dead")


@case("own")
def rollback_just_after_death(o: Owner) -> None:
    """The same, before the cluster has noticed that the node of the good replica is dead."""
    o.filled("r0")
    o.snapshot("r0")
    data = o.fill("r0")
    o.must(f"{SLOW_COPIES} && crm volume replace r0 alpha --with alpha:@fast")
    o.machines.off("beta")
    o.do("crm snapshot rollback r0@s --yes")
    until("beta is offline", lambda: not st.online(o.status(), "beta"))
    o.rest()
    o.day()
    need(o.holders(data), "the data from before the rollback is left only on beta, which is dead")


@case("own")
def force_beside_last_copy(o: Owner) -> None:
    """A kept disk has the only newest data in reach. `promote --force` does not make it spare."""
    o.filled("r0", BY_USE, o.cluster.nodes)
    o.lose("gamma")
    data = o.fill("r0")
    o.must(SLOW_COPIES)
    o.insist("crm volume replace r0 alpha --with alpha:@fast")
    o.machines.off("beta")
    o.regain("gamma")
    until("beta is offline", lambda: not st.online(o.status(), "beta"))
    o.rest()
    o.do("crm volume promote r0 --force", "gamma")
    o.rest()
    o.day()
    need(o.holders(data), "the cluster has removed the only disk in reach with the newest data")


@case("own")
def snapshot_joins_again(o: Owner) -> None:
    """A removed node joins again with what is now the last copy of a snapshot. That stays."""
    data = o.filled("r0")
    o.snapshot("r0", "monday")
    o.fill("r0")
    o.must("crm node evacuate beta && crm node standby beta --wait && crm cluster remove beta")
    o.machines.off("beta")
    o.must(f"rm {o.copies('r0@monday')['alpha']}")
    o.machines.install("beta", ["var"])
    until("beta joins", lambda: o.cluster.join("beta", "alpha"))
    o.cluster.start_daemons("beta")
    until("beta is online", lambda: st.online(o.status(), "beta"))
    o.must("crm pool create main directory:/data/main --node beta")
    o.rest()
    o.day()
    need(o.holders(data), "beta had the last copy of r0@monday, and has removed it")


@case("own")
def removed_replica_returns(o: Owner) -> None:
    """The replica of an absent node is removed, and the other disk is lost. The node keeps it."""
    data = o.filled("r0")
    o.lose("beta")
    o.must("crm volume remove-replica r0 beta")
    lose_disk(o, "r0", "alpha")
    o.regain("beta")
    o.rest()
    o.day()
    need(o.holders(data), "beta came back with the only copy, and has removed it")


@case("own")
def only_good_disk_is_gone(o: Owner) -> None:
    """The pool has lost the only good disk, and its node is alive. The older data can be used."""
    data = o.filled("r0", BY_USE)
    o.home = "gamma"
    o.lose("alpha")
    o.fill("r0", "beta")
    lose_disk(o, "r0", "beta")
    o.regain("alpha")
    o.rest()
    code, said = o.do("crm volume promote r0 --force")
    need(code == 0, f"the disk of beta is gone, and alpha is refused: {said[-200:]}")
    need_data(o.read("r0"), data, "the volume")


@case("own")
def source_dies_in_replace(o: Owner) -> None:
    """The source of a `replace` dies. The refusal of the new disk leads to the old one."""
    o.filled("r0")
    old = o.replicas("r0")["alpha"]
    o.must(f"{SLOW_COPIES} && crm volume replace r0 alpha --with alpha:@fast")
    o.lose("beta")
    said = o.do("crm volume promote r0 --force").text
    if "remove-replica r0 beta" in said and old not in said:
        code, said = o.do("crm volume remove-replica r0 beta")
        need(code == 0 or old in said, f"the remedy is refused, too: {said[-200:]}")


@case("own")
def remove_last_living_stopped(o: Owner) -> None:
    """`remove-replica` refuses the only good replica in reach, also of a stopped volume."""
    stopped(o, "r0")
    o.lose("beta")
    o.do("crm volume remove-replica r0 alpha")
    need("alpha" in o.replicas("r0"), "r0 has only its replica on beta, which is dead")


@case()
def force_both_stopped(o: Owner) -> None:
    """`replace --force` on each replica of a stopped volume leaves one of them up to date."""
    data = stopped(o, "twice")
    for node in ("alpha", "beta"):
        o.do(f"crm volume replace twice {node} --force")
    o.do("crm resource start twice-disks --wait --timeout 20s")
    need(within(10, lambda: o.good("twice", data)), "no replica is up to date")


@case("own")
def stop_in_move(o: Owner) -> None:
    """A volume is stopped while a replica moves, and the move is cancelled. Both copies count."""
    data = o.filled("r0")
    o.manage("r0")
    o.must(SLOW_COPIES)
    o.machines.spawn("alpha", "crm volume move r0 beta gamma")
    until("the copy",
          lambda: o.cluster.works("alpha", "crm volume status r0 | grep 'gamma.*Inconsistent'"))
    o.must("crm resource stop r0-disks --wait")
    # The job looks at the stopped replicas.
    time.sleep(3)
    for job in st.open_jobs(o.status()):
        o.must(f"crm job cancel {job['id']}")
    o.rest()
    good = sorted(o.good("r0", data))
    need(len(good) == 2, f"no node has failed, and only {good} counts as up to date")


@case("own")
def replace_primary(o: Owner) -> None:
    """`replace` with another node does not take the replica from under a mounted file system."""
    o.filled("used")
    o.manage("used")
    o.must("mkdir /mnt/used && mount /dev/crm/by-name/used /mnt/used")
    o.do("crm volume replace used alpha --with gamma:@main")
    o.rest()
    code, said = o.cluster.do("alpha", "date >/mnt/used/file && sync /mnt/used/file", 30)
    need(code == 0, f"the file system has failed: {said[-200:]}")
    o.must("umount /mnt/used")


def new_pool_disks(o: Owner, *nodes: str) -> None:
    """The nodes boot with a blank disk for their pools, and the owner makes the pools again."""
    o.machines.off(*nodes)
    for node in nodes:
        o.machines.new_disk(node, "data")
        o.cluster.boot(node)
    for node in nodes:
        for asked in (o.home, node):
            until(f"{node} is online", lambda: st.online(o.cluster.status(asked), node))
        for pool in POOLS:
            o.must(f"mkdir -p /data/{pool} && touch /data/{pool}/.crm-pool", node)


@case("own")
def pool_disk_is_replaced(o: Owner) -> None:
    """A pool gets a new disk, and the replica too. The status no longer misses the old one."""
    data = o.filled("r0")
    old = o.replicas("r0")["beta"]
    new_pool_disks(o, "beta")
    until("the loss is noticed", lambda: st.disks(o.status(), "beta")[old].get("missing"))
    # The node looks at its pool only from time to time.
    o.insist("crm volume replace r0 beta --with beta:@main", "beta")
    o.need_copies("r0", data)
    need(within(20, lambda: "missing" not in o.do("crm status").text), "a file is still missing")


@case("own")
def all_pool_disks_are_lost(o: Owner) -> None:
    """All nodes live, but no replica is left. The volume is deleted, and restored."""
    data = o.filled("r0")
    o.manage("r0")
    o.snapshot("r0")
    saved = o.export()
    o.must("crm volume send r0@s --to /lab/stream")
    o.home = "gamma"
    new_pool_disks(o, "alpha", "beta")
    o.must("crm delete r0-disks --force --wipe && crm snapshot delete r0@s")
    line = "crm apply - --stopped --wait"
    until("the pools are reported again", lambda: o.do(line, text=saved).code == 0)
    o.must("crm volume receive r0 --from /lab/stream && crm resource start r0-disks --wait")
    o.need_copies("r0", data)


@case("own")
def former_disk_is_ahead(o: Owner) -> None:
    """A removed node joins again with the last copy of what a rollback has left. That stays."""
    o.filled("r0")
    o.snapshot("r0")
    data = o.fill("r0")
    o.need_copies("r0", data)
    o.lose("beta")
    o.must("crm volume remove-replica r0 beta")
    o.do("crm node fence beta --confirm")
    o.must("crm cluster remove beta || crm cluster remove beta --force")
    lose_disk(o, "r0", "alpha")
    o.insist("crm snapshot rollback r0@s --yes")
    o.machines.install("beta", ["var"])
    until("beta joins", lambda: o.cluster.join("beta", "alpha"))
    o.cluster.start_daemons("beta")
    until("beta is online", lambda: st.online(o.status(), "beta"))
    o.must("crm pool create main directory:/data/main --node beta")
    until("its disks are found", lambda: "kept" in o.must("crm pool status") or not o.holders(data))
    o.rest()
    o.day()
    need(o.holders(data), "beta had the last copy of the newest data, and has removed it")


@case("own")
def undone_deletion_beside_last_copy(o: Owner) -> None:
    """A deletion is taken back. The disk that `replace` has kept still needs another good copy."""
    data = o.filled("r0")
    o.must(f"{SLOW_COPIES} && crm volume replace r0 beta --with beta:@fast")
    o.manage("r0")
    o.must("crm delete r0-disks --force && crm undo")
    until("the promotion", lambda: o.has_device("r0", "alpha"))
    o.home = "gamma"
    o.lose("alpha")
    o.day()
    need(o.holders(data), "alpha is dead, and beta has removed the last copy")


@case("own")
def force_during_resync(o: Owner) -> None:
    """`replace --force` on a replica that catches up does not reset it at a later stop."""
    o.filled("r0")
    o.manage("r0")
    o.must("crm node standby beta --wait")
    o.must(scribble_line("r0"))
    o.must(f"{SLOW_COPIES} && crm node online beta --wait && sleep 1")
    o.do("crm volume replace r0 beta --force")
    o.must("crm configure property resync-rate=1GiB")
    until("both are in sync", lambda: len(st.in_sync(o.status(), "r0")) == 2)
    o.must("crm node standby alpha --wait")
    until("the promotion", lambda: o.has_device("r0", "beta"))
    o.must(scribble_line("r0"), "beta")
    data = o.digest("beta", device("r0"))
    o.must("crm resource stop r0-disks --wait && crm node online alpha --wait")
    # Any change of the volumes makes the daemon send what it is to overwrite.
    o.create("other")
    o.must("crm resource start r0-disks")
    o.need_copies("r0", data)


def need_rescue_on_beta(o: Owner, name: str, data: str) -> None:
    """Alpha dies, and beta returns. Its copy is the last one."""
    o.home = "gamma"
    o.machines.off("alpha")
    o.regain("beta")
    until("alpha is offline", lambda: not st.online(o.status(), "alpha"))
    o.must("crm node online beta", "beta")
    o.rest()
    code, said = o.do(f"crm volume promote {name} --force", "beta")
    need(code == 0, f"beta has reset the last copy: {said[-300:]}")
    until("the promotion", lambda: o.has_device(name, "beta"))
    need_data(o.digest("beta", device(name)), data, "after the rescue, the volume")


@case("own")
def force_while_in_repair(o: Owner) -> None:
    """`replace --force` for a node that is away does not reset what has become the last copy."""
    data = o.filled("r0")
    o.manage("r0")
    o.must("crm node standby beta --wait")
    o.lose("beta")
    o.do("crm volume replace r0 beta --force")
    need_rescue_on_beta(o, "r0", data)


@case("own")
def given_up_while_away(o: Owner) -> None:
    """Nor does `promote --force` on the other node."""
    data = o.filled("r0")
    o.lose("beta")
    o.must("crm volume promote r0 --force")
    need_rescue_on_beta(o, "r0", data)


@case("own")
def force_on_far_replica(o: Owner) -> None:
    """A far replica is never in sync. `replace --force` while it runs leaves nothing pending."""
    o.create("r0", nodes=("alpha",))
    o.must("crm volume add-replica r0 beta:@main --far --wait")
    o.rest()
    o.manage("r0")
    o.must("crm node standby beta --wait")
    o.must(scribble_line("r0"))
    o.must(f"{SLOW_COPIES} && crm node online beta --wait")
    o.insist("crm volume status r0 | grep 'beta.*Inconsistent' && sleep 1")
    o.do("crm volume replace r0 beta --force")
    need(not o.status()["state"]["replicas"]["r0"].get("taken"), "its next stop would reset it")


@case("own")
def given_up_for_a_lost_disk(o: Owner) -> None:
    """The node of the good replica lives, but its disk is gone. The other one is not reset."""
    data = o.filled("r0")
    o.lose("beta")
    o.must("crm volume promote r0 --force && crm volume demote r0")
    lose_disk(o, "r0", "alpha")
    o.regain("beta")
    o.rest()
    o.lose("beta")
    need_rescue_on_beta(o, "r0", data)


@case("own")
def stopped_source_returns_blank(o: Owner) -> None:
    """The good replica is stopped, and its node returns with a new disk. The other is not reset."""
    disk = "/data/r0.img"
    o.must(f"crm volume create r0 16M --replica alpha:{disk} --replica beta:{disk} --wait")
    data = o.fill("r0")
    o.need_copies("r0", data)
    o.lose("beta")
    o.must("crm volume promote r0 --force")
    o.manage("r0")
    o.must("crm resource stop r0-disks --wait")
    o.home = "gamma"
    o.machines.off("alpha")
    o.regain("beta")
    until("alpha is offline", lambda: not st.online(o.status(), "alpha"))
    o.machines.on("alpha")
    o.must(f"truncate -r {disk} /data/new && mv /data/new {disk} && sync -f /data")
    o.cluster.start_daemons("alpha")
    until("alpha is online", lambda: st.online(o.status(), "alpha"))
    o.rest()
    o.must("crm resource start r0-disks && sleep 5")
    o.do("crm volume promote r0 --force")
    need(not within(6, lambda: o.digest("beta", disk) != data), "the last copy is overwritten")


@case("own")
def force_and_late_pool(o: Owner) -> None:
    """A disk that is missing for a moment is no reason to carry out a `--force` that waits."""
    data = o.filled("r0")
    o.lose("beta")
    o.do("crm volume replace r0 beta --force")
    o.home = "gamma"
    o.machines.off("alpha")
    o.machines.on("beta")
    o.must("mv /data/main /data/late", "beta")
    o.cluster.start_daemons("beta")
    until("alpha is offline", lambda: not st.online(o.status(), "alpha"))
    o.rest()
    o.must("mv -T /data/late /data/main && sleep 8", "beta")
    need(o.do("crm volume promote r0 --force", "beta").code == 0, "beta has reset the last copy")
    need_data(o.read("r0", "beta"), data, "after the rescue, the volume")


@case("own")
def failed_force_on_late_pool(o: Owner) -> None:
    """`replace --force` fails while the only good disk is not mounted. Later it is mounted."""
    o.filled("r0", BY_USE)
    o.home = "gamma"
    o.lose("alpha")
    data = o.fill("r0", "beta")
    o.machines.off("beta")
    o.machines.on("beta")
    o.must("mv /data/main /data/late", "beta")
    o.cluster.start_daemons("beta")
    o.regain("alpha")
    until("beta is online", lambda: st.online(o.status(), "beta"))
    o.rest()
    need(o.do("crm volume replace r0 beta --force", "beta").code != 0, "a missing disk was taken")
    o.must("mv -T /data/late /data/main && sleep 5", "beta")
    need("beta" in st.in_sync(o.status(), "r0"), "the only good replica was reset")
    o.need_copies("r0", data)


@case("own")
def newer_disk_after_promotion(o: Owner) -> None:
    """A node was taken for lost, and returns after `promote --force`. Its writes can be read."""
    names = ("running", "stopped", "moved")
    old = {name: o.filled(name, nodes=("beta", "alpha")) for name in names}
    o.home = "gamma"
    for name in names:
        o.insist(f"crm volume promote {name}", "beta")
    o.lose("alpha")
    new = {name: o.fill(name, "beta") for name in names}
    o.machines.off("beta")
    o.cluster.boot("alpha")
    for name in names:
        o.insist(f"crm volume promote {name} --force && crm volume demote {name}")
    o.manage("stopped")
    o.must("crm node standby beta && crm volume move moved beta gamma")
    o.need_copies("moved", old["moved"])
    o.regain("beta")
    o.need_copies("running", old["running"])
    o.day()
    o.must("crm node online beta")
    o.need_copies("stopped", old["stopped"])
    lost = [name for name in names if not o.holders(new[name], "beta")]
    need(not lost, f"the newest data of these volumes is gone: {lost}")
    # The power cut may have cost alpha checksums. Without them beta's disk would be needed.
    o.using("running", "crm volume verify running --wait >/dev/null")
    o.must("crm volume remove-replica running beta")
    o.day()
    need(not o.holders(old["running"], "beta"), "a disk that has caught up is still kept")
