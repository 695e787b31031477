"""A rule ends a split brain by itself. It must discard only the side that it names."""
from kit.cluster import device
from kit.host import until, within

from .case import case
from .divergence import serve
from .own_writes import become_pair
from .owner import Owner, need, scribble_line


def split_unevenly(o: Owner) -> str:
    """Beta changes 3 MiB of r0 alone, and alpha 1 MiB. Returns the data of beta."""
    o.filled("r0")
    become_pair(o)
    o.insist("crm configure property no-quorum-policy=ignore")
    serve(o, "r0")
    o.rest()
    o.machines.cable("beta", False)
    for node, megabytes in (("beta", 3), ("alpha", 1)):
        until(f"r0 on {node}", lambda: o.has_device("r0", node))
        o.must(scribble_line("r0", megabytes), node)
    return o.digest("beta", device("r0"))


def meet_under_the_rule(o: Owner) -> None:
    o.machines.cable("beta", True)
    until("the split brain", lambda: "split brain" in o.do("crm volume status r0").text)
    o.insist("crm resource demote r0-disks --wait")
    o.insist("crm volume set r0 after-sb-0pri=discard-least-changes")


@case("own")
def rule_discards_fewer_changes(o: Owner) -> None:
    """Nothing has crashed, so the count is certain."""
    data = split_unevenly(o)
    meet_under_the_rule(o)
    o.need_copies("r0", data)


@case("own")
def rule_after_a_power_cut(o: Owner) -> None:
    """The crash marks whole extents on alpha. They must not outweigh the changes of beta."""
    data = split_unevenly(o)
    disk = o.replicas("r0")["beta"]
    o.machines.off("alpha")
    o.cluster.boot("alpha")
    meet_under_the_rule(o)
    need(not within(15, lambda: o.digest("beta", disk) != data), "more changes are discarded")


def rule_after_a_boot(o: Owner, rules: str) -> None:
    """Both go on alone. Alpha boots, and the cluster promotes it again. Beta keeps its data."""
    data = split_unevenly(o)
    disk = o.replicas("r0")["beta"]
    o.machines.off("alpha")
    o.machines.cable("beta", True)
    o.cluster.boot("alpha")
    until("the promotion", lambda: o.has_device("r0", "alpha") and not o.has_device("r0", "beta"))
    o.insist(f"crm volume set r0 {rules}")
    need(not within(15, lambda: o.digest("beta", disk) != data), "the survivor is discarded")


@case("own")
def older_primary_is_promoted_again(o: Owner) -> None:
    """That does not make it the younger one."""
    rule_after_a_boot(o, "after-sb-0pri=discard-older-primary after-sb-1pri=consensus")


@case("own")
def survivor_is_made_secondary(o: Owner) -> None:
    """It was the only primary when the two met."""
    rule_after_a_boot(o, "after-sb-1pri=discard-secondary")
