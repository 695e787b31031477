"""A cluster of the executable under test, on machines, with a story of all that was typed."""
import contextlib
import json
import re
import shutil
import socket
import tempfile
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import groupby
from pathlib import Path

from . import status as st
from .host import RigError, now, text_of, together, until
from .machines import HERE, Machines, Reply
from .pools import POOLS as POOLS
from .status import Json
from .strip import Strip

LEVEL_OF_POOLS = 8
OVERVIEW = ("crm status; crm volume status; crm job list; crm pool status; crm snapshot list; "
            "crm configure show; crm log; crm incident list; ls -l /data/* /dev/crm/by-name; "
            "[ ! -e /dev/mapper ] || lvs")


@dataclass(frozen=True)
class Shape:
    nodes: tuple[str, ...]
    witness: str | None = None
    fenced: bool = False

    @property
    def members(self) -> tuple[str, ...]:
        return (*self.nodes, self.witness) if self.witness else self.nodes


SHAPES = {
    "four": Shape(("alpha", "beta", "gamma", "delta")),
    "three": Shape(("alpha", "beta", "gamma")),
    "two": Shape(("alpha", "beta")),
    "two-fenced": Shape(("alpha", "beta"), fenced=True),
    "witness": Shape(("alpha", "beta"), witness="gamma"),
}


def device(volume: str) -> str:
    return f"/dev/crm/by-name/{volume}"


