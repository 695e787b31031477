"""A device dies with both processes of blockd, or for want of a server. Nobody has to clean up."""
import time

from kit.cluster import device
from kit.host import until, within

from .case import case
from .owner import ANYWHERE, PAIR, Owner, need
from .primaries import bar_replication

FILES = f"primitive files Filesystem params device={device('r0')} directory=/mnt/r0 fstype=ext4"
ON_PRIMARY = """
    colocation files-on-primary inf: files r0-disks:Master
    order promote-first inf: r0-disks:promote files:start
    """


def mount(o: Owner, node: str, more: str, interval: str = "2s") -> None:
    o.must("crm configure", text=f"{FILES} op monitor interval={interval}\n{more}\ncommit\n")
    o.insist("mountpoint -q /mnt/r0 && echo kept >/mnt/r0/file && sync -f /mnt/r0", node)


def mount_by_use(o: Owner, node: str, interval: str = "2s") -> None:
    o.create("r0", ANYWHERE)
    until("the device", lambda: o.has_device("r0", node))
    o.must(f"mkfs.ext4 -q -E lazy_itable_init=0,lazy_journal_init=0 {device('r0')}", node)
    mount(o, node, f"location files-home files 100: {node}", interval)


def mount_on_client(o: Owner) -> None:
    """The volume's resource has no monitor."""
    o.filled("r0", "--option clients=all")
    mount(o, "gamma", f"""
        primitive r0-disk ocf:crm:volume params volume=r0
        ms r0-disks r0-disk meta master-max=1 clone-max=3
        location not-on-alpha r0-disks role=Master -inf: alpha
        location not-on-beta r0-disks role=Master -inf: beta
        {ON_PRIMARY}""")


def bar_client(o: Owner, is_barred: bool) -> None:
    for node in PAIR:
        bar_replication(o, "gamma", node, is_barred)


def kill_blockd(o: Owner, node: str) -> None:
    daemons = o.cluster.daemons(node)
    o.cluster.signal(node, "KILL", [daemons["keeper"], daemons["worker"]])


def end_blockd(o: Owner, node: str) -> int:
    """Returns the process that would start it again, which is stopped."""
    supervisor = int(o.must(f"ps -o ppid= -p {o.cluster.daemons(node)['keeper']}", node))
    o.cluster.signal(node, "STOP", [supervisor])
    kill_blockd(o, node)
    return supervisor


def await_bans(o: Owner, *nodes: str) -> None:
    def all_have_failed() -> bool:
        said = o.do("crm status").text
        return all(f"start on {node}" in said for node in nodes)

    need(within(90, all_have_failed), f"no start fails on one of {nodes}")
    time.sleep(5)


def keep_blockd_away(o: Owner, node: str, *others: str) -> None:
    supervisor = end_blockd(o, node)
    await_bans(o, node, *others)
    o.cluster.signal(node, "CONT", [supervisor])


def need_service(o: Owner) -> None:
    """Reads past the cache. A write would show the kernel that a mount is dead."""
    def is_served() -> bool:
        read = "dd if=/mnt/r0/file bs=4096 iflag=direct status=none"
        return any("kept" in o.do(read, node).text for node in o.machines.live())

    need(within(60, is_served), "the service stays down")


@case("own")
def blockd_is_away_for_a_while(o: Owner) -> None:
    """No other node can take over."""
    o.filled("r0")
    o.manage("r0")
    mount(o, "alpha", ON_PRIMARY)
    o.must("crm node standby beta --force --wait")
    keep_blockd_away(o, "alpha")
    need_service(o)


@case("own")
def blockd_is_away_from_a_client(o: Owner) -> None:
    """The service may only run on a node without a replica."""
    mount_on_client(o)
    keep_blockd_away(o, "gamma")
    need_service(o)


@case("own")
def blockd_is_away_with_its_lease(o: Owner) -> None:
    """The volume is promoted by its use. The other nodes try it, and get no server."""
    mount_by_use(o, "alpha")
    keep_blockd_away(o, "alpha", "beta", "gamma")
    need_service(o)


@case("own")
def blockd_is_back_before_the_monitor(o: Owner) -> None:
    """The path leads to a new device that works, while the mount is of the old one."""
    mount_by_use(o, "alpha", "20s")
    kill_blockd(o, "alpha")
    need_service(o)


