"""A node is forced to go on alone. Its log then lacks what the others did with their disks."""
from kit import exports
from kit import status as st
from kit.cluster import device
from kit.host import until, within

from .case import case
from .owner import PAIR, Owner, digest_line, need, need_data, scribble_line

MERGE = "crm cluster merge --keep alpha --yes"


def force(o: Owner, node: str) -> None:
    o.insist("crm cluster force --accept-divergence", node)
    o.insist(f"crm node attribute {node} set alone 1", node)


def diverge(o: Owner) -> None:
    o.must("crm cluster remove gamma")
    o.machines.off("gamma")
    o.insist("crm node attribute alpha set pair 1")
    o.machines.cable("beta", False)
    until("no quorum", lambda: not any(o.cluster.status(node)["quorate"] for node in PAIR))
    for node in PAIR:
        force(o, node)


def meet(o: Owner) -> None:
    o.machines.cable("beta", True)
    until("the sides meet", lambda: "would" in o.do("crm cluster merge").text)


def merge(o: Owner, more: str = "") -> None:
    o.must(f"{MERGE} {more}")
    until("beta is back", lambda: st.online(o.status(), "beta"))
    o.rest()


def serve(o: Owner, name: str, node: str = "alpha") -> None:
    o.must("crm configure", node, text=f"""
        primitive {name}-disk ocf:crm:volume params volume={name}
        ms {name}-disks {name}-disk meta master-max=1 clone-max=2
        commit
        """)


def write(o: Owner, name: str, node: str) -> str:
    until(f"{name} on {node}", lambda: o.has_device(name, node))
    return o.must(f"{scribble_line(name)} && {digest_line(device(name))}", node).split()[-2]


def need_kept(o: Owner, *data: str) -> None:
    o.day()
    need(not within(6, lambda: not all(map(o.holders, data))), "data is on no disk")


@case("own", only="directory")
def merge_removed_replica(o: Owner) -> None:
    """This side has removed or given up a replica to which the other side has written."""
    for name in ("r0", "r1"):
        o.filled(name)
    serve(o, "r0")
    diverge(o)
    data = [write(o, "r0", node) for node in PAIR]
    o.must("crm volume remove-replica r0 beta")
    for node in PAIR:
        o.insist("crm volume promote r1 --force", node)
        data.append(o.fill("r1", node))
    meet(o)
    need("--take ours:r0" in o.do(MERGE).text, "nobody has chosen the data of r0")
    merge(o, "--take ours:r0")
    need_kept(o, *data)
    need_data(o.digest("beta", o.replicas("r1")["beta"]), data[3], "r1 on beta")
    o.insist("crm volume resolve r1 --discard beta", "beta")
    o.need_copies("r1", data[2])


@case("own", only="directory")
def merge_rollback(o: Owner) -> None:
    """Each side has rolled a volume back, while the other side has written to it."""
    for name in PAIR:
        o.filled(f"by-{name}")
        o.snapshot(f"by-{name}")
        serve(o, f"by-{name}")
    diverge(o)
    before = [write(o, f"by-{name}", node) for name in PAIR for node in PAIR]
    after = {}
    for node in PAIR:
        o.must(f"crm snapshot rollback by-{node}@s --yes", node)
        after[node] = write(o, f"by-{node}", node)
    meet(o)
    need("--take" in o.do(MERGE).text, "nobody has chosen the data")
    choice = "--take ours:by-alpha --take theirs:by-beta"
    need("in use" in o.do(f"{MERGE} {choice}").text, "the data changes under its user")
    until("beta is heard", lambda: o.status()["nodes"]["beta"]["alive"])
    o.must("crm resource stop by-beta-disks --wait")
    merge(o, choice)
    o.must("crm resource start by-beta-disks --wait")
    for node, data in after.items():
        o.need_copies(f"by-{node}", data)
    need("by-beta@before-rollback" in o.must("crm snapshot list"), "its snapshot is not listed")
    need_kept(o, *before)


@case("own", only="directory")
def merge_without_their_rollback(o: Owner) -> None:
    """The disk of a replica has become a snapshot on the other side. It stays one."""
    ours = o.filled("r0")
    o.snapshot("r0")
    diverge(o)
    o.insist("crm volume promote r0 --force", "beta")
    theirs = o.using("r0", scribble_line("r0"), "beta")
    o.insist("crm snapshot rollback r0@s --yes", "beta")
    meet(o)
    remove = "crm volume remove-replica r0 beta"
    need(remove in o.do(f"{MERGE} --take ours:r0").text, "the snapshot is a replica again")
    o.must(remove)
    merge(o, "--take ours:r0")
    o.insist("crm volume add-replica r0 beta:@main")
    o.need_copies("r0", ours)
    need_kept(o, theirs)


