"""A file states wishes. It never exchanges data, and never lowers the number of good copies."""
import re
import time

from kit import exports
from kit import status as st
from kit.cluster import device
from kit.host import now, since, until, within

from .case import case
from .owner import MEGABYTES, PAIR, Owner, need, need_data


@case()
def old_export(o: Owner) -> None:
    """An export from before a rollback is applied a week later. The volume keeps its data."""
    o.filled("old")
    o.snapshot("old")
    saved = o.export()
    o.must("crm snapshot rollback old@s --yes")
    data = o.fill("old")
    for key in st.snapshots(o.status()):
        if key.startswith("old@before-rollback"):
            o.must(f"crm snapshot delete {key}")
    o.rest()
    o.apply(saved)
    o.day()
    need_data(o.read("old"), data, "the volume")
    o.need_copies("old", data)


@case()
def file_again(o: Owner) -> None:
    """A file loses a volume, and the right file is applied. The data is back, or it is refused."""
    without = o.export()
    right = exports.with_volume(without, "again", f"{MEGABYTES}MiB", PAIR)
    o.must("crm apply -", text=right)
    data = o.fill("again")
    o.must("crm apply -", text=without)
    o.rest()
    if o.apply(right).code == 0:
        need_data(o.read("again"), data, "the volume that has come back")
    need(o.holders(data), "no disk has the data")


@case("own")
def export_evacuate_apply(o: Owner) -> None:
    """An export from before an evacuation is applied. Old replicas go when new ones are good."""
    wished = ("alpha", "gamma")
    data = o.filled("r0", nodes=wished)
    saved = o.export()
    o.must("crm node evacuate gamma")
    o.day()
    before = o.replicas("r0")

    def arrived() -> bool:
        # A replica may go between the look at the status and the look at its disk.
        need(any(len(o.good("r0", data)) >= 2 for _ in range(2)),
             "on the way, the volume has fewer than two good copies")
        return set(o.replicas("r0")) == set(wished)

    # The copy has to last long enough to be seen.
    if o.apply(saved.replace("cluster:\n", "cluster:\n  resync-rate: 2MiB\n", 1)).code:
        need(o.replicas("r0") == before, "the file is refused, and has changed the replicas")
    else:
        need(within(90, arrived), "the replicas do not come to the nodes of the file")
    o.day()
    o.need_copies("r0", data)


@case("own")
def resize_node_down(o: Owner) -> None:
    """A volume grows while one of its nodes is off, or the refusal says that the node is away."""
    data = o.filled("r0")
    o.insist("crm volume promote r0")
    o.lose("beta")
    code, said = o.do("crm volume resize r0 32M")
    if code:
        need(any(words in said for words in ("offline", "not online", "is away")),
             f"the refusal does not say that beta is off: {said[-200:]}")
    else:
        size = int(o.must(f"blockdev --getsize64 {device('r0')}"))
        need(size == 32 << 20, f"the command exited 0, and the device has {size} bytes")
    o.regain("beta")
    o.need_copies("r0", data)


@case("own", only="directory")
def many_volumes(o: Owner) -> None:
    """One commit makes 200 volumes. The daemon answers all the time."""
    lines = (f"volume m{n} size=16MiB replica=alpha:@main replica=beta:@main\n" for n in range(200))
    o.must("crm configure", text="".join(lines) + "commit\n")
    longest = 0.0

    def made() -> bool:
        nonlocal longest
        begun = now()
        o.machines.ask("alpha", "crm status", 60)
        longest = max(longest, since(begun))
        time.sleep(0.3)
        return longest >= 2 or len(o.cluster.pool_files("alpha")) >= 200

    until("the disks", made, 200)
    need(longest < 2, f"`crm status` took {longest:.0f} s")


