"""A node was out of the cluster, and joins again with its pool."""
from kit import status as st
from kit.host import until, within

from .case import case
from .divergence import diverge, meet, merge, serve
from .last_copies import lose_disk
from .late_removal import rotating, schedule, unmount
from .owner import Owner, need, need_data, scribble_line
from .strangers import reinstall
from .swaps import FULL

# This removes the metadata from the disks of r0.
LEAVE_OUT = "crm configure delete r0 && sleep 3 && sync -f /data"
REFUSED = "PROBLEM on beta: /data/one"


def remove(o: Owner, node: str) -> None:
    o.insist(f"crm volume remove-replica r0 {node}")
    o.insist(f"crm cluster remove {node} --force")


def join_without_pool(o: Owner, node: str) -> None:
    o.machines.install(node, ["var"])
    until(f"{node} joins", lambda: o.cluster.join(node, "alpha"))
    o.cluster.start_daemons(node)
    until(f"{node} is online", lambda: st.online(o.status(), node))


def join_with_data_plane(o: Owner, node: str) -> None:
    """The node boots, keeps the files of its data plane, and joins. No daemon runs yet."""
    o.machines.on(node)
    o.must("rm -r /etc/crm && find /var/lib/crm -maxdepth 1 -type f -delete", node)
    until(f"{node} joins", lambda: o.cluster.join(node, "alpha"))


def join_again(o: Owner, node: str) -> None:
    join_without_pool(o, node)
    o.must(f"crm pool create main directory:/data/main --node {node}")
    until("its disks are found",
          lambda: st.disks(o.status(), node) or not o.cluster.pool_files(node))
    o.rest()
    o.day()


@case("own", only="directory")
def rotation_without_a_node(o: Owner) -> None:
    """Snapshots are rotated while a node is no member. It returns when the volume is lost."""
    schedule(o, 9)
    o.lose("beta")
    copies, old = rotating(o, "beta"), set(st.snapshots(o.status()))
    remove(o, "beta")
    o.must(f"{scribble_line('r0')} && crm volume set r0 snapshot-keep=1")
    until("the rotation", lambda: not old & set(st.snapshots(o.status())))
    o.must("crm volume set r0 snapshot-every=")
    lose_disk(o, "r0", "alpha")
    join_again(o, "beta")
    need(copies <= set(o.cluster.pool_files("beta")), "the last snapshots are removed")


def recover_alone(o: Owner, path: str) -> None:
    """Beta becomes a cluster of its own, and recovers r0 from a disk."""
    o.machines.install("beta", ["var"])
    o.cluster.found("beta")
    o.cluster.configure_fencing("beta")
    o.cluster.make_pools("beta", "beta")
    o.insist(f"crm volume recover beta:{path} --without alpha --yes", "beta")


def write_alone(o: Owner, path: str, then: str = "true") -> str:
    """Beta writes to r0 in a cluster of its own, and joins again."""
    recover_alone(o, path)
    data = o.fill("r0", "beta")
    o.insist(then, "beta")
    o.machines.off("beta")
    join_again(o, "beta")
    return data


def need_own_writes(o: Owner, then: str = "true") -> None:
    path = o.replicas("r0")["beta"]
    o.lose("beta")
    remove(o, "beta")
    need(o.holders(write_alone(o, path, then)), "the only disk with those writes is removed")


@case("own", only="directory")
def joins_with_own_writes(o: Owner) -> None:
    """A removed node has gone on as a cluster of its own. What it has written stays."""
    o.filled("r0")
    need_own_writes(o)


@case("own", only="directory")
def joins_without_metadata(o: Owner) -> None:
    """It has left the volume out of its configuration afterwards, which removes the metadata."""
    o.filled("r0")
    need_own_writes(o, LEAVE_OUT)


