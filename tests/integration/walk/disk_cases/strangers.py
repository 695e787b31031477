"""Disks in a pool that have no record, or that belong to another node or cluster."""
import os

from kit import exports
from kit.cluster import Cluster
from kit.host import within

from .case import case
from .owner import MEGABYTES, PAIR, Owner, need, need_data


def reinstall(cluster: Cluster) -> None:
    """All nodes get a new system, and form a new cluster. The disks of their pools stay."""
    cluster.machines.off(*cluster.nodes)
    for node in cluster.nodes:
        cluster.machines.install(node, ["var"])
    cluster.form()


@case("own")
def disks_without_record(o: Owner) -> None:
    """A new cluster finds disks in its pools. It shows them, and does not remove them."""
    data = o.filled("r0")
    o.snapshot("r0")
    names = [os.path.basename(disk) for disk in (o.replicas("r0")["beta"],
                                                 o.copies("r0@s")["beta"])]
    before = o.holders(data)
    reinstall(o.cluster)
    shown = within(45, lambda: all(name in o.do("crm pool status").text for name in names))
    o.create("r0")
    o.must("crm volume delete --yes r0")
    o.day()
    need(o.holders(data) == before, f"of {before}, only {o.holders(data)} are left")
    need(shown, f"`crm pool status` does not show {names}")


@case("own")
def recover_from_pool(o: Owner) -> None:
    """All nodes are reinstalled. `volume recover` brings back the volume, and not its snapshot."""
    o.filled("r0")
    o.snapshot("r0")
    data = o.fill("r0")
    reinstall(o.cluster)
    # The command looks at all block devices, and loop devices may be the host's.
    for node in o.cluster.nodes:
        o.must("mkdir /dev/aside && mv /dev/loop[0-9]* /dev/aside", node)
    code, said = o.do("crm volume recover --yes")
    for node in o.cluster.nodes:
        o.must("mv /dev/aside/* /dev", node)
    need(code == 0 and o.replicas("r0"), f"r0 is not recovered: {said[-200:]}")
    o.need_copies("r0", data)
    need_data(o.read("r0"), data, "the recovered volume")


def share_pool(o: Owner) -> None:
    """Lets beta see alpha's directory /data/main as its own, as over NFS."""
    loop = o.must("findmnt -no SOURCE /data")
    o.must("mkdir -p /data/main")
    o.must(f"mkdir -p /data/main /mnt/alpha && mount {loop} /mnt/alpha"
           " && mount --bind /mnt/alpha/main /data/main", "beta")


@case("own")
def two_nodes_one_directory(o: Owner) -> None:
    """Two nodes see one directory as their pool. One removes its replica, and the data stays."""
    data = o.filled("r0", nodes=("alpha",))
    share_pool(o)
    if o.do("crm volume add-replica r0 beta:@main").code == 0:
        o.rest()
        o.do("crm volume remove-replica r0 beta")
    o.day()
    need_data(o.digest("alpha", o.replicas("r0")["alpha"]), data, "the disk of alpha")


@case("none")
def two_clusters_one_directory(o: Owner) -> None:
    """A second cluster sees the pool of the first, gets its export, and deletes that volume."""
    for node in PAIR:
        o.cluster.found(node)
        o.cluster.configure_fencing(node)
    o.cluster.make_pools("alpha", "alpha")
    data = o.filled("r0", nodes=("alpha",))
    share_pool(o)
    text = o.export().replace("alpha", "beta")
    # The second try has no state of the first cluster in it.
    if o.apply(text, "beta").code:
        fresh = exports.without_volume(text, "r0")
        o.apply(exports.with_volume(fresh, "r0", f"{MEGABYTES}MiB", ("beta",)), "beta")
    o.home = "beta"
    o.rest()
    o.do("crm volume delete --yes r0", "beta")
    o.day()
    o.home = "alpha"
    need_data(o.digest("alpha", o.replicas("r0")["alpha"]), data, "the first cluster's disk")
