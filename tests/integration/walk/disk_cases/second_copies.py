"""The copy that stays has a fault that nobody has noticed. So the other one must not go."""
from kit import status as st
from kit.host import until, within

from .case import case
from .damage import damage
from .owner import PAIR, Owner, need, scribble_line


def omit_beta(o: Owner, name: str) -> None:
    o.must(f"crm configure show {name} | sed -E 's/replica=\"?beta:[^ ]*//' >/tmp/file"
           " && crm configure load update /tmp/file")


@case("own")
def last_replica_has_a_bad_block(o: Owner) -> None:
    """A removed replica's disk goes only when the one that stays has just read all its blocks."""
    sound = {name: o.filled(name) for name in ("sound", "filed-sound")}
    worn = {name: o.filled(name) for name in ("worn", "filed-worn")}
    omit_beta(o, "filed-sound")
    omit_beta(o, "filed-worn")
    o.rest()
    for name in worn:
        o.must(f"crm volume verify {name} --wait")
        damage(o, {"alpha": o.replicas(name)["alpha"]})
    o.must("crm volume remove-replica sound beta && crm volume remove-replica worn beta")
    o.day()
    need(within(60, lambda: not any(o.holders(data, "beta") for data in sound.values())),
         "the disk of a sound volume stays")
    o.day()
    for name, data in worn.items():
        need(o.holders(data, "beta"), f"the only whole disk of {name} is gone")


@case("own", only="directory")
def last_replica_has_died_unseen(o: Owner) -> None:
    """The replica that stays is idle, and has just lost its file or its whole pool."""
    o.home = "gamma"
    data = {name: o.filled(name) for name in ("unlinked", "dead")}
    o.must(f"rm {o.replicas('unlinked')['alpha']}")
    o.do("crm volume remove-replica unlinked beta", "beta")
    o.must("xfs_io -x -c shutdown /data")
    o.do("crm volume remove-replica dead beta", "beta")
    o.must("crm pool reclaim", "beta")
    o.rest()
    for name, content in data.items():
        need(o.holders(content, "beta"), f"the only living disk of {name} is gone")


@case("own")
def third_replica_is_away(o: Owner) -> None:
    """Two replicas stay, but one is away. The removed disk goes when both are good."""
    data = o.filled("r0", nodes=("alpha", "beta", "gamma"))
    o.lose("gamma")
    o.must("crm volume remove-replica r0 beta")
    o.day()
    need(o.holders(data, "beta"), "only one copy is left in reach")
    o.regain("gamma")
    need(within(60, lambda: not o.holders(data, "beta")), "the removed disk stays")


@case("own")
def last_replica_has_no_checksums(o: Owner) -> None:
    """A clone of a recovered disk cannot tell a bad block on its own."""
    data = o.filled("old")
    disk = o.replicas("old")["alpha"]
    o.must("crm configure delete old")
    o.rest()
    o.must(f"crm pool recover alpha:{disk}")
    key, = st.snapshots(o.status())
    o.must(f"crm snapshot clone {key} r0 && crm volume add-replica r0 gamma:@main --wait")
    o.need_copies("r0", data)
    damage(o, {"alpha": o.replicas("r0")["alpha"]})
    o.must("crm volume remove-replica r0 gamma")
    o.day()
    need(o.holders(data, "gamma"), "the only whole disk of the clone is gone")


def miss_a_rollback(o: Owner, nodes: tuple[str, ...] = PAIR) -> str:
    """Beta misses a write and a rollback. Returns the data of its former disk."""
    old = o.filled("r0", nodes=nodes)
    o.snapshot("r0")
    data = o.fill("r0")
    o.need_copies("r0", data, len(nodes))
    o.insist("crm volume promote r0")
    o.lose("beta")
    o.using("r0", scribble_line("r0", 1))
    o.insist("crm snapshot rollback r0@s --yes")
    o.regain("beta")
    o.need_copies("r0", old, len(nodes))
    return data


@case("own")
def one_copy_from_before_a_rollback(o: Owner) -> None:
    """A node has missed a rollback. Its disk stays as long as the snapshot, which has one copy."""
    data = miss_a_rollback(o)
    o.day()
    need(o.holders(data, "beta"), "the second copy of the former data is gone")
    disk, = o.holders(data, "beta")
    o.must("crm volume remove-replica r0 beta")
    said = o.do(f"crm volume add-replica r0 {disk}").text
    need("beta" not in o.replicas("r0") and "pool recover" in said, "the disk became a replica")
    key, = (key for key in st.snapshots(o.status()) if "before-rollback" in key)
    o.must(f"crm snapshot delete {key}")
    o.day()
    until("the end of that disk", lambda: not o.holders(data, "beta"))


