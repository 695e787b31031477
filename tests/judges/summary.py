"""Reads what `crm_simulate -S` prints, into a form in which two outputs can be compared.

The numbers of clone instances are dropped, and so are the order of lines and the reasons of
actions. An unknown line is an error, so that nothing escapes the comparison.
"""

import re
from collections import Counter
from dataclasses import dataclass, field
from typing import Optional

OLD_ROLES = {"Master": "Promoted", "Slave": "Unpromoted"}
OLD_ROLES |= {"Masters": "Promoted", "Slaves": "Unpromoted"}
ROLES = {"Stopped", "Started", "Promoted", "Unpromoted", "Unknown", "Master", "Slave"}
# A resource with an action in progress counts as started.
PENDING = {"Starting", "Stopping", "Promoting", "Demoting", "Migrating", "Monitoring"}
MARKS = {"FAILED", "ORPHANED"}
STATE_WORDS = (ROLES - {"Unknown"}) | PENDING | MARKS
NODE_FLAGS = {"standby", "maintenance", "pending"}

SECTION = re.compile(
    r"Current cluster status|Transition Summary|Executing [Cc]luster [Tt]ransition"
    r"|Revised [Cc]luster [Ss]tatus"
)
NOISE = re.compile(
    r"Using the original execution date|Setting effective cluster time"
    r"|\d+ of \d+ resource instances DISABLED|Schema validation of configuration is disabled"
    r"|.*\*\*\* Resource management is (DISABLED|STOPPED)"
    r"|\s*The cluster will (not attempt to start|keep all resources)"
    r"|\(.*\) \s*(error|warning|notice):|Transition failed: terminated"
    r"|An invalid transition was produced|.*Quorum|Performing Requested Modifications"
    r"|.*Node .* has no id"
)
HEADING = re.compile(
    r"Node List:|Full List of Resources:|No resources|No inactive resources"
    r"|Resource Group: \S+?( \(.*\))?:?"
    r"|(Container bundle|Docker container)( set)?: \S+ \[.*?\]( \(.*\))*:?( \(.*\):?)?"
)
NODE_LIST = re.compile(r"(?:Remote|Guest)?(Online|OFFLINE|Offline): \[ ?(.*?) ?\]")
NODE = re.compile(r"(?:Remote|Guest)?Node (\S+): ([A-Za-z]+)(?:,? ?\((.*)\))?")
CLONE = re.compile(r"(?:Clone Set|Master/Slave Set): \S+ \[(\S+)\](?: \(.*\))?:?")
INSTANCES = re.compile(
    r"(Started|Stopped|Promoted|Unpromoted|Masters|Slaves|Starting|Stopping)"
    r"(?: \(.*\))?: \[ (.*?) \]"
)
RESOURCE = re.compile(r"(\S+?)(?: \([0-9.a-f:]+\))?\t\([^)]*\):\s(.*)")
FENCE = re.compile(r"(?:Fence|Fencing) \((\S+)\) (\S+)(?: \(resource: (\S+)\))?(?: '.*')?")
ACTION = re.compile(r"([A-Z][A-Za-z-]+)\s+(\S+)\s+\(\s*(.*?)\s*\)(?:\s+.*)?")

Row = tuple[Optional[str], ...]


class ParseError(Exception):
    """The text is not what `crm_simulate` prints."""


@dataclass
class Status:
    """The state and flags of each node, and each (resource, node, role) that is active."""

    nodes: dict[str, tuple[str, list[str]]] = field(default_factory=dict)
    active: Counter[Row] = field(default_factory=Counter)

    def add(self, resource: str, nodes: list[str], role: str) -> None:
        if role != "Stopped":
            self.active.update((base(resource), node, role) for node in nodes)


@dataclass
class Summary:
    """One run of `crm_simulate -S`."""

    before: Status
    actions: Counter[Row]
    executed: Counter[Row]
    after: Optional[Status]


def base(resource: str) -> str:
    return re.sub(r":\d+$", "", resource)


def modern(role: str) -> str:
    return OLD_ROLES.get(role, role)


def content(line: str) -> str:
    return line.strip().removeprefix("* ")


def node_state(word: str, notes: str) -> tuple[str, list[str]]:
    """Reads `standby`, `UNCLEAN (offline)` or `online (health is RED)`."""
    state = "offline" if word in ("OFFLINE", "offline") else "online"
    flags = [word.lower()] if word == "UNCLEAN" or word in NODE_FLAGS else []
    for note in filter(None, map(str.strip, notes.split(","))):
        if note in ("offline", "online"):
            state = note
        elif note in NODE_FLAGS:
            flags.append(note)
        elif note != "with active resources" and not note.startswith("health is"):
            raise ParseError(f"flag of a node: {note!r}")
    return state, sorted(flags)


