"""A replica that is away has the only good copy of a block. That copy is never destroyed."""
import time

from kit import status as st
from kit.cluster import device
from kit.host import until, within

from .case import case
from .damage import damage
from .owner import Owner, need, need_data, scribble_line

RESOURCE = """
    primitive r0-disk ocf:crm:volume params volume=r0
    ms r0-disks r0-disk meta master-max=1 clone-max=2
    location r0-home r0-disks role=Master 100: {}
    commit
    """


def is_named(o: Owner) -> bool:
    return "can supply" in o.do("crm status", o.home).text


def power_cut(o: Owner, *nodes: str) -> None:
    o.machines.off(*nodes)
    for node in nodes:
        o.cluster.boot(node)
    until("all are online", lambda: all(st.online(o.status(), node) for node in nodes))
    o.rest()


def need_kept(o: Owner, data: str) -> None:
    o.day()
    need(not within(6, lambda: not o.holders(data)), "the only disk with that block is gone")


def worn_and_alone(o: Owner, more: str = "") -> str:
    """Alpha is primary and has a bad block, and beta is off. Returns the digest of the data."""
    data = o.filled("r0", more)
    o.insist("crm volume promote r0")
    o.rest()
    o.lose("beta")
    damage(o, {"alpha": o.replicas("r0")["alpha"]})
    return data


@case("own")
def move_from_bad_block(o: Owner) -> None:
    """The absent replica is moved, and the source has a bad block. Then the others lose power."""
    data = worn_and_alone(o)
    o.must("crm volume move r0 beta gamma")
    until("the move", lambda: "beta" not in o.replicas("r0"), 45)
    o.rest()
    power_cut(o, "alpha", "gamma")
    need(within(20, lambda: is_named(o)), "the status has forgotten the lost block")
    o.regain("beta")
    need_kept(o, data)


@case("own")
def block_written_after_its_loss(o: Owner) -> None:
    """After such a move the block is written anew. The former disk still has its old data."""
    data = worn_and_alone(o)
    o.must("crm volume move r0 beta gamma")
    until("the move", lambda: "beta" not in o.replicas("r0"), 45)
    o.must(scribble_line("r0"))
    until("no block is lost", lambda: not is_named(o))
    o.regain("beta")
    need_kept(o, data)


@case("own")
def block_lost_without_quorum(o: Owner) -> None:
    """A new replica is filled while the log takes no report. Both nodes lose power meanwhile."""
    data = worn_and_alone(o)
    o.must("crm configure property resync-rate=1MiB"
           " && crm volume replace r0 beta --with gamma:@main")
    until("the copy", lambda: "Sync" in o.do("crm volume status r0 -o json").text, 30)
    o.cluster.signal("gamma", "STOP", [o.cluster.daemons("gamma")["crmd"]])
    # No daemon can tell when the copy of 24 MiB has ended.
    time.sleep(35)
    power_cut(o, "alpha", "gamma")
    o.regain("beta")
    within(20, lambda: o.do("crm volume promote r0").code == 0)
    within(20, lambda: "gamma" in st.in_sync(o.status(), "r0"))
    need_kept(o, data)


def marked(o: Owner, more: str = "") -> str:
    """The same start, and then gamma gets a replica with a mark in place of the block."""
    data = worn_and_alone(o, more)
    o.must("crm volume add-replica r0 gamma:@main")
    until("the copy", lambda: "gamma" in st.in_sync(o.status(), "r0"), 45)
    until("the report", lambda: is_named(o))
    return data


@case("own")
def good_block_returns_after_a_restart(o: Owner) -> None:
    """The primary loses power. Its bad block is repaired when the good one is back."""
    data = marked(o)
    power_cut(o, "alpha")
    o.insist("crm volume promote r0")
    o.regain("beta")
    need(within(45, lambda: not is_named(o)), "the block is still lost")
    o.need_copies("r0", data, 3)


@case("own")
def mark_away_during_repair(o: Owner) -> None:
    """The replica with the mark is away while the primary gets the block back."""
    data = marked(o)
    o.machines.off("gamma")
    o.regain("beta")
    until("the repair", lambda: len(o.holders(data)) >= 2, 45)
    o.regain("gamma")
    o.need_copies("r0", data, 3)
    need(within(20, lambda: not is_named(o)), "the status names a block that is not lost")


