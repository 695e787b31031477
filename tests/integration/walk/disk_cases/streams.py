"""A stream that is given up leaves nothing behind, and a gap between streams is noticed."""
from kit import status as st
from kit.cluster import device
from kit.host import until, within

from .case import case
from .damage import damage
from .owner import Owner, need, scribble_line


@case("own")
def cancel_running_receive(o: Owner) -> None:
    """The job of a `receive` that still runs is cancelled. The command ends, and its draft goes."""
    o.filled("src")
    o.snapshot("src")
    o.must("crm volume send src@s --to /tmp/stream")
    o.machines.spawn("alpha", """cd /tmp
        { head -c 6M stream; touch half; until [ -e go ]; do sleep 0.1; done; } |
          crm volume receive dst --pool main --node alpha --node beta >said 2>&1
        echo $? >code""")
    until("the first part", lambda: o.cluster.works("alpha", "test -e /tmp/half"))
    need(o.do("crm volume promote dst").code, "a part of a stream can be used")
    o.do(f"crm job cancel {st.last_job(o.status())}")
    o.must("sleep 3; touch /tmp/go")
    gone = within(30, lambda: o.cluster.works(
        "alpha", f"test -s /tmp/code && ! test -e {device('dst.receiving')}"))
    need(gone, f"the command or its device is left: {o.do('crm status --check').text}")


def receive_fragmented(o: Owner, stream: str, name: str, draft: str, more: str = "") -> None:
    """Receives a stream into a draft that gets 262,144 extents on alpha, in a part that is zero."""
    o.machines.spawn("alpha", f"""cd /tmp; rm -f go half code
        {{ head -c 6M {stream}; touch half; until [ -e go ]; do sleep 0.1; done
           tail -c +{(6 << 20) + 1} {stream}; }} | crm volume receive {name} {more} >said 2>&1
        echo $? >new; mv new code""")
    until("the first part", lambda: o.cluster.works("alpha", "rm /tmp/half"))
    disk, start = o.replicas(draft)["alpha"], 32 << 20
    # All of them share one block, so they take no space.
    doublings = " ".join(f"-c 'reflink -q {disk} {start} {start + (4096 << n)} {4096 << n}'"
                         for n in range(18))
    o.must(f"xfs_io -c 'pwrite -q -S 0 {start} 4k' {doublings} -c fsync {disk} && touch /tmp/go")
    until("the end", lambda: o.cluster.works("alpha", "test -e /tmp/code"), 180)
    need(o.must("rm /tmp/go; cat /tmp/code /tmp/said").startswith("0"),
         f"a whole backup is refused: {o.must('cat /tmp/said')}")
    need("too slow" in o.must("cat /tmp/said"), "the pool has taken its snapshot in time")
    o.must("rm /tmp/code")


@case("own", only="directory")
def restore_without_time_for_a_snapshot(o: Owner) -> None:
    """A pool is too slow for the snapshot of what has arrived. The backup is restored anyway."""
    pair = "--pool main --node alpha --node beta"
    o.must(f"crm volume create big 1100M {pair} --wait")
    first = o.using("big", scribble_line("big"))
    o.snapshot("big", "a")
    second = o.using("big", scribble_line("big"))
    o.snapshot("big", "b")
    o.must("crm volume send big@a --to /tmp/a && crm volume send big@b --base a --to /tmp/b")
    receive_fragmented(o, "a", "fresh", "fresh", pair)
    o.need_copies("fresh", first)
    o.must("crm volume delete fresh --yes")
    o.must(f"crm volume create empty 1100M {pair} --wait")
    receive_fragmented(o, "a", "empty", "empty.receiving")
    o.need_copies("empty", first)
    o.must("crm volume receive empty --from /tmp/b")
    o.need_copies("empty", second)
    need(o.backup("empty@a", "alpha") == first, "the first snapshot has other data")
    for path in (o.replicas("empty")["alpha"], o.copies("empty@a")["alpha"]):
        damage(o, {"alpha": path})
    need(o.read("empty") == second, "the volume has no checksums")
    need(o.do("crm volume send empty@a --to /tmp/damaged").code, "the snapshot has no checksums")


