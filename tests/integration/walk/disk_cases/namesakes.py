"""A snapshot belongs to one volume, and not to each that has its name."""
import json
import re

from kit import status as st
from kit.cluster import device
from kit.host import until

from .case import case
from .owner import ZEROES, Owner, need, need_data, scribble_line

SCHEDULE = ("snapshot-every=10s", "snapshot-keep=1")


@case()
def retention_of_namesake(o: Owner) -> None:
    """The schedule of a new volume does not delete the snapshots of a deleted one of that name."""
    def scheduled() -> set[str]:
        return {key for key in st.snapshots(o.status()) if key.startswith("ret@")}

    data = o.filled("ret")
    o.must(f"crm volume set ret {' '.join(SCHEDULE)}")
    until("a snapshot", scheduled)
    o.insist("crm volume delete --yes ret")
    o.rest()
    old = scheduled()
    new: set[str] = set()
    o.create("ret", " ".join(f"--option {option}" for option in SCHEDULE))

    def has_rotated() -> bool:
        new.update(scheduled() - old)
        return bool(new - scheduled())

    until("the new volume rotates its snapshots", has_rotated)
    o.must("crm volume set ret snapshot-every=")
    o.rest()
    need(old <= scheduled() and o.holders(data), "the last snapshot of the deleted volume is gone")


@case()
def undo_beside_namesake(o: Owner) -> None:
    """`undo` cannot bring back a volume whose name is taken. Its advice saves the data."""
    data = o.filled("taken")
    disk = o.replicas("taken")["alpha"]
    o.manage("taken")
    o.must("crm delete taken-disks --force")
    o.rest()
    deletion = o.status()["state"]["version"]
    o.filled("taken")
    said = o.do(f"crm undo {deletion}")
    need(said.code and "crm pool recover" in said.text, said.text)
    key = o.must(f"crm pool recover alpha:{disk}").split("the snapshot ")[1].split(";")[0]
    o.day()
    need_data(o.backup(key, "alpha"), data, "the recovered disk")


@case()
def rollback_namesake(o: Owner) -> None:
    """A new volume has the name of a deleted one. It is not rolled back to that one's snapshot."""
    o.filled("name")
    o.snapshot("name")
    o.must("crm volume delete --yes name")
    data = o.filled("name")
    o.do("crm snapshot rollback name@s --yes")
    need_data(o.read("name"), data, "after a rollback to another volume's snapshot, the volume")


@case("own")
def clone_one_copy(o: Owner) -> None:
    """A snapshot has one copy. Its clone has two replicas as its volume, or the command says so."""
    o.filled("r0")
    o.insist("crm volume promote r0")
    o.lose("beta")
    o.must(scribble_line("r0"))
    data = o.digest("alpha", device("r0"))
    o.snapshot("r0")
    o.regain("beta")
    until("beta has caught up", lambda: "beta" in o.good("r0", data))
    said = o.must("crm snapshot clone r0@s trial")
    o.rest()
    told = len(o.replicas("trial")) == 1 and re.search("replica|only", said)
    o.need_copies("trial", data, 1 if told else 2)


@case("own")
def first_of_two_deleted(o: Owner) -> None:
    """Two deleted volumes had one name. `undo` and a file bring back the one that they name."""
    def come_and_go() -> None:
        o.filled("r0")
        o.manage("r0")
        o.must("crm delete r0-disks --force")

    data = o.filled("r0")
    o.manage("r0")
    file = o.export()
    o.must("crm delete r0-disks --force")
    deletion = json.loads(o.must("crm log -o json"))[0]["version"]
    come_and_go()
    o.must(f"crm undo {deletion} --wait")
    o.need_copies("r0", data)
    o.must("crm delete r0-disks --force")
    come_and_go()
    o.must("crm apply - --wait", text=file)
    o.need_copies("r0", data)


@case("own")
def export_names_a_snapshot(o: Owner) -> None:
    """A rollback has made the disks in an export a snapshot. The export makes the volume again."""
    o.filled("r0")
    o.snapshot("r0")
    data = o.fill("r0")
    file = o.export()
    o.must("crm snapshot rollback r0@s --yes && crm volume delete --yes r0")
    code, said = o.apply(file)
    need(code == 0, f"the export no longer applies: {said[-300:]}")
    o.rest()
    need_data(o.read("r0"), ZEROES, "the new volume")
    need(o.holders(data), "the data from before the rollback is gone")


@case("own")
def older_export_of_two_deleted(o: Owner) -> None:
    """An export from before a rollback brings back its own volume, and a vague file none."""
    data = o.filled("r0")
    o.snapshot("r0")
    o.manage("r0")
    file = o.export()
    o.must("crm snapshot rollback r0@s --yes")
    o.rest()
    o.must("crm delete r0-disks --force")
    o.create("r0")
    o.manage("r0")
    o.must("crm delete r0-disks --force")
    vague = re.sub(r"/data/main/crm-r0-\w+", '"@main"', file)
    code, said = o.apply(vague)
    need(code != 0 and "not clear which" in said, f"the file has got one of two: {said[-300:]}")
    o.must("crm apply - --wait", text=file)
    o.need_copies("r0", data)


@case("own")
def restore_beside_its_snapshot(o: Owner) -> None:
    """The deleted volume has left the snapshot of the backup. The advice leads to the data."""
    data = o.filled("r0")
    o.snapshot("r0")
    o.must("crm volume send r0@s --to /lab/stream")
    o.manage("r0")
    o.must("crm delete r0-disks --force --wipe")
    o.create("r0")
    receive = "crm volume receive r0 --from /lab/stream"
    o.must(re.findall("crm snapshot .*", o.do(receive).text)[-1])
    o.must(receive)
    need_data(o.read("r0"), data, "the restored volume")
