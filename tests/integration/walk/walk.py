#!/usr/bin/env python3
"""A random walk over a real cluster: the owner's operations mixed with faults, while writers write
numbered, flushed records. After a few steps all faults are healed, and the laws have to hold.
See docs/internals/walk.md."""
import argparse
import dataclasses
import sys
from pathlib import Path

from kit.cluster import SHAPES
from kit.entry import Tally, conduct
from walker.judge import DATA_LAWS, SERVICE_LAWS
from walker.play import Outcome, Setting, script, walk
from walker.rounds import Rounds
from walker.scenes import PLANTED, SCENES, SHORT
from walker.steps import KINDS

# A longer walk goes on with a new cluster, so that the play of a failure stays short.
STEPS_OF_A_CLUSTER = 150


def kinds(text: str) -> list[str]:
    known = {"faults", "operations", *(name for name, kind in KINDS.items() if kind.weight)}
    if unknown := set(text.split(",")) - known:
        raise argparse.ArgumentTypeError(f"no such kinds: {', '.join(sorted(unknown))}")
    return text.split(",")


def play(text: str) -> list[str]:
    try:
        return script(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from error


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--exe", type=Path, help="the executable under test")
    add("--seed", type=int, default=1)
    add("--steps", type=int, default=50)
    add("--shape", choices=SHAPES, default="four", help="of a random walk or of --play")
    add("--only", type=kinds, default=[], metavar="KINDS",
        help="kinds of steps, with commas between them; also `faults` and `operations`")
    add("--laws", choices=("all", "data"), help="which count; default: all, and data for --short")
    add("--patience", type=int, default=75, help="the seconds in which a cluster has to settle")
    add = parser.add_mutually_exclusive_group().add_argument
    add("--scene", nargs="+", choices=["all", *SCENES], metavar="NAME", help="or `all`")
    add("--play", type=play, metavar="STEPS", help="steps with semicolons between them")
    add("--planted", action="store_true", help="check that each law catches a planted fault")
    add("--short", action="store_true", help="the fixed play for CI")
    add("--list", action="store_true", help="show the steps, laws and scenes")
    options = parser.parse_args()
    if not options.list and not (options.exe and options.exe.is_file()):
        parser.error("--exe has to name the executable")
    return options


def show_list() -> None:
    parts: dict[str, dict[str, str]] = {
        "steps": {name: kind.do.__doc__ or "" for name, kind in KINDS.items()},
        "laws about data": DATA_LAWS,
        "laws about the service": SERVICE_LAWS,
        "scenes": {name: scene.steps + " (known to break; not in `all`)" * scene.known_to_break
                   for name, scene in SCENES.items()},
    }
    for title, entries in parts.items():
        print(f"{title}:", *(f"  {name}: {text}" for name, text in entries.items()), sep="\n")


def count_checks(outcome: Outcome, tally: Tally) -> None:
    tally.held += outcome.held
    tally.broken += len(outcome.broken)


def random_walk(options: argparse.Namespace, setting: Setting, tally: Tally) -> None:
    rounds, name = Rounds(options.seed, options.steps, options.only), f"seed {options.seed}"
    while rounds.left > 0 and not tally.broken:
        before = rounds.left
        count_checks(walk(setting, name, lambda w: rounds.steps(w, STEPS_OF_A_CLUSTER)), tally)
        if rounds.left == before and not tally.broken:
            print("no step of these kinds is possible")
            tally.count(False)


def scenes(names: list[str], setting: Setting, tally: Tally) -> None:
    for name, scene in SCENES.items():
        if name in names or "all" in names and not scene.known_to_break:
            shaped = dataclasses.replace(setting, shape=scene.shape)
            holds = not walk(shaped, name, lambda _: script(scene.steps)).broken
            print(f"{name}: {'held' if holds else 'BROKEN'}", flush=True)
            tally.count(holds)


def planted(setting: Setting, tally: Tally) -> None:
    caught = set()
    for name, one in PLANTED.items():
        own = Setting(setting.exe, "three", False, one.patience or setting.patience, "wan", True)
        found = walk(own, name, lambda _: script(one.steps)).broken
        caught |= {law for law, text in found if law in one.catches and one.catches[law] in text}
    for law in DATA_LAWS | SERVICE_LAWS:
        print(f"{law}: {'caught its fault' if law in caught else 'BROKEN: caught nothing'}")
        tally.count(law in caught)


def work(options: argparse.Namespace, tally: Tally) -> None:
    only_data = options.laws == "data" or options.short and not options.laws
    setting = Setting(options.exe, options.shape, only_data, options.patience)
    if options.planted:
        planted(setting, tally)
    elif options.scene:
        scenes(options.scene, setting, tally)
    elif options.short:
        # With a longer dead time, a busy host is not taken for a fault.
        setting = dataclasses.replace(setting, shape=SHORT.shape, profile="wan")
        count_checks(walk(setting, "short", lambda _: script(SHORT.steps)), tally)
    elif options.play:
        count_checks(walk(setting, "play", lambda _: list(options.play)), tally)
    else:
        random_walk(options, setting, tally)


def main() -> int:
    options = parse()
    if options.list:
        show_list()
        return 0
    return conduct(lambda tally: work(options, tally), () if options.short else ("nft",))


if __name__ == "__main__":
    sys.exit(main())