@case("own", only="directory")
def joins_a_recovered_volume(o: Owner) -> None:
    """Both clusters have the volume from `volume recover`."""
    data = o.filled("r0")
    disks = " ".join(f"{node}:{path}" for node, path in o.replicas("r0").items())
    reinstall(o.cluster)
    o.insist(f"crm volume recover {disks} --yes")
    o.need_copies("r0", data)
    need_own_writes(o)


def use_snapshot_alone(o: Owner, then: str = "true") -> str:
    o.filled("r0")
    o.snapshot("r0")
    path = o.copies("r0@s")["beta"]
    o.insist("crm volume move r0 beta gamma")
    until("the move", lambda: o.cluster.pool_files("beta") == [path])
    o.lose("beta")
    o.insist("crm cluster remove beta --force")
    return write_alone(o, path, then)


def need_no_copy(o: Owner, data: str) -> None:
    need("beta" not in o.copies("r0@s"), "a disk with other data counts as a copy")
    o.must("crm snapshot delete r0@s")
    o.rest()
    need(o.holders(data), "the only disk with those writes is removed")


@case("own", only="directory")
def joins_with_a_used_snapshot(o: Owner) -> None:
    """It has gone on with its copy of a snapshot. That disk is no copy of the snapshot any more."""
    need_no_copy(o, use_snapshot_alone(o))


def remove_online(o: Owner) -> None:
    o.insist("crm cluster remove beta --force")
    o.machines.off("beta")


@case("own", only="directory")
def joins_a_second_time(o: Owner) -> None:
    """That disk has no metadata. It does not become a copy when its node returns once more."""
    data = use_snapshot_alone(o, LEAVE_OUT)
    remove_online(o)
    join_again(o, "beta")
    need_no_copy(o, data)


@case("own", only="directory")
def joins_with_an_expired_snapshot(o: Owner) -> None:
    """It has gone on with a copy that waited for its removal, and has removed the metadata."""
    schedule(o, 9)
    o.must("crm volume set r0 snapshot-every=1h")
    o.insist("crm volume move r0 beta gamma")
    o.rest()
    path = min(rotating(o, "beta"))
    unmount(o)
    o.must("crm volume set r0 snapshot-every=10s snapshot-keep=1")
    until("the rotation", lambda: not rotating(o, "beta"))
    o.must("crm volume set r0 snapshot-every=")
    remove_online(o)
    o.machines.on("beta")
    o.must("mv -T /data/late /data/main && sync -f /data", "beta")
    o.machines.off("beta")
    need(o.holders(write_alone(o, path, LEAVE_OUT)), "the only disk with those writes is removed")


@case("own", only="directory")
def joins_before_a_file(o: Owner) -> None:
    """It has gone on with a deleted volume. A file brings that back, and overwrites nothing."""
    old = o.filled("r0")
    path, file = o.replicas("r0")["beta"], o.export()
    o.lose("beta")
    o.insist("crm configure delete r0")
    o.insist("crm cluster remove beta --force")
    data = write_alone(o, path)
    o.must("crm apply -", text=file)
    need_data(o.read("r0"), old, "r0")
    o.need_copies("r0", old)
    need(o.holders(data), "the only disk with those writes is overwritten")


@case("own", only="directory")
def joins_after_its_takeover(o: Owner) -> None:
    """A removed node was forced to go on with its old log. What it has written stays."""
    o.filled("r0")
    o.rest()
    o.lose("beta")
    remove(o, "beta")
    o.machines.on("beta")
    o.machines.cable("beta", False)
    o.cluster.start_daemons("beta")
    o.insist("crm node fence alpha --confirm && crm node fence gamma --confirm", "beta")
    o.insist("crm cluster force --accept-divergence", "beta")
    o.insist("crm volume promote r0 --force", "beta")
    data = o.fill("r0", "beta")
    o.machines.cable("beta", True)
    o.machines.off("beta")
    join_again(o, "beta")
    need(o.holders(data), "the only disk with those writes is removed")


