"""One replica has to go on alone, while the node of the other one is online."""
from kit import status as st
from kit.cluster import device
from kit.host import until, within

from .case import case
from .divergence import write
from .lost_devices import end_blockd
from .owner import PAIR, Owner, digest_line, need, need_data
from .primaries import bar_replication

BAN_WITHOUT_PROBES = "crm configure location ban r0-disks resource-discovery=never -inf: alpha"


def need_promotion(o: Owner, node: str, data: str) -> None:
    need(within(40, lambda: o.has_device("r0", node)), f"{node} is not promoted")
    need_data(o.must(digest_line(device("r0")), node).split()[0], data, node)


def start_without_alpha(o: Owner, leave: str, come_back: str) -> None:
    o.filled("r0")
    o.manage("r0")
    data = write(o, "r0", "alpha")
    o.must(f"crm resource stop r0-disks --wait && {leave} && crm resource start r0-disks")
    need_promotion(o, "beta", data)
    newer = write(o, "r0", "beta")
    o.must(come_back)
    o.need_copies("r0", newer)


@case("own")
def start_beside_a_standby(o: Owner) -> None:
    """The node was drained while the service was stopped."""
    start_without_alpha(o, "crm node standby alpha --wait", "crm node online alpha")


@case("own")
def start_beside_a_ban(o: Owner) -> None:
    """Only a constraint keeps the other replica stopped."""
    start_without_alpha(o, "crm configure location ban r0-disks -inf: alpha",
                        "crm configure delete ban")


@case("own")
def start_beside_a_ban_without_probes(o: Owner) -> None:
    """The other node says nothing about the resource."""
    start_without_alpha(o, f"{BAN_WITHOUT_PROBES} && crm resource cleanup r0-disks",
                        "crm configure delete ban")


def delete_stopped(o: Owner, first: str = "true") -> str:
    """Returns the data, which both disks have."""
    o.filled("r0")
    o.manage("r0")
    data = write(o, "r0", "alpha")
    o.must(f"crm resource stop r0-disks --wait && {first} && crm export >/tmp/saved.yaml")
    o.must("crm --force --wait configure delete r0-disks r0-disk r0")
    o.rest()
    return data


def bring_back_without_alpha(o: Owner, data: str, come_back: str) -> None:
    """The source has to be the disk whose replica can start."""
    o.must("crm apply /tmp/saved.yaml")
    need_promotion(o, "beta", data)
    o.must(come_back)
    o.need_copies("r0", data)


@case("own")
def deleted_volume_returns_beside_a_standby(o: Owner) -> None:
    """The node was drained after the deletion."""
    data = delete_stopped(o)
    o.must("crm node standby alpha --wait")
    bring_back_without_alpha(o, data, "crm node online alpha")


@case("own")
def deleted_volume_returns_beside_maintenance(o: Owner) -> None:
    """Nothing is started on such a node either."""
    data = delete_stopped(o)
    o.must("crm node maintenance alpha")
    bring_back_without_alpha(o, data, "crm node ready alpha")


@case("own")
def deleted_volume_returns_with_a_ban(o: Owner) -> None:
    """The ban comes back in the same change."""
    data = delete_stopped(o, "crm configure location ban r0-disks -inf: alpha")
    bring_back_without_alpha(o, data, "crm configure delete ban")


@case("own")
def standby_of_a_stopped_source(o: Owner) -> None:
    """The other replica has not been filled yet, so the owner has to hear that."""
    data = delete_stopped(o)
    o.must("crm undo")
    o.rest()
    said = o.must("crm node standby alpha --wait")
    need("cannot start before `crm node online`: r0" in said, f"no warning: {said}")
    o.must("crm node online alpha && crm resource start r0-disks")
    o.need_copies("r0", data)


@case("own")
def primary_without_probes_stays(o: Owner) -> None:
    """The planner does not know of it, and the other replica cannot ask it."""
    o.filled("r0")
    o.manage("r0")
    write(o, "r0", "alpha")
    o.must("crm node maintenance alpha")
    bar_replication(o, "beta", "alpha", True)
    o.cluster.signal("beta", "KILL", [o.cluster.daemons("beta")["worker"]])
    o.must(f"{BAN_WITHOUT_PROBES} && crm resource cleanup r0-disks")
    need(not within(15, lambda: o.has_device("r0", "beta")), "a second replica is promoted")
    write(o, "r0", "alpha")


@case("own")
def primary_without_probes_loses_its_blockd(o: Owner) -> None:
    """Its last report says that it is primary."""
    o.filled("r0")
    o.manage("r0")
    data = write(o, "r0", "alpha")
    o.must(f"crm node maintenance alpha && {BAN_WITHOUT_PROBES} && crm resource cleanup r0-disks")
    end_blockd(o, "alpha")
    o.must("crm node ready alpha")
    need_promotion(o, "beta", data)


@case("own")
def start_beside_a_standby_with_newer_data(o: Owner) -> None:
    """The replica that starts has missed writes, so it has to wait."""
    o.filled("r0")
    o.manage("r0")
    o.must("crm node standby beta --wait")
    newer = write(o, "r0", "alpha")
    o.must("crm node standby alpha --force --wait && crm node online beta")
    need(not within(15, lambda: o.has_device("r0", "beta")), "old data is promoted")
    said = o.do("crm status --check; crm cluster health").text
    need("crm node online alpha (alpha has the newest" in said, f"no remedy is named: {said}")
    o.must("crm node online alpha")
    o.need_copies("r0", newer)


