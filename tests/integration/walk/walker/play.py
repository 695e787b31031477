"""Plays lines of steps on a new cluster, and reports each check."""
import contextlib
import subprocess
import threading
import time
import traceback
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from pathlib import Path

from kit.cluster import SHAPES, machines_for
from kit.host import RigError

from .judge import DATA_LAWS, FATAL, Finding, Judge
from .start import furnish
from .steps import KINDS
from .world import World

CHECKS = ("check", "end")
# The owner opens another terminal if a command takes longer.
TERMINAL_SECONDS = 12


@dataclass(frozen=True)
class Setting:
    exe: Path
    shape: str
    only_data: bool
    patience: int
    profile: str = "normal"
    # Laws are meant to break, so that is no reason to keep the logs.
    planted: bool = False

    def counts(self, finding: Finding) -> bool:
        return not self.only_data or finding.law in DATA_LAWS or finding.law == "rig"


@dataclass
class Outcome:
    held: int = 0
    # The findings that count.
    broken: list[Finding] = field(default_factory=list)


def script(text: str) -> list[str]:
    """The lines of a play. It always ends with the last check."""
    lines = [line.strip() for line in text.split(";") if line.strip()]
    for line in lines:
        if line.lstrip("&!").partition(" ")[0] not in (*KINDS, *CHECKS):
            raise ValueError(f"there is no such step: {line}")
    return [*(lines[:-1] if lines and lines[-1] in CHECKS else lines), "end"]


class Player:
    def __init__(self, world: World, setting: Setting, name: str, outcome: Outcome) -> None:
        self.w, self.setting, self.name, self.outcome = world, setting, name, outcome
        self.judge = Judge(world, setting.patience)
        self.done: list[str] = []
        self.checked = time.time()
        # What has gone wrong in the threads of steps.
        self.errors: list[Exception] = []

    def take(self, line: str) -> None:
        """`&` does not wait for a step, `!` insists on it, and `@NODE` types it there."""
        w = self.w
        name, *words = line.lstrip("&!").split()
        words = [w.status()["leader"] or "alpha" if word == "leader" else word for word in words]
        at = next((word[1:] for word in words if word[0] == "@"), None)
        kind, words = KINDS[name], [word for word in words if word[0] != "@"]
        if kind.sort != "operations":
            kind.do(w, *words)
            return

        def succeeds() -> bool:
            w.terminal.node, w.terminal.failed = at, False
            kind.do(w, *words)
            return not w.terminal.failed

        def type_it() -> None:
            try:
                # On a busy host, a command may be refused because a node is late.
                end = time.monotonic() + 30
                while not succeeds() and line[0] == "!":
                    if time.monotonic() > end:
                        raise RigError(f"`{line}` has failed: {w.commands[-1:]}")
                    time.sleep(1)
            except Exception as error:
                self.errors.append(error)

        thread = threading.Thread(target=type_it, daemon=True)
        w.threads.append(thread)
        thread.start()
        thread.join({"&": 0, "!": None}.get(line[0], TERMINAL_SECONDS))

    def check(self, steps: list[str], last: bool) -> list[Finding]:
        w = self.w
        real = [line for line in steps if not line.startswith(("sleep", "mend"))]
        if len(real) == 1 and w.faults and w.faults[-1].begun > self.checked:
            w.faults[-1].alone = True
        found = self.judge.check(last)
        self.checked = time.time()
        counted = [one for one in found if self.setting.counts(one)]
        self.outcome.held += not counted
        self.outcome.broken += counted
        w.notes["steps"] += len(real)
        verdict = "BROKEN" if counted else "held"
        print(f"{time.strftime('%T')} {self.name} {verdict}: {'; '.join(steps)}", flush=True)
        for one in found:
            sort = "data" if one.law in DATA_LAWS else "service"
            text = f"{sort} law {one.law}{'' if one in counted else ' (not counted)'}: {one.text}"
            w.cluster.say(text)
            print(f"    {text}", flush=True)
        if found and not self.setting.planted:
            w.cluster.keep_overview(f"step{len(self.done)}")
        return found

    def play(self, lines: Iterable[str]) -> None:
        first = self.judge.check(False)
        if wrong := [one for one in first if one.law in FATAL or one.law in DATA_LAWS]:
            raise RigError(f"the new cluster is not whole: {wrong}")
        steps: list[str] = []
        for line in lines:
            self.w.cluster.say(f"STEP {line}")
            self.done.append(line)
            fatal = False
            if line in CHECKS:
                fatal = any(one.law in FATAL for one in self.check(steps, line == "end"))
                steps = []
            else:
                steps.append(line)
                self.take(line)
            if self.errors:
                raise self.errors[0]
            if fatal:
                self.w.notes["cluster that was given up"] += line != "end"
                return

    def report(self) -> None:
        notes = (f"{count} {what}" for what, count in sorted(self.w.notes.items()) if count)
        print(f"{self.name}: {', '.join(notes)}")
        if self.w.cluster.suspect or self.errors:
            print(f"again: --shape {self.setting.shape} --play '{'; '.join(self.done)}'")


def walk(setting: Setting, name: str, lines: Callable[[World], Iterable[str]]) -> Outcome:
    """Builds a cluster, plays on it, and removes it. A failure of the test counts as broken."""
    outcome = Outcome()
    try:
        with contextlib.ExitStack() as ending:
            shape = SHAPES[setting.shape]
            w = World(ending.enter_context(machines_for(setting.exe, shape, setting.profile)))
            furnish(w)
            over, player = threading.Event(), Player(w, setting, name, outcome)
            threading.Thread(target=w.monitor, args=(over,), daemon=True).start()
            ending.callback(over.set)
            ending.callback(player.report)
            try:
                player.play(lines(w))
            except Exception:
                w.cluster.keep_overview("failure")
                raise
    except Exception as error:
        if not isinstance(error, (RigError, subprocess.SubprocessError)):
            traceback.print_exc()
        print(f"{name}: the test itself has failed: {error}", flush=True)
        outcome.broken.append(Finding("rig", str(error)))
    return outcome
