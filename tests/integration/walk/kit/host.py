"""Files, programs, threads and the clock of the host."""
import subprocess
import threading
import time
from collections.abc import Callable, Iterable
from pathlib import Path


class RigError(Exception):
    """The test did not get as far as what it is about."""


def now() -> int:
    """Microseconds of the clock that the host shares with all machines."""
    return time.monotonic_ns() // 1000


def since(stamp: int) -> float:
    """Seconds since a value of `now`."""
    return (now() - stamp) / 1e6


def text_of(path: Path | str) -> str:
    """The content of a file. Files of processes and machines may be gone, and are then empty."""
    try:
        return Path(path).read_text(errors="replace")
    except OSError:
        return ""


def names_in(path: Path | str) -> list[str]:
    """The entries of a directory, which may be gone."""
    try:
        return sorted(entry.name for entry in Path(path).iterdir())
    except OSError:
        return []


def run(*words: str | Path, text: str = "") -> None:
    done = subprocess.run(words, input=text, capture_output=True, text=True, timeout=120)
    if done.returncode:
        raise RigError(f"{' '.join(map(str, words))}: {done.stderr.strip()}")


def together(work: Callable[[str], object], nodes: Iterable[str]) -> None:
    """Works on all nodes at once. Raises the first error when all have ended."""
    errors: list[Exception] = []

    def one(node: str) -> None:
        try:
            work(node)
        except Exception as error:
            errors.append(error)

    threads = [threading.Thread(target=one, args=(node,), daemon=True) for node in nodes]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    if errors:
        raise errors[0]


def within(seconds: float, test: Callable[[], object]) -> bool:
    """Whether something comes true in that time."""
    end = time.monotonic() + seconds
    while not test():
        if time.monotonic() > end:
            return False
        time.sleep(0.2)
    return True


def until(what: str, test: Callable[[], object], seconds: float = 90) -> None:
    """Waits for something without which the test cannot go on."""
    if not within(seconds, test):
        raise RigError(f"not within {seconds} s: {what}")
