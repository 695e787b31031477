"""The law `leak`: what is on a machine without a purpose, and is not shown."""
import contextlib
import json
import os
import re
import time
from collections.abc import Iterator

from kit import status as st
from kit.host import names_in, now, since
from kit.status import Json

from .world import World
from .writers import RAW, SERVICES

# The cluster may need that many seconds to tidy up.
TIDY = 50
PLACES = ("/dev/crm/by-name", "/var/lib/crm/volumes", "/var/lib/crm/block")


def is_shown(listing: Json, node: str, path: str) -> bool:
    """Whether some entry of `crm pool status` names this disk of this node."""
    if isinstance(listing, dict) and listing.get("node") == node:
        return f'{os.path.basename(path)}"' in json.dumps(listing)
    parts = listing.values() if isinstance(listing, dict) else listing
    return isinstance(listing, (dict, list)) and any(is_shown(one, node, path) for one in parts)


def backs_a_rollback(status: Json, disk: Json) -> bool:
    """The disk is from before a rollback, and the snapshot of that data has only one copy."""
    name = disk["volume"]
    return disk.get("made_for") != st.volumes(status)[name]["day0"] and any(
        key.startswith(f"{name}@before-rollback") and len(one["copies"]) < 2
        for key, one in st.snapshots(status).items())


class Leaks:
    def __init__(self, world: World) -> None:
        self.w = world
        # When each leftover was first seen.
        self.suspects: dict[str, int] = {}

    def is_configured(self, status: Json, disk: Json) -> bool:
        """Whether the volume of this disk exists. A later volume of its name is another one."""
        name = disk["volume"]
        if name not in st.volumes(status):
            return False
        records = (st.disks(status, node).get(path)
                   for node, path in st.replicas(status, name).items())
        ids = {record.get("volume_id") for record in records if record}
        return not ids or disk.get("volume_id") in ids

    def disks(self, status: Json, node: str, reclaimed: bool) -> Iterator[str]:
        w, records = self.w, st.disks(status, node)
        used = {st.replicas(status, name).get(node) for name in st.volumes(status)}
        used |= {one["copies"].get(node) for one in st.snapshots(status).values()}
        # A deleted snapshot stands in for a disk that was never made from it, while that is kept.
        used |= {disk.get("origin") for disk in records.values()}
        for path, disk in records.items():
            # The last disks of a volume that has left the configuration may stay, and so may those
            # with newer data than their volume.
            may_stay = not reclaimed or not self.is_configured(status, disk) or disk.get("ahead")
            may_stay = may_stay or backs_a_rollback(status, disk)
            if path not in used and not (st.purpose(disk) == "kept" and may_stay):
                yield f"{node} keeps {path} ({st.purpose(disk)})"
        if unknown := [path for path in w.cluster.pool_files(node) if path not in records]:
            code, said = w.machines.ask(node, "crm pool status --output json 2>/dev/null")
            listing = {} if code else json.loads(said)
            yield from (f"{node} has {path}, and `crm pool status` does not show it"
                        for path in unknown if not is_shown(listing, node, path))

    def traces(self, status: Json, node: str) -> Iterator[str]:
        w, root = self.w, self.w.machines.root(node)
        here = {name for name, one in st.volumes(status).items()
                if node in st.replicas(status, name) or "clients" in one.get("options", {})}
        mounts = re.findall(r" /run/crm/fuse/(\w+)", w.machines.mountinfo(node))
        yield from (f"{node} has {mounts.count(name)} mounts for {name}"
                    for name in set(mounts) if mounts.count(name) > (name in here))
        yield from (f"{node} keeps {place}/{file}" for place in PLACES
                    for file in names_in(root + place)
                    if file.split(".")[0] in set(SERVICES + RAW) - here)
        for daemon, pid in w.cluster.daemons(node).items():
            for fd in names_in(f"{root}/proc/{pid}/fd"):
                with contextlib.suppress(FileNotFoundError):
                    target = os.readlink(f"{root}/proc/{pid}/fd/{fd}")
                    if held := re.search(r"/data/.*\(deleted\)", target):
                        yield f"the {daemon} on {node} holds {held[0]}"

    def leak(self, last: bool) -> Iterator[str]:
        """A leftover counts when it is seen again much later. The last check waits for that."""
        while True:
            status = self.w.status()
            found = [text for node in self.w.nodes
                     for text in (*self.disks(status, node, last), *self.traces(status, node))]
            self.suspects = {text: self.suspects.get(text, now()) for text in found}
            if not last or all(since(seen) > TIDY for seen in self.suspects.values()):
                break
            time.sleep(1)
        yield from (text for text, seen in self.suspects.items() if since(seen) > TIDY)
