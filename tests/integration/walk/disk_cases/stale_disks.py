"""A disk looks as good as the others, but it is older, damaged or gone. Nothing counts on it."""
from kit import exports
from kit.cluster import device
from kit.host import until

from .case import case
from .owner import Owner, digest_line, need, need_data, scribble_line
from .returns import FROM_BEFORE, UNDO, need_start, raw, stopped

GIVE_UP_BETA = ("volume remove-replica r0 beta", "volume replace r0 beta --force")


def past_a_checkpoint(o: Owner) -> str:
    """Writes until the log has a checkpoint for that. Returns the data."""
    def checkpoint() -> int:
        return int(o.status()["state"]["replicas"]["r0"].get("checkpoint", 0))

    until("the device", lambda: o.has_device("r0", "alpha"))
    before = checkpoint()
    until("a checkpoint", lambda: not o.do(scribble_line("r0")).code and checkpoint() > before + 1)
    return o.digest("alpha", device("r0"))


def went_back(o: Owner, node: str) -> str:
    """A disk of the stopped volume is written, and put back to a copy. Returns the new data."""
    path = o.replicas("r0")[node]
    o.must(f"cp {path} /data/copy", node)
    o.must("crm resource start r0-disks --wait")
    data = past_a_checkpoint(o)
    o.must("crm resource stop r0-disks --wait")
    o.must(f"dd if=/data/copy of={path} conv=notrunc,fsync status=none", node)
    return data


@case("own")
def undo_after_old_disk(o: Owner) -> None:
    """A disk that went back in time does not become the source, although it once was."""
    stopped(o)
    o.must(UNDO)
    o.rest()
    data = went_back(o, "beta")
    o.must(UNDO)
    need_start(o, data)


def old_pool_disk(o: Owner) -> str:
    o.filled("r0")
    o.snapshot("r0")
    o.manage("r0")
    o.must("crm resource stop r0-disks --wait")
    return went_back(o, "alpha")


@case("own")
def undo_after_old_pool_disk(o: Owner) -> None:
    """Nor does it in a pool."""
    data = old_pool_disk(o)
    o.must(UNDO)
    need_start(o, data)


@case("own")
def count_on_old_disk(o: Owner) -> None:
    """No other command counts on such a disk."""
    data = old_pool_disk(o)
    for line in (*GIVE_UP_BETA, "snapshot rollback r0@s --yes", "volume far r0 beta",
                 "volume replace r0 beta --with beta:@fast"):
        need("on alpha lacks writes" in o.do(f"crm {line}").text, f"`{line}` counts on alpha")
    need_start(o, data)


@case("own")
def count_on_dead_disk(o: Owner) -> None:
    """Nor on one that has gone while the volume was stopped, or on its blank successor."""
    stopped(o)
    data = went_back(o, "alpha")
    o.must("ln -s sdb /data/alias && truncate -s 64M /data/sdb", "beta")
    for mishap in ("rm /data/sdb", "mv /data/sdc /data/sdb"):
        o.must(mishap)
        for line in (*GIVE_UP_BETA, "volume replace r0 beta --with beta:/data/alias --force"):
            need("cannot be read" in o.do(f"crm {line}").text, f"`{line}` counts on alpha")
    need_start(o, data)


@case("own")
def undo_after_full_pool(o: Owner) -> None:
    """beta's pool has no room to release the metadata of a disk that shares its blocks."""
    o.filled("r0")
    o.manage("r0")
    data = past_a_checkpoint(o)
    o.must("crm resource stop r0-disks --wait")
    o.must(f"cp --reflink=always {o.replicas('r0')['beta']} /data/shares", "beta")
    o.do("cat /dev/zero >/data/filler", "beta")
    o.must("crm delete r0-disks --force")
    o.rest()
    o.must("rm /data/filler", "beta")
    o.must("crm undo --wait")
    need_start(o, data)


@case("own")
def delete_after_failed_disk(o: Owner) -> None:
    """The pool of the primary runs full, and its writes go to beta. Then beta is the source."""
    o.create("r0")
    text = o.export()
    o.insist("crm volume promote r0")
    o.do("cat /dev/zero >/data/filler")
    data = o.must(f"{scribble_line('r0')} && {digest_line(device('r0'))}").split()[-2]
    o.must("crm apply - --force", text=exports.without_volume(text, "r0"))
    o.must("rm /data/filler")
    o.rest()
    o.must("crm apply -", text=text)
    o.need_copies("r0", data)


@case("own")
def file_again_on_full_pool(o: Owner) -> None:
    """The pool is still full when the volume comes back. beta's older disk is reset later."""
    o.filled("r0")
    o.snapshot("r0")
    text = o.export()
    o.do("cat /dev/zero >/data/filler", "beta")
    data = o.using("r0", scribble_line("r0"))
    o.must("crm apply -", text=exports.without_volume(text, "r0"))
    o.rest()
    said = o.do("crm apply -", text=text).text
    need("beta: No space left" in said, f"the answer is: {said}")
    o.must("rm /data/filler", "beta")
    o.need_copies("r0", data)


@case("own")
def former_disk_after_undo(o: Owner) -> None:
    """A disk that beta had before the deletion still has metadata. It comes back only empty."""
    raw(o)
    o.manage("r0")
    past_a_checkpoint(o)
    text = o.export()
    swap = "crm volume replace r0 beta --with beta:/data/"
    o.must(f"crm node standby beta --wait && {swap}sdc && crm node online beta")
    data = past_a_checkpoint(o)
    o.need_copies("r0", data)
    o.must(UNDO)
    o.need_copies("r0", data)
    o.must("crm resource stop r0-disks --wait")
    o.do("crm apply -", text=text)
    o.do(f"{swap}sdb")
    need(o.replicas("r0")["beta"] == "/data/sdb", "beta does not get its former disk")
    need_refusal(o, data)


