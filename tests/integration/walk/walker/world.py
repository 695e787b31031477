"""The state of one walk: the cluster, the owner's commands, and the faults."""
import collections
import contextlib
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field

from kit import status as st
from kit.cluster import Cluster
from kit.host import RigError, now, together, within
from kit.images import Image, checksum, has_ext4, read_image
from kit.status import Json

from .ledger import Ledger, Seen
from .records import NEVER, Life, content_of
from .writers import Writers

# The subject of a command that may change every volume.
ALL = "*"
Effect = Callable[[Json], bool]


@dataclass
class Command:
    line: str
    # What it works on. Without a subject, its effect need not last.
    subject: str
    # Whether a status shows what it has asked for.
    effect: Effect | None
    code: int | None = None
    said: str = ""
    # Another command has worked on the same subject.
    overtaken: bool = False
    # Its effect was there before it began.
    needless: bool = False
    # Its effect was not there when it had exited 0.
    early: bool = False


@dataclass
class Fault:
    step: str
    nodes: list[str]
    heal: Callable[[], object]
    begun: float = field(default_factory=time.time)
    ended: float = NEVER
    # Nothing else has happened in its round.
    alone: bool = False


class Terminal(threading.local):
    """Each step has a thread, which is a terminal of the owner."""

    node: str | None = None
    failed = False


class World:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.machines, self.nodes = cluster, cluster.machines, cluster.nodes
        self.members = cluster.shape.members
        self.writers = Writers(self.machines, self.nodes)
        self.ledger = Ledger()
        self.terminal = Terminal()
        self.last: Json = None
        # The commands of this round.
        self.commands: list[Command] = []
        self.threads: list[threading.Thread] = []
        self.faults: list[Fault] = []
        # What the owner types at the next check, to end his own work.
        self.afterwards: list[str] = []
        # Whether the owner does what the status asks for.
        self.obedient = True
        # The services that the owner has stopped, and those that he has deleted by mistake.
        self.halted: set[str] = set()
        self.mistakes: set[str] = set()
        # Saved exports, with the version of the configuration that each one has.
        self.files: dict[str, tuple[str, int]] = {}
        # The daemons that have no reason to restart, by the first process of their machine.
        self.pids: dict[int, dict[str, int]] = {}
        # When `crm status --check` was content.
        self.content_at: list[int] = []
        self.notes: collections.Counter[str] = collections.Counter()

    def healthy(self) -> list[str]:
        """The nodes on which the owner would type."""
        hit = {node for fault in self.faults if fault.ended == NEVER for node in fault.nodes}
        live = [node for node in self.nodes if node in self.machines.live()]
        return [node for node in live if node not in hit] or live or list(self.nodes)

    def here(self) -> str:
        return self.terminal.node or self.healthy()[0]

    def status(self) -> Json:
        """The newest status that a node gives now, else the last one."""
        leader: str | None = self.last and self.last["leader"]
        for node in sorted(self.healthy(), key=lambda node: node != leader):
            one = self.cluster.request(node)
            with self.ledger.lock:
                if not one or self.last and one["state"]["version"] < self.last["state"]["version"]:
                    continue
                self.last = one
                self.ledger.observe(one)
            if one["quorate"]:
                break
        return self.last

    def exists(self, name: str) -> bool:
        return name in st.volumes(self.status())

    def command(self, line: str, subject: str = "", effect: Effect | None = None, *,
                node: str | None = None, life: Life | None = None, text: str = "") -> int:
        """Types a command of the owner. `life` is what the subject holds if it succeeds."""
        one, place = Command(line, subject, effect), node or self.here()
        one.needless = bool(effect and effect(self.status()))
        with self.ledger.lock:
            for other in self.commands:
                both = (subject, other.subject)
                if all(both) and (subject == other.subject or ALL in both):
                    other.overtaken, one.overtaken = True, one.overtaken or other.code != 0
            self.commands.append(one)
        if life:
            self.ledger.expect(subject, life)
        faults, jobs = len(self.faults), st.last_job(self.last)
        calm = all(fault.ended != NEVER for fault in self.faults)
        code, one.said = self.cluster.do(place, line, 400, text)
        ended = now()
        jobless = st.last_job(self.status()) == jobs
        if life and code == 0:
            life.sure = ended
        elif life and code == 1 and jobless and calm and len(self.faults) == faults:
            self.ledger.withdraw(subject, life)
        if code == 0 and effect and not within(2, lambda: self.shows(place, one)):
            one.early = self.commands[-1:] == [one] and len(self.faults) == faults
        one.code, self.terminal.failed = code, self.terminal.failed or code != 0
        self.notes["commands that exited 0" if code == 0 else "commands that failed"] += 1
        return code

    def shows(self, node: str, one: Command) -> bool:
        """Whether nothing on a node speaks against the effect of a command."""
        status = self.cluster.request(node)
        return not status or not one.effect or one.effect(status)

    def release(self, name: str) -> list[str]:
        """Stops the programs that use a device, and returns their nodes."""
        users = self.writers.users.get(name, [])
        self.writers.tell(name, [])
        within(4, lambda: not self.status()["state"].get("leases", {}).get(name, {}).get("users"))
        return users

    def fault(self, step: str, nodes: list[str], heal: Callable[[], object] = lambda: None) -> None:
        self.faults.append(Fault(step, nodes, heal))

    def boot(self, node: str) -> None:
        self.machines.on(node)
        life = self.machines.pid(node)
        try:
            if node in self.nodes:
                self.writers.start(node)
            self.cluster.start_daemons(node)
        except RigError:
            # A fencing that was under way may hit it now. The next healing boots it again.
            if not within(2, lambda: self.machines.pid(node) != life):
                raise

    def heal(self) -> None:
        """Ends all faults, and boots the machines that are off or were fenced."""
        together(self.boot, [node for node in self.members if node not in self.machines.live()])
        for fault in self.faults:
            if fault.ended == NEVER:
                fault.heal()
                fault.ended = time.time()
        self.writers.remind()

    def excuse(self, node: str, *daemons: str) -> None:
        """These daemons, or all of the node, have a reason to restart."""
        known = self.pids.get(self.machines.pid(node), {})
        for daemon in daemons or list(known):
            known.pop(daemon, None)

    def image(self, node: str, path: str, size: int) -> Image:
        return read_image(self.machines.root(node) + path, size)

    def learn(self, key: str) -> None:
        """Reads a snapshot for the first time, if a machine with a copy has power.

        A node with a fault counts too. After a rollback to a snapshot that was never read, the
        laws would not know which data to expect.
        """
        one = st.snapshots(self.last).get(key, {"copies": {}})
        for node, path in one["copies"].items():
            seen = self.ledger.seen.get(key)
            if node in self.machines.live() and not (seen and seen.id == one["id"]):
                # The law `snapshot` reports a copy that cannot be read after the healing.
                with contextlib.suppress(OSError):
                    image = self.image(node, path, one["size_bytes"])
                    self.ledger.seen[key] = Seen(
                        one["id"], checksum(image), content_of(image), has_ext4(image),
                        {(node, path): checksum(image)})

    def monitor(self, over: threading.Event) -> None:
        """Asks each node for `crm status --check` in turn, as a monitoring system does."""
        said: dict[str, str] = {}
        while not over.is_set():
            for node in self.nodes:
                if over.wait(1.5):
                    return
                begun = now()
                code, text = self.machines.ask(node, "crm status --check", 3)
                if code == 0:
                    self.content_at.append(begun)
                if said.get(node) != text:
                    self.cluster.say(f"      [{node}] {text}")
                said[node] = text
