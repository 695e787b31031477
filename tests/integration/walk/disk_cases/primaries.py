"""The replica with the data that counts has to stay the primary, and to become it again."""
import time

from kit import status as st
from kit.cluster import device
from kit.host import until, within

from .case import case
from .divergence import need_kept, write
from .own_writes import become_pair, cut_and_write, discard_stopped, split_in_use, unrecorded
from .owner import PAIR, Owner, need, need_data
from .rejoined import join_again


@case("own")
def winner_starts_again(o: Owner) -> None:
    """In a split brain, the side that took over writes for longer, and its crmd restarts."""
    o.filled("r0")
    o.manage("r0", "beta")
    become_pair(o)
    o.insist("crm configure property no-quorum-policy=ignore")
    o.rest()
    # Alpha has founded the cluster and leads it, so its proposals tend to come first.
    o.machines.cable("beta", False)
    ours = write(o, "r0", "beta")
    # A primary makes a checkpoint each second at most.
    for _ in range(5):
        theirs = write(o, "r0", "alpha")
        time.sleep(1)
    o.cluster.signal("alpha", "KILL", [o.cluster.daemons("alpha")["crmd"]])
    o.status()
    o.machines.cable("beta", True)
    until("the split brain", lambda: "split brain" in o.do("crm volume status r0").text)
    o.rest()
    need(st.in_sync(o.status(), "r0") == {"beta"}, "the side with the clients has lost")
    o.must("crm resource stop r0-disks --wait")
    o.must("crm resource start r0-disks")
    need(within(30, lambda: o.has_device("r0", "beta")), "the winner is not promoted again")
    need_kept(o, ours, theirs)


@case("own")
def preferred_replica_resyncs(o: Owner) -> None:
    """A location for the promoted role names a replica that does not have the data yet."""
    data = o.filled("r0")
    o.manage("r0")
    o.must("crm configure property resync-rate=256KiB")
    o.insist("crm volume invalidate r0", "beta")
    until("the resync", lambda: st.in_sync(o.status(), "r0") == {"alpha"})
    o.must("crm configure location wish r0-disks role=Master inf: beta")
    need(not within(3, lambda: not o.has_device("r0", "alpha")), "the only good copy is demoted")
    need("NOT SAFE" in o.do("crm safe alpha").text, "the only good copy may go")
    o.must("crm configure property resync-rate=1GiB")
    need(within(45, lambda: o.has_device("r0", "beta")), "the role does not move")
    o.need_copies("r0", data)


def discard_the_side_in_use(o: Owner) -> tuple[str, str, str]:
    """Returns the chosen node, the other one, and the data."""
    chosen, loser, data = split_in_use(o)
    o.home = chosen
    discard_stopped(o, loser)
    disk = o.replicas("r0")[loser]
    until("the start of the copy", lambda: o.digest(loser, disk) != data["r0", loser])
    return chosen, loser, data["r0", chosen]


def need_service_without(o: Owner, loser: str, data: str) -> None:
    o.must("crm configure property no-quorum-policy=ignore", o.home)
    o.machines.off(loser)
    o.insist(f"crm node fence {loser} --confirm", o.home)
    o.insist("crm resource promote r0-disks", o.home)
    need(within(30, lambda: o.has_device("r0", o.home)), "the chosen side is not promoted")
    need_data(o.digest(o.home, o.replicas("r0")[o.home]), data, "the chosen side")
    o.cluster.boot(loser)
    o.insist("crm configure property resync-rate=100MiB", o.home)
    o.need_copies("r0", data)


@case("own")
def discarded_side_dies_after_its_copy(o: Owner) -> None:
    """The side in use is discarded. Nothing is promoted before its node dies."""
    o.filled("r0")
    _, loser, data = discard_the_side_in_use(o)
    is_whole = within(30, lambda: st.in_sync(o.status(), "r0") == set(PAIR))
    need(is_whole, "two equal replicas do not both count")
    need_service_without(o, loser, data)