def need_refusal(o: Owner, data: str) -> None:
    """beta has a disk from before the deletion. It is no copy, and is used only when told."""
    need(o.do("crm volume remove-replica r0 alpha").code, "the old disk counts as a copy")
    o.must("crm resource start r0-disks")
    until("the refusal", lambda: FROM_BEFORE in o.do("crm status").text)
    until("the device", lambda: o.has_device("r0", "alpha"))
    need_data(o.digest("alpha", device("r0")), data, "the volume")
    o.must("crm volume replace r0 beta --force")
    o.need_copies("r0", data)


@case("own")
def only_good_replica_gets_former_disk(o: Owner) -> None:
    """An old file names such a disk while its node is away. The right one can be named again."""
    raw(o)
    o.manage("r0", "beta")
    text = o.export()
    swap = "crm volume replace r0 beta --with beta:/data/sdc"
    o.must("crm resource stop r0-disks --wait && crm node standby alpha --wait")
    o.must("crm resource start r0-disks --wait && crm node online alpha --wait")
    o.rest()
    o.must(f"crm node standby beta --wait && {swap} && crm node online beta --wait")
    o.rest()
    o.must(UNDO)
    o.rest()
    o.must("crm node standby alpha --wait")
    until("the device", lambda: o.has_device("r0", "beta"))
    data = o.must(f"{scribble_line('r0')} && {digest_line(device('r0'))}", "beta").split()[-2]
    o.must("crm resource stop r0-disks --wait")
    o.lose("beta")
    o.do("crm apply - --force", text=text)
    o.regain("beta")
    o.insist(swap)
    o.must("crm node online alpha && crm resource cleanup")
    need_start(o, data)


@case("own")
def copy_from_before_undo(o: Owner) -> None:
    """The same if the disk is put back to a copy. That has had more generations than the source."""
    raw(o)
    o.manage("r0")
    o.must("crm node standby beta --wait && crm node online beta --wait")
    o.need_copies("r0", past_a_checkpoint(o))
    o.must("cp /data/sdb /data/copy", "beta")
    data = past_a_checkpoint(o)
    o.must(UNDO)
    o.need_copies("r0", data)
    o.must("crm resource stop r0-disks --wait")
    o.must("dd if=/data/copy of=/data/sdb conv=notrunc,fsync status=none", "beta")
    need_refusal(o, data)


@case("own")
def remove_node_with_newest_kept_disk(o: Owner) -> None:
    """An older disk of a volume that a file has left out is no reason to let the newest one go."""
    o.filled("r0", "--option auto-promote=true")
    text = o.export()
    o.lose("beta")
    o.fill("r0")
    o.must("crm apply -", text=exports.without_volume(text, "r0"))
    o.regain("beta")
    o.rest()
    said = o.do("crm cluster remove alpha", "gamma").text
    need("only alpha has a disk of r0" in said, f"the answer is: {said}")


@case("own")
def rotten_source(o: Owner) -> None:
    """A block of the source has rotted. The disk that has it stays, also after a restart."""
    data = o.filled("r0")
    o.must(f"dd if=/dev/urandom of={o.replicas('r0')['alpha']} bs=4k seek=3000 count=1"
           " conv=notrunc,fsync status=none")
    o.do("crm volume replace r0 beta --with beta:@fast --wait --timeout 15s")
    until("the lost block", lambda: "no replica can supply" in o.do("crm status").text)
    o.manage("r0")
    o.must("crm resource stop r0-disks --wait && crm resource start r0-disks --wait")
    o.rest()
    o.day()
    need(o.holders(data), "the only disk with that block is gone")


@case("own")
def kept_disk_after_undo(o: Owner) -> None:
    """A disk that the pool has kept since before the deletion does not join as it is."""
    o.filled("r0")
    o.manage("r0")
    past_a_checkpoint(o)
    kept = o.replicas("r0")["beta"]
    o.must("crm node standby beta --wait")
    o.must(f"{scribble_line('r0')} && crm node online beta")
    o.need_copies("r0", past_a_checkpoint(o))
    o.must("crm resource stop r0-disks --wait && crm volume replace r0 beta --with beta:@fast"
           " && crm resource start r0-disks --wait")
    data = past_a_checkpoint(o)
    o.need_copies("r0", data)
    o.must(UNDO)
    o.need_copies("r0", data)
    o.must("crm resource stop r0-disks --wait && crm volume remove-replica r0 beta")
    need(FROM_BEFORE in o.do(f"crm volume add-replica r0 beta:{kept}").text, "it is accepted")
    need_refusal(o, data)


@case("own", only="directory")
def copied_while_running(o: Owner) -> None:
    """The owner copies a pool's disk by hand. The copy gets new metadata, and misses a write."""
    o.filled("r0")
    path = o.replicas("r0")["beta"]
    o.must(f"dd if={path} of=/data/copy bs=1M count=8", "beta")
    data = o.using("r0", f"{scribble_line('r0', 1)} seek=2")
    o.rest()
    o.must(f"dd if={path} of=/data/copy bs=1M skip=8 seek=8 conv=fsync", "beta")
    swap = "crm volume replace r0 beta --with beta:/data/copy --wait"
    for said in (o.do(swap), o.do("crm apply -", text=o.export().replace(path, "/data/copy"))):
        need(said.code and "may lack writes" in said.text, f"the copy is taken: {said.text}")
    o.must(f"{swap} --force")
    o.need_copies("r0", data)