@case("own", only="directory")
def merge_newer_data(o: Owner) -> None:
    """Only the side that gives up has written, made a volume, and made snapshots."""
    old = o.filled("r0")
    former = o.replicas("r0")["beta"]
    o.must("crm volume replace r0 beta --with beta:@fast --wait")
    o.need_copies("r0", o.fill("r0"))
    serve(o, "r0")
    o.must("crm resource stop r0-disks --wait")
    diverge(o)
    o.must(f"crm pool recover beta:{former} && crm resource start r0-disks --wait", "beta")
    data = write(o, "r0", "beta")
    o.must("crm snapshot create r0 --name s && crm resource stop r0-disks --wait", "beta")
    o.create("new", nodes=("beta",))
    new = o.fill("new", "beta")
    meet(o)
    merge(o)
    need(o.do("crm volume replace r0 beta --with beta:@main").code, "the newest disk is replaced")
    o.must("crm resource start r0-disks --wait")
    o.need_copies("r0", data)
    need_data(o.backup("r0@s", "beta"), data, "the snapshot")
    need_data(o.read("new", "beta"), new, "the new volume")
    need_kept(o, old)


@case("own", only="directory")
def merge_used_disk(o: Owner) -> None:
    """Each side adds a replica on a plain disk, on which the other side leaves raw data."""
    for node in PAIR:
        o.must(f"crm volume create of-{node} 16M --replica {node}:/data/first --wait")
        o.fill(f"of-{node}", node)
    diverge(o)
    data = {}
    for node, other in zip(PAIR, reversed(PAIR), strict=True):
        o.must(f"crm volume add-replica of-{node} {other}:/data/second", node)
        o.must(f"crm volume create raw 16M --replica {node}:/data/second --wait", node)
        data[node] = o.using("raw", scribble_line("raw"), node)
        o.must("crm configure delete raw", node)
    meet(o)
    merge(o)
    need(not within(10, lambda: {node: o.digest(node, "/data/second") for node in PAIR} != data),
         "raw data is overwritten")


@case("own", only="directory")
def merge_then_undo(o: Owner) -> None:
    """The other side has written to a volume, and left it out. It does not come back older."""
    o.filled("r0")
    diverge(o)
    o.insist("crm volume promote r0 --force", "beta")
    data = o.fill("r0", "beta")
    volume = o.must("crm configure show r0 && crm configure delete r0 >/dev/null 2>&1", "beta")
    meet(o)
    merge(o, "--take theirs:r0")
    said = o.do("crm configure load update -", text=volume + "\n").text
    need_kept(o, data)
    need("split brain" in said, said)


@case("own", only="directory")
def merge_open_job(o: Owner) -> None:
    """The other side has finished a job that is still open here."""
    o.filled("r0")
    o.snapshot("r0")
    o.must("crm volume send r0@s --to /lab/s")
    o.do("head -c 6M /lab/s | crm volume receive r1 --pool main --node beta", "beta")
    cancel = f"crm job cancel {st.last_job(o.status())}"
    diverge(o)
    o.must("crm volume receive r1 --from /lab/s", "beta")
    data = o.fill("r1", "beta")
    meet(o)
    need(cancel in o.do(MERGE).text, "the job outlives the merge")
    o.must(cancel)
    merge(o, "--take theirs:r1")
    need_kept(o, data)
    need_data(o.read("r1", "beta"), data, "the volume")


def leave_gamma(o: Owner) -> None:
    """Forces gamma, which was off, to go on without the others."""
    o.machines.off(*PAIR)
    o.cluster.boot("gamma")
    o.home = "gamma"
    o.insist("crm node fence alpha --confirm && crm node fence beta --confirm", "gamma")
    force(o, "gamma")


def rejoin(o: Owner, node: str) -> None:
    """Installs a node again, and lets it join gamma with its old pool."""
    o.insist(f"crm cluster remove {node} --force", "gamma")
    o.machines.install(node, ["var"])
    until(f"{node} joins", lambda: o.cluster.join(node, "gamma"))
    o.cluster.start_daemons(node)
    until(f"{node} is online", lambda: st.online(o.status(), node))
    o.must(f"crm pool create main directory:/data/main --node {node}", "gamma")


