"""Machines in namespaces of this one, with cables, disks and power switches.

A machine's root is an overlay over the host's, so it needs no image and boots at once. It has XFS
at /data and ext4 at /var/lib/crm, and all machines share /lab. Everything is in memory, so that a
busy disk of the host is no fault. The switch is in the network namespace of this process.
"""
import contextlib
import fcntl
import os
import re
import shutil
import signal
import stat
import struct
import subprocess
import tempfile
import threading
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from .entry import ENDINGS
from .host import RigError, names_in, run, text_of, together
from .loops import Loops
from .pools import KINDS

HERE = Path(__file__).resolve().parent
PATH = "/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin"
ENVIRONMENT = {"PATH": PATH, "HOME": "/root"}
FS_IOC_SHUTDOWN, NO_LOG_FLUSH = 0x8004587D, 2
LOOP_MAJOR = 7
# The exit code of a command that was killed, or whose machine is off.
LOST = 255


class Disk(NamedTuple):
    place: str
    megabytes: int
    mkfs: tuple[str, ...]
    options: str


DISKS = {
    "data": Disk("/data", 1024, ("mkfs.xfs", "-q"), "loop,nouuid,discard"),
    "var": Disk("/var/lib/crm", 64, ("mkfs.ext4", "-q", "-b4096", "-m0"), "loop"),
}


class Reply(NamedTuple):
    code: int
    text: str


@dataclass
class Boot:
    """A machine from power on to power off."""

    starter: "subprocess.Popen[str]"
    pid: int
    # The device number of each disk, by its mount point.
    mounts: dict[str, int] = field(default_factory=dict)


def entering(pid: int) -> list[str]:
    """The words before a command that is to run on the machine with this first process."""
    return ["nsenter", "-t", str(pid), *"-m -u -i -n -p -r -w".split()]


