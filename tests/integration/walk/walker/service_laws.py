"""The laws about availability and the status. Each method of that name yields what is wrong."""
import json
import re
import time
from collections.abc import Iterator

from kit.host import now
from kit.status import Json

from .records import NEVER
from .world import World
from .writers import SERVICES

SECOND = 1_000_000
# After that many seconds without a write, the status has to know.
STARVED = 15


def stamp_of(wall_ms: int) -> int:
    return now() - int((time.time() - wall_ms / 1000) * SECOND)


class ServiceLaws:
    def __init__(self, world: World) -> None:
        self.w = world
        self.incidents: set[int] = set()

    def honest(self) -> Iterator[str]:
        w = self.w
        for name, spans in w.writers.wanted.items():
            acks = [write.end for write in w.writers.acked(name)]
            for begin, end in spans:
                times = sorted([begin, *(t for t in acks if begin < t < end), min(end, now())])
                gaps = [(a, b) for a, b in zip(times, times[1:]) if b - a > STARVED * SECOND]
                for a, b in gaps:
                    if sum(a + STARVED * SECOND < t < b - 3 * SECOND for t in w.content_at) > 1:
                        yield (f"the status was content while the writer of {name} had starved"
                               f" for more than {STARVED} s (from stamp {a})")
        for one in w.commands:
            if one.early and not one.subject:
                yield f"`{one.line}` exited 0 before the service had moved"

    def daemons(self) -> Iterator[str]:
        w = self.w
        for node in w.machines.live():
            boot, present = w.machines.pid(node), w.cluster.daemons(node)
            yield from (f"the {daemon} on {node} has restarted (process {pid})"
                        for daemon, pid in w.pids.get(boot, {}).items()
                        if present.get(daemon) != pid)
            w.pids[boot] = present
            for daemon in ("daemon", "blockd"):
                panics = re.findall(r"panicked at .*\n.*", w.cluster.log_of(node, daemon))
                yield from (f"{node}: {panic}" for panic in panics)
        yield from (f"`{one.line}` has panicked: {one.said}"
                    for one in w.commands if "panicked" in one.said)

    def incident(self, last: bool) -> Iterator[str]:
        w = self.w
        lone = [fault for fault in w.faults if fault.alone and fault.ended - fault.begun > 4
                and re.fullmatch(rf"(off|unplug) ({'|'.join(w.nodes)})", fault.step)]
        if last and lone:
            # An incident gets its number when it has been over for a moment.
            time.sleep(5)
        incidents = w.cluster.request(w.last["me"], "Incidents") or []
        for one in incidents:
            if one["number"] and one["number"] not in self.incidents:
                self.incidents.add(one["number"])
                yield from self.untruths(one)
        spans = [(one["began_ms"] / 1000, (one["ended_ms"] or NEVER) / 1000) for one in incidents]
        for fault in lone:
            if last or time.time() > fault.ended + 20:
                fault.alone = False
                if not any(fault.begun - 3 < began < fault.ended or began < fault.begun < ended
                           for began, ended in spans):
                    clock = time.strftime("%T", time.gmtime(fault.begun))
                    yield f"`{fault.step}` at {clock} has no incident"

    def untruths(self, one: Json) -> Iterator[str]:
        """The cause names a node that had a fault, and no downtime is made up."""
        w, title = self.w, f"incident {one['number']} ({one['cause']})"
        faults = [f for f in w.faults if f.begun - 3 < one["began_ms"] / 1000 < f.ended + 10]
        steps = [fault.step for fault in faults]
        w.cluster.say(f"{title} after {steps}")
        blamed = {node for node in w.members if node in one["cause"]}
        either_end = any(re.match(r"cut \w+ all", step) for step in steps)
        hit = {node for fault in faults for node in fault.nodes}
        if blamed and faults and not either_end and not blamed & hit:
            yield f"{title} blames the wrong node after {steps}"
        if faults or not one["ended_ms"]:
            return
        a, b = stamp_of(one["began_ms"]), stamp_of(one["ended_ms"])
        for name in SERVICES if b - a > 2 * SECOND else ():
            sessions = {x.session for x in w.writers.written(name) if a - SECOND < x.stamp < b}
            acks = sorted([a, *(x.end for x in w.writers.acked(name) if a < x.end < b), b])
            served = len(sessions) == 1 and all(y - x < 1.5e6 for x, y in zip(acks, acks[1:]))
            if served and f'"{name}"' in json.dumps(one["outages"]):
                yield f"{title} has a downtime of {name}, which was served all the time"
