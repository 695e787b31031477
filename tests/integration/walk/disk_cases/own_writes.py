"""A replica has writes that its volume lacks, and leaves it. Nobody has named those writes."""
from kit import status as st
from kit.host import until, within

from .case import case
from .divergence import diverge, meet, merge, need_kept, serve, write
from .new_cluster import create_plain
from .owner import PAIR, Owner, need


def become_pair(o: Owner) -> None:
    o.must("crm cluster remove gamma")
    o.machines.off("gamma")
    o.insist("crm node attribute alpha set pair 1")
    o.rest()


def cut_and_write(o: Owner, *names: str) -> dict[tuple[str, str], str]:
    """Both nodes need no quorum. Returns what each has written to each volume."""
    become_pair(o)
    o.insist("crm configure property no-quorum-policy=ignore")
    for name in names:
        serve(o, name)
    o.rest()
    o.machines.cable("beta", False)
    return {(name, node): write(o, name, node) for name in names for node in PAIR}


def split(o: Owner, *names: str) -> dict[tuple[str, str], str]:
    """The same, and then the nodes meet again."""
    data = cut_and_write(o, *names)
    o.machines.cable("beta", True)
    until("beta is online", lambda: st.online(o.status(), "beta"))
    for name in names:
        until("the split brain", lambda: "split brain" in o.do(f"crm volume status {name}").text)
    o.insist("crm configure property no-quorum-policy=stop")
    o.rest()
    return data


def unrecorded(o: Owner, name: str) -> str:
    """The side of a split brain that does not count as up to date."""
    until("one side counts", lambda: len(st.in_sync(o.status(), name)) == 1)
    return min(set(PAIR) - set(st.in_sync(o.status(), name)))


def split_in_use(o: Owner) -> tuple[str, str, dict[tuple[str, str], str]]:
    """Splits r0. Returns the side that does not count, the one in use, and the data of each."""
    data = split(o, "r0")
    idle = unrecorded(o, "r0")
    used = min(set(PAIR) - {idle})
    until("the promotion", lambda: o.has_device("r0", used))
    return idle, used, data


def discard_stopped(o: Owner, loser: str) -> None:
    """Discards the side of r0 that is in use, and promotes nothing."""
    o.must(f"crm resource demote r0-disks --wait && crm volume resolve r0 --discard {loser}", loser)


@case("own", only="directory")
def rollback_while_loser_is_copied(o: Owner) -> None:
    """The owner discards the side in use. No snapshot is made of half a copy."""
    o.filled("r0")
    o.snapshot("r0")
    o.must("crm configure property resync-rate=256KiB")
    winner, loser, data = split_in_use(o)
    disk = o.replicas("r0")[loser]
    discard_stopped(o, loser)
    until("the start of the copy", lambda: o.digest(loser, disk) != data["r0", loser])
    if o.do("crm snapshot rollback r0@s --yes").code == 0:
        key = next(key for key in st.snapshots(o.status()) if "before-rollback" in key)
        o.insist(f"crm snapshot rollback {key} --yes")
    o.must("crm configure property resync-rate=100MiB")
    need(within(45, lambda: loser in o.good("r0", data["r0", winner])), "the chosen data is gone")
    o.must("crm resource promote r0-disks")
    o.need_copies("r0", data["r0", winner])
    until("the service", lambda: any(o.has_device("r0", node) for node in PAIR))


@case("own", only="directory")
def side_of_split_brain_leaves(o: Owner) -> None:
    """By a command, by a file, and after its replica has stopped and reports nothing any more."""
    names = ("command", "file", "stopped")
    for name in names:
        o.filled(name)
    data = split(o, *names)
    other = {name: unrecorded(o, name) for name in names}
    o.must(f"crm volume remove-replica command {other['command']}")
    o.must(f"crm configure show file | sed -E 's/replica=\"?{other['file']}:[^ ]*//'"
           " | crm configure load update -")
    o.must("crm resource stop stopped-disks --wait")
    o.must(f"crm volume remove-replica stopped {other['stopped']}")
    o.must("crm resource start stopped-disks --wait")
    o.day()
    need_kept(o, *data.values())


