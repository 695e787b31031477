"""The laws about data. Each method with the name of a law yields what is wrong."""
import contextlib
import re
import time
from collections.abc import Iterator

from kit import status as st
from kit.cluster import device
from kit.host import now, within
from kit.images import BLOCK, Image, blocks_of, checksum, has_ext4
from kit.status import Json

from .ledger import Moment
from .records import NEVER, Content, Life, content_of, in_flight, misfit
from .settling import behind
from .start import MEGABYTES
from .world import ALL, World
from .writer import SLOTS
from .writers import RAW, SERVICES

# A command that has failed may say with these words that its work goes on, or was done before.
UNDECIDED = r"continues|goes on|stays|\bmay\b|not known|already"


class DataLaws:
    def __init__(self, world: World) -> None:
        self.w = world
        # The volumes at the last check, and the ids of the snapshots that were judged.
        self.volumes: set[str] = set()
        self.judged: set[int] = set()

    def misfits(self, name: str, image: Image, begun: int) -> dict[Life, str]:
        content, writes = content_of(image), self.w.writers.written(name)
        return {life: misfit(content, life, writes, begun, now())
                for life in self.w.ledger.possible(name)}

    def holds_data(self, name: str, node: str, path: str) -> bool:
        begun = now()
        try:
            image = self.w.image(node, path, NEVER)
        except FileNotFoundError:
            return False
        return not all(self.misfits(name, image, begun).values())

    def survives(self) -> Iterator[str]:
        """Looks at all files in all pools, whatever the cluster thinks of them."""
        w = self.w
        for name in w.ledger.owed():
            def somewhere() -> bool:
                files = [(node, path) for node in w.nodes for path in w.cluster.pool_files(node)]
                likely = st.replicas(w.last, name).items()
                files.sort(key=lambda file: file not in likely)
                return any(self.holds_data(name, *file) for file in files)

            # A volume that never had data needs no disk. A last write may be under way.
            if all(self.misfits(name, {}, now()).values()) and not within(3, somewhere):
                yield f"no disk has the flushed data of {name}"

    def copies(self) -> Iterator[str]:
        status = self.w.status()
        if status["quorate"] and all(st.online(status, node) for node in self.w.nodes):
            yield from behind(self.w, status)

    def started(self) -> dict[str, Json]:
        return {n: one for n, one in st.volumes(self.w.status()).items() if n not in self.w.halted}

    def near(self, name: str) -> dict[str, str]:
        far = st.volumes(self.w.last).get(name, {}).get("far", [])
        return {n: path for n, path in st.replicas(self.w.last, name).items() if n not in far}

    def difference(self, name: str, size: int) -> str:
        try:
            images = {n: self.w.image(n, path, size) for n, path in self.near(name).items()}
        except OSError as error:
            return f"a replica of {name} cannot be read: {error}"
        numbers = {number for image in images.values() for number in image}
        blocks = sorted(n for n in numbers if len({one.get(n) for one in images.values()}) > 1)
        return f"{name} differs between {list(images)} in the blocks {blocks[:8]}" * bool(blocks)

    def replicas(self) -> Iterator[str]:
        for name, volume in self.started().items():
            for node in self.w.writers.mounted(name):
                self.w.cluster.do(node, f"sync -f /mnt/{name}")
            # Added space has no data, and is made equal only when the volume has a primary.
            in_use = name in SERVICES or self.w.writers.users.get(name)
            size = volume["size_bytes"] if in_use else MEGABYTES << 20
            # A last write, or the copy of added space, may be under way.
            for _ in range(10):
                if not (wrong := self.difference(name, size)):
                    break
                time.sleep(1)
            else:
                yield wrong

    def read(self, name: str, size: int) -> Image:
        """Reads through the product where a writer is, else a replica."""
        w = self.w
        user = w.writers.last_user(name)
        if mounted := w.writers.mounted(name):
            node, path = mounted[0], f"/mnt/{name}/ring"
        elif user and user in w.writers.users.get(name, []):
            node, path = user, device(name)
        else:
            return w.image(*next(iter(self.near(name).items())), size)
        line = f"dd if={path} bs=1M count={SLOTS * BLOCK >> 20} iflag=direct status=none"
        code, data = w.machines.ask_bytes(node, line, 60)
        if code:
            raise OSError(f"on {node}: {data[-150:].decode(errors='ignore').strip(chr(0))}")
        return blocks_of(data)

    def records(self) -> Iterator[str]:
        ledger = self.w.ledger
        ledger.close_round()
        for name, volume in self.started().items():
            begun = now()
            try:
                image = self.read(name, volume["size_bytes"])
            except OSError as error:
                yield f"{name} cannot be read: {error}"
                continue
            wrongs = self.misfits(name, image, begun)
            fitting = [life for life, wrong in wrongs.items() if not wrong]
            if not fitting:
                yield f"{name}: {list(wrongs.values())[-1]}"
                continue
            for life in fitting:
                life.sure = min(life.sure, begun)
            known = [life for life in fitting if life.base is not None]
            ledger.lives[name] = known or [Life(content_of(image), begun, begun, has_ext4(image))]
        present = set(st.volumes(self.w.last))
        if not any(one.subject == ALL for one in self.w.commands):
            yield from (f"{name} has vanished" for name in self.volumes - present - ledger.given_up)
        self.volumes = present

    def snapshot(self) -> Iterator[str]:
        w, ledger = self.w, self.w.ledger
        present = st.snapshots(w.status())
        for key, one in present.items():
            w.learn(key)
            yield from self.changed_copies(key, one)
            if self.moment(key) and key in ledger.seen and one["id"] not in self.judged:
                self.judged.add(one["id"])
                if wrong := self.untimely(key, one, ledger.seen[key].content):
                    yield f"{key}: {wrong}"
        before = dict(ledger.seen)
        for key in ledger.seen.keys() - present.keys():
            gone = ledger.seen.pop(key)
            named = any(re.search(f"snapshot delete {key}$|cluster remove", one.line)
                        for one in w.commands)
            # `receive` deletes what it has replaced, if that is empty or equal to the base.
            receive = f"receive {key.partition('@')[0]}"
            replaced = ("@before-rollback" in key and not self.moment(key)
                        and any(receive in one.line for one in w.commands))
            spare = not gone.content or any(
                other != key and seen.content == gone.content for other, seen in before.items())
            if not (named or replaced and spare) and "@before-resync" not in key:
                yield f"{key} has vanished"

    def moment(self, key: str) -> Moment | None:
        moments = self.w.ledger.moments
        return moments.get(key) or next(
            (m for k, m in moments.items() if k[-1] == "-" and key.startswith(k)), None)

    def untimely(self, key: str, one: Json, content: Content) -> str:
        """Says why these are not the records of the moment of a snapshot, or nothing."""
        moment, writes = self.moment(key), self.w.writers.written(one["volume"])
        wrongs = [misfit(content, life, writes, moment.begun, moment.ended)
                  for life in moment.lives] if moment else []
        return wrongs[0] if wrongs and all(wrongs) else ""

    def is_left_disk(self, key: str, one: Json, content: Content) -> bool:
        """The disks that a rollback leaves were never compared. They may differ where nothing was
        written, as in added space, and in writes that were never acknowledged."""
        ledger = self.w.ledger
        pairs = in_flight(ledger.seen[key].content, content, self.w.writers.written(one["volume"]))
        if pairs is None or pairs and self.untimely(key, one, content):
            return False
        with ledger.lock:
            ledger.unsure |= {new for _, new in pairs}
            ledger.either |= {stamp for pair in pairs for stamp in pair}
        return True

    def changed_copies(self, key: str, one: Json) -> Iterator[str]:
        for node, path in one["copies"].items():
            wrong = "cannot be read"
            with contextlib.suppress(OSError, KeyError):
                image, seen = self.w.image(node, path, one["size_bytes"]), self.w.ledger.seen[key]
                found, expected = checksum(image), seen.checksum
                if "@before-rollback" in key and self.is_left_disk(key, one, content_of(image)):
                    expected = seen.own.setdefault((node, path), found)
                same = found == expected
                wrong = "" if same else "is not what was first read of that snapshot"
            # An automatic snapshot may have expired meanwhile.
            if wrong and node in st.snapshots(self.w.status()).get(key, {}).get("copies", {}):
                yield f"the copy of {key} on {node} {wrong}"

    def writers(self) -> Iterator[str]:
        """No write of one node lies wholly between two writes of one session on another."""
        for name in SERVICES + RAW:
            acked = self.w.writers.acked(name)
            first = {(write.node, write.session): write for write in reversed(acked)}
            for before, write in zip(acked, acked[1:]):
                begun = first[write.node, write.session]
                between = begun.end < before.stamp and before.end < write.stamp
                if between and before.node != write.node:
                    yield f"{name}: {before.node} wrote in session {write.session} of {write.node}"

    def effect(self) -> Iterator[str]:
        status = self.w.status()
        failed = [job["command"].split()[:3] for job in st.jobs(status)[-4:]
                  if job["progress"]["end"] == "failed"]
        for one in self.w.commands:
            if not one.effect or not one.subject or one.overtaken:
                continue
            said, done = " ".join(one.said.split())[-300:], one.effect(status)
            if one.code == 0 and not done:
                yield f"`{one.line}` exited 0, but has had no effect: {said}"
            elif one.early:
                yield f"`{one.line}` exited 0 before it had its effect: {said}"
            elif (one.code == 1 and done and one.line.split()[:3] not in failed
                  and not one.needless and not re.search(UNDECIDED, said)):
                yield f"`{one.line}` exited 1, but has had its effect: {said}"