def keep_hot(o: Owner, node: str) -> None:
    """Writes again and again what the block before the bad one has."""
    o.machines.spawn(node, f"while :; do dd if={device('r0')} of={device('r0')} bs=4k skip=2999"
                     " seek=2999 count=1 iflag=direct oflag=direct conv=notrunc,nocreat,fsync;"
                     " sleep 0.2; done")


def is_readable(o: Owner, name: str, node: str) -> bool:
    o.insist(f"crm volume promote {name}", node)
    until("the device", lambda: o.has_device(name, node))
    return o.do(f"dd if={device(name)} of=/dev/null bs=4k skip=3000 count=1 iflag=direct",
                node).code == 0


@case("own", only="directory")
def lost_block_and_all_lose_power(o: Owner) -> None:
    """A lost block lies beside one that is being written. Its damage does not pass for a write."""
    data = marked(o)
    keep_hot(o, "alpha")
    time.sleep(2)
    power_cut(o, "alpha", "gamma")
    need(not is_readable(o, "r0", "alpha"), "the damaged block reads as data")
    o.regain("beta")
    until("the resync", lambda: "beta" in st.in_sync(o.status(), "r0"), 45)
    need_kept(o, data)


@case("own")
def zeroes_over_zeroed_block(o: Owner) -> None:
    """Damage has left zeroes, and the application writes zeroes there. Then the power fails."""
    block = "bs=4k count=1 status=none"
    zero = f"dd if=/dev/zero seek=3000 {block} conv=notrunc,nocreat,fsync"
    o.filled("r0")
    o.insist("crm volume promote r0")
    o.rest()
    o.lose("beta")
    o.must(f"{zero} of={o.replicas('r0')['alpha']}")
    need(not is_readable(o, "r0", "alpha"), "the damaged block reads as data")
    until("the report", lambda: is_named(o))
    o.must(f"{zero} of={device('r0')} oflag=direct")
    data = o.digest("alpha", device("r0"))
    power_cut(o, "alpha")
    o.regain("beta")
    until("the resync", lambda: "beta" in st.in_sync(o.status(), "r0"), 45)
    need(is_readable(o, "r0", "alpha"), "the written block is lost again")
    need_data(o.digest("alpha", device("r0")), data, "the volume")


# Writes the block without a flush, and keeps the device open, because a close would flush.
UNFLUSHED = f"""/usr/bin/python3 -c 'import mmap, os, time
block = mmap.mmap(-1, 4096)
block.write(b"N" * 4096)
os.pwrite(os.open("{device('r0')}", os.O_RDWR | os.O_DIRECT), block, 3000 * 4096)
open("/lab/written", "w").close()
time.sleep(99)'"""


def punched_and_alone(o: Owner) -> str:
    """Alpha is primary and has a hole in place of a block, and beta is off."""
    data = o.filled("r0")
    o.insist("crm volume promote r0")
    o.rest()
    o.lose("beta")
    disk = o.replicas("r0")["alpha"]
    o.must(f"fallocate --punch-hole -o {3000 * 4096} -l 4096 {disk} && sync {disk}")
    need(not is_readable(o, "r0", "alpha"), "the damaged block reads as data")
    until("the report", lambda: is_named(o))
    return data


@case("own", only="directory")
def unflushed_write_to_a_lost_block(o: Owner) -> None:
    """The power fails right after a lost block is written. The damage does not come back."""
    punched_and_alone(o)
    o.machines.spawn("alpha", UNFLUSHED)
    until("the write", (o.machines.lab / "written").exists)
    power_cut(o, "alpha")
    need(is_readable(o, "r0", "alpha"), "the written block is lost again")
    block = o.must(f"dd if={device('r0')} bs=4k skip=3000 count=1 iflag=direct status=none")
    need_data(block[:8], "N" * 8, "the block")


@case("own", only="directory")
def failed_write_to_a_lost_block(o: Owner) -> None:
    """The pool is full, so the write fails. The block stays lost until its good copy is back."""
    data = punched_and_alone(o)
    o.do("fallocate -l $(($(df --output=avail /data | tail -1) - 4096))K /data/fill1;"
         " for n in 2 3; do dd if=/dev/zero of=/data/fill$n bs=4k oflag=direct; done")
    need(o.do(f"dd if=/dev/urandom of={device('r0')} bs=4k seek=3000 count=1 oflag=direct"
              " conv=notrunc,nocreat,fsync").code, "the write has found room")
    o.must("rm /data/fill?")
    need(not is_readable(o, "r0", "alpha"), "the damaged block reads as data")
    o.regain("beta")
    until("the repair", lambda: not is_named(o), 45)
    o.need_copies("r0", data)


