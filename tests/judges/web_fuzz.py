"""web_fuzz.py EXECUTABLE LAB: runs schemathesis against the API of a node of a running lab.

The exit code is 0 if all replies fit the OpenAPI document.
"""

import subprocess
import tempfile
from pathlib import Path

from web_lab import Lab

# Actions stay previews, and half of the names exist, so that not every reply is a refusal.
SETTINGS = """\
[dictionaries.nodes]
values = ["alpha", "delta"]
[dictionaries.resources]
values = ["HA", "vip", "ms_drbd_nfs"]
[dictionaries.volumes]
values = ["r0", "data"]
[dictionaries.snapshots]
values = ["data@one"]
[parameters]
dry_run = "true"
"path.node" = { dictionary = "nodes", probability = 0.5 }
"path.resource" = { dictionary = "resources", probability = 0.5 }
"path.volume" = { dictionary = "volumes", probability = 0.5 }
"path.snapshot" = { dictionary = "snapshots", probability = 0.5 }
"""
CHECKS = [
    "not_a_server_error", "status_code_conformance", "content_type_conformance",
    "response_schema_conformance",
]
# After 20 wrong tokens in a minute the server answers 429, so only one phase sends them.
PHASES = {"coverage": [*CHECKS, "ignored_auth"], "fuzzing": CHECKS}


def main() -> None:
    lab = Lab()
    token = lab.token("fuzz", "admin")
    lab.make_pool()
    lab.sh(lab.spare, "crm volume create data 8M && crm snapshot create data --name one")
    with lab.page(lab.spare) as (address, _), tempfile.TemporaryDirectory() as home:
        Path(home, "schemathesis.toml").write_text(SETTINGS)
        words = [
            "schemathesis", "run", f"http://{address}/api/v1/openapi.json",
            "--header", f"Authorization: Bearer {token}", "--max-examples", "30",
            # The stream never ends.
            "--exclude-path", "/events",
        ]
        for phase, checks in PHASES.items():
            more = ["--phases", phase, "--checks", ",".join(checks)]
            subprocess.run([*words, *more], cwd=home, check=True)


if __name__ == "__main__":
    main()
