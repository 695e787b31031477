"""A damaged block never replaces a good one, wherever the data of a volume has come from."""
from kit import status as st
from kit.cluster import device
from kit.host import until

from .case import case
from .owner import Owner, need, need_data, scribble_line


def damage(o: Owner, disks: dict[str, str], first: int = 3000) -> None:
    """Gives each disk another bad block."""
    for block, (node, disk) in enumerate(disks.items(), first):
        o.must(f"dd if=/dev/urandom of={disk} bs=4k seek={block} count=1 conv=notrunc,fsync", node)


def need_repair(o: Owner, name: str, data: str) -> None:
    o.need_copies(name, data)
    damage(o, o.replicas(name))
    need_data(o.read(name), data, f"with a bad block on each disk, {name}")
    o.do(f"crm volume verify {name}")
    o.need_copies(name, data)


@case()
def damage_before_a_deletion(o: Owner) -> None:
    """Each disk of a deleted volume has another bad block. It comes back with the right data."""
    data = o.filled("worn")
    o.manage("worn")
    o.must("crm resource stop worn-disks --wait && crm volume resize worn 32M")
    o.rest()
    damage(o, o.replicas("worn"))
    # The second time, it has not been started since it came back.
    for _ in range(2):
        o.must("crm delete worn-disks --force && crm undo")
        o.rest()
    o.must("crm resource start worn-disks --wait")
    o.need_copies("worn", data)


@case()
def damage_after_a_rollback(o: Owner) -> None:
    """A clone repairs itself. So does a volume after a rollback, and after the way back."""
    old = o.filled("aged")
    o.rest()
    o.snapshot("aged")
    new = o.fill("aged")
    o.must("crm snapshot clone aged@s aged-clone && crm snapshot rollback aged@s --yes")
    need_repair(o, "aged-clone", old)
    need_repair(o, "aged", old)
    before = next(key for key in st.snapshots(o.status()) if key.startswith("aged@before-rollback"))
    # A fingerprint of the disk would see these blocks.
    damage(o, o.copies(before), 200)
    o.must(f"crm snapshot rollback {before} --yes")
    need_data(o.read("aged"), new, "after the way back, the volume")


@case()
def damage_after_a_restore(o: Owner) -> None:
    """So does a volume that has received a full stream, and then a larger increment."""
    data = o.filled("sent")
    o.snapshot("sent")
    o.create("taken-in")
    o.insist("crm volume send sent@s | crm volume receive taken-in")
    need_repair(o, "taken-in", data)
    o.must("crm volume resize sent 32M --wait")
    data = o.using("sent", scribble_line("sent", 1))
    o.snapshot("sent", "t")
    o.must("crm volume send sent@t --base s | crm volume receive taken-in")
    need_repair(o, "taken-in", data)


@case(only="directory")
def damage_in_a_snapshot(o: Owner) -> None:
    """A bad copy of a snapshot gives no backup, and its clone has the right data."""
    data = o.filled("stored")
    o.rest()
    o.snapshot("stored")
    damage(o, {"alpha": o.copies("stored@s")["alpha"]})
    sent = o.do("crm volume send stored@s --to /data/stored")
    need(sent.code != 0 and "another node" in sent.text, "a backup has a damaged block")
    need_data(o.backup("stored@s", "beta"), data, "the backup from the other node")
    o.must("crm --force volume send stored@s --to /data/stored")
    o.must("crm snapshot clone stored@s stored-clone")
    need_data(o.read("stored-clone"), data, "the clone")


@case(only="directory")
def damage_in_zeroes(o: Owner) -> None:
    """A backup has zeroes where the volume had them, and nowhere else."""
    o.filled("zeroed")
    data = o.using("zeroed", f"dd if=/dev/zero of={device('zeroed')} bs=4k seek=3000 count=1"
                   " conv=notrunc,fsync status=none")
    o.rest()
    o.snapshot("zeroed")
    damage(o, {"alpha": o.copies("zeroed@s")["alpha"]})
    need_data(o.backup("zeroed@s", "alpha"), data, "the backup")
    o.must(f"fallocate --punch-hole -o 0 -l 64K {o.copies('zeroed@s')['beta']}", "beta")
    need("is damaged" in o.do("crm volume send zeroed@s >/dev/null", "beta").text,
         "a hole in the copy was sent as zeroes")