@case("own")
def sector_written_to_a_lost_block(o: Owner) -> None:
    """A write of 512 bytes leaves the block lost, so the status still names it."""
    marked(o, "--small-sectors")
    o.must(f"dd if=/dev/urandom of={device('r0')} bs=512 seek=24000 count=1 oflag=direct"
           " conv=fsync,notrunc,nocreat")
    need(not within(10, lambda: not is_named(o)), "the status has forgotten the lost block")


@case("own", only="directory")
def snapshot_with_a_mark(o: Owner) -> None:
    """A replica with a mark was off. It takes its snapshot before the resync, like any other.
    The mark is no data in a stream, in a clone, or after a rollback."""
    worn_and_alone(o)
    o.must("crm volume move r0 beta gamma")
    until("the move", lambda: "beta" not in o.replicas("r0"), 45)
    o.regain("beta")
    o.lose("gamma")
    o.must(scribble_line("r0", 1))
    o.regain("gamma")
    until("the resync", lambda: "gamma" in st.in_sync(o.status(), "r0"), 60)
    copies = [list(one["copies"]) for one in st.snapshots(o.status()).values()]
    need(copies == [["gamma"]], f"the snapshots are on {copies}")
    key = next(iter(st.snapshots(o.status())))
    need(o.do(f"crm volume send {key} --to /lab/stream", "gamma").code, "the mark was sent")
    o.must(f"crm snapshot clone {key} twin", "gamma")
    need(not is_readable(o, "twin", "gamma"), "the mark reads as data in a clone")
    o.insist("crm volume demote r0")
    o.must(f"crm snapshot rollback {key} --yes")
    need(not is_readable(o, "r0", "gamma"), "the mark reads as data after a rollback")


def marked_and_primary(o: Owner) -> str:
    """The primary beta dies while a block is hot, which then goes bad on alpha. So the new replica
    on gamma gets a mark in its place. Gamma takes over. Returns the digest of the data."""
    o.filled("r0", nodes=("beta", "alpha"))
    o.must("crm configure", text=RESOURCE.format("beta"))
    until("the promotion", lambda: o.has_device("r0", "beta"), 30)
    o.must(scribble_line("r0"), "beta")
    data = o.digest("beta", device("r0"))
    keep_hot(o, "beta")
    # After two checkpoints, the checksums of the other blocks are certain.
    time.sleep(8)
    o.lose("beta")
    until("the takeover", lambda: o.has_device("r0", "alpha"), 40)
    damage(o, {"alpha": o.replicas("r0")["alpha"]})
    o.must("crm volume add-replica r0 gamma:@main")
    until("the copy", lambda: "gamma" in st.in_sync(o.status(), "r0"), 45)
    o.must("crm configure location r0-new r0-disks role=Master inf: gamma")
    until("the move", lambda: o.has_device("r0", "gamma"), 30)
    return data


@case("own")
def mark_meets_good_block(o: Owner) -> None:
    """A replica with the mark resyncs one with the block. A third one knows its checksum."""
    data = marked_and_primary(o)
    o.regain("beta")
    until("the resync", lambda: "beta" in st.in_sync(o.status(), "r0"), 45)
    need(within(30, lambda: not is_named(o)), "the block is still lost")
    need_data(o.digest("gamma", device("r0")), data, "the volume")


@case("own", only="directory")
def mark_overwrites_good_block(o: Owner) -> None:
    """The same when nobody knows the checksum. A snapshot keeps the block, without a time limit."""
    data = marked_and_primary(o)
    o.insist("crm volume remove-replica r0 alpha")
    until("the removal", lambda: "alpha" not in o.replicas("r0"), 45)
    o.regain("beta")
    until("the resync", lambda: "beta" in st.in_sync(o.status(), "r0"), 45)
    need_kept(o, data)

    def limits() -> list[int | None]:
        return [one.get("expires_ms") for one in st.snapshots(o.status()).values()]

    need(within(10, lambda: limits() == [None]), f"the snapshot with the block ends: {limits()}")
