"""The owner stops, moves and deletes services, and takes nodes out."""
from kit import status as st

from ..dice import step
from ..world import ALL, World
from ..writers import RAW, SERVICES


@step(3, lambda d: [d.node()])
def standby(w: World, node: str) -> None:
    """Drains a node until the next check."""
    w.afterwards.append(f"crm node online {node}")
    w.command(f"crm node standby {node} --wait --timeout 20s", "",
              lambda _: all(node not in w.writers.mounted(name) for name in SERVICES))


@step(3, lambda d: [d.volume([n for n in SERVICES if n not in d.world.halted]), d.replica()])
def shift(w: World, name: str, node: str) -> None:
    """Moves a service."""
    w.command(f"crm resource move {name} {node}", "", lambda _: node in w.writers.mounted(name))


@step(2, lambda d: [(name := d.volume(SERVICES)) and d.pick(name, f"{name}-disks")])
def restart(w: World, resource: str) -> None:
    """Restarts a resource."""
    w.command(f"crm resource restart {resource}")


@step(2, lambda d: [d.volume(SERVICES)])
def halt(w: World, name: str) -> None:
    """Stops a service with its volume. It stays so until `resume`, or until the last check."""
    w.halted.add(name)
    w.writers.want(name, False)
    w.command(f"crm resource stop {name}-disks --wait --timeout 20s")


@step(4, lambda d: [d.volume(sorted(d.world.halted))])
def resume(w: World, name: str) -> None:
    """Starts a stopped service."""
    line = f"crm resource start {name}-disks"
    w.halted.discard(name)
    w.afterwards.append(line)
    w.command(line)


@step(1.5, lambda d: [d.volume(SERVICES)])
def oops(w: World, name: str) -> None:
    """Deletes a service by mistake. The owner takes that back at the next check."""
    if not any(one.code is None and "reclaim" in one.line for one in w.commands):
        w.mistakes.add(name)
        w.writers.want(name, False)
        w.command(f"crm delete {name} --force", ALL)


@step(1.5, lambda d: [d.node() if len(d.world.nodes) > 2 else None])
def rejoin(w: World, node: str) -> None:
    """Takes a node out of the cluster as the manual says. It joins again at the next check."""
    other = next((one for one in w.healthy() if one != node), node)
    for name in RAW:
        users = w.writers.users.get(name, [])
        w.writers.tell(name, [other if user == node else user for user in users])
    w.afterwards.append(f"crm node online {node}")
    if w.command(f"crm node standby {node} --wait --timeout 20s", node=other):
        return
    for name in SERVICES + RAW:
        places = st.replicas(w.status(), name)
        if node in places:
            verb = "move" if len(places) < 3 else "remove-replica"
            w.command(f"crm volume {verb} {name} {node}", name, node=other)
    w.excuse(node)
    w.command(f"crm cluster remove {node}", ALL, node=other)
