"""One replica has to go on alone, while the node of the other one is online."""
from kit.cluster import device
from kit.host import until, within

from .case import case
from .divergence import write
from .owner import PAIR, Owner, digest_line, need, need_data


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
    ban = "crm configure location ban r0-disks resource-discovery=never -inf: alpha"
    start_without_alpha(o, f"{ban} && crm resource cleanup r0-disks", "crm configure delete ban")


@case("own")
def deleted_volume_returns_beside_a_standby(o: Owner) -> None:
    """Both disks have all data. The source has to be the one whose replica can start."""
    o.filled("r0")
    o.manage("r0")
    data = write(o, "r0", "alpha")
    o.must("crm resource stop r0-disks --wait")
    saved = o.export()
    o.must("crm --force --wait configure delete r0-disks r0-disk r0")
    o.rest()
    o.must("crm node standby alpha --wait")
    o.must("crm apply -", text=saved)
    o.must("crm resource start r0-disks")
    need_promotion(o, "beta", data)
    o.must("crm node online alpha")
    o.need_copies("r0", data)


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
    need("crm node online alpha (it has the newest" in said, f"no remedy is named: {said}")
    o.must("crm node online alpha")
    o.need_copies("r0", newer)


@case("own")
def standby_during_the_resync_after_a_power_cut(o: Owner) -> None:
    """The other replica has every write, but cannot be promoted before that resync has ended."""
    o.filled("r0")
    o.manage("r0")
    o.must("crm configure property resync-rate=2MiB")
    data = write(o, "r0", "alpha")
    for node in PAIR:
        o.machines.off(node)
    for node in PAIR:
        o.cluster.boot(node)
    until("the promotion", lambda: o.has_device("r0", "alpha"))
    need("Inconsistent" in o.must("crm volume status r0"), "the resync is over too early")
    o.must("crm node standby alpha --force")
    need_promotion(o, "beta", data)
