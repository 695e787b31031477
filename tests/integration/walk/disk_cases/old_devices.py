"""A program keeps a device of `auto-promote` open, while its volume is changed or deleted."""
from kit.cluster import device
from kit.host import until, within

from .case import case
from .lost_devices import ON_PRIMARY, mount, mount_by_use, need_service
from .owner import ANYWHERE, Owner, need, scribble_line

WRITE_TO_OPENER = "dd if=/dev/zero of=/proc/$(cat /tmp/opener)/fd/0 bs=4k count=1 oflag=direct"


def hold_open(o: Owner, node: str, name: str = "r0") -> None:
    """Without a request, the program gets no lease."""
    def is_idle() -> bool:
        """The kernel reads from a new device. An open in that time would keep the lease."""
        lease = o.status()["state"].get("leases", {}).get(name, {})
        return node not in lease.get("users", {})

    until("the device", lambda: o.has_device(name, node))
    until("the end of its first use", is_idle)
    o.machines.spawn(node, f"exec <{device(name)}; echo $$ >/tmp/opener; exec sleep 600")
    o.insist("test -s /tmp/opener", node)


def roll_back(o: Owner) -> None:
    o.must("crm resource stop files --wait")
    o.insist("crm snapshot rollback r0@s --yes")
    o.must("crm resource start files --wait")


def serve_beside_old_device(o: Owner) -> None:
    """The service runs on alpha. It can move to beta when the device there is closed."""
    o.manage("r0")
    mount(o, "alpha", ON_PRIMARY)
    need(within(30, lambda: "beta has no device" in o.do("crm safe alpha").text),
         "it counts on beta")
    need("FAILED" not in o.must("crm status"), "the old device counts as promoted")
    o.must("kill $(cat /tmp/opener)", "beta")
    o.insist("crm safe alpha")
    o.must("crm node standby alpha --wait")
    need_service(o)


@case("own")
def old_device_of_a_namesake(o: Owner) -> None:
    """Its volume is deleted, and the name is used again."""
    o.create("r0", ANYWHERE)
    hold_open(o, "beta")
    o.must("crm volume delete r0 --yes")
    o.filled("r0")
    serve_beside_old_device(o)


def change_options(o: Owner, options: str) -> None:
    o.create("r0", ANYWHERE)
    hold_open(o, "beta")
    o.insist(f"mkfs.ext4 -qF {device('r0')}")
    o.insist(f"crm volume set r0 {options}")
    serve_beside_old_device(o)


@case("own")
def old_device_without_auto_promote(o: Owner) -> None:
    """The volume keeps its clients."""
    change_options(o, "auto-promote=false")


@case("own")
def old_device_without_leases(o: Owner) -> None:
    """It has no clients either."""
    change_options(o, "auto-promote= clients=")


@case("own")
def old_device_is_no_server(o: Owner) -> None:
    """Both replicas offer to serve the client, and the first one wins. So each gets its turn."""
    for name, node in (("r0", "alpha"), ("r1", "beta")):
        o.create(name, ANYWHERE)
        hold_open(o, node, name)
        o.insist(f"crm volume set {name} auto-promote=false")
        o.insist(f"crm status | grep '{name}: {node} has no device'")
        for _ in range(3):
            need(not o.do(f"crm volume promote {name}", "gamma").code, f"{node} is the server")
            o.must(f"crm volume demote {name}", "gamma")
            o.insist(f"crm volume status {name} | grep 'not in use'")


@case("own")
def old_device_takes_no_write(o: Owner) -> None:
    """The write would get a lease that nobody can use."""
    o.create("r0", ANYWHERE)
    hold_open(o, "beta")
    o.insist("crm volume set r0 auto-promote=false")
    until("the refusal", lambda: "refused a lease" in o.cluster.log_of("beta", "daemon"))
    need(o.do(WRITE_TO_OPENER, "beta").code, "the old device takes a write")
    need("all requests fail" not in o.cluster.log_of("beta", "blockd"), "the write has begun a use")
    o.must("crm volume promote r0")


@case("own")
def old_device_is_closed_late(o: Owner) -> None:
    """A promotion has failed beside it. After the close, that node works without a cleanup."""
    o.create("r0", ANYWHERE)
    hold_open(o, "beta")
    o.insist(f"mkfs.ext4 -qF {device('r0')}")
    o.insist("crm volume set r0 auto-promote=false")
    o.manage("r0")
    mount(o, "alpha", ON_PRIMARY)
    o.must("crm node standby alpha --force")
    until("a failure", lambda: "promote on beta" in o.must("crm status"))
    need("old device of this name open" in o.must("crm status"), "the failure names no cause")
    o.must("kill $(cat /tmp/opener)", "beta")
    need_service(o)
    o.must("crm node online alpha")
    need(within(30, lambda: not o.do("crm safe alpha").code), "beta stays barred")
    o.must("crm node standby alpha --wait")
    need_service(o)


@case("own")
def old_device_is_needed_again(o: Owner) -> None:
    """The leases are turned off and on, so their epochs begin anew. Then beta has to serve."""
    o.create("r0", ANYWHERE)
    until("the device", lambda: o.has_device("r0", "alpha"))
    for _ in range(5):
        o.insist(scribble_line("r0", 1))
        o.insist("crm volume status r0 | grep 'not in use'")
    hold_open(o, "beta")
    o.insist("crm volume set r0 auto-promote= clients=")
    until("the refusal", lambda: "refused a lease" in o.cluster.log_of("beta", "daemon"))
    o.must("crm volume set r0 auto-promote=true clients=all")
    until("the device", lambda: o.has_device("r0", "gamma"))
    o.must("kill $(cat /tmp/opener)", "beta")
    o.home = "gamma"
    o.lose("alpha")
    need(not o.do(scribble_line("r0", 1), "gamma").code, "beta does not serve")


@case("own")
def old_device_serves_nobody(o: Owner) -> None:
    """The service runs on the client. After a rollback, only alpha can serve it."""
    mount_by_use(o, "gamma")
    o.snapshot("r0")
    hold_open(o, "beta")
    roll_back(o)
    need(within(30, lambda: "too few replicas" in o.do("crm safe alpha").text), "it counts on beta")


@case("own")
def safe_knows_an_old_device(o: Owner) -> None:
    """A program on the only other place holds the device open during a rollback."""
    mount_by_use(o, "alpha")
    o.must("crm resource ban files beta")
    o.snapshot("r0")
    hold_open(o, "gamma")
    roll_back(o)
    need(within(30, lambda: "gamma has no device" in o.do("crm safe alpha").text),
         "it counts on gamma")
    need("gamma has no device" in o.do("crm status --check").text, "the check does not say so")
    o.must("kill $(cat /tmp/opener)", "gamma")
    o.insist("crm safe alpha")
    o.must("crm node standby alpha --wait")
    need_service(o)


@case("own")
def old_device_is_written_during_the_change(o: Owner) -> None:
    """The write waits for a lease when the news comes. Other volumes must not wait with it."""
    o.create("r0", ANYWHERE)
    o.create("r1", ANYWHERE)
    hold_open(o, "beta")
    daemon = [o.cluster.daemons("beta")["crmd"]]
    o.cluster.signal("beta", "STOP", daemon)
    o.machines.spawn("beta", f"{WRITE_TO_OPENER}; touch /tmp/ended")
    o.insist("crm volume set r0 auto-promote=false")
    o.cluster.signal("beta", "CONT", daemon)
    need(within(15, lambda: o.cluster.works("beta", "test -e /tmp/ended")), "the write hangs")
    o.must(scribble_line("r1", 1), "beta")
    o.must("crm volume promote r0")
