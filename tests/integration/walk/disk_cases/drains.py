"""`crm safe` and a standby know which replicas a volume in use cannot do without."""
import time

from kit import status as st
from kit.host import until, within

from .case import case
from .divergence import write
from .lost_devices import end_blockd, mount_by_use, mount_on_client, need_service
from .owner import PAIR, Owner, need
from .primaries import bar_replication


def serve_three_replicas(o: Owner) -> None:
    o.filled("r0", nodes=(*PAIR, "gamma"))
    o.must("crm configure", text="""
        primitive r0-disk ocf:crm:volume params volume=r0
        ms r0-disks r0-disk meta master-max=1 clone-max=3
        location r0-home r0-disks role=Master 100: alpha
        commit
        """)
    until("the promotion", lambda: o.has_device("r0", "alpha"))
    o.rest()
    o.must("crm safe beta")


@case("own", only="directory")
def standby_beside_a_failed_disk(o: Owner) -> None:
    """Of three replicas, the one with a failed disk adds nothing to a majority."""
    serve_three_replicas(o)
    o.must("xfs_io -x -c shutdown /data", "gamma")
    write(o, "r0", "alpha")
    until("the failure", lambda: "volume r0: gamma:" in o.do("crm status --check").text)
    for line in ("crm safe alpha", "crm safe beta", "crm node standby beta"):
        need(o.do(line).code, f"`{line}` sees no harm")
    o.must("crm safe gamma && crm node standby gamma --wait")
    write(o, "r0", "alpha")


@case("own")
def second_standby_of_three_replicas(o: Owner) -> None:
    """The one replica that would be left is no majority."""
    serve_three_replicas(o)
    o.must("crm node standby beta --wait")
    for node in ("alpha", "gamma"):
        code, said = o.do(f"crm safe {node}")
        need(code and "too few replicas" in said, f"{node} is not needed: {said}")
    need("warning" in o.do("crm node standby gamma").text, "the second standby does not warn")
    o.must("crm node online beta gamma --wait")
    o.insist("crm safe gamma")


@case("own")
def replace_while_a_replica_starts(o: Owner) -> None:
    """Its start waits for a peer in standby. The primary needs it for a majority already."""
    serve_three_replicas(o)
    o.must("crm volume remove-replica r0 gamma && crm node standby beta --wait")
    o.must("crm volume add-replica r0 gamma:@main")
    until("gamma is in sync", lambda: "gamma" in st.in_sync(o.status(), "r0"))
    code, said = o.do("crm volume replace r0 gamma --with gamma:@main")
    need(code and "in use on gamma" in said, f"it is not refused: {said}")
    write(o, "r0", "alpha")


def need_all_but_beta(o: Owner) -> None:
    until("the status", lambda: "beta is not connected" in o.do("crm safe gamma").text)
    for line in ("crm safe alpha", "crm node standby alpha", "crm node standby gamma"):
        need(o.do(line).code, f"`{line}` sees no harm")
    o.must("crm safe beta")
    write(o, "r0", "alpha")


@case("own")
def standby_beside_a_cut_off_replica(o: Owner) -> None:
    """It runs, but adds nothing to a majority."""
    serve_three_replicas(o)
    for node in ("alpha", "gamma"):
        bar_replication(o, "beta", node, True)
    until("the loss", lambda: o.do("crm safe alpha").code)
    need_all_but_beta(o)
    for node in ("alpha", "gamma"):
        bar_replication(o, "beta", node, False)
    o.must("crm node standby gamma --wait")
    write(o, "r0", "alpha")


@case("own")
def standbys_in_a_row(o: Owner) -> None:
    """A replica that has just started may not have met all the others yet."""
    serve_three_replicas(o)
    for node in ("beta", "alpha", "gamma") * 3:
        said = o.must(f"crm node standby {node} && crm node standby {node} --wait"
                      f" && crm node online {node} --wait")
        need("warning" not in said, f"the standby of {node} warns: {said}")


@case("own")
def standby_beside_a_dead_blockd(o: Owner) -> None:
    """The last report of that replica says that all is well."""
    serve_three_replicas(o)
    end_blockd(o, "beta")
    need_all_but_beta(o)


@case("own")
def standby_of_the_only_link(o: Owner) -> None:
    """Both other replicas reach the primary, but not each other."""
    serve_three_replicas(o)
    bar_replication(o, "beta", "gamma", True)
    until("the status", lambda: "is not connected" in o.do("crm safe alpha").text)
    need(o.do("crm node standby alpha").code, "the standby sees no harm")
    o.must("crm safe beta && crm safe gamma")


@case("own")
def safe_knows_a_mount_by_use(o: Owner) -> None:
    """No constraint ties the file system to its volume. A standby leaves the replica running."""
    mount_by_use(o, "gamma")
    o.insist("crm safe alpha")
    said = o.must("crm node standby alpha --wait && crm node online alpha --wait")
    need("warning" not in said, f"beta is not enough: {said}")
    o.must("crm volume remove-replica r0 beta")
    code, said = o.do("crm safe alpha")
    need(code and "this stops files" in said, f"the only replica is not needed: {said}")
    said = o.must("crm node standby alpha --wait")
    need("do not switch off alpha" in said and "stops" not in said, f"the standby says: {said}")
    need_service(o)


