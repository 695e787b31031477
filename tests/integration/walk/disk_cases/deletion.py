"""A disk that has held data goes only if a person has named it, or a good copy is in reach."""
from kit import exports
from kit import status as st
from kit.cluster import device
from kit.host import until

from .case import case
from .owner import Owner, need


@case()
def refused_create(o: Owner) -> None:
    """A `volume create` that is refused because its disks hold data leaves these disks alone."""
    data = o.filled("ref")
    disks = " ".join(f"--replica {node}:{path}" for node, path in o.replicas("ref").items())
    o.must("crm apply -", text=exports.without_volume(o.export(), "ref"))
    o.rest()
    o.do(f"crm volume create rescue 16M {disks}")
    o.rest()
    need(len(o.holders(data)) == 2, f"of the two disks with data, {o.holders(data)} are left")


@case()
def both_disks_changed(o: Owner) -> None:
    """Two files move the two running replicas to another pool. The data outlives a day."""
    data = o.filled("both")
    o.manage("both")
    for node in ("beta", "alpha"):
        o.apply(exports.with_replica(o.export(), "both", node, node, "fast"))
        o.rest()
    o.must("crm pool reclaim && crm resource stop both-disks --wait")
    o.rest()
    need(o.holders(data), "the cluster has removed the only two disks with data")
    o.must("crm resource start both-disks --wait")
    o.need_copies("both", data)


def last_living(o: Owner, line: str) -> None:
    data = o.filled("r0")
    o.lose("beta")
    o.cluster.do("alpha", line, 20)
    o.day()
    need(o.holders(data, "alpha"), "beta is dead, and the only other disk with the data is gone")
    o.regain("beta")
    o.need_copies("r0", data)


@case("own")
def remove_last_living(o: Owner) -> None:
    """`remove-replica` of the only replica in reach leaves its data."""
    last_living(o, "crm volume remove-replica r0 alpha")


@case("own")
def replace_last_living(o: Owner) -> None:
    """`replace` of the only replica in reach leaves its data, also after a day."""
    last_living(o, "crm volume replace r0 alpha --with alpha:@fast")


@case("own")
def rebuild_drops_good_copy(o: Owner) -> None:
    """beta is away with all data, a rebuild begins, and its source dies. beta keeps the data."""
    data = o.filled("r0", "--option rebuild-after=3s")
    o.must("crm configure property resync-rate=256KiB")
    o.lose("beta")
    until("the rebuild",
          lambda: o.cluster.works("alpha", "crm volume status r0 | grep 'gamma.*Inconsistent'"))
    o.machines.off("alpha")
    o.home = "gamma"
    o.regain("beta")
    o.insist("crm node attribute beta set back yes", "beta")
    o.day()
    need(o.holders(data, "beta"), "beta came back with all data, and the cluster has removed it")


@case("own")
def remove_last_snapshots(o: Owner) -> None:
    """`cluster remove` keeps a snapshot whose only copy is on that node, or names it."""
    o.filled("r0", nodes=("beta",))
    o.snapshot("r0", "monday")
    o.must("crm node evacuate beta && crm node standby beta --wait")
    said = o.do("crm cluster remove beta").text
    need("r0@monday" in said or "r0@monday" in st.snapshots(o.status()),
         f"r0@monday is gone, and the command said only: {said[:200]}")


@case("own")
def undo_with_a_silent_node(o: Owner) -> None:
    """A node does not answer `undo`, and is not yet taken for lost. Its replica comes back too."""
    data = o.filled("r0")
    o.manage("r0")
    o.must("crm delete r0-disks --force")
    silent = next(node for node in ("beta", "alpha") if node != o.status()["leader"])
    o.cluster.signal(silent, "KILL", [o.cluster.daemons(silent)["crmd"]])
    o.insist("crm undo", "gamma")
    o.need_copies("r0", data)


@case("own")
def delete_neighbour(o: Owner) -> None:
    """A service takes no volume with it that it only avoids, prefers or waits for."""
    data = o.filled("db")
    o.manage("db")
    o.create("other")
    o.manage("other")
    web = "primitive web Dummy\n"
    for service, tie in (
        ("web", web + "colocation tie -inf: web db-disks:Master"),
        ("web", web + "colocation tie 10: web db-disks:Master"),
        ("web", web + "colocation tie inf: db-disks:Master web"),
        ("web", web + "order tie Mandatory: db-disks:promote web:start"),
        ("other-disks", "colocation tie inf: other-disks:Master db-disks:Master"),
    ):
        o.must("crm configure", text=f"{tie}\ncommit\n")
        o.must(f"crm delete {service} --force --wipe")
        need(o.replicas("db"), f"db was deleted with: {tie}")
    o.need_copies("db", data)


@case("own", only="directory")
def pool_on_trial(o: Owner) -> None:
    """A pool that may be taken back gets no volume."""
    o.must("crm configure", text="pool new alpha=directory:/data/new\ncommit --confirm 10m\n")
    until("the pool", lambda: "% used" in o.do("crm pool list | grep ^new").text)
    create = "crm volume create r0 16M --pool new --node alpha"
    need("crm confirm" in o.do(create).text and not o.replicas("r0"), "the trial cannot end")
    o.must(f"crm confirm && {create}")