@case("own", only="directory")
def unseen_side_leaves(o: Owner) -> None:
    """A node has written without a quorum. Its replica is removed before the two meet again."""
    o.filled("r0")
    data = cut_and_write(o, "r0")
    o.machines.off("beta")
    o.insist("crm node fence beta --confirm")
    o.insist("crm volume remove-replica r0 beta")
    o.machines.cable("beta", True)
    o.regain("beta")
    o.day()
    need_kept(o, *data.values())


@case("own", only="directory")
def removal_right_after_takeover(o: Owner) -> None:
    """The same for the former primary, before the log knows that it is away."""
    names = ("r0", "r1", "r2", "r3")
    for name in names:
        o.filled(name)
    become_pair(o)
    o.insist("crm configure property no-quorum-policy=ignore")
    for name in names:
        serve(o, name)
        o.must(f"crm configure location {name}-home {name}-disks role=Master 100000: beta")
    until("the promotions", lambda: all(o.has_device(name, "beta") for name in names))
    o.rest()
    o.machines.cable("beta", False)
    data = [write(o, name, node) for node in reversed(PAIR) for name in names]
    o.machines.off("beta")
    o.insist("crm node fence beta --confirm && { crm volume remove-replica r0 beta || true; }")
    until("the removal", lambda: "beta" not in o.replicas("r0")
          or o.do("crm volume remove-replica r0 beta").code == 0)
    o.machines.cable("beta", True)
    o.regain("beta")
    o.rest()
    o.day()
    need_kept(o, *data)


@case("own", only="directory")
def side_without_pool_leaves(o: Owner) -> None:
    """The same, but that node is back before the log has missed it. Its pool is mounted late."""
    o.filled("r0")
    data = cut_and_write(o, "r0")
    o.machines.off("beta")
    o.machines.cable("beta", True)
    o.machines.on("beta")
    o.must("mv /data/main /data/late", "beta")
    o.cluster.start_daemons("beta")
    until("beta is online", lambda: st.online(o.status(), "beta"))
    o.rest()
    o.insist("crm volume remove-replica r0 beta")
    o.must("mv -T /data/late /data/main", "beta")
    until("its pool", lambda: ".crm-pool" not in o.must("crm pool status"))
    o.day()
    need_kept(o, *data.values())


@case("own", only="directory")
def plain_side_comes_back(o: Owner) -> None:
    """Outside the pools: by another path, by a file, by `undo`, and in a volume of another name."""
    names = ("command", "file", "deleted", "renamed")
    for name in names:
        create_plain(o, name)
        o.need_copies(name, o.fill(name))
    data = split(o, *names)
    other = {name: unrecorded(o, name) for name in names}
    file = o.must("crm configure show file") + "\n"
    fresh = o.must("crm configure show renamed").replace("volume renamed", "volume fresh") + "\n"
    for name in ("renamed", "deleted"):
        o.must(f"crm resource stop {name}-disks --wait")
        o.must(f"crm configure delete {name}-disks {name}-disk {name}")
    o.rest()
    o.do("crm undo && crm resource start deleted-disks")
    o.do("crm configure load update -", text=fresh.replace("by-name/renamed", "by-name/fresh"))
    for name in ("command", "file"):
        o.must(f"crm volume remove-replica {name} {other[name]}")
    o.rest()
    o.must("ln -s /data/command /data/alias", other["command"])
    o.do(f"crm volume add-replica command {other['command']}:/data/alias")
    o.do("crm configure load update -", text=file)
    o.must("crm resource cleanup")

    def lost() -> list[tuple[str, str]]:
        return [(name, node) for (name, node), had in data.items()
                if o.digest(node, f"/data/{name}") != had]

    need(not within(10, lost), f"overwritten: {lost()}")
    o.must(f"crm volume replace file {other['file']} --force && crm resource cleanup")
    o.need_copies("file", data["file", min(set(PAIR) - {other["file"]})])