class Cluster:
    def __init__(self, machines: Machines, shape: Shape, logs: Path, profile: str) -> None:
        self.machines, self.shape, self.logs, self.profile = machines, shape, logs, profile
        self.nodes = shape.nodes
        # Set this to keep the logs when the cluster ends.
        self.suspect = False
        self.telling = threading.Lock()

    # Commands

    def say(self, text: str) -> None:
        clock = time.strftime("%T", time.gmtime())
        with self.telling:
            # A command in the background may end after the cluster has.
            if not self.machines.ended:
                with (self.logs / "story").open("a") as story:
                    story.write(f"{clock} [{now()}] {text}\n")

    def do(self, node: str, line: str, limit: int = 90, text: str = "") -> Reply:
        """Types a command that may fail."""
        shown = re.sub(r"--token \S+", "--token ..", line)
        self.say(f"{node}# {shown}")
        reply = self.machines.ask(node, line, limit, text)
        self.say(f"   exit {reply.code} of `{shown[:60]}`: {reply.text}")
        return reply

    def must(self, node: str, line: str, text: str = "") -> str:
        """Types a command without which the test cannot go on."""
        code, said = self.do(node, line, 200, text)
        if code:
            raise RigError(f"{node}# {line}: exit {code}: {said[-400:]}")
        return said

    def works(self, node: str, line: str, limit: int = 30) -> bool:
        """Tries a command, and leaves it out of the story."""
        return self.machines.ask(node, line, limit).code == 0

    def request(self, node: str, name: str = "Status") -> Json:
        """The reply on a node's socket, or None if the daemon gives none."""
        with contextlib.suppress(OSError, ValueError), socket.socket(socket.AF_UNIX) as stream:
            stream.settimeout(3)
            stream.connect(f"{self.machines.root(node)}/run/crm/crmd.sock")
            stream.sendall(f'"{name}"\n'.encode())
            with stream.makefile("rb") as replies:
                return json.loads(replies.readline()).get(name)
        return None

    def status(self, node: str = "alpha") -> Json:
        """The status of a node whose daemon has to answer."""
        replies = []

        def answers() -> bool:
            replies.append(self.request(node))
            return replies[-1] is not None

        until(f"{node} answers", answers)
        return replies[-1]

    # Members

    def form(self) -> None:
        """Makes the cluster, with its pools and its fencing."""
        self.found("alpha")
        for node in self.shape.members[1:]:
            until(f"{node} joins", lambda: self.join(node, "alpha"))
            self.start_daemons(node)
            until(f"{node} votes", lambda: node in self.status(node)["voters"])
        until("all are online", lambda: all(st.online(self.status(), n) for n in self.nodes))
        self.configure_fencing("alpha")
        self.make_pools("alpha", *self.nodes)

    def found(self, node: str) -> None:
        address = self.machines.address(node)
        self.must(node, f"crm cluster init --name {node}s --node {node} --address {address}:7631")
        self.set_profile(node)
        self.start_daemons(node)
        until(f"{node} is online", lambda: st.online(self.status(node), node))

    def join(self, node: str, via: str) -> bool:
        code, token = self.machines.ask(via, "crm cluster token 2>/dev/null")
        if code:
            return False
        there, here = self.machines.address(via), self.machines.address(node)
        line = (f"crm cluster join {there}:7631 --token {token.split()[-1]} --node {node}"
                f" --address {here}:7631{' --witness' * (node == self.shape.witness)}")
        if self.do(node, line).code:
            return False
        self.set_profile(node)
        return True

    def set_profile(self, node: str) -> None:
        file = "/etc/crm/node.yaml"
        self.machines.must(node, f"sed -i /^profile:/d {file}"
                                 f" && echo 'profile: {self.profile}' >>{file}")

    def configure_fencing(self, via: str) -> None:
        fencing = (HERE.parents[1] / "machines/fencing.crm").read_text()
        text = fencing if self.shape.fenced else "property stonith-enabled=false\n"
        self.must(via, "crm configure", f"{text}commit\n")

    def make_pools(self, via: str, *nodes: str) -> None:
        until("there can be pools", lambda: self.status(via)["state"]["level"] >= LEVEL_OF_POOLS)
        for pool in POOLS:
            for source, group in groupby(nodes, lambda n: self.machines.pools.source(n, pool)):
                where = " ".join(f"--node {node}" for node in group)
                self.must(via, f"crm pool create {pool} {source} {where}")

    def start_daemon(self, node: str, name: str) -> None:
        """Keeps it running, as systemd would."""
        log = f"/var/log/crm-{name}.log"
        self.machines.spawn(node, f"while :; do crm {name} >>{log} 2>&1; sleep 1; done")

    def start_daemons(self, node: str) -> None:
        for name in ("daemon",) if node == self.shape.witness else ("blockd", "daemon"):
            self.start_daemon(node, name)

    def boot(self, node: str) -> None:
        self.machines.on(node)
        self.start_daemons(node)

    def daemons(self, node: str) -> dict[str, int]:
        """The ids of `crmd`, and of the `keeper` and the `worker` of blockd."""
        processes = list(self.machines.processes(node))
        loops = {pid for pid, words, _ in processes if "do crm " in " ".join(words)}
        found: dict[str, int] = {}
        for pid, words, parent in processes:
            if Path(words[0]).name not in ("crm", "exe"):
                continue
            if words[1] == "blockd":
                found.setdefault("keeper" if parent in loops else "worker", pid)
            elif words[1] == "daemon" and parent in loops:
                found.setdefault("crmd", pid)
        return found

    def signal(self, node: str, name: str, pids: list[int]) -> None:
        """Signals daemons. One that has ended meanwhile needs none."""
        self.machines.loops[node].note()
        if pids:
            self.do(node, f"kill -{name} {' '.join(map(str, pids))}")

    # What is on the machines

    def pool_files(self, node: str) -> list[str]:
        """The disks that are in a node's pools, whatever the cluster knows of them."""
        return self.machines.pools.files(node)

    def log_of(self, node: str, daemon: str) -> str:
        return text_of(self.machines.dir / node / f"upper/var/log/crm-{daemon}.log")

    def keep_overview(self, tag: str) -> None:
        """Saves what each node shows now, and keeps the logs."""
        def save(node: str) -> None:
            (self.logs / f"{tag}-{node}").write_text(self.machines.ask(node, OVERVIEW, 20).text)

        self.suspect = True
        together(save, self.machines.live())

    def keep_logs(self) -> None:
        for node in self.shape.members:
            for daemon in ("daemon", "blockd"):
                (self.logs / f"{node}-{daemon}.log").write_text(self.log_of(node, daemon))
        (self.logs / "writes").write_text(text_of(self.machines.lab / "writes"))


@contextlib.contextmanager
def machines_for(exe: Path, shape: Shape, profile: str = "normal",
                 pools: str = "directory") -> Iterator[Cluster]:
    """Boots machines that are not yet a cluster. Only the logs of a failure outlive them."""
    logs = Path(tempfile.mkdtemp(prefix="crm-walk-logs-"))
    machines = Machines(shape.members, pools)
    cluster = Cluster(machines, shape, logs, profile)
    with contextlib.ExitStack() as ending:
        ending.callback(lambda: print(f"logs: {logs}") if cluster.suspect else shutil.rmtree(logs))
        ending.callback(machines.down)
        ending.callback(cluster.keep_logs)
        try:
            machines.up(exe)
            if shape.fenced:
                ending.callback(Strip(machines, cluster.say).close)
            yield cluster
        except Exception:
            cluster.suspect = True
            raise
