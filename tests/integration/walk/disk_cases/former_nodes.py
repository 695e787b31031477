"""A node is removed, and an old file may still name it."""
from kit.cluster import SHAPES, device
from kit.host import until, within

from .case import case
from .owner import ANYWHERE, Owner, need, need_data, scribble_line
from .rejoined import REFUSED, join_without_pool, on_plain_disks, remove


@case("own", only="directory")
def file_names_a_removed_node(o: Owner) -> None:
    """An old file gives it a replica and pools again. The volume goes on, and the node can go."""
    on_plain_disks(o)
    o.insist("crm volume add-replica r0 gamma:/data/one --wait")
    file = o.export()
    o.lose("gamma")
    remove(o, "gamma")
    o.must("crm apply -", text=file)
    data = o.fill("r0")
    until("both copies", lambda: o.good("r0", data) == {"alpha", "beta"})
    need("not loaded" not in o.do("crm status").text, "a volume that runs counts as not loaded")
    refusal = o.do("crm cluster remove gamma").text
    need("crm volume remove-replica r0 gamma" in refusal, f"no way out: {refusal}")
    remove(o, "gamma")
    o.need_copies("r0", data)


def on_all_nodes(o: Owner) -> tuple[str, str]:
    """Returns the data of a volume on three nodes, and a file with it."""
    return o.filled("r0", nodes=("alpha", "beta", "gamma")), o.export()


@case("own", only="directory")
def rollback_beside_a_removed_node(o: Owner) -> None:
    """An old file has given it a replica again. A rollback is refused before it stops anything."""
    data, file = on_all_nodes(o)
    o.snapshot("r0")
    o.lose("gamma")
    remove(o, "gamma")
    o.must("crm apply -", text=file)
    o.fill("r0")
    refusal = o.do("timeout 15 crm snapshot rollback r0@s --yes").text
    need("crm volume remove-replica r0 gamma" in refusal, f"no way out: {refusal}")
    o.insist("crm volume remove-replica r0 gamma")
    o.insist("crm snapshot rollback r0@s --yes")
    o.need_copies("r0", data)


@case("own", only="directory")
def comes_back_beside_a_removed_node(o: Owner) -> None:
    """A file brings a deleted volume back. The status names the node that it waits for."""
    data, file = on_all_nodes(o)
    o.insist("crm configure delete r0")
    o.rest()
    o.lose("gamma")
    o.insist("crm cluster remove gamma --force")
    o.do("timeout 5 crm apply -", text=file)
    way_out = "crm volume remove-replica r0 gamma"
    need(within(10, lambda: way_out in o.do("crm status").text), "the status names no way out")
    o.insist(way_out)
    o.need_copies("r0", data)


@case("own", only="directory")
def plain_disks_wait_for_no_node(o: Owner) -> None:
    """A deleted volume on plain disks is refused, because they may be swapped while it waits."""
    data = on_plain_disks(o)
    without = o.export()
    o.insist("crm volume add-replica r0 gamma:/data/one --wait")
    file = o.export()
    o.lose("gamma")
    remove(o, "gamma")
    o.insist("crm configure delete r0")
    o.rest()
    refusal = o.do("timeout 5 crm apply -", text=file).text
    need(not o.replicas("r0") and "gamma is no member" in refusal, f"not refused: {refusal}")
    o.must("crm apply -", text=without)
    o.need_copies("r0", data)


@case("own", only="directory")
def file_names_the_witness(o: Owner) -> None:
    """The node has become the witness. The file is refused, and a failover still works."""
    def is_served(node: str) -> bool:
        return o.cluster.works(node, scribble_line("r0", 1), 8)

    o.filled("r0")
    o.manage("r0", "beta")
    file = o.export()
    o.lose("gamma")
    o.insist("crm cluster remove gamma --force")
    o.cluster.shape = SHAPES["witness"]
    o.machines.install("gamma", ["var"])
    until("gamma joins", lambda: o.cluster.join("gamma", "alpha"))
    o.cluster.start_daemons("gamma")
    until("gamma votes", lambda: "gamma" in o.status()["voters"])
    refusal = o.do("timeout 5 crm apply -", text=file).text
    until("the service on beta", lambda: is_served("beta"))
    o.machines.off("beta")
    need(within(45, lambda: is_served("alpha")), "alpha does not take the service over")
    need("is a witness now" in refusal, f"not refused: {refusal}")


@case("own", only="directory")
def file_names_a_reused_disk(o: Owner) -> None:
    """The disk of a removed node has its metadata, and raw data since. That stays at its join."""
    on_plain_disks(o)
    file = o.export()
    o.fill("r0")
    o.lose("beta")
    remove(o, "beta")
    data = o.fill("r0")
    o.must("crm apply -", text=file)
    o.machines.on("beta")
    o.must("dd if=/dev/urandom of=/data/one bs=4k seek=1001 count=3 conv=notrunc,fsync", "beta")
    other = o.digest("beta", "/data/one")
    o.machines.off("beta")
    join_without_pool(o, "beta")
    is_refused = within(20, lambda: REFUSED in o.do("crm volume status r0").text)
    need_data(o.digest("beta", "/data/one"), other, "the disk of beta")
    need(is_refused, "the status names no reason")
    o.insist("crm volume replace r0 beta --force")
    o.need_copies("r0", data)


@case("own", only="directory")
def removes_a_client_in_use(o: Owner) -> None:
    """A node without a replica has the volume mounted. It leaves only after the unmount."""
    o.filled("r0", ANYWHERE)
    o.insist(f"mkdir -p /mnt/r0 && mount {device('r0')} /mnt/r0", "gamma")
    o.must("echo kept > /mnt/r0/file", "gamma")
    for node, line in (("alpha", "remove gamma"), ("alpha", "remove gamma --force"),
                       ("gamma", "leave")):
        said = o.do(f"crm cluster {line}", node)
        need(said.code and "in use on gamma" in said.text, f"`{line}` is not refused: {said.text}")
    o.must("umount /mnt/r0", "gamma")
    o.insist("crm cluster remove gamma")
    o.insist(f"mkdir -p /mnt/r0 && mount {device('r0')} /mnt/r0")
    need("kept" in o.do("cat /mnt/r0/file").text, "the last write of the client is lost")


def reuse_disk(o: Owner) -> str:
    """Fills the disk of beta with raw data, and returns that."""
    o.must("dd if=/dev/urandom of=/data/one bs=1M count=16 conv=notrunc,fsync", "beta")
    return o.digest("beta", "/data/one")


@case("own", only="directory")
def file_names_an_unfilled_disk(o: Owner) -> None:
    """The removed node died during its first copy. Its disk has got raw data since, which stays."""
    o.must("crm volume create r0 16M --replica alpha:/data/one --wait")
    o.fill("r0")
    o.must("crm configure property resync-rate=1MiB && crm volume add-replica r0 beta:/data/one")
    file = o.export()
    o.must("sleep 2 && sync -f /data", "beta")
    o.lose("beta")
    remove(o, "beta")
    o.must("crm apply -", text=file)
    o.machines.on("beta")
    other = reuse_disk(o)
    o.machines.off("beta")
    join_without_pool(o, "beta")
    is_refused = within(20, lambda: REFUSED in o.do("crm volume status r0").text)
    need_data(o.digest("beta", "/data/one"), other, "the disk of beta")
    need(is_refused, "the status names no reason")