def on_plain_disks(o: Owner) -> str:
    o.must("crm volume create r0 16M --replica alpha:/data/one --replica beta:/data/one --wait")
    data = o.fill("r0")
    o.need_copies("r0", data)
    return data


def without_room(o: Owner) -> None:
    """The plain disks have just the size of the volume, so its metadata goes into files."""
    for node in ("alpha", "beta"):
        o.must(f"truncate -s {FULL}M /data/one", node)


def write_on_both_sides(o: Owner) -> tuple[str, str]:
    """Beta is removed, and writes more often than alpha, to a plain disk. Returns their data."""
    on_plain_disks(o)
    o.lose("beta")
    remove(o, "beta")
    ours = o.fill("r0")
    recover_alone(o, "/data/one")
    for _ in range(6):
        theirs = o.fill("r0", "beta")
        o.must("sleep 1", "beta")
    o.machines.off("beta")
    join_without_pool(o, "beta")
    return ours, theirs


def need_a_decision(o: Owner, ours: str, theirs: str, why: str = "may have writes") -> None:
    o.rest()
    is_told = within(20, lambda: why in o.do("crm volume status r0").text)
    need_data(o.digest("alpha", "/data/one"), ours, "the disk of alpha")
    need_data(o.digest("beta", "/data/one"), theirs, "the disk of beta")
    need(is_told, "the status names no reason")
    o.insist("crm volume replace r0 beta --force")
    o.need_copies("r0", ours)


@case("own", only="directory")
def adds_a_disk_that_went_on(o: Owner) -> None:
    """A disk with the writes of another cluster is added. It overwrites nothing, and stays."""
    sides = write_on_both_sides(o)
    o.do("crm volume add-replica r0 beta:/data/one")
    need_a_decision(o, *sides)


@case("own", only="directory")
def swaps_in_a_disk_that_went_on(o: Owner) -> None:
    """The same for a disk that takes the place of another one."""
    ours, theirs = write_on_both_sides(o)
    o.insist("crm volume add-replica r0 beta:/data/two --wait")
    o.need_copies("r0", ours)
    o.do("crm volume replace r0 beta --with beta:/data/one")
    need_a_decision(o, ours, theirs)


@case("own", only="directory")
def merge_beside_a_refused_disk(o: Owner) -> None:
    """A disk of another cluster was added to an idle volume. After a merge it is still refused."""
    ours = on_plain_disks(o)
    o.lose("beta")
    remove(o, "beta")
    recover_alone(o, "/data/one")
    theirs = o.fill("r0", "beta")
    o.machines.off("beta")
    join_without_pool(o, "beta")
    o.do("crm volume add-replica r0 beta:/data/one")
    diverge(o)
    meet(o)
    merge(o)
    need_a_decision(o, ours, theirs)


@case("own", only="directory")
def undo_after_a_merge(o: Owner) -> None:
    """A merge is no new join. It deletes a volume on the other node's plain disk, as undo needs."""
    o.must("crm volume create r0 16M --replica beta:/data/one --wait")
    data = o.fill("r0", "beta")
    o.rest()
    diverge(o)
    o.insist("crm configure delete r0")
    deletion = o.status()["state"]["version"]
    meet(o)
    merge(o, "--take ours:r0")
    until("the removal", lambda: "removed the volume" in o.cluster.log_of("beta", "daemon"))
    o.insist(f"crm undo {deletion}")
    o.need_copies("r0", data, 1)


def as_pair(o: Owner) -> None:
    o.must("crm cluster remove gamma")
    o.machines.off("gamma")
    o.insist("crm node attribute alpha set pair 1")


@case("own", only="directory")
def confirms_too_early(o: Owner) -> None:
    """A confirmation is typed before the node notices that its peer is off. It gets an answer."""
    as_pair(o)
    o.machines.off("beta")
    first = o.do("timeout 30 crm node fence beta --confirm")
    need(first.code in (0, 1), "the command hangs")
    o.insist("crm node fence beta --confirm")
    o.insist("crm node attribute alpha set alone 1")


