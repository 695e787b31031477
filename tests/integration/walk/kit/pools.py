"""The kinds of pools that machines can have."""
import os
from abc import ABC, abstractmethod
from typing import Protocol

from . import guest
from .host import RigError, names_in, run, text_of

POOLS = ("main", "fast")
# A machine has no udev. The last two lines only save time.
LVM_CONF = """
activation { udev_sync=0 udev_rules=0 monitoring=0 }
devices { obtain_device_list_from_udev=0 global_filter=["a|^/dev/vd|", "r|.*|"] }
global { use_aio=0 io_memory_size=1024 }
backup { backup=0 archive=0 }
"""


class Hosts(Protocol):
    """What pools need of their machines."""

    names: list[str]

    def root(self, node: str) -> str: ...

    def live(self) -> list[str]: ...

    def must(self, node: str, line: str, text: str = "") -> str: ...


class Pools(ABC):
    def __init__(self, machines: Hosts) -> None:
        self.machines = machines

    @abstractmethod
    def source(self, node: str, pool: str) -> str:
        """What `crm pool create` takes."""

    @abstractmethod
    def files(self, node: str) -> list[str]:
        """The paths of the disks in a node's pools. A node that is off has none."""

    @abstractmethod
    def remove(self, node: str, path: str) -> None:
        """Removes a disk behind the product's back."""

    def reading(self, path: str, line: str) -> str:
        """Extends a line that reads a disk, so that it can also read a snapshot."""
        return line

    def renew(self, node: str) -> None:
        """Makes the pools of a member again, on its new disk."""

    # `Machines` calls the rest.

    def new_disk(self, node: str) -> None:
        """The machine is off, and gets a new disk `data`."""

    def boot(self, node: str) -> None:
        """The machine has mounted its file systems."""

    def thaw(self, node: str) -> None:
        """The machine's processes are killed, and nothing may keep them waiting."""

    def release(self, node: str) -> None:
        """The machine's processes have ended."""


class Directories(Pools):
    """Directories on the machine's XFS."""

    def source(self, node: str, pool: str) -> str:
        return f"directory:/data/{pool}"

    def files(self, node: str) -> list[str]:
        root = self.machines.root(node)
        return [f"/data/{pool}/{name}" for pool in POOLS
                for name in names_in(f"{root}/data/{pool}") if not name.startswith(".")]

    def remove(self, node: str, path: str) -> None:
        self.machines.must(node, f"rm {path}")

    def renew(self, node: str) -> None:
        for pool in POOLS:
            self.machines.must(node, f"mkdir /data/{pool} && touch /data/{pool}/.crm-pool")


class LvmThin(Pools):
    """A machine has a disk of guest.sh, with a partition and a volume group for each pool. No other
    machine has their nodes. All share one device mapper, so a group's name has the machine's."""

    def __init__(self, machines: Hosts) -> None:
        super().__init__(machines)
        if not guest.is_inside():
            raise RigError("outside of guest.sh, pools on LVM would overwrite real disks")
        self.disks = {node: f"/dev/vd{'cdef'[at]}" for at, node in enumerate(machines.names)}
        self.blank: set[str] = set()

    def source(self, node: str, pool: str) -> str:
        return f"lvm-thin:{node}_{pool}/thin"

    def files(self, node: str) -> list[str]:
        if node not in self.machines.live():
            return []
        return self.machines.must(node, "lvs --noheadings -o lv_path -S segtype=thin").split()

    def remove(self, node: str, path: str) -> None:
        self.machines.must(node, f"lvremove --yes {path}")

    def reading(self, path: str, line: str) -> str:
        # Only snapshots have that flag. To activate a replica is the product's job.
        change = f"lvchange -qq -K -S 'lv_path=\"{path}\" && skip_activation=1' --activate"
        return f"if [ -e {path} ]; then {line}; else {change} y && {line}; {change} n; fi"

    def new_disk(self, node: str) -> None:
        run("blkdiscard", "--force", self.disks[node])
        run("sfdisk", self.disks[node], text=",500M\n" * len(POOLS))
        self.blank.add(node)

    def boot(self, node: str) -> None:
        lines = ["cat >/etc/lvm/lvm.conf"]
        for at, pool in enumerate(POOLS, 1):
            part, group = f"{self.disks[node]}{at}", f"{node}_{pool}"
            number = os.stat(part).st_rdev
            lines.append(f"mknod {part} b {os.major(number)} {os.minor(number)}")
            if node in self.blank:
                lines.append(f"vgcreate {group} {part}")
                lines.append(f"lvcreate --type thin-pool --size 480M --name thin {group}")
            else:
                lines.append(f"vgchange --activate ay {group}")
        self.machines.must(node, " && ".join(lines), LVM_CONF)
        self.blank.discard(node)

    def mapped(self, node: str) -> dict[str, str]:
        """The names of the machine's mapped devices, each before those that are built on it."""
        def height(device: str) -> int:
            return 1 + max(map(height, names_in(f"/sys/block/{device}/slaves")), default=0)

        names = {device: text_of(f"/sys/block/{device}/dm/name").strip()
                 for device in names_in("/sys/block")}
        own = [device for device, name in names.items() if name.startswith(f"{node}_")]
        return {device: names[device] for device in sorted(own, key=height)}

    def thaw(self, node: str) -> None:
        for device, name in self.mapped(node).items():
            if text_of(f"/sys/block/{device}/dm/suspended").strip() == "1":
                run("dmsetup", "resume", "--noudevsync", name)

    def release(self, node: str) -> None:
        for name in reversed(self.mapped(node).values()):
            run("dmsetup", "remove", "--noudevsync", "--retry", name)


KINDS: dict[str, type[Pools]] = {"directory": Directories, "lvm-thin": LvmThin}