@case("own")
def safe_knows_who_has_a_device(o: Owner) -> None:
    """A node with a far replica is no client, so the file system cannot move there."""
    mount_by_use(o, "beta")
    o.must("crm resource ban files alpha")
    o.insist("crm safe beta")
    o.must("crm volume add-replica r0 gamma:@main --far")
    code, said = o.do("crm safe beta")
    need(code and "gamma has no device" in said, f"it counts on gamma: {said}")
    o.must("crm resource clear files && crm safe beta")


@case("own")
def safe_knows_a_dead_client(o: Owner) -> None:
    """The only other place for the file system is a client whose blockd has ended."""
    mount_by_use(o, "alpha")
    o.must("crm resource ban files beta")
    o.insist("crm safe alpha")
    end_blockd(o, "gamma")
    need(within(30, lambda: "crm-blockd on gamma does not answer" in o.do("crm safe alpha").text),
         "it counts on gamma")
    need("this stops files" in o.must("crm node standby alpha"), "the standby does not warn")


def return_in_maintenance(o: Owner, work: str) -> None:
    """The client is taken for dead after some work by hand, and comes back promoted."""
    mount_on_client(o)
    o.must("crm configure location on-gamma r0-disks role=Master inf: gamma")
    o.must("crm node maintenance gamma && crm configure delete not-on-alpha")
    o.must(work, "gamma")
    crmd = o.cluster.daemons("gamma")["crmd"]
    o.cluster.signal("gamma", "STOP", [crmd])
    o.insist("mountpoint -q /mnt/r0")
    o.cluster.signal("gamma", "KILL", [crmd])
    until("the probe", lambda: "FAILED Promoted gamma" in o.must("crm status"))

    def is_demoted() -> bool:
        return "demote on alpha" in o.must("crm status") or not o.has_device("r0", "alpha")

    need(not within(8, is_demoted), "the new primary is demoted")
    o.must("crm node ready gamma")
    o.rest()
    need_service(o)


@case("own")
def takeover_from_maintenance(o: Owner) -> None:
    """The file system is then mounted on both nodes, and so is not managed."""
    return_in_maintenance(o, "mountpoint /mnt/r0")


@case("own")
def takeover_from_maintenance_without_mount(o: Owner) -> None:
    """The file system runs only on the new primary."""
    return_in_maintenance(o, "umount /mnt/r0")


def serve_without_beta(o: Owner) -> None:
    o.filled("r0")
    o.manage("r0")
    o.must("crm node standby beta --wait")
    write(o, "r0", "alpha")


@case("own")
def new_replica_beside_a_standby(o: Owner) -> None:
    """One of two replicas is away. A third one takes the majority until it connects."""
    serve_without_beta(o)
    code, said = o.do("crm volume add-replica r0 gamma:@main --wait --timeout 5s")
    need("stops if gamma cannot connect" in said, f"there is no warning: {said}")
    need(code and "not up to date: beta" in said, f"the wait does not name beta: {said}")
    write(o, "r0", "alpha")


@case("own")
def reload_while_a_replica_starts(o: Owner) -> None:
    """Its start waits for the peer in standby. The primary needs it for a majority already."""
    serve_without_beta(o)
    o.must("crm configure property resync-rate=1MiB")
    keeper = o.cluster.daemons("gamma")["keeper"]
    o.must("crm volume add-replica r0 gamma:@main")
    until("the copy", lambda: "SyncSource" in o.must("crm volume status r0"))
    o.cluster.signal("gamma", "HUP", [keeper])
    start = 'resource="r0-disk" op="start"'
    until("the end of the start", lambda: start in o.cluster.log_of("gamma", "daemon"))
    log = o.cluster.log_of("gamma", "daemon")
    need("talk to crm-blockd" not in log and f"{start} rc=0" in log, "the start fails")
    write(o, "r0", "alpha")


@case("own")
def new_replica_behind_a_firewall(o: Owner) -> None:
    """It is added as that warning advises."""
    serve_without_beta(o)
    bar_replication(o, "gamma", "alpha", True)
    o.must("crm volume add-replica r0 gamma:@main --far")
    # A primary without a majority fails its requests after three seconds.
    time.sleep(5)
    write(o, "r0", "alpha")
    bar_replication(o, "gamma", "alpha", False)
    until("the copy", lambda: "it follows" in o.must("crm volume status r0"))
    need("warning" not in o.must("crm volume near r0 gamma"), "it warns of a replica that follows")
    until("gamma is in sync", lambda: "gamma" in st.in_sync(o.status(), "r0"))
    write(o, "r0", "alpha")


@case("own")
def near_replica_behind_a_firewall(o: Owner) -> None:
    """A far replica that does not follow is the same danger as a new one."""
    serve_without_beta(o)
    bar_replication(o, "gamma", "alpha", True)
    o.must("crm volume add-replica r0 gamma:@main --far")
    said = o.must("crm volume near r0 gamma")
    need("stops if gamma cannot connect" in said, f"there is no warning: {said}")