@case("own")
def discarded_side_dies_during_its_copy(o: Owner) -> None:
    """The same while the copy runs. Only the chosen side counts then."""
    o.filled("r0")
    o.must("crm configure property resync-rate=256KiB")
    chosen, loser, data = discard_the_side_in_use(o)
    need(st.in_sync(o.status(), "r0") == {chosen}, "the discarded side counts as up to date")
    need_service_without(o, loser, data)


@case("own")
def service_runs_while_loser_is_copied(o: Owner) -> None:
    """The owner discards the side in use, as advised. The service does not wait for the copy."""
    o.filled("r0")
    o.must("crm configure property resync-rate=256KiB")
    chosen, loser, data = split_in_use(o)
    advice = o.do(f"crm volume resolve r0 --discard {loser}", loser).text.rpartition("do this: ")[2]
    o.must(advice.partition(";")[0], loser)
    need(within(20, lambda: o.has_device("r0", chosen)), "the service stays down")
    need_data(o.digest(chosen, device("r0")), data["r0", chosen], "the volume")
    need(st.in_sync(o.status(), "r0") == {chosen}, "the copy was too fast for this case")
    newer = write(o, "r0", chosen)
    o.must("crm configure property resync-rate=100MiB")
    o.need_copies("r0", newer)


def discard_one_of_two(o: Owner) -> tuple[str, str, dict[tuple[str, str], str]]:
    """As `split_in_use`. Then gamma joins the side in use, whose first replica is discarded."""
    o.filled("r0")
    chosen, loser, data = split_in_use(o)
    o.home = loser
    join_again(o, "gamma")
    o.must("crm volume add-replica r0 gamma:@main")
    until("the third replica", lambda: st.in_sync(o.status(), "r0") == {loser, "gamma"})
    o.rest()
    discard_stopped(o, loser)
    disk = o.replicas("r0")[loser]
    until("the copy", lambda: o.digest(loser, disk) == data["r0", chosen])
    return chosen, loser, data


@case("own")
def discarded_side_has_two_replicas(o: Owner) -> None:
    """The other replica of the discarded side must not bring that data back."""
    chosen, loser, data = discard_one_of_two(o)
    o.must("crm configure location wish r0-disks role=Master inf: gamma")
    o.must("crm resource promote r0-disks")
    until("the promotion", lambda: any(o.has_device("r0", node) for node in (*PAIR, "gamma")))
    need(not o.has_device("r0", "gamma"), "the service runs on the discarded data")
    until("the split brain", lambda: "split brain" in o.do("crm status").text)
    until("the record", lambda: st.in_sync(o.status(), "r0") == set(PAIR))
    for node in PAIR:
        need("NOT SAFE" in o.do(f"crm safe {node}").text, "gamma counts for the majority")
    o.must("crm volume resolve r0 --discard gamma", "gamma")
    o.need_copies("r0", data["r0", chosen], 3)


@case("own")
def resolve_advises_no_vain_demotion(o: Owner) -> None:
    """There is no split brain, or the other side does not run. The service need not stop."""
    o.filled("r1")
    o.manage("r1")
    said = o.do("crm volume resolve r1 --discard alpha").text
    need("no split brain" in said and "demote" not in said, f"a healthy volume: {said}")
    o.filled("r0")
    chosen, loser, _ = split_in_use(o)
    o.must(f"crm node standby {chosen} --force --wait")
    said = o.do(f"crm volume resolve r0 --discard {loser}", loser).text
    need(f"repair {chosen} first" in said and "demote" not in said, f"nothing to copy: {said}")


@case("own")
def new_replica_beside_a_discarded_side(o: Owner) -> None:
    """A replica of the discarded side is left, and nothing is primary. It fills no new disk."""
    chosen, loser, data = discard_one_of_two(o)
    for _ in range(3):
        o.insist(f"crm volume remove-replica r0 {loser}")
        o.insist(f"crm volume add-replica r0 {loser}:@main")
        disk = o.replicas("r0")[loser]
        o.insist(f"test -e {disk}", loser)
        until("the copy", lambda: o.digest(loser, disk) in data.values())
        need_data(o.digest(loser, disk), data["r0", chosen], "the new replica")
        o.rest()