@case("own", only="directory")
def undo_after_lone_writes(o: Owner) -> None:
    """The record still names both replicas, but one has written without a quorum."""
    o.filled("r0")
    become_pair(o)
    o.insist("crm configure property no-quorum-policy=ignore")
    o.insist("crm volume promote r0", "beta")
    o.rest()
    o.machines.cable("beta", False)
    data = write(o, "r0", "beta")
    o.machines.off("beta")
    o.insist("crm node fence beta --confirm")
    o.insist("crm configure delete r0")
    o.machines.cable("beta", True)
    o.regain("beta")
    o.rest()
    o.do("crm undo")
    need_kept(o, data)


@case("own", only="directory")
def lone_record_returns(o: Owner) -> None:
    """A node returns with the record that it made alone. Meanwhile the other one has written too,
    and has stopped one volume and rolled another one back."""
    names = ("stopped", "rolled")
    for name in names:
        o.filled(name)
        o.snapshot(name)
        o.manage(name, "beta")
    become_pair(o)
    o.insist("crm configure property no-quorum-policy=ignore")
    o.rest()
    o.machines.cable("beta", False)
    theirs = [write(o, name, "beta") for name in names]
    write(o, "rolled", "alpha")
    o.machines.off("beta")
    o.insist("crm node fence beta --confirm")
    o.insist("crm configure property no-quorum-policy=stop")
    o.must("crm snapshot rollback rolled@s --yes")
    ours = {name: write(o, name, "alpha") for name in names}
    o.must("crm resource stop stopped-disks --wait")
    o.machines.cable("beta", True)
    o.regain("beta")
    o.need_copies("rolled", ours["rolled"])
    o.do("crm volume remove-replica stopped alpha")
    o.must("crm resource start stopped-disks")
    o.rest()
    o.do("crm volume promote stopped --force", "beta")
    o.day()
    need_kept(o, ours["stopped"], *theirs)


@case("own", only="directory")
def merge_after_leaving_out(o: Owner) -> None:
    """This side has written to a volume, and left it out. It comes back with the other's data."""
    o.filled("r0")
    diverge(o)
    data = []
    for node in PAIR:
        o.insist("crm volume promote r0 --force", node)
        data.append(o.fill("r0", node))
    o.must("crm volume remove-replica r0 alpha", "beta")
    o.must("crm configure delete r0")
    meet(o)
    merge(o, "--take theirs:r0")
    o.day()
    need_kept(o, *data)


@case("own", only="directory")
def force_after_other_went_on(o: Owner) -> None:
    """The owner wrongly says that the dead node had nothing newer. It returns with its disks."""
    for name in ("r0", "r1"):
        o.filled(name)
    o.manage("r0")
    file = o.must("crm configure show r1") + "\n"
    become_pair(o)
    o.insist("crm volume promote r1", "beta")
    o.machines.off("alpha")
    until("no quorum", lambda: not o.cluster.status("beta")["quorate"])
    o.insist("crm node fence alpha --confirm", "beta")
    data = [write(o, name, "beta") for name in ("r0", "r1")]
    o.machines.off("beta")
    o.cluster.boot("alpha")
    o.insist("crm node fence beta --confirm && crm cluster force")
    o.insist("crm volume remove-replica r0 beta")
    o.insist("crm configure delete r1")
    o.insist("crm cluster remove beta --force")
    o.machines.install("beta", ["var"])
    until("beta joins", lambda: o.cluster.join("beta", "alpha"))
    o.cluster.start_daemons("beta")
    until("beta is online", lambda: st.online(o.status(), "beta"))
    o.must("crm pool create main directory:/data/main --node beta")
    o.must("crm volume add-replica r0 beta:@main --wait && crm resource cleanup")
    o.do("crm configure load update -", text=file)
    o.day()
    need_kept(o, *data)
