"""Disks in a pool that have no record, or that belong to another node or cluster."""
import base64
import os
import struct

from kit.cluster import Cluster
from kit.host import until, within

from .case import case
from .owner import PAIR, ZEROES, Owner, need, need_data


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
    """Lets beta see alpha's /data/main as its own, as over NFS. r0 stops, so no lock guards it."""
    nodes = o.replicas("r0")
    bans = "".join(f"location r0-not-on-{node} r0-disks -inf: {node}\n"
                   for node in o.status()["nodes"] if node not in nodes)
    o.must("crm --wait configure", text="primitive r0-disk ocf:crm:volume params volume=r0\n"
           f"ms r0-disks r0-disk meta master-max=1 clone-max={len(nodes)}\n{bans}commit\n")
    o.must("crm resource stop r0-disks --wait")
    loop = o.must("findmnt -no SOURCE /data")
    o.must(f"mkdir /mnt/alpha && mount {loop} /mnt/alpha"
           " && mount --bind /mnt/alpha/main /data/main", "beta")


@case("own", only="directory")
def two_nodes_one_directory(o: Owner) -> None:
    """beta comes to see alpha's pool, and its replica is removed. alpha's disk stays."""
    data = o.filled("r0")
    share_pool(o)
    o.do("crm volume remove-replica r0 beta")
    o.day()
    need(o.holders(data, "alpha"), "beta has removed the disk of alpha")


@case("none", only="directory")
def two_clusters_one_directory(o: Owner) -> None:
    """A second cluster has the export of the first, sees its pool, and deletes its own volume."""
    for node in PAIR:
        o.cluster.found(node)
        o.cluster.configure_fencing(node)
        o.cluster.make_pools(node, node)
    data = o.filled("r0", nodes=("alpha",))
    o.must("crm apply - --wait", "beta", o.export().replace("alpha", "beta"))
    o.home = "beta"
    until("the second volume", lambda: o.good("r0", ZEROES))
    o.home = "alpha"
    share_pool(o)
    o.home = "beta"
    o.do("crm volume delete --yes r0", "beta")
    o.day()
    need(o.holders(data, "alpha"), "the second cluster has removed the disk of the first")


@case(only="directory")
def adopt_with_other_metadata(o: Owner) -> None:
    """The external metadata that is named belongs to a smaller resource of DRBD."""
    for name, megabytes in (("own", 32), ("other", 16)):
        # Sectors, generation, flags (consistent, up to date), and the magic number of DRBD 8.
        block = struct.pack(">2Q40x2I", megabytes << 11, megabytes, 0x11, 0x8374026b)
        o.must(f"base64 -d >/data/{name}.md",
               text=base64.b64encode(block.ljust(4096, b"\0")).decode())
    o.must("head -c 32M /dev/urandom >/data/drbd")
    sums = "sha256sum /data/drbd /data/other.md"
    before = o.must(sums)
    for name in ("other", "own", "other"):
        said = o.do(f"crm adopt disk adopted /data/drbd --meta-disk /data/{name}.md --yes")
        need(o.must(sums) == before, f"with the {name} metadata, something is overwritten")
        need((said.code == 0) == (name == "own"), said.text)


@case("own")
def discard_by_shared_label(o: Owner) -> None:
    """In a new cluster, the disks of the volume db.old and the snapshot db@old have one label."""
    data = o.filled("db")
    o.snapshot("db", "old")
    o.fill("db")
    o.filled("db.old")
    reinstall(o.cluster)
    until("all disks are found", lambda: o.do("crm pool status").text.count("/crm-db.old-") == 4)
    said = o.do("crm pool discard db.old --yes")
    o.rest()
    need(len(o.holders(data)) == 2, "the snapshot is gone")
    need(said.code and "NODE:PATH" in said.text, f"it does not say what to do: {said.text}")


@case("own", only="directory")
def discard_beside_a_found_rollback(o: Owner) -> None:
    """The snapshot from before a rollback has the label of its volume. A new cluster keeps it."""
    o.create("r0")
    o.snapshot("r0")
    data = o.fill("r0")
    o.must("crm snapshot rollback r0@s --yes")
    reinstall(o.cluster)
    until("the disks are found", lambda: "crm-r0-" in o.do("crm pool status").text)
    said = o.do("crm pool discard r0 --yes").text
    o.rest()
    need(o.holders(data), "the snapshot is on no disk")
    need("NODE:PATH" in said, f"it names no other way: {said}")