class Machines:
    def __init__(self, names: Sequence[str], pools: str = "directory") -> None:
        self.names = list(names)
        self.pools = KINDS[pools](self)
        self.dir = Path(tempfile.mkdtemp(prefix="crm-walk-")).resolve()
        self.lab = self.dir / "lab"
        self.boots: dict[str, Boot] = {}
        self.loops = {name: Loops(f"{self.dir.name}-{name}") for name in names}
        self.power = {name: threading.RLock() for name in names}
        self.ended = False
        self.undo = contextlib.ExitStack()
        self.undo.callback(self.dir.rmdir)

    def up(self, exe: Path) -> None:
        run("mount", "-t", "tmpfs", "-o", "mode=700", "machines", self.dir)
        self.undo.callback(run, "umount", "--lazy", self.dir)
        for place in ("base/usr/sbin", "base/etc", "dev", "lab", "fuse"):
            (self.dir / place).mkdir(parents=True)
        run("mount", "-t", "fusectl", "none", self.dir / "fuse")
        shutil.copy(exe, self.dir / "base/usr/sbin/crm")
        shutil.copy(HERE.parents[1] / "machines/fence_power", self.dir / "base/usr/sbin")
        hosts = "".join(f"{self.address(name)} {name}\n" for name in self.names)
        (self.dir / "base/etc/hosts").write_text(f"127.0.0.1 localhost\n{hosts}")
        self.make_devices()
        run("ip", "link", "add", "switch", "up", "type", "bridge")
        self.undo.callback(run, "ip", "link", "delete", "switch")
        together(self.install, self.names)

    def make_devices(self) -> None:
        """A machine has neither ublk nor NBD, so its volumes use FUSE and any free loop device."""
        for name in ("null", "zero", "full", "random", "urandom", "fuse", "loop-control"):
            os.mknod(self.dir / "dev" / name, stat.S_IFCHR, os.stat(f"/dev/{name}").st_rdev)
            os.chmod(self.dir / "dev" / name, 0o666)
        for minor in range(256):
            device = os.makedev(LOOP_MAJOR, minor)
            os.mknod(self.dir / f"dev/loop{minor}", stat.S_IFBLK | 0o600, device)

    def install(self, node: str, disks: Sequence[str] = tuple(DISKS)) -> None:
        """Boots a machine that is off with a new system, and with these disks blank."""
        for place in ("upper", "work", "top", "disks"):
            (self.dir / node / place).mkdir(parents=True, exist_ok=True)
        for disk in disks:
            self.new_disk(node, disk)
        self.on(node)
        self.must(node, "rm -rf /etc/crm /etc/default/crm")

    def new_disk(self, node: str, disk: str) -> None:
        image = self.dir / node / "disks" / disk
        image.unlink(missing_ok=True)
        with image.open("wb") as file:
            file.truncate(DISKS[disk].megabytes << 20)
        run(*DISKS[disk].mkfs, image)
        if disk == "data":
            self.pools.new_disk(node)

    def down(self) -> None:
        """Removes all that `up` has made, also if that has failed half-way."""
        self.ended = True
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, ENDINGS)
        try:
            with self.undo:
                together(self.kill, self.names)
                for loops in self.loops.values():
                    loops.await_free()
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)

    # Power and cables

    def live(self) -> list[str]:
        return [name for name in self.names if name in self.boots]

    def on(self, node: str) -> None:
        with self.power[node]:
            if self.ended:
                raise RigError(f"{node} cannot boot: the test has ended")
            self.loops[node].await_free()
            spaces = "--mount --uts --ipc --net --pid --fork --propagation private".split()
            starter = subprocess.Popen(
                ["unshare", *spaces, HERE / "boot.sh", self.dir, node, self.loops[node].tag],
                stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                text=True, start_new_session=True, env={"PATH": PATH})
            assert starter.stdout
            said = starter.stdout.readline()
            if not said.strip().isdigit():
                raise RigError(f"{node} does not boot: {said}{starter.communicate()[0]}")
            boot = self.boots[node] = Boot(starter, int(said))
            hardware = f"02:00:00:00:07:{self.names.index(node):02x}"
            run("ip", "link", "add", f"to-{node}", "up", "master", "switch", "type", "veth",
                "peer", "eth0", "address", hardware, "netns", str(boot.pid))
            self.must(node, f"ip address add {self.address(node)}/24 dev eth0"
                            " && ip link set eth0 up && ip link set lo up")
            for name, disk in DISKS.items():
                self.must(node, f"mount -o {disk.options} /disks/{name} {disk.place}")
                boot.mounts[disk.place] = os.stat(self.root(node) + disk.place).st_dev
            self.pools.boot(node)

    def off(self, *nodes: str) -> None:
        """Cuts the power of these machines at one moment. What they have not flushed is lost."""
        with contextlib.ExitStack() as held:
            for node in sorted(nodes):
                held.enter_context(self.power[node])
            live = [node for node in nodes if node in self.boots]
            for node in live:
                self.cable(node, False)
            for node in live:
                self.drop_caches(node)
            for node in live:
                self.kill(node)

    def drop_caches(self, node: str) -> None:
        for place, device in self.boots[node].mounts.items():
            fd = os.open(self.root(node) + place, os.O_RDONLY)
            try:
                if os.fstat(fd).st_dev != device:
                    raise RigError(f"{place} on {node} is not its own disk")
                fcntl.ioctl(fd, FS_IOC_SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))
            finally:
                os.close(fd)

    def kill(self, node: str) -> None:
        with self.power[node], contextlib.ExitStack() as held:
            if node not in self.boots:
                return
            mounts = self.mountinfo(node)
            boot = self.boots.pop(node)
            # This keeps the mounts, and so the tag in their paths, until the devices are noted.
            held.enter_context(open(f"/proc/{boot.pid}/ns/mnt", "rb"))
            # The cable is missing if the boot has failed.
            subprocess.run(["ip", "link", "delete", f"to-{node}"], capture_output=True)
            os.kill(boot.pid, signal.SIGKILL)
            # The kernel lives on. It would wait for ever for the answers of the volumes.
            for number in re.findall(r"(?m)^\d+ \d+ 0:(\d+) .* - fuse", mounts):
                with contextlib.suppress(FileNotFoundError):
                    if f" 0:{number} " in text_of(f"/proc/{boot.starter.pid}/mountinfo"):
                        (self.dir / "fuse" / number / "abort").write_text("1")
            self.pools.thaw(node)
            boot.starter.communicate(timeout=60)
            self.loops[node].note()
            self.loops[node].release()
            self.pools.release(node)

    def cable(self, node: str, plugged: bool) -> None:
        with self.power[node]:
            if node in self.boots:
                run("ip", "link", "set", f"to-{node}", "up" if plugged else "down")

    def address(self, node: str) -> str:
        return f"192.168.7.{10 * self.names.index(node) + 10}"

    # Inside a machine

    def pid(self, node: str) -> int:
        """The machine's first process. It is 0, which no process has, while the machine is off."""
        boot = self.boots.get(node)
        return boot.pid if boot else 0

    def root(self, node: str) -> str:
        return f"/proc/{self.pid(node)}/root"

    def mountinfo(self, node: str) -> str:
        return text_of(f"/proc/{self.pid(node)}/mountinfo")

    def processes(self, node: str) -> Iterator[tuple[int, list[str], int]]:
        """The id, words and parent of each process, with the ids that the machine sees."""
        proc = f"{self.root(node)}/proc"
        for pid in sorted(int(name) for name in names_in(proc) if name.isdigit()):
            if fields := text_of(f"{proc}/{pid}/stat").rpartition(")")[2].split():
                yield pid, text_of(f"{proc}/{pid}/cmdline").split("\0"), int(fields[1])

    def ask_bytes(self, node: str, line: str, limit: int = 15, text: str = "") -> tuple[int, bytes]:
        """Runs a line of bash, and returns its exit code and all its output."""
        if not (pid := self.pid(node)):
            return LOST, f"{node} is off".encode()
        words = [*entering(pid),
                 "timeout", "-s", "KILL", str(limit), "bash", "-o", "pipefail", "-c", line]
        # A file, because a process that the command leaves behind would keep a pipe open.
        with tempfile.TemporaryFile() as out:
            child = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=out, stderr=out,
                                     start_new_session=True, env=ENVIRONMENT)
            # A process that waits for a frozen volume outlasts its KILL, and ends with the machine.
            with contextlib.suppress(subprocess.TimeoutExpired):
                child.communicate(text.encode(), limit + 5)
            out.seek(0)
            said = out.read()
        code = child.returncode
        return LOST if code is None or code < 0 or said.startswith(b"nsenter:") else code, said

    def ask(self, node: str, line: str, limit: int = 15, text: str = "") -> Reply:
        code, said = self.ask_bytes(node, line, limit, text)
        return Reply(code, said.decode(errors="replace").strip())

    def must(self, node: str, line: str, text: str = "") -> str:
        code, said = self.ask(node, line, 60, text)
        if code:
            raise RigError(f"{node}# {line}: exit {code}: {said}")
        return said

    def spawn(self, node: str, script: str) -> None:
        """Starts a script that runs until it ends, or the machine does."""
        self.must(node, 'setsid --fork bash -c "$(cat)" </dev/null >/dev/null 2>&1', script)