def write_after_two_takeovers(o: Owner, is_raw: bool = False) -> tuple[str, str]:
    """Each node of a pair is told that the other one is off, drops its replica, and writes."""
    def write(node: str) -> str:
        return o.using("r0", scribble_line("r0"), node) if is_raw else o.fill("r0", node)

    as_pair(o)
    o.machines.cable("beta", False)
    until("no quorum", lambda: not any(o.cluster.status(n)["quorate"] for n in ("alpha", "beta")))
    for node, other in (("alpha", "beta"), ("beta", "alpha")):
        o.insist(f"crm node fence {other} --confirm", node)
        o.insist(f"crm volume remove-replica r0 {other}", node)
    o.insist("crm cluster remove beta --force")
    ours = write("alpha")
    write("beta")
    theirs = write("beta")
    o.machines.cable("beta", True)
    o.machines.off("beta")
    return ours, theirs


@case("own", only="directory")
def adds_a_disk_after_two_takeovers(o: Owner) -> None:
    """The disk of the other side is added. It overwrites nothing, and stays."""
    on_plain_disks(o)
    sides = write_after_two_takeovers(o)
    join_without_pool(o, "beta")
    o.do("crm volume add-replica r0 beta:/data/one")
    need_a_decision(o, *sides)


@case("own", only="directory")
def joins_after_two_takeovers(o: Owner) -> None:
    """That disk is in a pool, which keeps it."""
    o.filled("r0")
    _, theirs = write_after_two_takeovers(o)
    join_again(o, "beta")
    need(o.holders(theirs), "the only disk with those writes is removed")


@case("own", only="directory")
def adds_a_replica_that_runs(o: Owner) -> None:
    """The node has kept the files of its data plane, which starts the replica by itself."""
    on_plain_disks(o)
    sides = write_after_two_takeovers(o)
    join_with_data_plane(o, "beta")
    o.do("timeout 10 crm volume add-replica r0 beta:/data/one")
    o.cluster.start_daemons("beta")
    until("beta is online", lambda: st.online(o.status(), "beta"))
    # The reason depends on whether beta learns of its removal first.
    need_a_decision(o, *sides, why=REFUSED)


@case("own", only="directory")
def adds_a_running_replica_with_files(o: Owner) -> None:
    """The same for a replica with its metadata in files, which name no owner."""
    without_room(o)
    adds_a_replica_that_runs(o)


def come_online(o: Owner) -> None:
    """Beta joins with the files of its data plane, which then forgets its volumes."""
    join_with_data_plane(o, "beta")
    o.cluster.start_daemons("beta")
    until("the removal", lambda: "removed the volume" in o.cluster.log_of("beta", "daemon"))
    until("beta is online", lambda: st.online(o.status(), "beta"))


@case("own", only="directory")
def adds_raw_writes_after_joining(o: Owner) -> None:
    """The node is online before its disk is added. No file system shows that it has data."""
    on_plain_disks(o)
    sides = write_after_two_takeovers(o, is_raw=True)
    come_online(o)
    o.do("timeout 10 crm volume add-replica r0 beta:/data/one")
    need_a_decision(o, *sides)


@case("own", only="directory")
def adds_raw_writes_with_files(o: Owner) -> None:
    """The same with metadata in files. The refused replica is removed, and added once more."""
    without_room(o)
    on_plain_disks(o)
    sides = write_after_two_takeovers(o, is_raw=True)
    join_with_data_plane(o, "beta")
    o.do("timeout 10 crm volume add-replica r0 beta:/data/one")
    o.cluster.start_daemons("beta")
    until("the refusal", lambda: REFUSED in o.do("crm volume status r0").text)
    o.insist("crm volume remove-replica r0 beta")
    o.rest()
    o.do("timeout 10 crm volume add-replica r0 beta:/data/one")
    need_a_decision(o, *sides, why=REFUSED)