@case("own")
def node_dies_after_its_blockd(o: Owner) -> None:
    """The other nodes have tried the file system while the first one still had its lease."""
    mount_by_use(o, "beta")
    end_blockd(o, "beta")
    await_bans(o, "alpha", "gamma")
    o.machines.off("beta")
    need_service(o)


@case("own")
def blockd_is_back_without_a_server(o: Owner) -> None:
    """It dies on all nodes, and is back on the client first. A start there runs out of time."""
    mount_by_use(o, "gamma")
    supervisors = {node: end_blockd(o, node) for node in (*PAIR, "gamma")}
    await_bans(o, "gamma")
    o.must("crm resource ban files alpha && crm resource ban files beta")
    o.cluster.signal("gamma", "CONT", [supervisors.pop("gamma")])
    time.sleep(35)
    for node, supervisor in supervisors.items():
        o.cluster.signal(node, "CONT", [supervisor])
    need_service(o)


@case("own")
def client_has_had_no_server(o: Owner) -> None:
    """Its device fails all requests from then on, and only a demotion ends that."""
    mount_on_client(o)
    bar_client(o, True)
    o.do("echo lost >/mnt/r0/other; sync /mnt/r0/other", "gamma")
    bar_client(o, False)
    need_service(o)


def need_mount_to_stay(o: Owner) -> None:
    def is_mounted() -> bool:
        return o.cluster.works("alpha", "mountpoint -q /mnt/r0")

    need(within(90, is_mounted), "the service does not start on alpha")
    need(not within(15, lambda: not is_mounted()), "the service is stopped for another attempt")


def prefer_barred_client(o: Owner, start: str) -> None:
    o.create("r0", ANYWHERE)
    until("the device", lambda: o.has_device("r0", "alpha"))
    o.must(f"mkfs.ext4 -q {device('r0')}")
    bar_client(o, True)
    o.must("crm configure", text=f"""
        {FILES} options=ro {start}
        location files-home files 100: gamma
        location not-on-beta files -inf: beta
        commit
        """)
    need_mount_to_stay(o)


@case("own")
def ban_stays_after_a_timeout(o: Owner) -> None:
    """The service only reads, and prefers a client that reaches no replica."""
    prefer_barred_client(o, "")


@case("own")
def ban_stays_after_an_error(o: Owner) -> None:
    """The same, but the start waits until its requests fail."""
    prefer_barred_client(o, "op start timeout=90s")


@case("own")
def ban_stays_beside_an_opener(o: Owner) -> None:
    """The service prefers beta, but a program on alpha keeps the right to write."""
    mount_by_use(o, "alpha")
    o.machines.spawn("alpha", f"exec sleep 600 <{device('r0')}")
    o.must("crm configure location files-better files 200: beta")
    until("a failed start", lambda: "start on beta" in o.do("crm status").text)
    need_mount_to_stay(o)


@case("own")
def service_starts_after_the_other_writer(o: Owner) -> None:
    """The volume is still mounted by hand when its service is made."""
    o.create("r0", ANYWHERE)
    until("the device", lambda: o.has_device("r0", "beta"))
    o.must(f"mkfs.ext4 -q {device('r0')} && mount {device('r0')} /mnt"
           " && echo kept >/mnt/file && sync -f /mnt", "beta")
    o.must("crm configure", text=f"{FILES}\nlocation not-on-beta files -inf: beta\ncommit\n")
    await_bans(o, "alpha", "gamma")
    need("another node writes" in o.do("crm status").text, "the status does not name the cause")
    o.must("umount /mnt", "beta")
    need_service(o)


@case("own")
def delete_under_a_stopped_mount(o: Owner) -> None:
    """No resource manages a volume with `auto-promote`, but this one has its data there."""
    mount_by_use(o, "alpha")
    o.must("crm resource stop files --wait")
    o.insist("crm volume status r0 | grep 'not in use'")
    code, said = o.do("crm volume delete r0 --yes")
    need(code and "`files`" in said, f"the deletion says: {said}")
    o.must("crm resource start files --wait")
    need_service(o)