@case("own")
def export_on_used_plain_disk(o: Owner) -> None:
    """A replica has left the pools. In a new cluster, its export starts no unequal copies."""
    o.must("head -c 16M /dev/urandom >/data/plain && truncate -s 32M /data/plain && sync -f /data",
           "beta")
    volume = """volumes:
  r0:
    size: 16MiB
    day0: 06ED03E04A7555AD
    assume-clean: true
    replicas:
      alpha: /data/main/crm-r0-694195f60cea
      beta: /data/plain
"""
    need("holds data" in o.apply(o.export() + volume).text, "the plain disk is overwritten")
    said = o.do("crm apply - --stopped --force", text=o.export() + volume).text
    need("without a signature" in said, f"the force of the file takes the disk: {said}")
    o.must("crm volume replace r0 beta --force")
    until("both are in sync", lambda: len(st.in_sync(o.status(), "r0")) == 2)
    o.need_copies("r0", o.read("r0"))


@case()
def file_swaps_devices(o: Owner) -> None:
    """A file exchanges the paths of two devices in use. No path leads to the other volume."""
    names = ("left", "right")
    for name in names:
        o.create(name, f"--device /dev/{name}")
        o.insist(f"crm volume promote {name}")
    parts = o.export().split("/dev/left")
    text = "/dev/right".join(part.replace("/dev/right", "/dev/left") for part in parts)
    need("cannot change" in o.apply(text).text, "devices in use get each other's path")
    for name in names:
        o.insist(f"crm volume demote {name}")
    o.must("crm apply -", text=text)
    o.must("crm undo")
    need(st.volumes(o.status())["left"]["device"] == "/dev/left", "`undo` leaves the paths swapped")


@case()
def file_keeps_fewer_snapshots(o: Owner) -> None:
    """An old file has a smaller `snapshot-keep`. Only a person who means it deletes snapshots."""
    def count() -> int:
        return sum(one["volume"] == "hourly" and one["complete"]
                   for one in st.snapshots(o.status()).values())

    o.filled("hourly", "--option snapshot-every=10s --option snapshot-keep=1")
    text = o.export()
    o.must("crm cib new old && crm cib use && crm volume set hourly snapshot-keep=9")
    until("two snapshots", lambda: count() > 1)
    need("would delete" in o.apply(text).text, "a file deletes snapshots without a word")
    need("would delete" in o.do("crm cib commit old").text, "--force is advised without a warning")
    o.create("trifle")
    o.must("crm configure show hourly | sed s/keep=9/keep=1/ >/lab/hourly")
    said = o.do("crm configure", text="load update /lab/hourly\ndelete --force trifle\ncommit\n")
    need("would delete" in said.text, "the --force for one volume holds for another")
    o.must("crm configure show | sed s/keep=9/keep=1/ >/lab/all")
    for lines in ("erase --force\nload update /lab/all\ncommit\n",
                  "load update /lab/hourly\ndelete trifle\ncommit --force\n"):
        need("would delete" in o.do("crm configure", text=lines).text, f"this passes: {lines}")
    o.must("crm volume set hourly snapshot-keep=1")
    until("their deletion", lambda: count() == 1)
    o.must("crm volume set hourly snapshot-every=")


@case("own")
def undo_of_a_file_that_moves(o: Owner) -> None:
    """An old file deletes a resource and moves a replica. `undo` brings the resource back."""
    data = o.filled("r0")
    text = o.export()
    o.must("crm volume move r0 beta gamma && crm configure primitive later Dummy")
    o.must("crm apply - --force --wait", text=text)
    o.must("crm undo")
    need("later" in o.export(), "`undo` has not taken the file back")
    o.need_copies("r0", data)


@case("own")
def undo_of_a_file_that_moves_and_deletes(o: Owner) -> None:
    """The file also deletes a volume in use, in a later version. `undo` brings that back too."""
    o.filled("r0")
    text = o.export()
    o.must("crm volume move r0 beta gamma")
    data = o.filled("r1")
    o.manage("r1")
    o.must("crm apply - --force --wait", text=text)
    o.rest()
    o.must("crm undo")
    need(o.do("crm volume status r1").code == 0, "the resource is back without its volume")
    o.need_copies("r1", data)


