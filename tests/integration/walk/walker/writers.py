"""Starts the writers on the nodes, tells them what to write, and reads their reports."""
import collections
import contextlib
import shutil
import threading
from collections.abc import Iterator
from pathlib import Path

from kit.host import now, text_of
from kit.machines import Machines

from . import writer
from .records import NEVER, Write

# Volumes with ext4 under a service, and volumes whose device is written.
SERVICES, RAW = ("svc", "tri"), ("any", "xa", "xb")


class Writers:
    def __init__(self, machines: Machines, nodes: tuple[str, ...]) -> None:
        self.machines, self.nodes = machines, nodes
        self.log = machines.lab / "writes"
        self.log.touch()
        shutil.copy(writer.__file__, machines.lab / "writer.py")
        self.lock = threading.Lock()
        self.read_to = 0
        self.writes: dict[str, dict[int, Write]] = collections.defaultdict(dict)
        # The nodes that are told to write each device.
        self.users: dict[str, list[str]] = {}
        # From when to when each volume was expected to be written.
        self.wanted: dict[str, list[list[int]]] = {name: [] for name in SERVICES + RAW}

    def start(self, node: str) -> None:
        places = " ".join(f"/mnt/{name}" for name in SERVICES)
        words = " ".join([*(f"/{name}" for name in SERVICES), *RAW])
        self.machines.must(node, f"mkdir -p {writer.FLAGS} {places}")
        self.machines.spawn(node, f"exec python3 -SI /lab/writer.py {words} >>/lab/writes")

    def flag(self, node: str, name: str, raised: bool) -> None:
        path = Path(f"{self.machines.root(node)}{writer.FLAGS}/{name}")
        # A machine that is off has no flags. `remind` sets them after its boot.
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if raised:
                path.touch()
            else:
                path.unlink()

    def tell(self, name: str, nodes: list[str]) -> None:
        """Lets these nodes write to a device, and no others."""
        self.users[name] = nodes
        self.want(name, bool(nodes))
        for node in self.nodes:
            self.flag(node, name, node in nodes)

    def remind(self) -> None:
        for name, nodes in list(self.users.items()):
            self.tell(name, nodes)

    def is_wanted(self, name: str) -> bool:
        return bool(self.wanted[name]) and self.wanted[name][-1][1] == NEVER

    def want(self, name: str, wanted: bool) -> None:
        if wanted and not self.is_wanted(name):
            self.wanted[name].append([now(), NEVER])
        elif not wanted and self.is_wanted(name):
            self.wanted[name][-1][1] = now()

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        names = [name for name in self.wanted if self.is_wanted(name)]

        def pause(on: bool) -> None:
            for name in names:
                self.want(name, not on)
            for node in self.nodes:
                self.flag(node, "pause", on)

        pause(True)
        try:
            yield
        finally:
            pause(False)

    def written(self, name: str) -> list[Write]:
        """All writes to volumes of this name, the oldest first."""
        with self.lock, self.log.open("rb") as log:
            log.seek(self.read_to)
            for line in log:
                if not line.endswith(b"\n"):
                    break
                self.read_to += len(line)
                kind, volume, stamp, *rest = line.decode().split()
                if kind == "try":
                    self.writes[volume][int(stamp)] = Write(int(stamp), rest[0], rest[1])
                else:
                    write = self.writes[volume][int(stamp)]
                    write.end, write.acked = int(rest[0]), kind == "ack"
            return sorted(self.writes[name].values(), key=lambda write: write.stamp)

    def acked(self, name: str) -> list[Write]:
        return [write for write in self.written(name) if write.acked]

    def last_user(self, name: str) -> str | None:
        return next((write.node for write in reversed(self.acked(name))), None)

    def mounted(self, name: str) -> list[str]:
        return [n for n in self.nodes if f" /mnt/{name} " in self.machines.mountinfo(n)]

    def holders(self, address: str) -> list[str]:
        """The nodes that have an IP address."""
        return [node for node in self.nodes
                if f"{address}\n" in text_of(f"/proc/{self.machines.pid(node)}/net/fib_trie")]
