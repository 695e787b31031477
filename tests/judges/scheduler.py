"""Runs a planner on Pacemaker's scheduler cases, and counts where it decides as expected.

COMMAND runs once for each case, with {xml}, {graph} and {args} filled in. It prints what
`crm_simulate -S` prints, and writes the transition graph to {graph}:

    scheduler.py --cases DIR -- crm_simulate -x {xml} -S -G {graph} {args}

The levels are L1 (final placement), L2 (set of actions), L3 (all that is executed) and G2 (order
of the actions). `null` is the result of a planner that does nothing. The exit code does not depend
on the result: the caller compares the last line with its record.
"""

import argparse
import os
import statistics
import subprocess
import tempfile
import time
import xml.etree.ElementTree as ET
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

import graph
import summary

LEVELS = ("L1", "L2", "L3", "G2")
# The cases that are evaluated at a time which their CIB does not name.
ARGUMENTS = {
    "date-1": ["-t", "2005-020"],
    "date-2": ["-t", "2005-020T12:30"],
    "date-3": ["-t", "2005-020T11:30"],
    "origin": ["-t", "2014-05-07 00:28:00"],
}


@dataclass
class Verdict:
    """The result of one case."""

    name: str
    # Whether doing nothing is right.
    idle: bool
    passed: dict[str, bool] = field(default_factory=lambda: dict.fromkeys(LEVELS, False))
    seconds: float = 0
    trouble: str = ""


def read_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--cases", type=Path, required=True, help="has xml/, summary/ and exp/")
    parser.add_argument("--names", type=Path, help="a file with the names of the cases to run")
    parser.add_argument("--jobs", type=int, default=2)
    parser.add_argument("--timeout", type=float, default=20, help="seconds for one case")
    parser.add_argument("--list-failing", action="store_true")
    parser.add_argument("command", nargs="+", metavar="COMMAND")
    return parser.parse_args()


def plan(options: argparse.Namespace, written: Path, verdict: Verdict) -> str:
    """Runs the planner and returns its output. Notes its time and its failure in the verdict."""
    xml = options.cases / "xml" / f"{verdict.name}.xml"
    command = []
    for word in options.command:
        filled = word.replace("{xml}", str(xml)).replace("{graph}", str(written))
        command += ARGUMENTS.get(verdict.name, []) if word == "{args}" else [filled]
    start = time.monotonic()
    try:
        run = subprocess.run(
            command,
            capture_output=True,
            text=True,
            timeout=options.timeout,
            stdin=subprocess.DEVNULL,
            env=dict(os.environ, LC_ALL="C"),
        )
    except subprocess.TimeoutExpired:
        verdict.trouble = "timeout"
        return ""
    finally:
        verdict.seconds = time.monotonic() - start
    if run.returncode != 0:
        verdict.trouble = f"exit {run.returncode}: {run.stderr.strip()[-120:]}"
    return run.stdout[max(run.stdout.find("Current cluster status"), 0):]


def judge(options: argparse.Namespace, name: str, scratch: Path) -> Verdict:
    wanted = summary.parse((options.cases / "summary" / f"{name}.summary").read_text("utf8"))
    verdict = Verdict(name, idle=wanted.before == wanted.after and not wanted.actions)
    written = scratch / f"{name}.exp"
    output = plan(options, written, verdict)
    # No output would pass for a plan without actions.
    if not output:
        return verdict
    try:
        got = summary.parse(output)
        verdict.passed["L1"] = got.after == wanted.after
        verdict.passed["L2"] = got.actions == wanted.actions
        verdict.passed["L3"] = got.executed == wanted.executed
    except summary.ParseError as error:
        verdict.trouble = verdict.trouble or f"unreadable: {error}"[:160]
    if written.exists():
        expected = graph.order(options.cases / "exp" / f"{name}.exp")
        try:
            verdict.passed["G2"] = graph.order(written) == expected
        except (ET.ParseError, KeyError) as error:
            verdict.trouble = verdict.trouble or f"graph: {error!r}"[:160]
    return verdict


def report(verdicts: list[Verdict]) -> str:
    both = sum(v.passed["L1"] and v.passed["L2"] for v in verdicts)
    parts = [f"cases {len(verdicts)}", f"L1&L2 {both} ({100 * both / len(verdicts):.1f} %)"]
    parts += [f"{level} {sum(v.passed[level] for v in verdicts)}" for level in LEVELS]
    parts.append(f"null L1&L2 {sum(v.idle for v in verdicts)}")
    parts.append(f"median {1000 * statistics.median(v.seconds for v in verdicts):.0f} ms")
    return "  ".join(parts)


def main() -> None:
    options = read_options()
    names = {path.stem for path in options.cases.glob("xml/*.xml")}
    names &= {path.stem for path in options.cases.glob("summary/*.summary")}
    if options.names:
        names &= set(options.names.read_text().split())
    if not names:
        raise SystemExit(f"no cases in {options.cases}")
    with tempfile.TemporaryDirectory() as scratch, ThreadPoolExecutor(options.jobs) as pool:
        verdicts = list(pool.map(lambda name: judge(options, name, Path(scratch)), sorted(names)))
    for verdict in verdicts:
        failed = " ".join(level for level in LEVELS if not verdict.passed[level])
        if failed and options.list_failing:
            print(f"{verdict.name:45} fails {failed:12} {verdict.trouble}")
    print(report(verdicts))


if __name__ == "__main__":
    main()
