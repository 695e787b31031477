"""A node or a pool fails during the last steps of a move or a rollback, which take a moment."""
from collections.abc import Callable

from kit import status as st
from kit.cluster import device
from kit.host import now, since, until, within

from .case import case
from .divergence import write
from .owner import Owner, need
from .own_writes import split_in_use
from .stopped_peers import need_promotion


def catch(o: Owner, what: str, holds: Callable[[st.Json], object]) -> None:
    """Asks without a pause, because the moment is short."""
    began = now()
    while not holds(o.status()):
        if since(began) > 60:
            raise TimeoutError(what)


@case("own")
def primary_dies_when_the_copy_is_full(o: Owner) -> None:
    """The old replica takes over while the step that removes it waits for the dead node."""
    o.home = "gamma"
    o.filled("r0")
    o.manage("r0")
    data = write(o, "r0", "alpha")
    # The same data again and again, so that the takeover needs a resync.
    o.must(f"dd if={device('r0')} of=/run/block bs=4096 count=1 iflag=direct status=none")
    o.machines.spawn("alpha", f"while dd if=/run/block of={device('r0')} oflag=direct"
                              " conv=fsync,notrunc,nocreat status=none; do :; done")
    o.must("crm configure property resync-rate=8MiB && crm --detach volume move r0 beta gamma")
    catch(o, "the full copy", lambda status: "gamma" in st.in_sync(status, "r0"))
    o.machines.off("alpha")
    until("the loss", lambda: "alpha" not in st.in_sync(o.status(), "r0"))
    within(5, lambda: not st.open_jobs(o.status()))
    o.regain("alpha")
    need(within(60, lambda: not st.open_jobs(o.status())), "the move does not end")
    o.need_copies("r0", data)


def add_slow_service(o: Owner, stop_seconds: int) -> None:
    o.must("crm --wait configure", text=f"""
        primitive slow ocf:heartbeat:Delay params startdelay=0 stopdelay={stop_seconds} mondelay=0
        colocation slow-with-r0 inf: slow r0-disks:Master
        order slow-after-r0 Mandatory: r0-disks:promote slow:start
        commit
        """)
    until("the service", lambda: runs_on_alpha(o, "slow"))


def begin_handover(o: Owner, more: str = "") -> None:
    """The only replica moves from alpha to gamma. Its service takes 4 s to stop."""
    o.filled("r0", nodes=("alpha",))
    o.must("crm --wait configure", text=f"""
        primitive r0-disk ocf:crm:volume params volume=r0
        ms r0-disks r0-disk meta master-max=1 clone-max=1
        {more}
        commit
        """)
    add_slow_service(o, 4)
    o.must("crm --detach volume move r0 alpha gamma")
    catch(o, "the hand-over", lambda status: any(
        job["progress"]["step"] == "move" for job in st.open_jobs(status)))


def runs_on_alpha(o: Owner, resource: str) -> bool:
    return o.cluster.works("alpha", f"crm status | grep '{resource}.*Started alpha'")


@case("own")
def new_node_is_drained_in_the_handover(o: Owner) -> None:
    """The service goes back to the old node. Later the move ends."""
    begin_handover(o)
    o.must("crm node standby gamma --force")
    within(20, lambda: not runs_on_alpha(o, "slow"))
    need(within(20, lambda: runs_on_alpha(o, "slow")), "the ban keeps the service down")
    data = write(o, "r0", "alpha")
    o.must("crm node online gamma")
    need(within(60, lambda: set(o.replicas("r0")) == {"gamma"}), "the move does not end")
    need_promotion(o, "gamma", data)