def delete_link(o: Owner, name: str, user: str) -> None:
    """A resource follows its volume through an address, which is deleted."""
    data = o.filled(name)
    o.manage(name)
    o.must("crm configure", text=f"""
        primitive {name}-address Dummy
        primitive {name}-files {user} meta target-role=Stopped
        colocation {name}-c1 inf: {name}-address {name}-disks:Master
        order {name}-o1 Mandatory: {name}-disks:promote {name}-address:start
        colocation {name}-c2 inf: {name}-files {name}-address
        commit
        """)
    o.must(f"crm delete {name}-address --force")
    o.day()
    need(o.holders(data), "the volume of that resource is gone")


@case()
def delete_link_of_chain(o: Owner) -> None:
    """A volume stays while another resource names its device."""
    delete_link(o, "chain", f"Filesystem device={device('chain')} directory=/chain fstype=ext4")


@case()
def delete_link_before_a_guest(o: Owner) -> None:
    """The same if only a file of that resource names the disk, as with a guest of libvirt."""
    delete_link(o, "unnamed", "Dummy")


@case("own", only="directory")
def discard_beside_a_former_snapshot(o: Owner) -> None:
    """A removed node joins again with the last copy of a snapshot. `discard VOLUME` leaves that."""
    data = o.filled("r0", nodes=("gamma",))
    o.snapshot("r0", "keep")
    o.must("crm volume move r0 gamma alpha")
    o.fill("r0")
    o.lose("gamma")
    o.must("crm cluster remove gamma --force")
    o.machines.install("gamma", ["var"])
    until("gamma joins", lambda: o.cluster.join("gamma", "alpha"))
    o.cluster.start_daemons("gamma")
    until("gamma is online", lambda: st.online(o.status(), "gamma"))
    o.must("crm pool create main directory:/data/main --node gamma")
    until("its disks are found", lambda: st.disks(o.status(), "gamma"))
    o.insist("crm configure delete r0")
    o.rest()
    o.must("crm pool discard r0 -y")
    o.rest()
    need(o.holders(data), "the snapshot is on no disk")
    need("it was the snapshot r0@keep" in o.must("crm pool status"), "nothing says what it is")


@case("own")
def delete_user_of_one_in_a_group(o: Owner) -> None:
    """Two volumes are promoted together. The deleted service names only one of them."""
    o.create("a")
    data = o.filled("b")
    o.must("crm configure", text=f"""
        primitive a-disk ocf:crm:volume params volume=a
        primitive b-disk ocf:crm:volume params volume=b
        group both a-disk b-disk
        ms disks both meta master-max=1 clone-max=2
        primitive files Filesystem device={device('a')} directory=/a fstype=ext4 \
            meta target-role=Stopped
        primitive guest Dummy
        colocation c1 inf: files disks:Master
        colocation c2 inf: guest files
        commit
        """)
    o.must("crm delete files --force")
    o.day()
    need(o.holders(data), "the volume of the guest is gone")


def delete_address(o: Owner, rest: str) -> None:
    """An address follows the volume b. `rest` configures a service of both a and b."""
    o.create("a")
    data = o.filled("b")
    o.manage("a")
    o.manage("b")
    o.must("crm configure", text=f"""
        primitive address Dummy
        colocation c1 inf: address b-disks:Master
        {rest}
        commit
        """)
    o.must("crm delete address --force")
    o.day()
    need(o.holders(data), "the second volume of the service is gone")


@case("own")
def delete_address_of_a_following_volume(o: Owner) -> None:
    """A guest is tied to its second volume only through the first."""
    delete_address(o, """primitive guest Dummy
        colocation c2 inf: b-disks:Master a-disks:Master
        colocation c3 inf: guest a-disks:Master""")


@case("own")
def delete_address_of_a_log_device(o: Owner) -> None:
    """A file system names its second volume among its options."""
    delete_address(o, f"primitive files Filesystem device={device('a')} directory=/a fstype=xfs"
                   f" options=\"noatime,logdev={device('b')}\" meta target-role=Stopped")


@case("own")
def delete_address_of_a_device_under_a_rule(o: Owner) -> None:
    """A file system names the volume only in parameters that hold on one node."""
    delete_address(o, "primitive files Filesystem"
                   f" params 2: rule #uname eq alpha device={device('b')}"
                   f" params 1: device={device('a')} directory=/a fstype=ext4"
                   " meta target-role=Stopped")


@case("own")
def delete_address_of_a_device_of_a_group(o: Owner) -> None:
    """Only the group of a file system names the volume."""
    delete_address(o, f"""primitive files Filesystem directory=/b fstype=ext4
        group all files params device={device('b')} meta target-role=Stopped""")


@case("own")
def delete_beside_a_uuid_with_a_rule(o: Owner) -> None:
    """A file system finds the volume by its UUID. Only on one node does it name another one."""
    o.create("a")
    data = o.filled("b")
    o.manage("b")
    o.must("crm configure", text=f"""
        primitive old Filesystem device={device('b')} directory=/old fstype=ext4 \
            meta target-role=Stopped
        primitive files Filesystem params 2: rule #uname eq gamma device={device('a')} \
            params 1: device=UUID=0123 directory=/b fstype=ext4 meta target-role=Stopped
        colocation c1 inf: old b-disks:Master
        colocation c2 inf: files old
        commit
        """)
    o.must("crm delete old --force")
    o.day()
    need(o.holders(data), "the volume of the other file system is gone")
