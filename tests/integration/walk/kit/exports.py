"""Edits the YAML of `crm export` as a person would. It may name a disk by its path or its pool."""
import re

from .host import RigError


def entry(text: str, volume: str) -> re.Match[str]:
    section = re.search(r"(?m)^volumes:\n(?: .*\n)*", text)
    pattern = re.compile(rf"(?m)^  {re.escape(volume)}:.*\n(?:    .*\n)*")
    found = section and pattern.search(text, section.start(), section.end())
    if not found:
        raise RigError(f"the export has no volume {volume}")
    return found


def without_volume(text: str, volume: str) -> str:
    found = entry(text, volume)
    return re.sub(r"(?m)^volumes:\n(?! )", "", text[:found.start()] + text[found.end():])


def with_volume(text: str, volume: str, size: str, nodes: tuple[str, ...]) -> str:
    """Adds a volume in the pool `main`."""
    replicas = ", ".join(f'{node}: "@main"' for node in nodes)
    new = f"volumes:\n  {volume}:\n    size: {size}\n    replicas: {{{replicas}}}\n"
    changed, count = re.subn(r"(?m)^volumes:\n", new, text)
    return changed if count else text + new


def with_replica(text: str, volume: str, old: str, new: str, pool: str) -> str:
    """Puts the replica of the node `old` into a pool of the node `new`."""
    found = entry(text, volume)
    changed, count = re.subn(rf"\b{old}: [^\s,}}]+", f'{new}: "@{pool}"', found[0], count=1)
    if not count:
        raise RigError(f"the export has no replica of {volume} on {old}")
    return text[:found.start()] + changed + text[found.end():]