def cut_power_before_a_resync(o: Owner, rate: str, last: str = "true") -> str:
    """Returns the data. Beta has every write, but cannot be promoted before the resync ends."""
    # Not later: a node that boots begins with a configuration that may lack the last change.
    o.must(f"crm configure property resync-rate={rate}")
    o.filled("r0")
    o.manage("r0")
    data = write(o, "r0", "alpha")
    o.must(last)
    for node in PAIR:
        o.machines.off(node)
    for node in PAIR:
        o.cluster.boot(node)
    until("the promotion", lambda: o.has_device("r0", "alpha"))
    need("Inconsistent" in o.must("crm volume status r0"), "the resync is over too early")
    return data


@case("own")
def standby_during_the_resync_after_a_power_cut(o: Owner) -> None:
    """The stop waits for a resync that ends in time."""
    data = cut_power_before_a_resync(o, "2MiB")
    o.must("crm node standby alpha --force")
    need_promotion(o, "beta", data)


@case("own")
def standby_during_a_long_resync_after_a_power_cut(o: Owner) -> None:
    """The standby is refused, although the record names both replicas."""
    data = cut_power_before_a_resync(o, "64KiB")
    o.rest()
    said = o.do("crm node standby alpha")
    need(said.code and "beta is still copying" in said.text, f"no refusal: {said.text}")
    o.must("(sleep 3; crm configure property resync-rate=100MiB) & crm node standby alpha --wait")
    need_promotion(o, "beta", data)


@case("own")
def standby_while_writes_are_sent_again(o: Owner) -> None:
    """The worker of the primary has crashed. The other replica stays up to date, and takes over."""
    o.filled("r0")
    o.manage("r0")
    o.must("crm configure property resync-rate=512KiB")
    data = write(o, "r0", "alpha")
    o.cluster.signal("alpha", "KILL", [o.cluster.daemons("alpha")["worker"]])
    until("the writes are sent again", lambda: "SyncSource" in o.do("crm volume status r0").text)
    o.must("crm node standby alpha")
    need_promotion(o, "beta", data)
    o.must("crm configure property resync-rate=100MiB && crm node online alpha")
    o.need_copies("r0", data)


@case("own")
def removal_of_a_replica_restores_the_majority(o: Owner) -> None:
    """Of three replicas, one is in standby and the primary dies. No monitor renews the score."""
    o.filled("r0", nodes=(*PAIR, "gamma"))
    o.must("crm configure", text="""
        primitive r0-disk ocf:crm:volume params volume=r0
        ms r0-disks r0-disk meta master-max=1 clone-max=3
        location r0-home r0-disks role=Master 100: alpha
        commit
        """)
    data = write(o, "r0", "alpha")
    o.must("crm node standby gamma --wait")
    o.home = "beta"
    o.lose("alpha")
    o.must("crm volume remove-replica r0 gamma", "beta")
    need_promotion(o, "beta", data)


@case("own")
def deleted_volume_returns_with_a_ban_of_its_service(o: Owner) -> None:
    """The replica there could start, but the service would wait for a whole copy."""
    ban = "crm configure location ban r0-disks role=Master -inf: alpha"
    data = delete_stopped(o, f"{ban} && crm configure property resync-rate=64KiB")
    o.must("crm apply /tmp/saved.yaml")
    need_promotion(o, "beta", data)


@case("own")
def rollback_to_a_copy_on_a_banned_node(o: Owner) -> None:
    """A ban of the replica refuses it. One of the service gives a warning."""
    o.filled("r0")
    o.manage("r0")
    o.must("crm node standby beta --wait")
    o.snapshot("r0")
    o.must("crm node online beta --wait")
    o.need_copies("r0", write(o, "r0", "alpha"))
    o.must("crm --wait configure location ban r0-disks -inf: alpha")
    said = o.do("crm snapshot rollback r0@s --yes")
    need(said.code and "crm configure delete ban" in said.text, f"no refusal: {said.text}")
    o.must("crm configure delete ban && crm configure property resync-rate=64KiB")
    o.must("crm --wait configure location ban r0-disks role=Master -inf: alpha")
    said = o.do("crm snapshot rollback r0@s --yes")
    need(not said.code and "crm configure delete ban" in said.text, f"no warning: {said.text}")


@case("own")
def rollback_is_taken_back_beside_a_standby(o: Owner) -> None:
    """Both nodes have a copy, and only one of them counts. Which one was a race."""
    o.filled("r0")
    o.manage("r0")
    o.snapshot("r0")
    data = write(o, "r0", "alpha")
    o.must("crm snapshot rollback r0@s --yes")
    key = next(key for key in st.snapshots(o.status()) if "before-rollback" in key)
    o.must("crm node standby alpha --wait")
    for _ in range(3):
        o.must(f"crm snapshot rollback {key} --yes")
        need_promotion(o, "beta", data)


@case("own")
def deleted_volume_returns_with_a_ban_in_a_group(o: Owner) -> None:
    """One member of the group that uses it is banned."""
    o.filled("r0")
    o.manage("r0")
    data = write(o, "r0", "alpha")
    o.must("crm --wait configure", text="""
        primitive one ocf:heartbeat:Dummy
        primitive two ocf:heartbeat:Dummy
        group both one two
        colocation beside inf: both r0-disks:Master
        location ban two -inf: alpha
        property resync-rate=64KiB
        commit
        """)
    o.must("crm export >/tmp/saved.yaml && crm resource stop both --wait")
    o.must("crm resource stop r0-disks --wait")
    o.must("crm --force --wait configure delete both one two r0-disks r0-disk r0")
    o.rest()
    o.must("crm apply /tmp/saved.yaml")
    need_promotion(o, "beta", data)