def two_streams(o: Owner) -> tuple[str, str]:
    """Writes the stream /tmp/a and its increment /tmp/b. Returns their data."""
    first = o.filled("src")
    o.snapshot("src", "a")
    second = o.using("src", scribble_line("src", 1))
    o.snapshot("src", "b")
    o.must("crm volume send src@a --to /tmp/a && crm volume send src@b --base a --to /tmp/b")
    o.create("dst")
    return first, second


def former_data(o: Owner) -> list[str]:
    return [key for key in st.snapshots(o.status()) if key.startswith("dst@before-rollback")]


def begin_slow_increment(o: Owner) -> tuple[str, str]:
    """beta has missed the base of an increment, and so copies all data. `receive` waits for it."""
    first, second = two_streams(o)
    o.lose("beta")
    o.must("crm volume receive dst --from /tmp/a")
    o.regain("beta")
    o.need_copies("dst", first)
    o.must("crm configure property resync-rate=256KiB")
    o.machines.spawn("alpha", "crm volume receive dst --from /tmp/b; echo $? >/tmp/code")
    until("the new data", lambda: "alpha" in o.good("dst", second))
    o.rest()
    need(not within(3, lambda: not former_data(o)), "beta has neither the old nor the new data")
    return first, second


def end_slow_increment(o: Owner) -> None:
    o.must("crm configure property resync-rate=100MiB")
    until("the end", lambda: o.cluster.works("alpha", "grep -qx 0 /tmp/code"))


@case("own")
def increment_to_a_base_with_one_copy(o: Owner) -> None:
    """The former disk of a replica stays until the new one has all data, and no longer."""
    _, second = begin_slow_increment(o)
    end_slow_increment(o)
    o.need_copies("dst", second)
    need(not former_data(o), "the former data stays although nobody needs it")


@case("own", only="directory")
def damage_before_an_increment_is_copied(o: Owner) -> None:
    """The source loses a block before beta has copied it. beta's former disk has it, and stays."""
    first, _ = begin_slow_increment(o)
    damage(o, {"alpha": o.replicas("dst")["alpha"]}, 4000)
    end_slow_increment(o)
    o.rest()
    need(o.holders(first, "beta") and former_data(o), "the last good copy of a block is deleted")


@case("own")
def rollback_before_an_increment_is_copied(o: Owner) -> None:
    """A person goes back to the former data. The `receive` that waits does not delete that."""
    first, _ = begin_slow_increment(o)
    (key,) = former_data(o)
    o.must(f"crm snapshot rollback {key} --yes")
    end_slow_increment(o)
    need(key in former_data(o), "the snapshot is deleted before beta has another whole copy")
    o.need_copies("dst", first)


@case("own", only="directory")
def increment_to_a_damaged_base(o: Owner) -> None:
    """Damage to the base is not taken for a change of the volume, which a rollback would undo."""
    two_streams(o)
    o.must("crm volume receive dst --from /tmp/a")
    damage(o, {"alpha": o.copies("dst@a")["alpha"]})
    said = o.do("crm volume receive dst --from /tmp/b")
    need(said.code and "is bad" in said.text and "rollback" not in said.text, said.text)


@case()
def check_of_a_gap(o: Owner) -> None:
    """`--check` fails if an increment is missing, or was made from a namesake of its base."""
    def check(*streams: str) -> int:
        files = " ".join(f"/lab/gap-{stream}" for stream in streams)
        return o.do(f"cat {files} | crm volume receive --check").code

    def send(snapshot: str, stream: str, more: str = "") -> None:
        o.snapshot("gap", snapshot)
        o.must(f"crm volume send gap@{snapshot} {more} --to /lab/gap-{stream}")

    o.filled("gap")
    send("a", "a")
    send("b", "b", "--base a")
    send("c", "c", "--base b")
    o.must("crm snapshot delete gap@b")
    send("b", "other-b", "--base a")
    need(check("a", "b", "c") == check("c", "a", "b") == check("c") == 0, "a good backup fails")
    need(check("a", "c") != 0, "a backup that lacks an increment passes")
    need(check("a", "other-b", "c") != 0, "a backup with a namesake of a base passes")


