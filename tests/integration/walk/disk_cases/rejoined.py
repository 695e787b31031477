"""A node was out of the cluster, and joins again with its pool."""
from kit import status as st
from kit.host import until

from .case import case
from .last_copies import lose_disk
from .late_removal import rotating, schedule, unmount
from .owner import Owner, need, need_data, scribble_line
from .strangers import reinstall

# This removes the metadata from the disks of r0.
LEAVE_OUT = "crm configure delete r0 && sleep 3 && sync -f /data"


def remove(o: Owner, node: str) -> None:
    o.insist(f"crm volume remove-replica r0 {node}")
    o.insist(f"crm cluster remove {node} --force")


def join_again(o: Owner, node: str) -> None:
    o.machines.install(node, ["var"])
    until(f"{node} joins", lambda: o.cluster.join(node, "alpha"))
    o.cluster.start_daemons(node)
    until(f"{node} is online", lambda: st.online(o.status(), node))
    o.must(f"crm pool create main directory:/data/main --node {node}")
    until("its disks are found",
          lambda: st.disks(o.status(), node) or not o.cluster.pool_files(node))
    o.rest()
    o.day()


@case("own", only="directory")
def rotation_without_a_node(o: Owner) -> None:
    """Snapshots are rotated while a node is no member. It returns when the volume is lost."""
    schedule(o, 9)
    o.lose("beta")
    copies, old = rotating(o, "beta"), set(st.snapshots(o.status()))
    remove(o, "beta")
    o.must(f"{scribble_line('r0')} && crm volume set r0 snapshot-keep=1")
    until("the rotation", lambda: not old & set(st.snapshots(o.status())))
    o.must("crm volume set r0 snapshot-every=")
    lose_disk(o, "r0", "alpha")
    join_again(o, "beta")
    need(copies <= set(o.cluster.pool_files("beta")), "the last snapshots are removed")


def write_alone(o: Owner, path: str, then: str = "true") -> str:
    """Beta becomes a cluster of its own, recovers r0 from a disk, writes to it, and joins again."""
    o.machines.install("beta", ["var"])
    o.cluster.found("beta")
    o.cluster.configure_fencing("beta")
    o.cluster.make_pools("beta", "beta")
    o.insist(f"crm volume recover beta:{path} --without alpha --yes", "beta")
    data = o.fill("r0", "beta")
    o.insist(then, "beta")
    o.machines.off("beta")
    join_again(o, "beta")
    return data


def need_own_writes(o: Owner, then: str = "true") -> None:
    path = o.replicas("r0")["beta"]
    o.lose("beta")
    remove(o, "beta")
    need(o.holders(write_alone(o, path, then)), "the only disk with those writes is removed")


@case("own", only="directory")
def joins_with_own_writes(o: Owner) -> None:
    """A removed node has gone on as a cluster of its own. What it has written stays."""
    o.filled("r0")
    need_own_writes(o)


@case("own", only="directory")
def joins_without_metadata(o: Owner) -> None:
    """It has left the volume out of its configuration afterwards, which removes the metadata."""
    o.filled("r0")
    need_own_writes(o, LEAVE_OUT)


@case("own", only="directory")
def joins_a_recovered_volume(o: Owner) -> None:
    """Both clusters have the volume from `volume recover`."""
    data = o.filled("r0")
    disks = " ".join(f"{node}:{path}" for node, path in o.replicas("r0").items())
    reinstall(o.cluster)
    o.insist(f"crm volume recover {disks} --yes")
    o.need_copies("r0", data)
    need_own_writes(o)


def use_snapshot_alone(o: Owner, then: str = "true") -> str:
    o.filled("r0")
    o.snapshot("r0")
    path = o.copies("r0@s")["beta"]
    o.insist("crm volume move r0 beta gamma")
    until("the move", lambda: o.cluster.pool_files("beta") == [path])
    o.lose("beta")
    o.insist("crm cluster remove beta --force")
    return write_alone(o, path, then)


def need_no_copy(o: Owner, data: str) -> None:
    need("beta" not in o.copies("r0@s"), "a disk with other data counts as a copy")
    o.must("crm snapshot delete r0@s")
    o.rest()
    need(o.holders(data), "the only disk with those writes is removed")


@case("own", only="directory")
def joins_with_a_used_snapshot(o: Owner) -> None:
    """It has gone on with its copy of a snapshot. That disk is no copy of the snapshot any more."""
    need_no_copy(o, use_snapshot_alone(o))


def remove_online(o: Owner) -> None:
    o.insist("crm cluster remove beta --force")
    o.machines.off("beta")


@case("own", only="directory")
def joins_a_second_time(o: Owner) -> None:
    """That disk has no metadata. It does not become a copy when its node returns once more."""
    data = use_snapshot_alone(o, LEAVE_OUT)
    remove_online(o)
    join_again(o, "beta")
    need_no_copy(o, data)


@case("own", only="directory")
def joins_with_an_expired_snapshot(o: Owner) -> None:
    """It has gone on with a copy that waited for its removal, and has removed the metadata."""
    schedule(o, 9)
    o.must("crm volume set r0 snapshot-every=1h")
    o.insist("crm volume move r0 beta gamma")
    o.rest()
    path = min(rotating(o, "beta"))
    unmount(o)
    o.must("crm volume set r0 snapshot-every=10s snapshot-keep=1")
    until("the rotation", lambda: not rotating(o, "beta"))
    o.must("crm volume set r0 snapshot-every=")
    remove_online(o)
    o.machines.on("beta")
    o.must("mv -T /data/late /data/main && sync -f /data", "beta")
    o.machines.off("beta")
    need(o.holders(write_alone(o, path, LEAVE_OUT)), "the only disk with those writes is removed")


@case("own", only="directory")
def joins_before_a_file(o: Owner) -> None:
    """It has gone on with a deleted volume. A file brings that back, and overwrites nothing."""
    old = o.filled("r0")
    path, file = o.replicas("r0")["beta"], o.export()
    o.lose("beta")
    o.insist("crm configure delete r0")
    o.insist("crm cluster remove beta --force")
    data = write_alone(o, path)
    o.must("crm apply -", text=file)
    need_data(o.read("r0"), old, "r0")
    o.need_copies("r0", old)
    need(o.holders(data), "the only disk with those writes is overwritten")
