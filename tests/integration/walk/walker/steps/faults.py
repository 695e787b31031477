"""Power, cables, daemons and full disks. Each fault lasts until `mend` or the next check."""
import errno
import os

from kit.host import now, run
from kit.images import BLOCK

from ..dice import Dice, step
from ..world import World

PORTS = {"data": 7789, "control": 7631}


def live_among(w: World, word: str) -> list[str]:
    return [node for node in w.machines.live() if word == "all" or node in word.split(",")]


@step(6, lambda d: [d.some()], "faults")
def off(w: World, word: str) -> None:
    """Cuts the power of some machines, or of `all`."""
    nodes = live_among(w, word)
    w.fault(f"off {word}", nodes)
    w.machines.off(*nodes)


@step(3, lambda d: [d.member()], "faults")
def unplug(w: World, node: str) -> None:
    """Pulls a cable."""
    w.fault(f"unplug {node}", [node], lambda: w.machines.cable(node, True))
    w.machines.cable(node, False)


def drop_packets(w: World, one: str, other: str, how: str) -> str:
    """Makes the switch drop packets, and returns the name of the table that does it."""
    others = [node for node in w.members if node != one] if other == "all" else [other]
    here, there = w.machines.address(one), f"{{{','.join(map(w.machines.address, others))}}}"
    ways = {"out": f"ip saddr {here} ip daddr {there}", "in": f"ip saddr {there} ip daddr {here}"}
    ports = [f"tcp {end} {PORTS[how]}" for end in ("sport", "dport")] if how in PORTS else [""]
    rules = "".join(f"{way} {port} drop\n" for name, way in ways.items() for port in ports
                    if how == name or how not in ways)
    table = f"cut{now()}"
    chain = f"chain drops {{\ntype filter hook forward priority 0;\n{rules}}}"
    run("nft", "-f", "-", text=f"table bridge {table} {{\n{chain}\n}}\n")
    w.machines.undo.callback(run, "nft", "flush", "ruleset", "bridge")
    return table


def cut_words(d: Dice) -> list[str | None]:
    one = d.member()
    other = d.pick("all", *(node for node in d.world.members if node != one))
    return [one, other, d.pick("out", "in", "both", *PORTS)]


@step(3, cut_words, "faults")
def cut(w: World, one: str, other: str, how: str) -> None:
    """Drops packets between two machines: `out`, `in`, `both`, or those of `data` or `control`."""
    table = drop_packets(w, one, other, how)
    w.fault(f"cut {one} {other} {how}", [one] if other == "all" else [one, other],
            lambda: run("nft", "delete", "table", "bridge", table))


def parts_of(daemon: str) -> list[str]:
    return ["keeper", "worker"] if daemon == "blockd" else [daemon]


def pids_of(w: World, node: str, daemon: str) -> list[int]:
    return [pid for part, pid in w.cluster.daemons(node).items() if part in parts_of(daemon)]


@step(4, lambda d: [d.member(), d.pick("crmd", "crmd", "worker", "keeper", "blockd")], "faults")
def kill(w: World, node: str, daemon: str) -> None:
    """Kills `crmd`, or the `worker` or `keeper` of blockd, or both as `blockd`."""
    w.fault(f"kill {node} {daemon}", [node])
    w.excuse(node, *parts_of(daemon))
    w.cluster.signal(node, "KILL", pids_of(w, node, daemon))


@step(3, lambda d: [d.member(), d.pick("crmd", "crmd", "worker", "blockd")], "faults")
def stop(w: World, node: str, daemon: str) -> None:
    """Lets a daemon hang."""
    boot, pids = w.machines.pid(node), pids_of(w, node, daemon)

    def thaw() -> None:
        if w.machines.pid(node) == boot:
            w.cluster.signal(node, "CONT", pids)

    w.fault(f"stop {node} {daemon}", [node], thaw)
    if daemon != "crmd":
        # The keeper replaces a worker that stands still.
        w.excuse(node, "worker")
    w.cluster.signal(node, "STOP", pids)


def take_all_room(path: str) -> None:
    with open(path, "ab") as file:
        for size in (1 << 24, 1 << 20, 1 << 16, BLOCK):
            try:
                while True:
                    os.posix_fallocate(file.fileno(), os.fstat(file.fileno()).st_size, size)
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise


@step(3, lambda d: [d.some(), d.pick("pool", "pool", "var")], "faults")
def fill(w: World, word: str, disk: str) -> None:
    """Fills the disk of the `pool`, or `var` with the state of the daemons."""
    nodes, place = live_among(w, word), "/data" if disk == "pool" else "/var/lib/crm"
    filler = f"{place}/filler"
    w.fault(f"fill {word} {disk}", nodes,
            lambda: [w.cluster.do(node, f"rm -f {filler}; sync -f {place}") for node in nodes])
    for node in nodes:
        if disk == "var":
            # A daemon that cannot write its state may end.
            w.excuse(node)
        with w.machines.power[node]:
            path = w.machines.root(node) + filler
            if node in w.machines.live() and not os.path.exists(path):
                take_all_room(path)
