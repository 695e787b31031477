"""Compares transition graphs in Pacemaker's XML by what they mean, not by the ids of actions."""

import re
import xml.etree.ElementTree as ET
from pathlib import Path

KINDS = {"rsc_op": "rsc", "pseudo_event": "pseudo", "crm_event": "crm"}


def key(action: ET.Element) -> str:
    """Names an action. Instances of a clone that do the same on one node get the same name."""
    operation = action.get("operation_key") or action.get("operation") or ""
    operation = re.sub(r":\d+(?=_)", "", operation)
    return f"{KINDS[action.tag]}|{operation}|{action.get('on_node') or ''}"


def order(path: Path) -> dict[str, set[str]]:
    """Returns each action of a graph with all that wait for it, directly or through others."""
    actions: set[str] = set()
    waiting: dict[str, set[str]] = {}
    for synapse in ET.parse(path).getroot().iterfind("synapse"):
        own = {key(action) for action in synapse.iterfind("action_set/*")}
        actions |= own
        for before in map(key, synapse.iterfind("inputs/trigger/*")):
            waiting.setdefault(before, set()).update(own - {before})
    # An input that is no action of the graph is marked, so that it cannot pass for one.
    return {
        name if name in actions else f"missing {name}": reachable(name, waiting)
        for name in actions | {name for name, later in waiting.items() if later}
    }


def reachable(start: str, edges: dict[str, set[str]]) -> set[str]:
    """Follows the edges. Merged instances can form a cycle."""
    seen: set[str] = set()
    todo = [start]
    while todo:
        new = edges.get(todo.pop(), set()) - seen
        seen |= new
        todo.extend(new)
    return seen
