"""The laws, and the order in which a check asks them."""
from collections.abc import Iterable
from typing import NamedTuple

from .data_laws import DataLaws
from .leaks import Leaks
from .service_laws import ServiceLaws
from .settling import resume_all, settle
from .world import World

DATA_LAWS = {
    "survives": "some disk still has the last flushed data of each volume",
    "records": "each volume has every acknowledged record, and nothing that does not belong there",
    "replicas": "the replicas are equal",
    "copies": "each replica of a started volume becomes a good copy again",
    "snapshot": "a snapshot has the records of its moment, and neither changes nor vanishes",
    "writers": "a volume never has two writers",
    "effect": "a change that exited 0 has had its effect, and one that was refused has had none",
    "leak": "no disk is hidden, and no disk, mount, device or file is left over",
}
SERVICE_LAWS = {
    "settles": "every service runs, no job or command is stuck, and the status is content",
    "honest": "the status is not content while a writer starves, and a move ends when it is done",
    "daemons": "nothing panics, and no daemon restarts by itself",
    "incident": "the loss of a node has an incident, and an incident names the true cause",
}
# After one of these, the walk no longer knows what the cluster should hold.
FATAL = {"settles", "survives", "records", "replicas"}


class Finding(NamedTuple):
    law: str
    text: str


class Judge:
    def __init__(self, world: World, patience: int) -> None:
        self.w, self.patience = world, patience
        self.data, self.leaks, self.service = DataLaws(world), Leaks(world), ServiceLaws(world)
        self.told: set[Finding] = set()

    def check(self, last: bool) -> list[Finding]:
        """Heals all faults, and returns what is newly wrong."""
        w = self.w
        if last:
            resume_all(w)
        # The disks of a node that is fenced in the middle of a check cannot be read.
        while True:
            wrong = settle(w, self.patience)
            boots = dict(w.machines.boots)
            found = self.judge(wrong, last)
            if wrong or boots == w.machines.boots:
                break
        w.commands = [one for one in w.commands if one.code is None]
        w.threads = [thread for thread in w.threads if thread.is_alive()]
        new = [one for one in dict.fromkeys(found) if one not in self.told or one.law in FATAL]
        self.told.update(new)
        return new

    def judge(self, unsettled: list[str], last: bool) -> list[Finding]:
        w, data = self.w, self.data
        found: list[Finding] = []

        def note(law: str, wrongs: Iterable[str]) -> None:
            found.extend(Finding(law, text) for text in wrongs)

        if unsettled:
            note("settles", [f"{self.patience} s after the healing: {'; '.join(unsettled)}"])
            note("copies", data.copies())
            w.heal()
        with w.writers.paused():
            if not unsettled:
                note("replicas", data.replicas())
                note("records", data.records())
            note("survives", data.survives())
        note("snapshot", data.snapshot())
        note("writers", data.writers())
        if not unsettled:
            note("effect", data.effect())
            if last:
                # The last day must leave nothing over, and take nothing that is needed.
                w.ledger.give_up_absent()
                w.cluster.do(w.last["me"], "crm pool reclaim")
            note("leak", self.leaks.leak(last))
            if last:
                with w.writers.paused():
                    note("survives", data.survives())
            note("incident", self.service.incident(last))
        note("honest", self.service.honest())
        note("daemons", self.service.daemons())
        return found
