"""The keeper of blockd runs, and its next worker is late. The volumes are up all the same."""
from kit.cluster import device
from kit.host import until

from .case import case
from .divergence import write
from .lost_devices import ON_PRIMARY, mount, need_service
from .owner import Owner, digest_line, need, need_data
from .unflushed import replace_worker


def delay_next_worker(o: Owner, node: str) -> None:
    """It comes after seven seconds, within half of the timeout of an action."""
    daemons = o.cluster.daemons(node)
    o.cluster.signal(node, "STOP", [daemons["keeper"]])
    o.cluster.signal(node, "KILL", [daemons["worker"]])
    o.machines.spawn(node, f"sleep 7; kill -CONT {daemons['keeper']}")


@case("own")
def standby_between_two_workers(o: Owner) -> None:
    """A stop that did not wait would leave a second primary."""
    o.filled("r0")
    o.manage("r0")
    data = write(o, "r0", "alpha")
    logged = len(o.cluster.log_of("alpha", "blockd"))
    delay_next_worker(o, "alpha")
    o.must("crm node standby alpha --force --wait")
    until("the next worker", lambda: "serves" in o.cluster.log_of("alpha", "blockd")[logged:])
    need(not o.has_device("r0", "alpha"), "the node in standby still has the device")
    until("the device on beta", lambda: o.has_device("r0", "beta"))
    need_data(o.must(digest_line(device("r0")), "beta").split()[0], data, "beta")


@case("own")
def reloads_are_no_crashes(o: Owner) -> None:
    """After crashes in a row, the keeper pauses for up to five seconds."""
    for _ in range(4):
        replace_worker(o, "HUP")
    starts = [line for line in o.cluster.log_of("gamma", "blockd").splitlines() if "pause=" in line]
    need(starts and all("pause=0ns" in line for line in starts), f"the keeper pauses: {starts}")


@case("own")
def reload_beside_a_broken_definition(o: Owner) -> None:
    """Only that volume is left out, and it is not taken for a new one."""
    o.filled("r0")
    o.filled("r1")
    o.manage("r0")
    mount(o, "alpha", ON_PRIMARY)
    definition = "/var/lib/crm/volumes/r1.json"
    o.must(f"echo broken >{definition}")
    o.cluster.signal("alpha", "HUP", [o.cluster.daemons("alpha")["keeper"]])
    until("the refusal", lambda: "r1.json" in o.cluster.log_of("alpha", "daemon"))
    need_service(o)
    o.must(f"grep -x broken {definition} && rm {definition}")
    o.cluster.signal("alpha", "HUP", [o.cluster.daemons("alpha")["keeper"]])
    o.rest()
