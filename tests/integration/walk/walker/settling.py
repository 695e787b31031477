"""After the healing, the owner ends his own work and does what the status says, until all runs."""
import collections
import json
import re
import time

from kit import status as st
from kit.cluster import POOLS
from kit.host import now, since, within
from kit.status import Json

from .start import ADDRESS, service_text
from .world import World
from .writers import RAW, SERVICES

# The remedies that lose nothing.
HARMLESS = (r"crm resource cleanup [\w-]+$|^crm node online \w+"
            r"|^crm volume replace \w+ \w+ --with \S+$")
# A job may wait for one of these.
UNBLOCKING = ("crm node online", "crm resource start", "crm job cancel")
UNREACHABLE = 2


def behind(w: World, status: Json) -> list[str]:
    """Names the replicas of started volumes that do not count as good copies."""
    wrong = []
    for name, volume in st.volumes(status).items():
        lacking = st.replicas(status, name).keys() - set(volume.get("far", []))
        for node in st.in_sync(status, name):
            told = status["state"]["status"]["nodes"].get(node, {}).get("attrs", {})
            if '"Inconsistent"' not in told.get(f"#volume-{name}", ""):
                lacking.discard(node)
        if lacking and name not in w.halted:
            wrong.append(f"{name} is not up to date on {', '.join(sorted(lacking))}")
    return wrong


def unsettled(w: World, healed: int) -> list[str]:
    status, writers = w.status(), w.writers
    wrong = [f"job {job['id']} ({job['command']}) is still at the step {job['progress']['step']}"
             for job in st.open_jobs(status)]
    wrong += [f"`{one.line}` has not ended" for one in w.commands if one.code is None]
    wrong += ["a step has not ended"] * any(thread.is_alive() for thread in w.threads)
    wrong += [f"the owner could not yet type `{line}`" for line in w.afterwards[:1]]
    wrong += [f"{node} is not online" for node in w.nodes if not st.online(status, node)]
    running = [name for name in SERVICES if name not in w.halted]
    for name in running + [n for n in RAW if writers.users.get(n) and n in st.volumes(status)]:
        if not any(one.stamp > healed and since(one.end) < 2 for one in writers.acked(name)[-9:]):
            wrong.append(f"the writer of {name} is not served")
    wrong += [f"{name} is mounted on {writers.mounted(name)}"
              for name in running if len(writers.mounted(name)) != 1]
    if writers.holders(ADDRESS) != writers.mounted("svc"):
        wrong.append(f"the address is on {writers.holders(ADDRESS)}")
    wrong += behind(w, status)
    if wrong:
        return wrong
    # The status may rightly complain of a volume that the owner has stopped.
    for node in () if w.halted else w.nodes:
        code, said = w.machines.ask(node, "crm status --check")
        if code:
            return [f"{node}: {said}"]
    return ["the cluster is busy"] if status["busy"] else []


def take_in(w: World, node: str, via: str) -> None:
    """Lets a node that was removed join again."""
    if w.cluster.join(node, via):
        within(20, lambda: st.online(w.status(), node))
        w.excuse(node)
        w.afterwards += [f"crm pool create {pool} directory:/data/{pool} --node {node}"
                         for pool in POOLS]
        w.afterwards += [f"crm configure location {name}-not-on-{node} {name}-disks -inf: {node}"
                         for name in SERVICES if w.exists(name)
                         and node not in st.replicas(w.last, name)]


def bring_back(w: World, name: str, via: str) -> None:
    """Takes back the deletion of a service."""
    if not w.exists(name):
        log = w.machines.ask(via, "crm log").text
        for version in re.findall(rf"(?m)^(\d+) .*crm delete {name}", log)[:1]:
            w.cluster.do(via, f"crm undo {version}")
    elif f'"{name}-files"' not in json.dumps(w.last["state"]["cib"]):
        w.cluster.do(via, "crm configure", text=service_text(w, name))
    else:
        w.mistakes.discard(name)
        if name not in w.halted and not w.writers.is_wanted(name):
            w.afterwards.append(f"crm resource start {name}-disks")
        w.writers.want(name, name not in w.halted)


def finish_own_work(w: World) -> None:
    """The owner ends what he has begun: a standby, the removal of a node, a deletion by mistake."""
    status = w.status()
    if not status["quorate"]:
        return
    via = status["me"]
    busy = any(thread.is_alive() for thread in w.threads) or st.open_jobs(status)
    for node in w.nodes:
        if node not in status["nodes"] and not busy:
            take_in(w, node, via)
    if not all(st.online(w.last, node) for node in w.nodes):
        return
    for name in () if busy else SERVICES:
        bring_back(w, name, via)
    for line in dict.fromkeys(w.afterwards):
        if busy and not line.startswith(UNBLOCKING):
            continue
        if w.cluster.do(via, line).code != UNREACHABLE and not busy:
            w.afterwards = [other for other in w.afterwards if other != line]
    if busy:
        time.sleep(1)


def obey(w: World, tried: collections.Counter[str]) -> None:
    """Does what the status says, if that loses nothing."""
    node = w.last["me"]
    said = w.machines.ask(node, "crm status -o json 2>/dev/null").text
    lines = set()
    for problem in json.loads(said)["crm"]["problems"] if said.startswith("{") else []:
        lines.update(re.findall(HARMLESS, problem.get("remedy") or ""))
        if problem["code"] == "file-system-damaged":
            names = re.findall(r"/mnt/(\w+)", problem["text"])
            lines.update(f"crm resource restart {name}" for name in names)
    for line in sorted(lines):
        if tried[line] < 3:
            tried[line] += 1
            w.notes[f"times that the status asked for {' '.join(line.split()[:3])}"] += 1
            w.cluster.do(node, line, 40)


def resume_all(w: World) -> None:
    w.afterwards += [f"crm resource start {name}-disks" for name in sorted(w.halted)]
    w.halted.clear()


def settle(w: World, patience: int) -> list[str]:
    """Heals all faults, and returns what is still wrong after some seconds of patience."""
    w.heal()
    healed = obeyed = now()
    tried: collections.Counter[str] = collections.Counter()
    while True:
        finish_own_work(w)
        wrong = unsettled(w, healed)
        if not wrong:
            w.cluster.say(f"settled in {since(healed):.1f} s")
            return []
        if since(healed) > patience:
            return [*wrong, w.machines.ask(w.last["me"], "crm status --check").text]
        if since(healed) > 10:
            resume_all(w)
        if w.obedient and since(obeyed) > (10 if tried else 3):
            obey(w, tried)
            obeyed = now()
        # Fencing may come late, and switch off a node that was healed.
        if len(w.machines.live()) < len(w.members):
            w.heal()
        time.sleep(0.4)