@case()
def no_damage_by_a_rescue(o: Owner) -> None:
    """A person has written to the only disk of a deleted volume. All its blocks stay readable."""
    for name in ("rescued", "revived"):
        o.filled(name, nodes=("alpha",))
        disks = o.replicas(name)
        o.insist(f"crm configure delete {name}")
        o.rest()
        damage(o, disks)
        data = o.digest("alpha", disks["alpha"])
        if name == "revived":
            o.must("crm undo")
        else:
            o.must(f"crm pool recover alpha:{disks['alpha']}")
            key = next(key for key in st.snapshots(o.status()) if key.startswith(f"{name}@"))
            o.must(f"crm snapshot clone {key} {name}")
        need_data(o.read(name), data, name)


@case()
def no_damage_by_a_writer(o: Owner) -> None:
    """Snapshots are taken under a writer. No block of them counts as damaged."""
    o.create("lively", nodes=("alpha",))
    o.insist("crm volume promote lively")
    o.must("touch /run/lively")
    o.machines.spawn("alpha", f"while [ -e /run/lively ]; do {scribble_line('lively')}; done")
    try:
        until("the writer", lambda: not o.cluster.works(
            "alpha", f"cmp -n 4096 {device('lively')} /dev/zero"))
        for label in "abc":
            o.snapshot("lively", label)
    finally:
        o.must("rm /run/lively")
    o.insist("crm volume demote lively")
    for label in "abc":
        o.must(f"crm snapshot clone lively@{label} lively-{label}")
        need_data(o.read(f"lively-{label}"), o.backup(f"lively@{label}", "alpha"), "the clone")


@case("own")
def damage_after_a_crash(o: Owner) -> None:
    """A secondary is killed. It still has the checksums that it had stored."""
    o.filled("r0")
    o.insist("crm volume promote r0")
    o.must(scribble_line("r0"))
    data = o.digest("alpha", device("r0"))
    for _ in range(2):
        o.rest()
    o.cluster.signal("beta", "KILL", [o.cluster.daemons("beta")["worker"]])
    o.rest()
    o.need_copies("r0", data)
    o.rest()
    o.insist("crm volume demote r0")
    damage(o, {"beta": o.replicas("r0")["beta"]})
    need_data(o.read("r0", "beta"), data, "with a bad block on beta, the volume")


@case("own")
def reclaim_during_a_copy(o: Owner) -> None:
    """A replaced disk stays until the copy has shown that its source has every block."""
    data = o.filled("r0")
    damage(o, {"alpha": o.replicas("r0")["alpha"]})
    o.must("crm configure property resync-rate=256KiB"
           " && crm volume replace r0 beta --with gamma:@main")
    o.day()
    need(o.holders(data), "the only disk with that block is gone")


@case("own")
def successor_away_before_filled(o: Owner) -> None:
    """A replaced disk stays until the copy to the new one has read all blocks."""
    data = o.filled("r0")
    o.must("crm configure property resync-rate=256KiB"
           " && crm volume replace r0 beta --with gamma:@main")
    o.lose("gamma")
    o.day()
    need(o.holders(data, "beta"), "the replaced disk is gone")
    o.must("crm configure property resync-rate=100MiB")
    o.regain("gamma")
    o.need_copies("r0", data)
    o.day()
    need(not o.holders(data, "beta"), "the replaced disk stays")


@case("own", only="directory")
def all_disks_mounted_by_hand(o: Owner) -> None:
    """Both disks were written to without the cluster. The status leads to a way back."""
    o.filled("r0")
    o.manage("r0")
    o.must("crm resource stop r0-disks --wait")
    disks = o.replicas("r0")
    for node, disk in disks.items():
        o.must(f"debugfs -w -R 'mkdir {node}' {disk} && sync {disk}", node)
    data = o.digest("alpha", disks["alpha"])
    o.must("crm resource start r0-disks --wait")
    until("the promotion", lambda: o.has_device("r0", "alpha"))
    o.digest("alpha", device("r0"))
    until("the lost blocks", lambda: "can supply" in o.do("crm status").text)
    said = o.do("crm status").text
    o.must(f"dd if={disks['alpha']} of={device('r0')} bs=1M count=16 iflag=direct oflag=direct"
           " conv=nocreat,notrunc,fsync")
    need_data(o.digest("alpha", device("r0")), data, "after the way back, the volume")
    o.need_copies("r0", data)
    until("the end of the problem", lambda: "can supply" not in o.do("crm status").text)
    need("no fsck" in said, "the status does not warn of fsck")
