#!/usr/bin/python3
"""Writes web.ld: the functions that `crm web` runs in the demo. Needs root, valgrind and curl.

Usage: record.py RELEASE-EXECUTABLE
"""

import bisect
import re
import subprocess
import sys
import tempfile
from collections import defaultdict
from pathlib import Path

HEAD = """\
/* Written by record.py. The functions that `crm web` runs, by the crate that has their code.
   A name that no longer exists is ignored. See docs/internals/bench.md. */
SECTIONS {
  .text.web : {
"""
TAIL = "  }\n} INSERT BEFORE .text;\n"

# Runs on a node. The server gives up root, and writes its profile when it ends.
VISIT = r"""
cd "$1"
PATH= ./crm web enable --user nobody
valgrind --tool=callgrind --vgdb=no --compress-strings=no --compress-pos=no --dump-instr=yes \
    --dump-line=no --callgrind-out-file=profile ./crm web >log 2>&1 &
server=$!
token=$(./crm api-token create layout --role admin)
curl -fsS -o /dev/null --retry 60 --retry-delay 1 --retry-all-errors 127.0.0.1:7641/health
chown nobody profile
for path in "" crm.css crm.js crm.svg services/HA nodes/alpha volumes/r0 history; do
    curl -fsS -o /dev/null -H "Authorization: Bearer $token" "127.0.0.1:7640/$path"
done
curl -fsS -o /dev/null 127.0.0.1:7641/metrics
# What it does by its own clock belongs to the profile.
sleep 10
kill $server
wait $server || [ $? = 143 ]
"""


def addresses(executable):
    """Returns the addresses of the instructions that the server has run."""
    with tempfile.TemporaryDirectory(dir="/var/tmp") as name:
        home = Path(name)
        home.chmod(0o755)
        subprocess.run(["strip", "-o", home / "crm", executable], check=True)
        demo = [home / "crm", "demo", "--dir", home / "lab"]
        try:
            subprocess.run([*demo, "up"], check=True)
            subprocess.run([*demo, "exec", "delta", "sh", "-ec", VISIT, "sh", home], check=True)
        finally:
            subprocess.run([*demo, "down"], check=True)
        ours, found = False, set()
        for line in (home / "profile").read_text().splitlines():
            if line.startswith("ob="):
                ours = line == f"ob={home}/crm"
            elif ours and line.startswith("0x"):
                found.add(int(line.split()[0], 16))
        return found


def functions(executable):
    """Returns the names of the functions, and the crates of the local ones, by address."""
    names, crates, crate = defaultdict(set), {}, None
    table = subprocess.check_output(["readelf", "-sW", executable], text=True)
    for words in (line.split() for line in table.splitlines()):
        if len(words) == 8 and words[3] == "FILE":
            crate = words[7].split(".")[0] if "-cgu." in words[7] else None
        elif len(words) == 8 and words[3] == "FUNC":
            names[int(words[1], 16)].add(words[7])
            if words[4] == "LOCAL":
                crates[int(words[1], 16)] = crate
    return names, crates


def pattern(symbol):
    """Returns the section of a function, without the hashes that change with each build."""
    stem = re.sub(r"(17h)[0-9a-f]{16}E$", r"\1", symbol.split(".llvm.")[0])
    return ".text*." + re.sub(r"Cs[0-9a-zA-Z]+_", "Cs*_", stem) + "*"


def main(executable):
    names, crates = functions(executable)
    starts, local, wanted = sorted(names), sorted(crates), defaultdict(set)
    for start in {starts[bisect.bisect(starts, at) - 1] for at in addresses(executable)}:
        # A global symbol names no file. It lies beside the local ones of its crate.
        after = bisect.bisect(local, start)
        near = [start] if start in crates else local[max(after - 1, 0) : after + 1]
        for crate in {crates[at] for at in near} - {None}:
            wanted[crate].update(map(pattern, names[start]))
    if "crm_web" not in wanted:
        sys.exit("no function of crm-web was seen: give a release build that is not stripped")
    text = HEAD
    for crate, patterns in sorted(wanted.items()):
        files = "*/crm-*.rcgu.o" if crate == "crm" else f"*/lib{crate}-*.rlib:*"
        text += f"    {files}(\n" + "".join(f"      {p}\n" for p in sorted(patterns)) + "    )\n"
    Path(__file__).with_name("web.ld").write_text(text + TAIL)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(sys.argv[1])
