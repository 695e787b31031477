"""What both programs do first and last: the needs, own namespaces, signals, and the verdict."""
import ctypes
import os
import re
import shutil
import signal
import subprocess
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from .host import run, text_of

TOOLS = ("ip", "unshare", "nsenter", "losetup", "mkfs.xfs", "mkfs.ext4", "/usr/bin/python3")
CLONE_NEWNS, CLONE_NEWNET = 0x00020000, 0x40000000
ENDINGS = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)


@dataclass
class Tally:
    held: int = 0
    broken: int = 0

    def count(self, holds: bool) -> None:
        self.held += holds
        self.broken += not holds


def has_file_system(kind: str) -> bool:
    if kind in text_of("/proc/filesystems").split():
        return True
    return bool(shutil.which("modprobe")) and subprocess.call(["modprobe", "-q", kind]) == 0


def lack(tools: Sequence[str]) -> str | None:
    """Says why there can be no machines here."""
    if os.geteuid() != 0:
        return "machines need root"
    missing = [tool for tool in (*TOOLS, *tools) if not shutil.which(tool)]
    missing += [kind for kind in ("overlay", "xfs", "fuse") if not has_file_system(kind)]
    missing += [path for path in ("/dev/fuse", "/dev/loop-control") if not Path(path).exists()]
    return f"this machine lacks {', '.join(missing)}" if missing else None


def isolate() -> str | None:
    """Gives this process its own mounts and network, which end with it. Else says why not."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNS | CLONE_NEWNET):
        return f"no namespaces: {os.strerror(ctypes.get_errno())}"
    run("mount", "--make-rprivate", "/")
    # These are copies of the mounts of other tests. They would keep those file systems alive.
    places = re.findall(r"(?m)^\S+ (/var/tmp/crm-\S+)", text_of("/proc/self/mounts"))
    for place in reversed(places):
        # The other test may have removed the directory, and with it the mount.
        subprocess.run(["umount", "--lazy", place], capture_output=True)
    return None


def interrupt(_number: int, _frame: object) -> None:
    # A second signal must not cut the cleaning short.
    for ending in ENDINGS:
        signal.signal(ending, signal.SIG_IGN)
    raise KeyboardInterrupt


def conduct(work: Callable[[Tally], None], tools: Sequence[str] = ()) -> int:
    """Runs the tests, prints the last line, and returns the exit code."""
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    if why := lack(tools) or isolate():
        print(f"SKIPPED: {why}")
        return 0
    for ending in ENDINGS:
        signal.signal(ending, interrupt)
    tally = Tally()
    try:
        work(tally)
    except KeyboardInterrupt:
        print("interrupted")
        tally.count(False)
    print(f"{tally.held} held, {tally.broken} broken")
    return 1 if tally.broken else 0