@case("own")
def service_cannot_start_on_the_new_node(o: Owner) -> None:
    """A file is in the way of its directory there. The move is undone."""
    o.must("mkdir /run/only-here")
    o.must("touch /run/only-here", "gamma")
    begin_handover(o, """
        primitive app ocf:heartbeat:Dummy params state=/run/only-here/state
        colocation app-with-r0 inf: app r0-disks:Master
        order app-after-r0 Mandatory: r0-disks:promote app:start
        """)
    need(within(60, lambda: not st.open_jobs(o.status())), "the move does not end")
    need(within(20, lambda: runs_on_alpha(o, "app")), "the service stays down")
    need(set(o.replicas("r0")) == {"alpha"}, "the new replica stays")


@case("own", only="directory")
def only_copy_of_a_snapshot_fails_in_the_rollback(o: Owner) -> None:
    """The volume gets its former data again, and its service goes on."""
    o.filled("r0")
    o.manage("r0")
    o.must("crm node standby alpha --wait")
    o.snapshot("r0")
    o.must("crm node online alpha")
    until("the return", lambda: "alpha" in st.in_sync(o.status(), "r0"))
    o.insist("crm resource move r0-disks alpha")
    need(set(o.copies("r0@s")) == {"beta"}, "the snapshot has other copies")
    # The pool fails after the guards have run, while this service stops.
    add_slow_service(o, 1)
    data = write(o, "r0", "alpha")
    o.must("crm --detach snapshot rollback r0@s --yes")
    o.must("xfs_io -x -c shutdown /data", "beta")
    need(within(30, lambda: not st.open_jobs(o.status())), "the rollback waits for the pool")
    need_promotion(o, "alpha", data)


@case("own", only="directory")
def rollback_beside_a_dead_pool(o: Owner) -> None:
    """The other node has the snapshot too."""
    data = o.filled("r0")
    o.snapshot("r0")
    o.manage("r0")
    write(o, "r0", "alpha")
    o.must("xfs_io -x -c shutdown /data", "beta")
    until("the report", lambda: "cannot use" in o.do("crm pool status main").text)
    said = o.do("crm snapshot rollback r0@s --yes")
    need(not said.code, f"no rollback: {said.text}")
    need_promotion(o, "alpha", data)


def fail_new_disk_of_beta(o: Owner) -> None:
    """Rolls back, and lets the pool fail as soon as it has a new file."""
    o.machines.spawn("beta", """
        had=$(ls /data/main); touch /run/watches
        while [ "$(ls /data/main)" = "$had" ]; do :; done
        sleep 0.03; xfs_io -x -c shutdown /data""")
    until("the watch", lambda: o.cluster.works("beta", "test -e /run/watches"))
    o.must("crm --detach snapshot rollback r0@s --yes")
    need(within(40, lambda: not st.open_jobs(o.status())), "the rollback waits for the pool")


@case("own", only="directory")
def one_of_two_new_disks_fails_in_the_rollback(o: Owner) -> None:
    """The other one has the snapshot too."""
    data = o.filled("r0")
    o.snapshot("r0")
    o.manage("r0")
    write(o, "r0", "alpha")
    fail_new_disk_of_beta(o)
    need_promotion(o, "alpha", data)


def give_up_just_after_a_death(o: Owner, line: str, before: str = "true") -> None:
    """For some seconds gamma counts as online, and its last report says that it has all data."""
    data = o.filled("r0", nodes=("alpha", "gamma"))
    o.must(before)
    o.machines.off("gamma")
    need(o.do(line).code, "it is not refused")
    until("the loss", lambda: not st.online(o.status(), "gamma"))
    need("alpha" in o.good("r0", data), "the living replica is given up")


@case("own")
def replica_is_removed_just_after_the_death_of_the_other(o: Owner) -> None:
    give_up_just_after_a_death(o, "crm volume remove-replica r0 alpha")


@case("own")
def replica_is_invalidated_just_after_the_death_of_the_other(o: Owner) -> None:
    give_up_just_after_a_death(o, "crm volume invalidate r0")


@case("own")
def disk_is_replaced_just_after_the_death_of_the_other(o: Owner) -> None:
    give_up_just_after_a_death(o, "crm volume replace r0 alpha --with alpha:@fast")


