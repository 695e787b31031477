"""What each cluster of the walk begins with.

svc: ext4 and an address, with two replicas. tri: ext4, with three replicas if there are enough
nodes. any: a device that is written from a node without a replica, if there is one.
"""
from kit import status as st
from kit.cluster import device
from kit.host import now, until

from .records import Life
from .world import World
from .writers import SERVICES

ADDRESS, MEGABYTES = "192.168.7.100", 24
ANYWHERE = "--option clients=all --option auto-promote=true"
# By the number of nodes: the replicas of each volume. The first one of a service is its primary.
REPLICAS = {
    4: {"any": "beta,gamma", "svc": "alpha,beta", "tri": "gamma,alpha,delta"},
    3: {"any": "beta,gamma", "svc": "alpha,beta", "tri": "gamma,alpha,beta"},
    2: {"any": "beta,alpha", "svc": "alpha,beta", "tri": "beta,alpha"},
}


def create_line(name: str, nodes: str, options: str) -> str:
    where = " ".join(f"--node {node}" for node in nodes.split(","))
    return f"crm volume create {name} {MEGABYTES}M --pool main {where} {options}".strip()


def service_text(w: World, name: str) -> str:
    """The resources of a service, as `crm create` of released versions writes them."""
    nodes = st.replicas(w.status(), name)
    members = f"{name}-files svc-ip" if name == "svc" else f"{name}-files"
    lines = [
        f"primitive {name}-disk ocf:linbit:drbd params drbd_resource={name}"
        " op monitor interval=15s role=Master op monitor interval=16s role=Slave",
        f"ms {name}-disks {name}-disk meta master-max=1 clone-max={len(nodes)} notify=true"
        " resource-stickiness=200",
        f"primitive {name}-files ocf:heartbeat:Filesystem params device={device(name)}"
        f" directory=/mnt/{name} fstype=ext4 op start timeout=60s op stop timeout=60s"
        " op monitor interval=20s timeout=40s",
        f"primitive svc-ip ocf:heartbeat:IPaddr2 params ip={ADDRESS} cidr_netmask=24"
        " op monitor interval=10s" if name == "svc" else "",
        f"group {name} {members} meta resource-stickiness=200 migration-threshold=3"
        " failure-timeout=10min",
        f"colocation {name}-with-disk inf: {name} {name}-disks:Master",
        f"order {name}-after-disk Mandatory: {name}-disks:promote {name}:start",
        *(f"location {name}-not-on-{n} {name}-disks -inf: {n}" for n in w.nodes if n not in nodes),
    ]
    return "\n".join([*lines, "commit\n"])


def make_service(w: World, name: str, primary: str) -> None:
    must = w.cluster.must
    must(primary, f"mkdir /tmp/{name} && touch /tmp/{name}/ring && crm volume promote {name}"
                  f" && mkfs.ext4 -q -b4096 -d /tmp/{name}"
                  f" -E lazy_itable_init=0,lazy_journal_init=0,nodiscard {device(name)}"
                  f" && crm volume demote {name}")
    must("alpha", "crm --wait configure", service_text(w, name))
    until(f"{name} is mounted", lambda: w.writers.mounted(name))
    if w.writers.mounted(name) != [primary]:
        must("alpha", f"crm resource move {name} {primary}")
    w.writers.want(name, True)


def furnish(w: World) -> None:
    w.cluster.form()
    w.status()
    for node in w.nodes:
        w.writers.start(node)
    for name, nodes in REPLICAS[len(w.nodes)].items():
        first = nodes.split(",")[0]
        w.ledger.expect(name, Life({}, now(), now()))
        options = "--wait" if name in SERVICES else f"{ANYWHERE} --wait"
        w.cluster.must(first, create_line(name, nodes, options))
        if name in SERVICES:
            make_service(w, name, first)
    w.writers.tell("any", ["delta" if "delta" in w.nodes else "alpha"])
    # Something harmless for the first `undo`.
    w.cluster.must("alpha", "crm node attribute alpha set rack 1")