@case("own", only="directory")
def force_old_deletion(o: Owner) -> None:
    """The node that goes on knows of a deletion, but not that it was undone."""
    o.filled("r0")
    o.manage("r0")
    o.must("crm delete r0-disks --force")
    o.rest()
    deletion = o.status()["state"]["version"]
    o.lose("gamma")
    o.must(f"crm undo {deletion} && crm resource start r0-disks --wait")
    data = write(o, "r0", "alpha")
    leave_gamma(o)
    o.insist("crm cluster remove beta --force", "gamma")
    rejoin(o, "alpha")
    until("its disk is found", lambda: st.disks(o.status(), "alpha") or not o.holders(data))
    need_kept(o, data)


@case("own", only="directory")
def force_move_delete_undo(o: Owner) -> None:
    """The old disk of a move has the newest data. Its service is deleted, and that is undone."""
    o.filled("r0", nodes=("alpha", "gamma"))
    serve(o, "r0")
    o.rest()
    o.lose("gamma")
    data = write(o, "r0", "alpha")
    leave_gamma(o)
    rejoin(o, "beta")
    until("the promotion", lambda: o.has_device("r0", "gamma"))
    o.insist("crm volume move r0 alpha beta", "gamma")
    o.must("crm delete r0-disks --force", "gamma")
    deletion = o.status()["state"]["version"]
    o.rest()
    o.must(f"crm undo {deletion}", "gamma")
    rejoin(o, "alpha")
    until("its disk is found", lambda: st.disks(o.status(), "alpha") or not o.holders(data))
    need_kept(o, data)


@case("own", only="directory")
def reclaim_right_after_force(o: Owner) -> None:
    """The node that goes on has the last disk of a volume, and knows only of its deletion."""
    data = o.filled("r0")
    o.manage("r0")
    file = exports.with_replica(o.export(), "r0", "beta", "gamma", "main")
    o.must("crm delete r0-disks --force")
    o.rest()
    o.lose("beta")
    o.must("crm apply -", text=file)
    until("r0 is back", lambda: o.has_device("r0", "alpha"))
    o.machines.off("alpha", "gamma")
    o.cluster.boot("beta")
    o.home = "beta"
    o.insist("crm node fence alpha --confirm && crm node fence gamma --confirm", "beta")
    o.insist("crm cluster force --accept-divergence && crm pool reclaim", "beta")
    need_kept(o, data)


@case("own", only="directory")
def merge_after_both_removed(o: Owner) -> None:
    """Each side has dropped the replica of the other, and written. One has added it again."""
    o.must("crm volume create r0 16M --replica alpha:/data/one --replica beta:/data/one --wait")
    o.need_copies("r0", o.fill("r0"))
    diverge(o)
    for node, other in (PAIR, PAIR[::-1]):
        o.insist(f"crm node fence {other} --confirm", node)
        o.insist(f"crm volume remove-replica r0 {other}", node)
    o.fill("r0")
    data = {node: o.fill("r0", node) for node in PAIR}
    o.do("timeout 5 crm volume add-replica r0 alpha:/data/one", "beta")
    meet(o)
    merge(o, "--take theirs:r0")
    is_told = within(20, lambda: "split brain" in o.do("crm status").text.lower())
    for node in PAIR:
        need_data(o.digest(node, "/data/one"), data[node], f"the disk of {node}")
    need(is_told, "the status shows no split brain")
    o.insist("crm volume resolve r0 --discard alpha")
    o.need_copies("r0", data["beta"])


@case("own")
def merge_makes_the_newest_replica_far(o: Owner) -> None:
    """Only the other side writes, and this one makes that replica far."""
    o.filled("r0", "--option auto-promote=true")
    # Once the sides meet, alpha copies from beta. When it has all, there is nothing to refuse.
    o.must("crm configure property resync-rate=256KiB")
    o.rest()
    diverge(o)
    data = o.fill("r0", "beta")
    o.must("crm volume far r0 beta")
    meet(o)
    said = o.do(MERGE)
    need(said.code and "--take theirs:r0" in said.text, f"the merge is not refused: {said.text}")
    merge(o, "--take theirs:r0")
    o.must("crm configure property resync-rate=100MiB")
    o.need_copies("r0", data)
