"""Runs a command on a terminal, where it asks its questions."""
import contextlib
import os
import select
import subprocess
from collections.abc import Iterator

from .host import RigError
from .machines import ENVIRONMENT, Machines, entering

PATIENCE_S = 60


@contextlib.contextmanager
def open_question(machines: Machines, node: str, line: str) -> Iterator[None]:
    """Types a command, and leaves its question open. At the end of the block, answers yes."""
    ours, theirs = os.openpty()
    child = subprocess.Popen([*entering(machines.pid(node)), "sh", "-c", line],
                             stdin=theirs, stdout=theirs, stderr=theirs, start_new_session=True,
                             env=ENVIRONMENT | {"TERM": "dumb"})
    try:
        said = b""
        while b"? " not in said:
            if not select.select([ours], [], [], PATIENCE_S)[0]:
                raise RigError(f"{node}# {line}: no question in {said!r}")
            said += os.read(ours, 4096)
        yield
        os.write(ours, b"yes\n")
        child.wait(PATIENCE_S)
    finally:
        os.close(ours)
        os.close(theirs)
        child.kill()
        child.wait()