@case("own")
def second_copy_on_a_dead_node(o: Owner) -> None:
    """That snapshot has two copies, but only one is in reach. The disk stays."""
    data = miss_a_rollback(o, (*PAIR, "gamma"))
    o.lose("gamma")
    o.day()
    need(o.holders(data, "beta"), "the second copy of the former data is gone")


@case("own")
def no_copy_from_before_a_rollback(o: Owner) -> None:
    """The node with that one copy dies, and is removed while a file lacks the volume."""
    data = miss_a_rollback(o)
    o.must("crm volume move r0 alpha gamma")
    o.home = "gamma"
    o.lose("alpha")
    o.do("crm node fence alpha --confirm", "gamma")
    o.must("crm configure show r0 >/tmp/file && crm configure delete r0", "gamma")
    o.insist("crm cluster remove alpha --force", "gamma")
    o.rest()
    o.must("crm configure load update /tmp/file", "gamma")
    o.read("r0", "gamma")
    o.rest()
    o.day()
    need(o.holders(data, "beta"), "the last copy of the former data is gone")
    disk, = o.holders(data, "beta")
    o.must("crm volume remove-replica r0 beta", "gamma")
    o.do(f"crm volume add-replica r0 {disk} --wait; crm volume remove-replica r0 beta", "gamma")
    o.day()
    need(o.holders(data, "beta"), "a refused attempt to use that disk has cost it")


@case("own", only="directory")
def damage_looks_empty(o: Owner) -> None:
    """One disk reads as zeroes. A stream that is received there does not cost the other one."""
    o.filled("src")
    o.snapshot("src")
    o.must("crm volume send src@s --to /lab/s")
    # The longer hole also takes the checksums.
    for name, length in (("data", "16M"), ("all", "64M")):
        data = o.filled(name)
        o.rest()
        o.must(f"fallocate -p -l {length} {o.replicas(name)['alpha']}")
        said = o.do(f"crm volume receive {name} --from /lab/s").text
        o.day()
        need(o.holders(data, "beta"), f"the good disk of {name} is gone")
        need(f"{name}@before-rollback" in said, "the command does not name what it has kept")
    o.create("empty")
    o.must("crm volume receive empty --from /lab/s")
    need("empty@before" not in o.must("crm snapshot list"), "an empty snapshot stays")


@case("own", only="directory")
def copy_from_before_a_rollback_vanishes(o: Owner) -> None:
    """That one copy is lost, and its snapshot is deleted as the status advises. The disk stays."""
    data = miss_a_rollback(o)
    key, = (key for key in st.snapshots(o.status()) if "before-rollback" in key)
    o.must(f"rm {o.copies(key)['alpha']}")
    until("the advice", lambda: f"crm snapshot delete {key}" in o.do("crm status").text)
    o.must(f"crm snapshot delete {key}")
    o.day()
    need(o.holders(data, "beta"), "the last copy of the former data is gone")


@case("own")
def newer_disk_is_named_again(o: Owner) -> None:
    """`promote --force` has passed a disk over. A file or `add-replica` does not overwrite it."""
    names = ("filed", "added")
    for name in names:
        o.filled(name, nodes=("beta", "alpha"))
        o.insist(f"crm volume promote {name}", "beta")
    o.home = "gamma"
    o.lose("alpha")
    new = {name: o.using(name, scribble_line(name), "beta") for name in names}
    disk = o.replicas("added")["beta"]
    o.machines.off("beta")
    o.cluster.boot("alpha")
    for name in names:
        o.insist(f"crm volume promote {name} --force && crm volume demote {name}")
    old = o.read("filed")
    o.must("crm configure show filed >/tmp/file && crm configure delete filed")
    o.must("crm volume remove-replica added beta")
    o.regain("beta")
    o.rest()
    for line in ("configure load update /tmp/file", f"volume add-replica added beta:{disk}"):
        need("crm pool recover" in o.do(f"crm {line}").text, f"`{line}` does not warn")
    o.must("sed -Ei 's/replica=\"?beta:[^ ]*//' /tmp/file && crm configure load update /tmp/file")
    need(o.read("filed") == old, "the volume has not come back")
    o.day()
    need(all(o.holders(data, "beta") for data in new.values()), "the newer writes are gone")


@case("own")
def resolve_without_split_brain(o: Owner) -> None:
    """`resolve` is typed on the good replicas while an old one is away. That one does not win."""
    o.filled("r0", nodes=(*PAIR, "gamma"))
    o.insist("crm volume promote r0")
    o.lose("gamma")
    data = o.fill("r0")
    for node in PAIR:
        o.do(f"crm volume resolve r0 --discard {node}", node)
    o.regain("gamma")
    o.need_copies("r0", data, 3)
