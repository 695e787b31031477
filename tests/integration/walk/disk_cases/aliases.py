"""A pool, or a disk in it, is given a second name."""
from kit.host import within

from .case import case
from .owner import Owner, need, need_data


@case("own")
def second_name_for_pool_disk(o: Owner) -> None:
    """`replace` refuses such a name. If a file brings it in, the pool does not remove the disk."""
    data = o.filled("r0", nodes=("alpha",))
    o.must("crm volume move r0 alpha beta")
    o.rest()
    o.must("crm volume add-replica r0 alpha:@main")
    o.need_copies("r0", data)
    path = o.replicas("r0")["beta"]
    o.must(f"ln -s {path} /data/id-r0", "beta")
    line = "crm volume replace r0 beta --with beta:/data/id-r0"
    need(o.do(line).code != 0, "a disk of a pool has got another name")
    o.manage("r0")
    o.must("crm resource stop r0-disks --wait")
    o.must("crm apply -", text=o.export().replace(path, "/data/id-r0"))
    o.must(f"crm pool discard beta:{path} --yes")
    need(within(20, lambda: "uses it as /data/id-r0" in o.do("crm pool status; crm status").text),
         "the status does not say why the disk stays")
    need_data(o.digest("beta", path), data, "the disk of the replica")


@case("own")
def one_directory_two_pools(o: Owner) -> None:
    """A second pool on another name of a directory does not offer the disks of the first."""
    data = o.filled("r0", nodes=("alpha",))
    path = o.replicas("r0")["alpha"].replace("/data/main", "/data/pool")
    o.manage("r0")
    o.must("crm resource stop r0-disks --wait && ln -s main /data/pool")
    said = o.do("crm pool create two directory:/data/pool --node alpha; crm pool status").text
    o.do(f"sleep 1; crm pool discard alpha:{path} --yes")
    need(not within(4, lambda: not o.holders(data)), "the only disk is removed")
    need("name another directory" in said, f"the second pool is accepted: {said}")


@case("own")
def pool_on_a_replica(o: Owner) -> None:
    """No pool is made on the disk of a replica, under any name."""
    o.must("crm volume create r0 16M --replica alpha:/data/sdb --wait && ln -s sdb /data/id-r0")
    for path in ("/data/sdb", "/data/id-r0"):
        said = o.do(f"crm pool create two lvm-thin:vg/thin --disk alpha:{path}").text
        need("holds a replica of r0" in said, f"the answer is: {said}")
