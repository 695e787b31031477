"""Plays cases in the virtual machine of crm-pool/tests/guest.sh, which has a device mapper."""
import os
import shutil
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path

from .host import names_in, run

INTEGRATION = Path(__file__).resolve().parents[2]


def is_inside() -> bool:
    return "CRM_POOL_GUEST" in os.environ


def play(exe: Path, words: Sequence[str]) -> int:
    """Runs cases.py there, and returns its exit code. The logs of failures come to this host."""
    if os.geteuid() != 0:
        print("SKIPPED: a virtual machine needs root")
        return 0
    logs = Path(tempfile.mkdtemp(prefix="crm-walk-logs-"))
    try:
        with tempfile.TemporaryDirectory(prefix="crm-walk-") as files:
            for name in ("walk", "machines"):
                shutil.copytree(INTEGRATION / name, Path(files, name))
            run("strip", "-o", Path(files, "crm"), exe)
            wishes = {"CRM_GUEST_FILES": files, "CRM_GUEST_OUT": str(logs), "CRM_GUEST_NODES": "1"}
            return subprocess.call([INTEGRATION.parents[1] / "crm-pool/tests/guest.sh",
                                    INTEGRATION / "walk/kit/inside.sh", *words],
                                   env=os.environ | wishes)
    finally:
        if names_in(logs):
            print(f"the machine's /out is now {logs}")
        else:
            logs.rmdir()
