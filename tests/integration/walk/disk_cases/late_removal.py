"""A disk was spare, but its node could not remove it. By the time it can, that is the last copy."""
from kit import status as st
from kit.host import until, within

from .case import case
from .owner import Owner, need


def boot_after(o: Owner, node: str, line: str) -> None:
    o.machines.off(node)
    o.machines.on(node)
    o.must(line, node)
    o.cluster.start_daemons(node)
    until(f"{node} is online", lambda: st.online(o.status(), node))


@case("own", only="directory")
def spare_in_unmounted_pool(o: Owner) -> None:
    """A replica moves away from a pool that is not mounted. Then both other disks are lost."""
    data = o.filled("r0")
    boot_after(o, "beta", "mv /data/main /data/late")
    until("the fault of the pool", lambda: ".crm-pool" in o.must("crm pool status"))
    o.insist("crm volume move r0 beta gamma")
    until("the removal is due", lambda: "being removed" in o.must("crm pool status"))
    o.home = "beta"
    for node in ("alpha", "gamma"):
        boot_after(o, node, "rm /data/main/crm-*")
    until("the loss", lambda: not st.in_sync(o.status(), "r0")
          or "MISSING" in o.must("crm pool status", "beta"))
    o.must("mv -T /data/late /data/main", "beta")
    need(within(70, lambda: "being removed" not in o.must("crm pool status", "beta")), "it waits")
    need(o.holders(data), "the last copy is removed")
