"""Runs on each node: writes numbered, flushed records to volumes, and reports each one.

Each argument is a volume, and gets a process. `/NAME` is a file system, which is written wherever
it is mounted. `NAME` is a device, which is written while the file /run/walk/NAME exists.
The lines are `try VOLUME STAMP NODE SESSION`, and then `ack` or `fail` with `VOLUME STAMP END`.
"""
import contextlib
import mmap
import os
import sys
import time

BLOCK = 4096
# A record is one block. Its stamp, in microseconds, chooses its slot in a ring.
SLOTS, TICK = 2048, 100_000
MAGIC, UNIT = b"WALK", 32
FLAGS = "/run/walk"


def slot_of(stamp: int) -> int:
    return stamp // TICK % SLOTS


def now() -> int:
    return time.monotonic_ns() // 1000


def report(*words: object) -> None:
    os.write(1, (" ".join(map(str, words)) + "\n").encode())


def write_record(fd: int, name: str, session: int) -> None:
    if os.path.exists(f"{FLAGS}/pause"):
        return
    stamp, page, whole = now(), mmap.mmap(-1, BLOCK), False
    page[:] = b"%s%020d%-8s" % (MAGIC, stamp, name.encode()) * (BLOCK // UNIT)
    report("try", name, stamp, os.uname().nodename, session)
    try:
        count = os.pwrite(fd, page, slot_of(stamp) * BLOCK)
        os.fdatasync(fd)
        whole = count == BLOCK
    finally:
        report("ack" if whole else "fail", name, stamp, now())


def write_device(name: str) -> None:
    """One session: from opening the device to closing it."""
    if os.path.exists(f"{FLAGS}/{name}"):
        fd, session = os.open(f"/dev/crm/by-name/{name}", os.O_WRONLY | os.O_DIRECT), now()
        try:
            while os.path.exists(f"{FLAGS}/{name}"):
                write_record(fd, name, session)
                time.sleep(TICK / 1e6)
        finally:
            os.close(fd)


def write_files(name: str) -> None:
    """One session: as long as the file system is mounted. The file is open only for a moment."""
    session = now()
    while True:
        fd = os.open(f"/mnt/{name}/ring", os.O_WRONLY | os.O_DIRECT)
        try:
            write_record(fd, name, session)
        finally:
            os.close(fd)
        time.sleep(TICK / 1e6)


def keep_writing(word: str) -> None:
    write = write_files if word.startswith("/") else write_device
    while True:
        try:
            with contextlib.suppress(FileNotFoundError):
                write(word.lstrip("/"))
            time.sleep(0.25)
        except OSError:
            # Faults cause errors. The record is reported as failed, and a new session begins.
            time.sleep(1.5)


def main() -> None:
    children: dict[int, str] = {}
    due = sys.argv[1:]
    while True:
        for word in due:
            if not (pid := os.fork()):
                keep_writing(word)
            children[pid] = word
        # An agent that unmounts a file system kills its users.
        due = [children.pop(os.wait()[0])]


if __name__ == "__main__":
    main()