@case("own")
def path_that_may_be_open(o: Owner) -> None:
    """A path is not free while a deleted volume is mounted from it, or while a node is away."""
    o.create("r0", "--device /dev/taken")
    o.create("r1")
    o.insist("crm volume promote r0")
    o.must("mkfs.ext4 -q /dev/taken && mount /dev/taken /mnt && crm -F configure delete r0")
    text = o.export().replace(device("r1"), "/dev/taken")
    need("still in use" in o.apply(text).text, "a volume gets the path of a mounted one")
    o.must("umount /mnt")
    o.lose("beta")
    need("beta is away" in o.apply(text).text, "a path changes, and beta may still use it")


@case("own")
def file_from_before_a_move(o: Owner) -> None:
    """A volume moves, and is deleted. Its old file does not put a blank one in its place."""
    data = o.filled("r0", nodes=("alpha",))
    o.must("crm configure", text="""
        primitive r0-disk ocf:crm:volume params volume=r0
        ms r0-disks r0-disk meta master-max=1 clone-max=1
        commit
        """)
    o.rest()
    file = o.export()
    o.insist("crm volume move r0 alpha beta")
    o.rest()
    o.must("crm delete r0-disks --force")
    o.rest()
    said = o.apply(file)
    need(said.code and "kept on beta" in said.text, f"the file is not refused: {said.text}")
    need(o.holders(data, "beta"), "the data is gone")


def need_order(o: Owner, file: str, data: str) -> None:
    """A file with gamma in the place of beta is refused. In two steps it holds."""
    before = o.replicas("r0")
    said = o.apply(file)
    need(said.code and o.replicas("r0") == before, f"beta goes too early: {said.text}")
    far = "--far" if re.search(r"far:\W*gamma", file) else ""
    o.insist(f"crm volume add-replica r0 gamma:@main {far} --wait")
    until("the copy", lambda: o.digest("gamma", o.replicas("r0")["gamma"]) == data)
    until("the file", lambda: o.apply(file).code == 0)
    need(set(o.replicas("r0")) == {"alpha", "gamma"}, "the file does not hold")


def with_far_beta(o: Owner) -> tuple[str, str]:
    """Returns the data of r0, and a file that has gamma in the place of beta, and beta as far."""
    data = o.filled("r0")
    o.insist("crm volume far r0 beta")
    o.rest()
    return data, exports.with_replica(o.export(), "r0", "beta", "gamma", "main")


@case("own")
def file_exchanges_a_far_replica(o: Owner) -> None:
    """A file has another node as the far one."""
    data, file = with_far_beta(o)
    need_order(o, re.sub(r"(far:\W*)beta", r"\1gamma", file), data)


@case("own")
def file_has_a_near_replica_for_a_far_one(o: Owner) -> None:
    """A file has an ordinary replica on another node instead."""
    data, file = with_far_beta(o)
    need_order(o, re.sub(r" *far:\W*beta.*\n", "", file), data)


@case("own")
def file_has_another_disk_for_a_far_replica(o: Owner) -> None:
    """A blank disk in another pool does not take the place of one with data."""
    with_far_beta(o)
    said = o.apply(exports.with_replica(o.export(), "r0", "beta", "beta", "fast"))
    need(said.code and "replace r0 beta --with beta:@fast" in said.text, f"it holds: {said.text}")


@case("own")
def trial_of_a_file_with_volumes_in_another_order(o: Owner) -> None:
    """An export sorts the volumes. That is no change of them, so `--confirm` takes it."""
    data = o.filled("second")
    o.create("first")
    saved = o.export()
    o.must("echo primitive extra Dummy > /tmp/extra.crm && cat > /tmp/all.yaml", text=saved)
    said = o.do("crm apply /tmp/all.yaml /tmp/extra.crm --confirm 1h --wait")
    need(not said.code, f"the trial is refused: {said.text}")
    o.must("crm undo --force --wait")
    o.need_copies("second", data)
    said = o.do("crm apply - --confirm 1h", text=exports.with_volume(saved, "third", "16MiB", PAIR))
    need(said.code and "cannot be taken back" in said.text, f"a volume is on trial: {said.text}")