@case("own", only="directory")
def joins_with_a_volume_of_its_own(o: Owner) -> None:
    """The node has made a volume in another cluster. It can be recovered in this one."""
    o.lose("beta")
    o.insist("crm cluster remove beta --force")
    o.machines.install("beta", ["var"])
    o.cluster.found("beta")
    o.cluster.configure_fencing("beta")
    o.insist("crm volume create r0 16M --replica beta:/data/one --wait", "beta")
    data = o.using("r0", scribble_line("r0"), "beta")
    o.machines.off("beta")
    come_online(o)
    o.insist("crm volume recover beta:/data/one --yes")
    need_data(o.read("r0", "beta"), data, "r0")


@case("own", only="directory")
def old_replica_runs_beside_a_dead_pool(o: Owner) -> None:
    """A pool cannot make the added disk. The old replica looks newer, and overwrites nothing."""
    ours = on_plain_disks(o)
    as_pair(o)
    o.machines.cable("beta", False)
    until("no quorum", lambda: not any(o.cluster.status(n)["quorate"] for n in ("alpha", "beta")))
    o.insist("crm node fence beta --confirm")
    remove(o, "beta")
    o.insist("crm node fence alpha --confirm", "beta")
    serve(o, "r0", "beta")
    until("the promotion", lambda: o.has_device("r0", "beta"))
    o.must(scribble_line("r0"), "beta")
    o.machines.off("beta")
    join_with_data_plane(o, "beta")
    o.cluster.start_daemon("beta", "daemon")
    until("beta is online", lambda: st.online(o.status(), "beta"))
    o.do("timeout 8 crm pool create main directory:/data/main --node beta")
    o.must("mv /data/main /data/late", "beta")
    o.do("timeout 5 crm volume add-replica r0 beta:@main")
    need("beta" in o.replicas("r0"), "the replica was not added")
    o.cluster.start_daemon("beta", "blockd")
    o.must("sleep 5")
    need_data(o.digest("alpha", "/data/one"), ours, "the disk of alpha")
    o.must("mv -T /data/late /data/main", "beta")
    o.need_copies("r0", ours)


@case("own", only="directory")
def added_disk_is_the_last(o: Owner) -> None:
    """An old disk is added to a stopped volume. After a takeover by its node, it still starts."""
    data = on_plain_disks(o)
    as_pair(o)
    serve(o, "r0")
    until("the promotion", lambda: o.has_device("r0", "alpha") or o.has_device("r0", "beta"))
    o.rest()
    o.need_copies("r0", data)
    o.machines.off("beta")
    until("no quorum", lambda: not o.status()["quorate"])
    o.insist("crm node fence beta --confirm")
    # A stopped replica does not stand in for that of a lost node, so the stop comes second.
    remove(o, "beta")
    o.must("crm resource stop r0-disks --wait")
    join_without_pool(o, "beta")
    o.must("crm volume add-replica r0 beta:/data/one")
    o.machines.off("alpha", "beta")
    o.cluster.boot("beta")
    o.home = "beta"
    o.insist("crm node fence alpha --confirm && crm cluster force", "beta")
    o.insist("crm node attribute beta set alone 1", "beta")
    need(o.do("crm volume replace r0 beta --force", "beta").code, "the last copy is given up")
    o.insist("crm resource start r0-disks", "beta")
    o.insist("crm volume promote r0 --force", "beta")
    until("the promotion", lambda: o.has_device("r0", "beta"))
    need_data(o.digest("beta", "/data/one"), data, "the disk of beta")


@case("own", only="directory")
def adds_its_old_disk(o: Owner) -> None:
    """A node dies right after a write, and is installed again. Its disk needs no --force."""
    on_plain_disks(o)
    data = o.fill("r0")
    o.lose("beta")
    remove(o, "beta")
    join_without_pool(o, "beta")
    o.must("crm volume add-replica r0 beta:/data/one")
    o.need_copies("r0", data)
