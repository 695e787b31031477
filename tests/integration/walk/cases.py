#!/usr/bin/env python3
"""Ways to lose data in pools, snapshots, files, devices and backups, each on a real cluster of
three nodes. Each case asserts the right behaviour. See docs/internals/walk.md."""
import argparse
import contextlib
import signal
import subprocess
import sys
import traceback
from pathlib import Path

from disk_cases import CASES
from disk_cases.owner import Broken, Owner
from kit import guest
from kit.cluster import SHAPES, Cluster, machines_for
from kit.entry import ENDINGS, Tally, conduct
from kit.host import RigError, now, since
from kit.pools import KINDS


def verdict_of(name: str, cluster: Cluster, is_new: bool) -> str:
    """A case whose preparation fails is STUCK, and counts as broken."""
    case = CASES[name]
    try:
        cluster.say(f"CASE {name}")
        if is_new and case.cluster != "none":
            cluster.form()
        case.play(Owner(cluster))
    except Broken as why:
        return f"BROKEN: {why}"
    except (RigError, subprocess.SubprocessError) as why:
        return f"STUCK: {why}"
    except (LookupError, OSError, ValueError):
        return f"STUCK: {traceback.format_exc()}"
    return "held"


def play(names: list[str], exe: Path, pools: str, tally: Tally) -> None:
    """Cases share a cluster until one fails."""
    cluster = None
    with contextlib.ExitStack() as ending:
        for name in sorted(names, key=lambda name: CASES[name].cluster != "shared"):
            begun, is_new = now(), cluster is None or CASES[name].cluster != "shared"
            if is_new or cluster is None:
                ending.close()
                # With a longer dead time, a busy host is not taken for a fault.
                cluster = ending.enter_context(machines_for(exe, SHAPES["three"], "wan", pools))
            verdict = verdict_of(name, cluster, is_new)
            print(f"{name}: {verdict} ({since(begun):.0f} s)", flush=True)
            tally.count(verdict == "held")
            if verdict != "held":
                cluster.keep_overview(name)
                cluster = None


def share(names: list[str], exe: Path, pools: str, clusters: int) -> int:
    """Deals the cases out to several processes. Each has its own namespaces, and its last line."""
    line = [sys.executable, "-Bu", __file__, "--exe", str(exe), "--pools", pools]
    hands = filter(None, (names[first::clusters] for first in range(clusters)))
    players = [subprocess.Popen([*line, *hand]) for hand in hands]

    def pass_on(number: int, _frame: object) -> None:
        for player in players:
            player.send_signal(number)

    for ending in ENDINGS:
        signal.signal(ending, pass_on)
    return int(any([player.wait() for player in players]))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--exe", type=Path, help="the executable under test")
    parser.add_argument("--pools", choices=KINDS, default="directory",
                        help="the kind of pools. lvm-thin starts a virtual machine")
    parser.add_argument("--clusters", type=int, choices=(1, 2, 3), default=1,
                        help="how many cases run at once")
    parser.add_argument("--list", action="store_true", help="show the cases")
    parser.add_argument("names", nargs="*", metavar="NAME", help="default: all")
    options = parser.parse_args()
    cases = {name: case for name, case in CASES.items() if case.only in (None, options.pools)}
    if options.list:
        print(*(f"{name}: {case.play.__doc__}" for name, case in cases.items()), sep="\n")
        return 0
    if unknown := set(options.names) - cases.keys():
        parser.error(f"no such cases for {options.pools}: {', '.join(sorted(unknown))}")
    if not (options.exe and options.exe.is_file()):
        parser.error("--exe has to name the executable")
    names = list(dict.fromkeys(options.names or cases))
    if options.pools == "lvm-thin" and not guest.is_inside():
        return guest.play(options.exe, ["--pools", options.pools, *names])
    if options.clusters > 1:
        return share(names, options.exe, options.pools, options.clusters)
    return conduct(lambda tally: play(names, options.exe, options.pools, tally))


if __name__ == "__main__":
    sys.exit(main())
