"""What the cases do with volumes. Data is random, and is known by its digest."""
import hashlib

from kit import status as st
from kit.cluster import Cluster, device
from kit.host import now, since, until, within
from kit.machines import Reply

MEGABYTES = 16
ZEROES = hashlib.sha256(bytes(MEGABYTES << 20)).hexdigest()
PAIR = ("alpha", "beta")
ANYWHERE = "--option clients=all --option auto-promote=true"


class Broken(Exception):
    """The product has done the wrong thing."""


def need(holds: object, why: str) -> None:
    if not holds:
        raise Broken(why)


def need_data(found: str, data: str, where: str) -> None:
    need(found == data, f"{where} has {'only zeroes' if found == ZEROES else 'other data'}")


def digest_line(path: str) -> str:
    return f"dd if={path} bs=1M count={MEGABYTES} iflag=direct status=none | sha256sum"


def scribble_line(name: str, megabytes: int = MEGABYTES) -> str:
    return (f"dd if=/dev/urandom of={device(name)} bs=1M count={megabytes} iflag=fullblock"
            " oflag=direct conv=fsync,notrunc,nocreat status=none")


class Owner:
    """Types on alpha, unless a node is named."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.machines = cluster, cluster.machines
        # The node that is asked for the status.
        self.home = "alpha"

    def do(self, line: str, node: str = "alpha", text: str = "") -> Reply:
        return self.cluster.do(node, line, 90, text)

    def must(self, line: str, node: str = "alpha", text: str = "") -> str:
        return self.cluster.must(node, line, text)

    def insist(self, line: str, node: str = "alpha") -> None:
        """Types a command that is refused until the cluster is ready for it."""
        until(f"{node}# {line}", lambda: self.do(line, node).code == 0)

    def status(self) -> st.Json:
        return self.cluster.status(self.home)

    def replicas(self, name: str) -> dict[str, str]:
        return st.replicas(self.status(), name)

    def copies(self, key: str) -> dict[str, str]:
        return dict(st.snapshots(self.status()).get(key, {}).get("copies", {}))

    # Waiting

    def rest(self) -> None:
        """Waits until the cluster has had nothing to do for 2 s: no job, and no disk to remove."""
        busy = now()

        def at_rest() -> bool:
            nonlocal busy
            status = self.status()
            doomed = any(st.purpose(disk) == "doomed" for node in self.machines.live()
                         for disk in st.disks(status, node).values())
            if doomed or status["busy"] or st.open_jobs(status):
                busy = now()
            return since(busy) > 2

        # A job may rightly wait for a node that is off.
        within(30, at_rest)

    def day(self) -> None:
        """Does what the leader does after a day."""
        self.do("crm pool reclaim", self.home)
        self.rest()

    def lose(self, node: str) -> None:
        self.machines.off(node)

        def is_missed() -> bool:
            # Each node judges by its own heartbeats, and the next command may be typed on any.
            others = (self.cluster.request(one) for one in self.machines.live() if one != self.home)
            return not any(st.online(view, node) for view in (self.status(), *others) if view)

        until(f"{node} is offline", is_missed)
        self.insist(f"crm node attribute {self.home} set quorum-since {now()}", self.home)

    def regain(self, node: str) -> None:
        self.cluster.boot(node)
        until(f"{node} is online", lambda: st.online(self.status(), node))

    # Volumes

    def create(self, name: str, more: str = "", nodes: tuple[str, ...] = PAIR) -> None:
        where = " ".join(f"--node {node}" for node in nodes)
        self.must(f"crm volume create {name} {MEGABYTES}M --pool main {where} {more} --wait",
                  nodes[0])

    def manage(self, name: str, node: str = "alpha") -> None:
        """Gives the volume a resource, which is promoted on a node."""
        self.must("crm configure", text=f"""
            primitive {name}-disk ocf:crm:volume params volume={name}
            ms {name}-disks {name}-disk meta master-max=1 clone-max=2
            location {name}-not-on-gamma {name}-disks -inf: gamma
            location {name}-home {name}-disks role=Master 100: {node}
            commit
            """)
        until("the promotion", lambda: self.has_device(name, node))

    def has_device(self, name: str, node: str) -> bool:
        return self.cluster.works(node, f"test -b {device(name)}")

    def using(self, name: str, line: str, node: str = "alpha") -> str:
        """Runs a line while the volume is promoted by hand, and returns the volume's digest."""
        self.insist(f"crm volume promote {name}", node)
        said = self.must(f"{line} && {digest_line(device(name))}", node)
        self.insist(f"crm volume demote {name}", node)
        return said.split()[-2]

    def fill(self, name: str, node: str = "alpha") -> str:
        """Writes and flushes data, with an ext4 so that the product sees that it is data."""
        mkfs = f"mkfs.ext4 -qF -E nodiscard {device(name)} && sync {device(name)}"
        return self.using(name, f"{scribble_line(name)} && {mkfs}", node)

    def read(self, name: str, node: str = "alpha") -> str:
        return self.using(name, "true", node)

    def filled(self, name: str, more: str = "", nodes: tuple[str, ...] = PAIR) -> str:
        """Makes a volume, and returns its data once all replicas have that."""
        self.create(name, more, nodes)
        data = self.fill(name, nodes[0])
        until(f"all replicas of {name}", lambda: set(nodes) <= self.good(name, data))
        return data

    def snapshot(self, name: str, label: str = "s") -> None:
        self.insist(f"crm snapshot create {name} --name {label}")

    def backup(self, key: str, node: str) -> str:
        """The data that a backup of a snapshot has."""
        image = f"/data/{key}.img"
        line = f"crm volume send {key} | crm volume receive --image {image}"
        return self.must(f"{line} && {digest_line(image)}", node).split()[-2]

    def export(self) -> str:
        return self.must("crm export 2>/dev/null") + "\n"

    def apply(self, text: str, node: str = "alpha") -> Reply:
        return self.do("crm apply -", node, text)

    # What is on the disks

    def digest(self, node: str, path: str) -> str:
        line = self.machines.pools.reading(path, digest_line(path))
        return self.machines.ask(node, line, 60).text.partition(" ")[0]

    def holders(self, data: str, *nodes: str) -> list[str]:
        """The files in pools that have this data, whatever the cluster thinks of them."""
        return [f"{node}:{path}" for node in nodes or self.machines.live()
                for path in self.cluster.pool_files(node) if self.digest(node, path) == data]

    def good(self, name: str, data: str) -> set[str]:
        """The nodes whose replicas count as up to date, and have this data."""
        status = self.status()
        return {node for node, path in st.replicas(status, name).items()
                if node in st.in_sync(status, name) and self.digest(node, path) == data}

    def need_copies(self, name: str, data: str, count: int = 2) -> None:
        """The volume comes to have that many replicas, and each one is good."""
        def whole() -> bool:
            return len(self.good(name, data)) == len(self.replicas(name)) == count

        if not within(45, whole):
            raise Broken(f"{name} has replicas on {sorted(self.replicas(name))}, counts"
                         f" {sorted(st.in_sync(self.status(), name))} as up to date, and of these"
                         f" {sorted(self.good(name, data))} have the data")