@case("own")
def chain_through_a_larger_volume(o: Owner) -> None:
    """A backup is restored into a larger volume, and goes on from there. It can be restored."""
    pair = "--pool main --node alpha --node beta"
    o.filled("chain")
    o.snapshot("chain", "a")
    o.must("crm volume send chain@a --to /lab/chain-a")
    o.must(f"crm volume create wide 48M {pair} --wait")
    o.insist("crm volume receive wide --from /lab/chain-a")
    data = o.fill("wide")
    o.snapshot("wide", "b")
    o.must("crm volume send wide@b --base a --to /lab/chain-b")
    said = o.do(f"cat /lab/chain-a /lab/chain-b | crm volume receive third {pair}")
    need(not said.code, f"the backup cannot be restored: {said.text}")
    o.need_copies("third", data)


@case("own")
def hang_up_before_last_check(o: Owner) -> None:
    """What a stream has replaced stays until its command has compared that."""
    def replaced() -> list[st.Json]:
        return [one for key, one in st.snapshots(o.status()).items()
                if key.startswith("unwatched@before-rollback")]

    o.filled("feeder")
    o.snapshot("feeder")
    o.snapshot("feeder", "t")
    o.create("unwatched")
    o.manage("unwatched")
    o.insist("crm volume send feeder@s | crm volume receive unwatched")
    compared = replaced()
    o.do("""crm volume send feeder@t --base s | crm volume receive unwatched &
        until crm snapshot list | grep -q unwatched@t; do :; done; kill -HUP $!""")
    o.rest()
    need(any(one.get("expires_ms") is None for one in replaced()), "what nobody compared expires")
    need(not compared, "what was compared stays")


@case("own")
def gap_before_another_name(o: Owner) -> None:
    """The backups go on after a restore under another name. `--check` still finds a gap."""
    o.filled("old")
    o.snapshot("old", "a")
    o.snapshot("old", "b")
    o.must("crm volume send old@a --to /lab/a && crm volume send old@b --base a --to /lab/b"
           " && cat /lab/a /lab/b | crm volume receive new --pool main --node alpha --node beta")
    o.snapshot("new", "c")
    o.must("crm volume send new@c --base b --to /lab/c")
    o.must("cat /lab/a /lab/b /lab/c | crm volume receive --check")
    need(o.do("cat /lab/a /lab/c | crm volume receive --check").code == 1, "the gap is not found")


@case("own", only="directory")
def damaged_base(o: Owner) -> None:
    """The sender's base reads as zeroes where the new snapshot has them. The image gets them."""
    o.filled("r0")
    o.snapshot("r0", "a")
    o.backup("r0@a", "alpha")
    data = o.using("r0", f"blkdiscard -fz -o 10M -l 4M {device('r0')} && sync {device('r0')}")
    o.snapshot("r0", "b")
    base, new = (o.copies(key)["alpha"] for key in ("r0@a", "r0@b"))
    o.must(f"fallocate -p -o 11M -l 3M {new} && fallocate -p -o 11M -l 3M {base}"
           f" && dd if=/dev/zero of={base} bs=4k seek=2600 count=1 conv=notrunc,fsync")
    o.do("crm volume send r0@b --base a | crm volume receive --image /data/r0@a.img")
    need(o.digest("alpha", "/data/r0@a.img") == data, "the increment has spoilt the image")


@case("own", only="directory")
def resumed_from_another_copy(o: Owner) -> None:
    """A forced `send` of a damaged copy breaks off. Another node finishes that file."""
    data = o.filled("r0")
    o.snapshot("r0")
    o.must(f"dd if=/dev/urandom of={o.copies('r0@s')['alpha']} bs=4k seek=300 count=1"
           " conv=notrunc,fsync")
    o.do("ulimit -f 6000; crm --force volume send r0@s --to /lab/s.crm")
    o.must("test -s /lab/s.crm.part && crm volume send r0@s --to /lab/s.crm", "beta")
    o.do("crm volume receive --image /data/s.img --from /lab/s.crm")
    need(o.digest("alpha", "/data/s.img") == data, "the backup cannot be restored")


