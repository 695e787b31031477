"""agent_calls.py EXECUTABLE: makes the calls of agent_calls.tsv on a cluster of one node.

The executable is called under the names of Pacemaker's tools. The cluster uses a temporary
directory and a port on loopback. The exit code is 0 if all answers are right.
"""

import os
import re
import shlex
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

NODE = "alpha"
ADDRESS = "127.0.9.33"
LIMIT_S = 60
CONFIGURATION = """\
property stonith-enabled=false no-quorum-policy=stop
primitive d1 ocf:pacemaker:Stateful params state={home}/d1 op monitor interval=10s
ms m1 d1
commit
"""


class Node:
    """A node whose files are all below `home`."""

    def __init__(self, executable: Path, home: Path) -> None:
        self.executable, self.home = executable, home
        for name in ("bin", "etc", "lib", "run"):
            (home / name).mkdir()
        self.environment = dict(
            os.environ,
            CRM_CONFIG=f"{home}/etc/node.yaml",
            CRM_DATA_DIR=f"{home}/lib",
            CRM_RUN_DIR=f"{home}/run",
            CRM_SOCKET=f"{home}/run/crmd.sock",
            CRM_BLOCKD_SOCKET=f"{home}/run/blockd.sock",
            CRM_BLOCK_FRONT="socket",
        )

    def call(self, line: str, text: str = "", **variables: str) -> subprocess.CompletedProcess[str]:
        """Runs the executable under the name that is the first word of the line."""
        name, *words = shlex.split(line)
        link = self.home / "bin" / name
        if not link.is_symlink():
            link.symlink_to(self.executable)
        return subprocess.run(
            [str(link), *words],
            input=text,
            env=self.environment | variables,
            capture_output=True,
            text=True,
            timeout=LIMIT_S,
        )

    def must(self, line: str, text: str = "") -> str:
        run = self.call(line, text)
        if run.returncode != 0:
            raise SystemExit(f"`{line}` exited with {run.returncode}: {run.stderr}")
        return run.stdout

    def wait_for(self, line: str, words: str = "") -> None:
        deadline = time.monotonic() + LIMIT_S
        while (run := self.call(line)).returncode != 0 or words not in run.stdout:
            if time.monotonic() > deadline:
                raise SystemExit(f"`{line}` still answers: {run.stdout}{run.stderr}")
            time.sleep(0.1)

    @contextmanager
    def running(self) -> Iterator[None]:
        with socket.socket() as probe:
            probe.bind((ADDRESS, 0))
            port = probe.getsockname()[1]
        self.must(f"crm cluster init --name calls --node {NODE} --address {ADDRESS}:{port}")
        daemon = subprocess.Popen([self.executable, "daemon"], env=self.environment)
        try:
            self.wait_for("crm configure show")
            yield
        finally:
            daemon.terminate()
            try:
                daemon.wait(10)
            except subprocess.TimeoutExpired:
                daemon.kill()
                daemon.wait()


def is_right(node: Node, callers: str, call: str, pattern: str = "") -> bool:
    run = node.call(call, CRM_NODE=NODE, OCF_RESOURCE_INSTANCE="d1")
    seen = node.must("crm configure show") if pattern.startswith("show: ") else run.stdout
    if run.returncode == 0 and re.search(pattern.removeprefix("show: "), seen, re.MULTILINE):
        return True
    print(f"WRONG: {call} (called by {callers}): exit {run.returncode}\n{seen}{run.stderr}")
    return False


def main() -> None:
    lines = Path(__file__).with_suffix(".tsv").read_text().splitlines()
    calls = [line.split("\t") for line in lines if not line.startswith("#")]
    with tempfile.TemporaryDirectory(prefix="crm-calls-") as home:
        node = Node(Path(sys.argv[1]).resolve(), Path(home))
        with node.running():
            node.must("crm configure", CONFIGURATION.format(home=home))
            node.wait_for("crm_resource -W -r d1", "running on")
            right = sum(is_right(node, *call) for call in calls)
    print(f"{right} of {len(calls)}")
    sys.exit(right != len(calls))


if __name__ == "__main__":
    main()
