"""A node was out of the cluster, and joins again with its pool."""
from kit import status as st
from kit.host import until

from .case import case
from .last_copies import lose_disk
from .late_removal import rotating, schedule
from .owner import Owner, need, scribble_line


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


@case("own", only="directory")
def joins_with_own_writes(o: Owner) -> None:
    """A removed node has gone on as a cluster of its own. What it has written stays."""
    o.filled("r0")
    path = o.replicas("r0")["beta"]
    o.lose("beta")
    remove(o, "beta")
    o.machines.install("beta", ["var"])
    o.cluster.found("beta")
    o.cluster.configure_fencing("beta")
    o.cluster.make_pools("beta", "beta")
    o.insist(f"crm volume recover {path} --without alpha --yes", "beta")
    data = o.fill("r0", "beta")
    o.machines.off("beta")
    join_again(o, "beta")
    need(o.holders(data), "the only disk with those writes is removed")