@case("own", only="directory")
def resumed_from_failing_copy(o: Owner) -> None:
    """A copy loses a block that a forced `send` has read before it broke off."""
    o.filled("r0")
    o.snapshot("r0")
    send = "crm --force volume send r0@s --to /lab/s.crm"
    o.do(f"ulimit -f 6000; {send}")
    o.must(f"dd if=/dev/urandom of={o.copies('r0@s')['alpha']} bs=4k seek=300 count=1"
           f" conv=notrunc,fsync && test -s /lab/s.crm.part && {send}")
    said = o.do("crm volume receive --image /data/s.img --from /lab/s.crm")
    need(said.code == 0, f"the backup cannot be restored: {said.text}")


@case("own", only="directory")
def increment_to_a_rescued_image(o: Owner) -> None:
    """The image is from a damaged copy, so an increment to a good one does not fit. It stays."""
    o.filled("r0")
    o.snapshot("r0")
    o.must(f"dd if=/dev/urandom of={o.copies('r0@s')['alpha']} bs=4k seek=300 count=1"
           " conv=notrunc,fsync")
    receive = "crm volume receive --image /data/s.img"
    o.must(f"crm --force volume send r0@s | {receive}")
    data = o.digest("alpha", "/data/s.img")
    o.using("r0", scribble_line("r0", 1))
    o.snapshot("r0", "t")
    o.must("crm volume send r0@t --base s --to /lab/t.crm", "beta")
    for line in (f"{receive} --from /lab/t.crm", f"cat /lab/t.crm | {receive}"):
        said = o.do(line)
        need(o.digest("alpha", "/data/s.img") == data, "the image is spoilt")
        need(said.code and "does not fit" in said.text, f"it does not say why: {said.text}")
    warning = o.must("crm --force volume receive --image /data/s.img --from /lab/t.crm")
    need("some blocks" in warning, f"there is no warning: {warning}")
    o.must("dd if=/data/s.img of=/lab/s.img conv=fsync")
    good = o.copies("r0@t")["beta"]
    need(o.cluster.works("beta", f"cmp -n 1200K /lab/s.img {good}"
                                 f" && cmp -i 1204K -n 15180K /lab/s.img {good}"),
         "more than the damaged block is wrong")


@case("own", only="directory")
def retry_from_a_damaged_copy(o: Owner) -> None:
    """An increment is interrupted, and so is a retry from a damaged copy. The first still fits."""
    o.filled("r0")
    o.snapshot("r0")
    o.backup("r0@s", "alpha")
    data = o.using("r0", scribble_line("r0", 4))
    o.snapshot("r0", "t")
    receive = "crm volume receive --image /data/r0@s.img"
    o.must("crm volume send r0@t --base s --to /lab/t.crm")
    o.do(f"ulimit -f 2000; {receive} --from /lab/t.crm")
    o.must(f"test -e /data/r0@s.img.part && dd if=/dev/urandom of={o.copies('r0@t')['alpha']}"
           " bs=4k seek=3000 count=1 conv=notrunc,fsync")
    o.do(f"crm --force volume send r0@t --base s | head -c -20 | {receive}")
    said = o.do(f"crm --force volume send r0@t --base s --resume 4096 | {receive}")
    need("without --resume" in said.text, f"a rest of that copy is not refused: {said.text}")
    said = o.do(f"{receive} --from /lab/t.crm")
    need(o.digest("alpha", "/data/r0@s.img") == data, f"there is no whole image: {said.text}")
    said = o.do("crm volume send r0@s --resume 4096 | cat - /lab/t.crm"
                " | crm volume receive --check")
    need("cannot be restored" in said.text, f"the rest of a base counts as all: {said.text}")


@case("own", only="directory")
def increment_under_a_reader(o: Owner) -> None:
    """Somebody reads an image through a loop device when its increment comes."""
    old = o.filled("r0")
    o.snapshot("r0", "read")
    o.backup("r0@read", "alpha")
    new = o.fill("r0")
    o.snapshot("r0", "b")
    image = "/data/r0@read.img"
    increment = f"crm volume send r0@b --base read | crm volume receive --image {image}"
    o.do(f"loop=$(losetup -rf --show {image}) && exec 3<$loop && losetup -d $loop && {increment}")
    need(o.digest("alpha", image) == old, "the image has changed under its reader")
    o.must(increment)
    need(o.digest("alpha", image) == new, "the image lacks the increment")