@case("own")
def emptied_replica_beside_a_discarded_side(o: Owner) -> None:
    """The same for a replica that is invalidated, and meets only the discarded side."""
    chosen, loser, data = discard_one_of_two(o)
    bar_replication(o, loser, chosen, True)
    o.must("crm volume invalidate r0", loser)
    time.sleep(5)
    need_data(o.digest(loser, o.replicas("r0")[loser]), data["r0", chosen], "the emptied replica")
    bar_replication(o, loser, chosen, False)
    o.must("crm resource promote r0-disks")
    need(within(30, lambda: loser in o.good("r0", data["r0", chosen])), "it is not filled")


def bar_replication(o: Owner, node: str, peer: str, is_barred: bool) -> None:
    """Cuts or restores only the link between the replicas of two nodes."""
    rule = f"ip rule {'add' if is_barred else 'del'} prohibit to {o.machines.address(peer)}"
    o.must(f"{rule} sport 7789 && {rule} dport 7789", node)


@case("own")
def third_replica_in_a_split_brain(o: Owner) -> None:
    """The new disk meets the idle side first. The primary needs it for its majority."""
    o.filled("r0")
    _, used, data = split_in_use(o)
    o.home = used
    o.must("crm resource demote r0-disks --wait")
    join_again(o, "gamma")
    bar_replication(o, "gamma", used, True)
    o.must("crm volume add-replica r0 gamma:@main")
    time.sleep(3)
    bar_replication(o, "gamma", used, False)
    o.must("crm resource promote r0-disks")
    need(within(30, lambda: "gamma" in o.good("r0", data["r0", used])), "it has the other data")
    write(o, "r0", used)


def lose_the_side_that_counts(o: Owner, idle: str, used: str) -> None:
    o.home = idle
    o.must("crm resource demote r0-disks --wait")
    join_again(o, "gamma")
    o.lose(used)


def need_third_replica_to_wait(o: Owner, used: str, data: str) -> None:
    o.insist("crm volume add-replica r0 gamma:@main", o.home)
    time.sleep(3)
    o.regain(used)
    o.must("crm resource promote r0-disks")
    need(within(30, lambda: o.has_device("r0", used) or o.has_device("r0", "gamma")), "no service")
    need(within(30, lambda: "gamma" in o.good("r0", data)), "it has the other data")


@case("own")
def restart_in_a_split_brain(o: Owner) -> None:
    """The side that counts is off, the other one boots, and a third replica is added."""
    o.filled("r0")
    idle, used, data = split_in_use(o)
    lose_the_side_that_counts(o, idle, used)
    o.machines.off(idle)
    o.regain(idle)
    need_third_replica_to_wait(o, used, data["r0", used])


@case("own")
def third_replica_before_the_sides_meet(o: Owner) -> None:
    """The same without a boot, but neither replica knows of the split brain."""
    o.filled("r0")
    data = cut_and_write(o, "r0")
    bar_replication(o, "alpha", "beta", True)
    o.machines.cable("beta", True)
    until("beta is online", lambda: st.online(o.status(), "beta"))
    o.insist("crm configure property no-quorum-policy=stop")
    o.rest()
    idle = unrecorded(o, "r0")
    used = min(set(PAIR) - {idle})
    lose_the_side_that_counts(o, idle, used)
    if idle == "alpha":
        bar_replication(o, "alpha", "beta", False)
    need_third_replica_to_wait(o, used, data["r0", used])


@case("own")
def worker_is_killed_in_a_demotion(o: Owner) -> None:
    """The last flush of the device waits for a peer. The next worker has to start all the same."""
    o.filled("r0")
    o.must("crm volume promote r0")
    data = write(o, "r0", "alpha")
    o.must(f"dd if={device('r0')} of={device('r0')} count=8 conv=notrunc status=none")
    worker, peer = (o.cluster.daemons(node)["worker"] for node in PAIR)
    o.cluster.signal("beta", "STOP", [peer])
    o.must(f"crm volume demote r0 >/dev/null 2>&1 & sleep 0.3; kill -KILL {worker}")
    o.cluster.signal("beta", "CONT", [peer])
    need(within(15, lambda: o.do(f"test -e /proc/{worker}").code != 0), "the worker never ends")
    o.insist("crm volume demote r0")
    o.need_copies("r0", data)
