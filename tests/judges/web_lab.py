"""What the judges of `crm web` share: the lab through `crm demo`, and a small HTTP client."""

import http.client
import json
import re
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

LIMIT_S = 60


def expect(holds: object, about: object) -> None:
    if not holds:
        raise AssertionError(str(about)[:3000])


def until(what: str, look: Callable[[], object]) -> None:
    """Waits until `look` returns a true value. Other processes send no event, so this polls."""
    end = time.monotonic() + LIMIT_S
    while not look():
        expect(time.monotonic() < end, f"waited {LIMIT_S} s in vain for {what}")
        time.sleep(0.1)


@contextmanager
def step(name: str) -> Iterator[None]:
    began = time.monotonic()
    yield
    print(f"{time.monotonic() - began:5.1f} s  {name}", flush=True)


@contextmanager
def running(words: list[str]) -> Iterator["subprocess.Popen[str]"]:
    """Runs a program beside the judge, and ends it afterwards."""
    with subprocess.Popen(words, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def printed(process: "subprocess.Popen[str]", pattern: str) -> str:
    """Returns the group of the first line of output that matches."""
    for line in process.stdout or []:
        if found := re.search(pattern, line):
            return found[1]
    raise AssertionError(f"{process.args!r} has not printed {pattern}")


@dataclass
class Reply:
    status: int
    headers: http.client.HTTPMessage
    text: str

    def json(self) -> Any:
        return json.loads(self.text)


def send(address: str, method: str, path: str, headers: dict[str, str], body: Any = None) -> Reply:
    """Sends one request. Of an event stream it reads the first event."""
    connection = http.client.HTTPConnection(address, timeout=LIMIT_S)
    try:
        data = json.dumps(body) if isinstance(body, dict) else body
        connection.request(method, path, data, headers)
        reply = connection.getresponse()
        if reply.headers.get_content_type() == "text/event-stream":
            text = b"".join(iter(lambda: reply.readline().rstrip(b"\n"), b""))
        else:
            text = reply.read()
        return Reply(reply.status, reply.headers, text.decode())
    finally:
        connection.close()


class Lab:
    """The lab of the NFS example. The arguments of the judge are `crm` and its directory."""

    def __init__(self) -> None:
        self.demo = [sys.argv[1], "demo", "--dir", sys.argv[2]]
        self.directory = sys.argv[2]
        shown = self.sh("alpha", "crm resource status HA")
        self.active, self.spare = ("alpha", "delta") if "alpha" in shown else ("delta", "alpha")

    def attempt(self, *words: str) -> "subprocess.CompletedProcess[str]":
        return subprocess.run(
            [*self.demo, *words], capture_output=True, text=True, timeout=2 * LIMIT_S
        )

    def run(self, *words: str) -> str:
        ended = self.attempt(*words)
        expect(ended.returncode == 0, f"{words}: {ended.stdout}{ended.stderr}")
        return ended.stdout

    def sh(self, node: str, script: str) -> str:
        return self.run("exec", node, "sh", "-c", script)

    def token(self, name: str, role: str) -> str:
        return self.sh(self.spare, f"crm api-token create {name} --role {role}").strip()

    def make_pool(self) -> None:
        """Makes the pool `files` on XFS, which has snapshots. Its mounts end with their nodes."""
        for node in ["alpha", "delta"]:
            self.sh(node, (
                "cd /var/lib/crm && truncate -s 1G pool.img && mkfs.xfs -q pool.img "
                "&& mkdir pool && mount -o loop pool.img pool"
            ))
        self.sh(self.spare, "crm pool create files directory:/var/lib/crm/pool")

    def signal_web(self, node: str, signal: str) -> None:
        """Signals `crm web`. A node has a pid namespace of its own."""
        self.sh(node, f"kill -{signal} $(pgrep -f '^{self.directory}/bin/crm web$')")

    @contextmanager
    def page(self, node: str) -> Iterator[tuple[str, str]]:
        """Serves the page of a node. Yields its address, and a link that logs in."""
        with running([*self.demo, "page", node]) as process:
            link = printed(process, r"(http://\S+)")
            address = link.split("/")[2]
            yield address, link
