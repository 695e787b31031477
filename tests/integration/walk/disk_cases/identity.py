"""A copy counts only if it is on the disk that held the data."""
from kit import exports
from kit import status as st
from kit.cluster import device
from kit.host import until, within

from .case import case
from .owner import PAIR, Owner, need, need_data


@case()
def replace_after_rollback(o: Owner) -> None:
    """A stopped volume is rolled back, and then gets another disk. That disk is filled."""
    data = o.filled("rar")
    o.snapshot("rar")
    o.manage("rar")
    o.must("crm resource stop rar-disks --wait && crm snapshot rollback rar@s --yes")
    o.do("crm volume replace rar alpha --with alpha:@fast")
    o.must("crm resource start rar-disks --wait")
    until("the promotion", lambda: any(o.has_device("rar", node) for node in PAIR))
    o.need_copies("rar", data)


@case()
def snapshot_of_blank(o: Owner) -> None:
    """A file gives a running replica another pool. The next backup has the data of the volume."""
    data = o.filled("sob")
    o.manage("sob")
    o.apply(exports.with_replica(o.export(), "sob", "alpha", "alpha", "fast"))
    o.rest()
    o.snapshot("sob")
    for node in o.copies("sob@s"):
        need_data(o.backup("sob@s", node), data, f"the backup from {node}")
    need_data(o.digest("alpha", device("sob")), data, "the device")


@case()
def far_after_rollback(o: Owner) -> None:
    """An idle volume with a far replica is rolled back. That is filled, or the status warns."""
    o.create("far0")
    o.must("crm volume add-replica far0 gamma:@main --far")
    data = o.fill("far0")

    def filled() -> bool:
        return o.digest("gamma", o.replicas("far0")["gamma"]) == data

    until("the far copy", filled)
    o.snapshot("far0")
    o.must("crm snapshot rollback far0@s --yes")
    need(within(40, filled) or "far0" in o.do("crm status --check").text,
         "the far replica stays blank, and `crm status --check` says nothing of it")


@case("own")
def lost_snapshot_copy(o: Owner) -> None:
    """beta's copy of a snapshot is removed behind its back. After a rollback, beta is filled."""
    data = o.filled("r0")
    o.snapshot("r0")
    o.machines.pools.remove("beta", o.copies("r0@s")["beta"])
    if o.cluster.do("alpha", "crm snapshot rollback r0@s --yes", 45).code:
        o.do("crm volume replace r0 beta --with beta:@main")
    o.need_copies("r0", data)


@case("own")
def lost_copy_rollback(o: Owner) -> None:
    """beta's pool gets a new disk. A rollback uses the copy that is left, and fills beta."""
    monday = o.filled("r0")
    o.snapshot("r0")
    tuesday = o.fill("r0")
    o.lose("beta")
    o.machines.new_disk("beta", "data")
    o.machines.on("beta")
    o.machines.pools.renew("beta")
    o.cluster.start_daemons("beta")
    until("beta is online", lambda: st.online(o.status(), "beta"))
    o.insist("crm volume replace r0 beta --with beta:@main")
    until("the new replica", lambda: o.good("r0", tuesday) == set(PAIR))
    o.rest()
    code, said = o.cluster.do("alpha", "crm snapshot rollback r0@s --yes", 45)
    need(code == 0, f"the rollback has not ended well: exit {code}: {said[-200:]}")
    o.need_copies("r0", monday)


@case("own", only="directory")
def missing_pool_file(o: Owner) -> None:
    """A pool is not mounted when a replica first starts. Nothing makes a file in its place."""
    data = o.filled("r0")
    o.snapshot("r0")
    o.manage("r0")
    o.must("crm resource stop r0-disks --wait && crm snapshot rollback r0@s --yes")
    until("beta's new disk", lambda: o.digest("beta", o.replicas("r0")["beta"]) == data)
    o.must("mkdir /data/empty && mount --bind /data/empty /data/main", "beta")
    o.do("crm resource start r0-disks --wait --timeout 20s")
    o.rest()
    made = o.must("ls -A /data/empty", "beta")
    need(not made, f"{made} was made in a directory that is no pool")
    o.must("umount /data/main", "beta")
    o.do("crm resource cleanup r0-disks")
    o.need_copies("r0", data)
