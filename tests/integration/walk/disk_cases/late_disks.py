"""A node has a replica in the configuration, but its pool has not made the disk yet."""
from collections.abc import Sequence

from kit import status as st
from kit.cluster import device
from kit.host import until, within

from .case import case
from .owner import PAIR, Owner, need

FILES = f"""
    primitive fs Filesystem params device={device('r0')} directory=/mnt fstype=ext4
    colocation together inf: fs r0-disks:Master
    order after Mandatory: r0-disks:promote fs:start"""
MONITORS = "op monitor interval=1s role=Master op monitor interval=2s role=Slave"
HIDE_POOL = "mount -t tmpfs none /data/main"


def is_mounted(o: Owner, node: str) -> bool:
    return o.cluster.works(node, "mountpoint -q /mnt", 5)


def run_everywhere(o: Owner, user: str, monitors: str = "", files: str = "") -> None:
    """Starts the volume on its replicas and on the client gamma, and promotes it on one node."""
    o.filled("r0", "--option clients=all")
    o.must("crm configure", text=f"""
        primitive r0-disk ocf:crm:volume params volume=r0 {monitors}
        ms r0-disks r0-disk meta master-max=1 clone-max=3
        location r0-home r0-disks role=Master 20000: {user}{files}
        commit
        """)
    until("the promotion", lambda: o.has_device("r0", user))
    o.rest()


def add_late_replica(o: Owner) -> None:
    """Gives gamma a replica in a hidden pool. That is refused if gamma has missed the pool."""
    def is_added() -> bool:
        o.must(HIDE_POOL, "gamma")
        need(o.do("crm volume add-replica r0 gamma:@main").code, "the missing pool is not named")
        if "gamma" in o.replicas("r0"):
            return True
        o.must("umount /data/main", "gamma")
        until("the pool's return", lambda: ".crm-pool" not in o.must("crm status"))
        return False

    until("a replica without a disk", is_added)


def need_replica(o: Owner, node: str) -> None:
    need(within(45, lambda: node in st.in_sync(o.status(), "r0")),
         f"the replica on {node} is never filled")


def need_both_in_sync(o: Owner) -> None:
    need(not within(1, lambda: st.in_sync(o.status(), "r0") != set(PAIR)),
         "a stop has left a replica behind")


def need_no_failure(o: Owner) -> None:
    said = o.must("crm status")
    need("Failed Resource Actions" not in said, f"an action has failed:\n{said}")


@case("own", only="directory")
def stop_on_a_client_without_its_disk(o: Owner) -> None:
    """A client with a mount gets a replica in a missing pool. A standby takes no file from it."""
    run_everywhere(o, "gamma")
    o.must(f"mount {device('r0')} /mnt", "gamma")
    add_late_replica(o)
    o.must("seq 999 >/mnt/file", "gamma")
    o.must("crm node standby gamma")
    moves = within(12, lambda: any(o.has_device("r0", node) for node in PAIR))
    need(not moves, "another node gets the volume while gamma has it mounted")
    need(o.cluster.works("gamma", "sync /mnt/file && umount /mnt"), "the file is lost")


@case("own", only="directory")
def user_gets_a_replica_late(o: Owner) -> None:
    """The client that runs the service gets a replica, and its pool is late. Nothing restarts."""
    run_everywhere(o, "gamma", MONITORS, FILES)
    add_late_replica(o)
    need(not within(5, lambda: not is_mounted(o, "gamma")), "the service is stopped")
    o.must("umount /data/main", "gamma")
    need_replica(o, "gamma")
    need_no_failure(o)


@case("own")
def replica_moves_to_its_user(o: Owner) -> None:
    """A replica moves to the client that runs the service, away from it, and there again."""
    run_everywhere(o, "gamma", MONITORS, FILES)
    for nodes in ("alpha gamma", "gamma alpha", "alpha gamma"):
        need(o.cluster.works("beta", f"crm volume move r0 {nodes}", 40), "a move does not end")
    need(is_mounted(o, "gamma"), "the service has left")
    need_no_failure(o)


@case("own")
def idle_client_gets_a_replica(o: Owner) -> None:
    """The resource runs on a client without a monitor. A new replica there starts."""
    run_everywhere(o, "alpha")
    o.must("crm volume add-replica r0 gamma:@main")
    need_replica(o, "gamma")


@case("own", only="directory")
def pool_is_late_after_a_rollback(o: Owner) -> None:
    """A start fails because the disk of a missed rollback is not made yet. It is tried again."""
    data = o.filled("r0")
    o.snapshot("r0")
    o.fill("r0")
    o.manage("r0")
    o.lose("beta")
    o.insist("crm snapshot rollback r0@s --yes")
    o.machines.on("beta")
    o.must(HIDE_POOL, "beta")
    o.cluster.start_daemons("beta")
    until("the failed start", lambda: "start on beta" in o.must("crm status"))
    o.must("umount /data/main", "beta")
    need_replica(o, "beta")
    o.need_copies("r0", data)
    need_no_failure(o)


@case("own", only="directory")
def standby_while_a_new_disk_hangs(o: Owner) -> None:
    """A client gets a disk that hangs, and goes to standby. The replica waits until it is back."""
    run_everywhere(o, "alpha", MONITORS)
    o.must("truncate -s 32M /data/plain.img && fsfreeze -f /data", "gamma")
    try:
        o.must("crm --detach volume add-replica r0 gamma:/data/plain.img")
        need(not within(2, lambda: "gamma" in st.in_sync(o.status(), "r0")), "the disk answers")
        o.must("crm node standby gamma --wait")
    finally:
        o.must("fsfreeze -u /data", "gamma")
    need(not within(8, lambda: "gamma" in st.in_sync(o.status(), "r0")),
         "the replica runs on a node in standby")
    o.must("crm node online gamma")
    need_replica(o, "gamma")


