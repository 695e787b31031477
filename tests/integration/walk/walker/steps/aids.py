"""Steps that only plays use, among them the harm that is planted to show that the laws can fail."""
import time

from kit import status as st
from kit.host import now, until

from ..dice import step
from ..world import World
from ..writer import slot_of
from .faults import drop_packets


@step(sort="aids")
def mend(w: World) -> None:
    """Heals all faults."""
    w.heal()


@step(sort="aids")
def on(w: World, nodes: str) -> None:
    """Boots some of the machines that are off."""
    for node in nodes.split(","):
        w.boot(node)
    w.writers.remind()


@step(sort="aids")
def sleep(_: World, seconds: str) -> None:
    """Waits."""
    time.sleep(float(seconds))


@step(sort="aids")
def written(w: World, name: str) -> None:
    """Waits until a volume has five more records."""
    begun = now()
    until(f"{name} is written", lambda: sum(a.stamp > begun for a in w.writers.acked(name)) >= 5)


@step(sort="aids")
def unaided(w: World) -> None:
    """From here on, the owner does not do what the status asks for."""
    w.obedient = False


@step()
def sh(w: World, *words: str) -> None:
    """Types any command."""
    w.command(" ".join(words))


@step(sort="aids")
def plant_hole(w: World, name: str, *nodes: str) -> None:
    """Zeroes the first record of a volume or snapshot, on the disks of these nodes."""
    status, volume = w.status(), name.partition("@")[0]
    disks = st.snapshots(status)[name]["copies"] if "@" in name else st.replicas(status, name)
    slot = slot_of(w.writers.acked(volume)[0].stamp)
    for node in nodes:
        w.cluster.must(node, f"dd if=/dev/zero of={disks[node]} bs=4k seek={slot} count=1"
                             " conv=notrunc oflag=direct")


@step(sort="aids")
def plant_writer(w: World, name: str, node: str) -> None:
    """Lets a node write a service's file for a while, as if it had mounted the volume too."""
    w.cluster.must(node, f"touch /data/ring && ln -s /data/ring /mnt/{name}/ring")
    until("the second writer", lambda: sum(a.node == node for a in w.writers.acked(name)) > 20)
    w.cluster.must(node, f"rm /mnt/{name}/ring")


@step(sort="aids")
def plant_stray(w: World, name: str, node: str) -> None:
    """Leaves a file of a volume that does not exist."""
    w.cluster.must(node, f"mkdir -p /var/lib/crm/block && touch /var/lib/crm/block/{name}.stray")


@step(sort="aids")
def plant_deafness(w: World, word: str, node: str) -> None:
    """Makes each `crm` command with this word exit 0 and do nothing."""
    script = f'#!/bin/sh\ncase "$*" in *{word}*) ;; *) exec /usr/sbin/crm "$@" ;; esac\n'
    w.cluster.must(node, "mkdir -p /usr/local/sbin && cd /usr/local/sbin"
                         " && cat >crm.new && chmod +x crm.new && mv crm.new crm", script)


@step(sort="aids")
def plant_crash(w: World, node: str) -> None:
    """Kills crmd, and does not tell the laws."""
    w.cluster.signal(node, "KILL", [w.cluster.daemons(node)["crmd"]])


@step(sort="aids")
def plant_hunger(w: World, name: str) -> None:
    """Stops the writers of a device until the next check, and does not tell the laws."""
    for node in w.nodes:
        w.writers.flag(node, name, False)


@step(sort="aids")
def plant_rumour(w: World, node: str) -> None:
    """Tells the laws of a pulled cable that stays in."""
    w.fault(f"unplug {node}", [node])


@step(sort="aids")
def plant_wall(w: World, node: str) -> None:
    """Cuts a node off from the data of the others for good."""
    drop_packets(w, node, "all", "data")
