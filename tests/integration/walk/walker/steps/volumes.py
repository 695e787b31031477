"""The owner makes, uses, changes and deletes volumes and their replicas."""
from kit import status as st
from kit.host import now
from kit.status import Json

from ..dice import step
from ..records import Life
from ..start import ANYWHERE, create_line
from ..world import ALL, World
from ..writers import RAW


def make(w: World, line: str, name: str, life: Life) -> int:
    """Types a command that makes a volume. If it fails, what it has begun may go again."""
    is_new = not w.exists(name)
    if is_new:
        w.writers.tell(name, [])
    code = w.command(line, name, lambda s: name in st.volumes(s), life=life)
    if code and is_new:
        w.ledger.given_up.add(name)
    return code


@step(5, lambda d: [d.free(), d.nodes(2, 2, 3), d.pick("idle", "plain", *[d.node()] * 3)])
def create(w: World, name: str, nodes: str, user: str) -> None:
    """Makes a volume. It is written from a node, or is `idle`, or `plain` without a device."""
    line = create_line(name, nodes, "" if user == "plain" else ANYWHERE)
    if make(w, line, name, Life({}, now(), now())) == 0 and user in w.nodes:
        w.writers.tell(name, [user])


@step(3, lambda d: [d.volume(RAW)])
def delete(w: World, name: str) -> None:
    """Deletes a volume with its data."""
    w.release(name)
    w.ledger.given_up.add(name)
    former, begun = w.ledger.lives.get(name), now()
    if w.command(f"crm volume delete --yes {name}", name, lambda s: name not in st.volumes(s)) == 0:
        # An old file may have made it anew with its former day 0, between two looks at the status.
        with w.ledger.lock:
            if w.exists(name) and w.ledger.lives.get(name) is former:
                w.ledger.lives[name] = [Life(None, begun)]


@step(2, lambda d: [d.volume(RAW), d.nodes(2, 3), d.node()])
def recreate(w: World, name: str, nodes: str, user: str) -> None:
    """Deletes a volume, and makes another one of that name at once."""
    delete(w, name)
    if not w.exists(name):
        create(w, name, nodes, user)


@step(4, lambda d: [d.volume(RAW), d.pick(d.node(), d.node(), d.nodes(2), "nobody", "nobody")])
def use(w: World, name: str, nodes: str) -> None:
    """Lets these nodes write to a device. Two of them compete, and `nobody` leaves it idle."""
    volume = st.volumes(w.status()).get(name)
    if not volume or any(life.files or life.base is None for life in w.ledger.possible(name)):
        return
    if nodes == "nobody":
        w.release(name)
    elif ("clients" in volume.get("options", {})
          or w.command(f"crm volume set {name} clients=all auto-promote=true", name) == 0):
        w.writers.tell(name, nodes.split(","))


@step(3, lambda d: [d.volume()])
def resize(w: World, name: str) -> None:
    """Adds 2 MiB."""
    size = st.volumes(w.status()).get(name, {}).get("size_bytes", 0) + (2 << 20)

    def grown(status: Json) -> bool:
        # The device has the size of the smallest disk. A disk that its node has yet to make sets
        # no limit. It counts at the check, because the cluster does not settle without it.
        stages = [st.disks(status, node).get(path, {}).get("made")
                  for node, path in st.replicas(status, name).items()]
        made = [one for one in stages if one not in ("no", "begun")]
        return bool(made) and all(one == {"for": size} for one in made)

    w.command(f"crm volume resize {name} {size}", name, grown)


@step(5, lambda d: [d.volume(), d.replica(), d.spare()])
def move(w: World, name: str, old: str, new: str) -> None:
    """Moves a replica to another node."""
    w.command(f"crm volume move {name} {old} {new} --pool main", name,
              lambda s: old not in st.replicas(s, name) and new in st.replicas(s, name))


@step(2, lambda d: [d.node() if len(d.world.nodes) > 2 else None])
def evacuate(w: World, node: str) -> None:
    """Moves all replicas off a node."""
    w.afterwards.append(f"crm node attribute {node} delete evacuated")
    w.command(f"crm node evacuate {node}", ALL,
              lambda s: all(node not in st.replicas(s, name) for name in st.volumes(s)))


@step(4, lambda d: [d.volume(), d.spare() if len(d.places()) < 3 else None])
def add(w: World, name: str, node: str) -> None:
    """Adds a replica."""
    w.command(f"crm volume add-replica {name} {node}:@main", name,
              lambda s: node in st.replicas(s, name))


@step(3, lambda d: [d.volume(), d.replica(2 if d.favourite in RAW else 3)])
def remove(w: World, name: str, node: str) -> None:
    """Removes a replica."""
    w.command(f"crm volume remove-replica {name} {node}", name,
              lambda s: node not in st.replicas(s, name))


@step(3, lambda d: [d.volume(), old := d.replica(), d.pick(old, d.spare() or old), d.pool()])
def replace(w: World, name: str, old: str, new: str, pool: str = "main") -> None:
    """Gives a replica a new disk, on its node or on another one."""
    w.command(f"crm volume replace {name} {old} --with {new}:@{pool}", name,
              lambda s: f"/{pool}/" in st.replicas(s, name).get(new, ""))


@step(1, lambda d: [d.volume(), d.replica(3)])
def far(w: World, name: str, node: str) -> None:
    """Makes a replica far until the next check."""
    w.afterwards.append(f"crm volume near {name} {node}")
    w.command(f"crm volume far {name} {node}", name)


@step(2, lambda d: [d.volume(), d.replica()])
def verify(w: World, name: str, node: str) -> None:
    """Compares the replicas, from the node that writes if that has one."""
    user = w.writers.last_user(name)
    w.command(f"crm volume verify {name} --wait --timeout 20s",
              node=user if user in st.replicas(w.status(), name) else node)


@step(2, lambda d: [d.volume(), d.replica()])
def invalidate(w: World, name: str, node: str) -> None:
    """Discards the data of a replica."""
    w.command(f"crm volume invalidate {name}", node=node)


@step(3, lambda d: [] if st.open_jobs(d.status) else [None])
def cancel(w: World) -> None:
    """Cancels the newest job."""
    w.command(f"crm job cancel {st.last_job(w.status())}")


@step(4)
def day(w: World) -> None:
    """A day passes, after which the cluster removes the disks that it has kept."""
    # The owner takes a deletion by mistake back on the same day.
    if not w.mistakes:
        w.status()
        w.ledger.give_up_absent()
        w.command("crm pool reclaim")
        w.ledger.give_up_absent()