@case("own")
def stopped_replica_is_removed_just_after_the_death_of_the_other(o: Owner) -> None:
    stop = ("printf '%s\\n' 'primitive r0-disk ocf:crm:volume params volume=r0'"
            " 'ms r0-disks r0-disk' commit | crm --wait configure"
            " && crm resource stop r0-disks --wait")
    give_up_just_after_a_death(o, "crm volume remove-replica r0 alpha", stop)


@case("own")
def disks_are_reclaimed_just_after_the_loss_of_a_replica(o: Owner) -> None:
    """Without gamma, the former disk on alpha is one of the last two with the data."""
    data = o.filled("r0", nodes=("alpha", "beta", "gamma"))
    o.must("crm export >/lab/three.yaml")
    disk = o.replicas("r0")["alpha"]
    o.must(f"grep -v {disk} /lab/three.yaml | crm apply -")
    o.rest()
    need(o.holders(data, "alpha"), "the disk is not kept for a day")
    o.machines.cable("gamma", False)
    o.do("crm pool reclaim")
    need(not within(6, lambda: not o.holders(data, "alpha")), "the second copy is removed")


@case("own")
def primary_is_drained_just_after_the_death_of_its_peer(o: Owner) -> None:
    o.filled("r0")
    o.manage("r0")
    o.machines.off("beta")
    need(o.do("crm node standby alpha").code, "it is not refused")
    write(o, "r0", "alpha")


@case("own")
def member_is_removed_just_after_the_death_of_another(o: Owner) -> None:
    """The two that would be left have no quorum."""
    o.machines.off("beta")
    need(o.do("crm cluster remove gamma").code, "it is not refused")
    until("the loss", lambda: not st.online(o.status(), "beta"))
    o.must("crm node attribute alpha set has-quorum yes")


@case("own", only="directory")
def replica_is_invalidated_beside_a_failed_plain_disk(o: Owner) -> None:
    """The volume is idle, so the other replica has not noticed anything."""
    data = o.filled("r0", nodes=("alpha",))
    o.must("crm volume add-replica r0 gamma:/data/sdb --wait")
    o.need_copies("r0", data)
    o.rest()
    o.must("xfs_io -x -c shutdown /data", "gamma")
    need(o.do("crm volume invalidate r0").code, "it is not refused")


@case("own")
def primary_is_stopped_just_after_the_death_of_its_peer(o: Owner) -> None:
    o.filled("r0")
    o.manage("r0")
    o.machines.off("beta")
    # These machines have no systemd. With this option, the refusal is a warning.
    said = o.do("crm cluster stop --keep-daemons")
    need("a volume in use still needs alpha" in said.text, f"no warning: {said.text}")


@case("own")
def ban_and_safe_just_after_the_death_of_the_peer(o: Owner) -> None:
    o.filled("r0")
    o.manage("r0")
    for line in ("crm resource ban r0-disks alpha", "crm safe alpha"):
        until("the peer", lambda: o.cluster.works("alpha", "crm safe alpha"))
        o.machines.off("beta")
        need(o.do(line).code, f"exit code 0: {line}")
        o.regain("beta")


@case("own")
def replica_is_removed_while_the_primary_is_drained(o: Owner) -> None:
    """The service takes 4 s to stop. So long, the primary looks like a replica that stays."""
    o.filled("r0")
    o.manage("r0")
    add_slow_service(o, 4)
    o.must("crm node standby alpha")
    need(o.do("crm volume remove-replica r0 beta").code, "it is not refused")
    write(o, "r0", "beta")


@case("own", only="directory")
def side_is_discarded_just_after_the_failure_of_the_other(o: Owner) -> None:
    """Nothing could be copied, and the only disk that can be read would be inconsistent."""
    o.filled("r0")
    idle, used, _ = split_in_use(o)
    o.must("xfs_io -x -c shutdown /data", used)
    need(o.do(f"crm volume resolve r0 --discard {idle}", idle).code, "it is not refused")