def resource_state(text: str) -> tuple[list[str], str]:
    """Reads nodes and role from `FAILED Promoted node (blocked)` or `Started [ a b ]`."""
    text = text.strip()
    listed = re.search(r"\[ (.*?) \]$", text)
    if listed:
        text = text[: listed.start()].strip()
    words = re.sub(r"\([^()]*\)$", "", text).split()
    role = "Started"
    while words and words[0] in STATE_WORDS:
        word = words.pop(0)
        if word not in MARKS:
            role = "Started" if word in PENDING else modern(word)
    if len(words) > 1:
        raise ParseError(f"state of a resource: {text!r}")
    return listed[1].split() if listed else words, role


def read_status(lines: list[str]) -> Status:
    status = Status()
    clone, clone_indent = None, -1
    for line in lines:
        text, indent = content(line), len(line) - len(line.lstrip())
        if indent <= clone_indent:
            clone = None
        if found := NODE_LIST.fullmatch(text):
            for name in found[2].split():
                status.nodes[name.split("@")[0]] = (found[1].lower(), [])
        elif found := NODE.fullmatch(text):
            status.nodes[found[1].split("@")[0]] = node_state(found[2], found[3] or "")
        elif found := CLONE.fullmatch(text):
            clone, clone_indent = found[1], indent
        elif clone and (found := INSTANCES.fullmatch(text)):
            status.add(clone, found[2].split(), modern(found[1]))
        elif found := RESOURCE.fullmatch(text):
            status.add(found[1], *resource_state(found[2]))
        elif not HEADING.fullmatch(text):
            raise ParseError(f"status: {line!r}")
    return status


def change(text: str) -> Row:
    """Reads the brackets of an action: old node, new node, old role, new role."""
    match [part.split() for part in " ".join(text.split()).split(" -> ")]:
        case [[node]]:
            return node, node, None, None
        case [[role, node]] if role in ROLES:
            return node, node, modern(role), modern(role)
        case [[old], [new, node]] if old in ROLES and new in ROLES:
            return None if old == "Stopped" else node, node, modern(old), modern(new)
        case [[source], [target]]:
            return source, target, None, None
        case [[source], [target, role]] if role in ROLES:
            return source, target, modern(role), modern(role)
        case [[old, source], [new, target]] if old in ROLES and new in ROLES:
            return source, target, modern(old), modern(new)
    raise ParseError(f"action: {text!r}")


def read_action(line: str) -> Row:
    text = content(line)
    if found := FENCE.fullmatch(text):
        return ("Fence", *found.groups())
    if found := re.match(r"Shutdown (\S+)", text):
        return "Shutdown", found[1]
    if found := ACTION.fullmatch(text):
        verb = found[1]
        source, target, *roles = change(found[3])
        nodes = None if verb == "Start" else source, None if verb == "Stop" else target
        return (verb, base(found[2]), *nodes, *roles)
    raise ParseError(f"transition: {line!r}")


def read_step(line: str) -> Row:
    """Reads an executed action: kind, resource, operation, interval, node."""
    text = content(line)
    if found := re.fullmatch(r"Pseudo action:\s+(\S+)(?: on (\S+))?", text):
        return "pseudo", re.sub(r":\d+(?=_)", "", found[1]), None, "0", found[2]
    if found := re.fullmatch(r"Resource action:\s+(\S+)\s+(\S+?)(?:=(\d+))? on (\S+)", text):
        return "resource", base(found[1]), found[2], found[3] or "0", found[4]
    if found := re.fullmatch(r"Cluster action:\s+(\S+)(?: for (\S+))? on (\S+)", text):
        return "cluster", base(found[2]) if found[2] else None, found[1], "0", found[3]
    if found := re.fullmatch(r"Fencing (\S+) \((\S+)\)", text):
        return "fence", None, found[2], "0", found[1]
    raise ParseError(f"execution: {line!r}")


def sections(text: str) -> dict[str, list[str]]:
    """Returns the lines of each section, by the first word of its title."""
    found: dict[str, list[str]] = {}
    lines = None
    for line in text.split("\n"):
        if SECTION.match(line):
            title = line.split()[0]
            if title in found:
                raise ParseError(f"a second section {line!r}")
            lines = found[title] = []
        elif line.strip() and not NOISE.match(line):
            if lines is None:
                raise ParseError(f"before the first section: {line!r}")
            lines.append(line)
    return found


def parse(text: str) -> Summary:
    parts = sections(text)
    actions = Counter(map(read_action, parts.get("Transition", [])))
    executed = Counter(map(read_step, parts.get("Executing", [])))
    # Newer versions print a clean shutdown only when they execute it.
    for kind, _, operation, _, node in executed:
        if (kind, operation) == ("cluster", "do_shutdown"):
            actions["Shutdown", node] = 1
    after = read_status(parts["Revised"]) if "Revised" in parts else None
    return Summary(read_status(parts.get("Current", [])), actions, executed, after)