@case("own", only="directory")
def replica_without_a_disk_is_removed(o: Owner) -> None:
    """A start fails for want of a new replica's disk. Without that replica, it is tried again."""
    only_there = "\n    location only fs rule -inf: #uname ne gamma"
    run_everywhere(o, "gamma", MONITORS, FILES + only_there)
    add_late_replica(o)
    o.must("crm resource stop r0-disks --wait && crm resource start r0-disks")
    until("the failed start", lambda: "start on gamma" in o.must("crm status"))
    o.insist("crm volume remove-replica r0 gamma")
    need(within(20, lambda: is_mounted(o, "gamma")), "the service stays down")
    need_no_failure(o)


def begin_slow_stop(o: Owner, nodes: Sequence[str], seconds: int) -> None:
    """Stops the resource of a volume with clients, while the disks of these nodes hang."""
    run_everywhere(o, "alpha", MONITORS, FILES)
    until("the mount", lambda: is_mounted(o, "alpha"))
    o.must("crm resource stop fs --wait")
    for node in nodes:
        o.must("fsfreeze -f /data", node)
        o.machines.spawn(node, f"sleep {seconds}; fsfreeze -u /data")
    o.must("crm resource stop r0-disks")


def need_clean_stop(o: Owner) -> None:
    stop = o.do("crm resource stop r0-disks --wait")
    need_no_failure(o)
    need(not stop.code, f"the stop has failed: {stop.text}")


@case("own", only="directory")
def stop_while_the_disks_hang(o: Owner) -> None:
    """The disks hang for 13 of the 20 s of a stop. That may cost a replica, but no node."""
    begin_slow_stop(o, PAIR, 13)
    need_clean_stop(o)


@case("own", only="directory")
def stop_while_the_disks_are_slow(o: Owner) -> None:
    """The disks answer before blockd gives one up. So both replicas stay in sync."""
    begin_slow_stop(o, PAIR, 6)
    need_clean_stop(o)
    need_both_in_sync(o)


@case("own", only="directory")
def worker_dies_during_a_slow_stop(o: Owner) -> None:
    """A worker dies while the stop on its node waits for a slow server. The stop succeeds."""
    begin_slow_stop(o, ["alpha"], 6)
    need(not within(2, lambda: "stop on" in o.must("crm status")), "a stop has failed")
    o.cluster.signal("beta", "9", [o.cluster.daemons("beta")["worker"]])
    need_clean_stop(o)


@case("own")
def clean_stop_keeps_both_replicas(o: Owner) -> None:
    """A volume with clients is stopped on all nodes at once. Each replica can start it again."""
    run_everywhere(o, "alpha", MONITORS + " op stop timeout=5s", FILES)
    for _ in range(8):
        until("the mount", lambda: is_mounted(o, "alpha"))
        o.must("seq 999 >/mnt/file && sync -f /mnt && crm resource stop fs --wait")
        o.must("crm resource stop r0-disks --wait")
        need_both_in_sync(o)
        o.must("crm resource start r0-disks && crm resource start fs")


@case("own")
def crmd_pauses_while_its_replica_takes_over(o: Owner) -> None:
    """A replica moves to the writer, whose crmd pauses when it first fails to become the server."""
    run_everywhere(o, "gamma", MONITORS, FILES)
    until("the mount", lambda: is_mounted(o, "gamma"))
    server = o.status()["state"]["leases"]["r0"]["server"]["node"]
    crmd = o.cluster.daemons("gamma")["crmd"]
    o.machines.spawn("gamma", "while seq 9 >>/mnt/log && sync /mnt/log; do sleep .02; done")
    o.machines.spawn("gamma", f"""exec 3</var/log/crm-daemon.log
        while ((SECONDS < 6)); do
            read -r line <&3; [[ $line == *peer-primary* ]] || continue
            kill -STOP {crmd}; sleep 2.5; kill -CONT {crmd}; break
        done""")
    need(o.cluster.works("beta", f"crm volume move r0 {server} gamma", 40), "the move does not end")
    need(o.cluster.works("gamma", "seq 99 >/mnt/file && sync /mnt/file", 15), "a write waits")
    need_no_failure(o)


@case("own", only="directory")
def reader_holds_up_a_move(o: Owner) -> None:
    """The old node begins to read during the copy. The job does not pass that off as copying."""
    o.filled("r0", "--option clients=gamma --option auto-promote=true")
    o.must(f"mount {device('r0')} /mnt && seq 999 >/mnt/file && sync -f /mnt", "beta")
    o.must("fsfreeze -f /data", "gamma")
    o.machines.spawn("gamma", "sleep 4; fsfreeze -u /data")
    o.must("crm --detach volume move r0 alpha gamma", "beta")
    o.machines.spawn("alpha", f"exec 3<{device('r0')}; head -c 1 <&3;"
                     " until test -e /tmp/end; do sleep .1; done")
    need_replica(o, "gamma")
    need(within(10, lambda: "moving resources" in o.must("crm job list")), "the job still copies")
    o.must("touch /tmp/end")
    until("the end of the move", lambda: "alpha" not in o.replicas("r0"))
