"""A volume on disks outside the pools is deleted, and comes back. beta is its first replica."""
import re

from kit import exports
from kit import status as st
from kit.cluster import device
from kit.host import until

from .case import case
from .owner import PAIR, Owner, need, need_data, scribble_line
from .swaps import FULL, boot_swapped

UNDO = "crm delete r0-disks --force && crm undo --wait"
FROM_BEFORE = "from before the volume was deleted"


def create(o: Owner, megabytes: int, more: str) -> None:
    for node in PAIR:
        o.must(f"truncate -s {megabytes}M /data/sdb /data/sdc", node)
    o.must("crm volume create r0 16M --replica beta:/data/sdb --replica alpha:/data/sdb --wait"
           f" {more}")


def filled(o: Owner, megabytes: int = 32, more: str = "") -> str:
    create(o, megabytes, more)
    data = o.fill("r0", "beta")
    o.need_copies("r0", data)
    return data


def raw(o: Owner, more: str = "") -> str:
    """The data has no signature, so the data plane would overwrite it without a question."""
    create(o, 32, more)
    data = o.using("r0", scribble_line("r0"), "beta")
    o.need_copies("r0", data)
    return data


def stopped(o: Owner, megabytes: int = 32) -> str:
    data = filled(o, megabytes)
    o.manage("r0")
    o.must("crm resource stop r0-disks --wait")
    return data


def need_start(o: Owner, data: str) -> None:
    o.must("crm resource start r0-disks --wait")
    o.need_copies("r0", data)


@case("own")
def undo_after_new_disk(o: Owner) -> None:
    """A disk that was exchanged while the volume was stopped does not become the source. Nor does
    it when the volume is deleted again before its start."""
    data = stopped(o)
    o.must("mv /data/sdc /data/sdb", "beta")
    for _ in range(2):
        o.must(UNDO)
        o.rest()
    need_start(o, data)


@case("own")
def undo_after_replace(o: Owner) -> None:
    """Nor does one that `replace` has named."""
    data = stopped(o)
    o.must(f"crm volume replace r0 beta --with beta:/data/sdc && {UNDO}")
    need_start(o, data)


def source_dies(o: Owner, megabytes: int) -> None:
    data = stopped(o, megabytes)
    o.must(UNDO)
    o.rest()
    o.lose("beta")
    boot_swapped(o, "mv sdc sdb")
    o.must("crm resource start r0-disks")
    until("both replicas have started", lambda: "DUnknown" not in o.do("crm volume status").text
          and "Diskless" not in o.do("crm volume status").text)
    o.rest()
    need_data(o.digest("alpha", "/data/sdb"), data, "the last good disk")
    until("no replica counts as good", lambda: not st.in_sync(o.status(), "r0"))
    o.must("crm volume promote r0 --force")
    o.need_copies("r0", data)


@case("own")
def source_dies_after_undo(o: Owner) -> None:
    """The disk that is to be the source is lost before the first start. Its successor is not."""
    source_dies(o, 32)


@case("own")
def full_source_dies_after_undo(o: Owner) -> None:
    """The same with disks that have no label."""
    source_dies(o, FULL)


def spare_for_source(o: Owner, line: str, spare: str) -> None:
    """A spare is forced in for the source before the first start. The refusal shows the way."""
    data = stopped(o)
    o.must(UNDO)
    o.rest()
    o.must(spare, "beta")
    need("--force` on alpha, which has all" in o.do(line).text, "the spare becomes the source")
    o.must("crm resource start r0-disks")
    o.rest()
    need(o.do(line).code, "the spare becomes the source after the start")
    o.insist("crm volume promote r0 --force")
    o.insist(line)
    o.must("crm resource cleanup")
    o.need_copies("r0", data)


@case("own")
def used_spare_after_undo(o: Owner) -> None:
    """Nor is a successor that needs `--force`."""
    spare_for_source(o, "crm volume replace r0 beta --force",
                     "mkfs.ext4 -qF /data/sdc && mv /data/sdc /data/sdb")


def lose_renamed_source(o: Owner, spare: str) -> str:
    """The volume comes back under another name. Before its start, the source gets a spare."""
    data = raw(o)
    o.must("crm volume delete r0")
    o.rest()
    o.must("crm configure", text="""
        volume r1 size=16MiB replica=beta:/data/sdb replica=alpha:/data/sdb
        primitive r1-disk ocf:crm:volume params volume=r1
        ms r1-disks r1-disk meta master-max=1 clone-max=2 target-role=Stopped
        commit
        """)
    o.rest()
    o.must(spare, "beta")
    o.must("crm resource start r1-disks")
    o.rest()
    return data


@case("own")
def used_spare_after_rename(o: Owner) -> None:
    """Nor does it become the source of a volume that has another name now."""
    data = lose_renamed_source(o, "mkfs.ext4 -qF /data/sdc && mv /data/sdc /data/sdb")
    line = "crm volume replace r1 beta --force"
    need("--force` on alpha, which has all" in o.do(line).text, "the spare becomes the source")
    o.insist("crm volume promote r1 --force")
    o.insist(line)
    o.must("crm resource cleanup")
    o.need_copies("r1", data)


def blank_is_not_promoted(o: Owner, data: str) -> None:
    line = "crm volume promote r1 --force"
    need("run this command on alpha" in o.do(line, "beta").text, "the spare is promoted")
    o.insist(line)
    o.need_copies("r1", data)


@case("own")
def blank_spare_after_rename(o: Owner) -> None:
    """A blank one is not promoted, even by force."""
    blank_is_not_promoted(o, lose_renamed_source(o, "mv /data/sdc /data/sdb"))


@case("own")
def small_spare_after_rename(o: Owner) -> None:
    """Nor one that has no room for metadata."""
    blank_is_not_promoted(o, lose_renamed_source(o, "rm /data/sdb && truncate -s 16M /data/sdb"))


@case("own")
def other_path_after_undo(o: Owner) -> None:
    """Nor one that has another path."""
    spare_for_source(o, "crm volume replace r0 beta --with beta:/data/sdc --force",
                     "rm /data/sdb && mkdir /data/sdb")


@case("own")
def file_from_before_resize(o: Owner) -> None:
    """A file with a smaller size does not make a new volume of the disks, from the older one."""
    filled(o, 64, "--option auto-promote=true")
    export = o.export()
    o.must("crm volume resize r0 32M")
    o.lose("beta")
    data = o.using("r0", scribble_line("r0"))
    o.must("crm volume delete r0")
    o.regain("beta")
    o.rest()
    by_hand = re.sub(r" *day0: .*\n", "", export)
    for text in (export, by_hand):
        need("cannot shrink" in o.do("crm apply -", text=text).text, "the volume shrinks")
    o.must("crm apply -", text=by_hand.replace("size: 16MiB", "size: 32MiB"))
    o.need_copies("r0", data)


@case("own")
def blank_primary_after_deletion(o: Owner) -> None:
    """The log knows only the primary's disk as complete, and that is blank now. The refusal shows
    the way to the data on the other one."""
    data = raw(o)
    text = o.export()
    o.insist("crm volume promote r0", "beta")
    o.rest()
    o.must("crm apply - --force", text=exports.without_volume(text, "r0"))
    o.rest()
    o.must("mv /data/sdc /data/sdb", "beta")
    need("list only that replica" in o.do("crm apply -", text=text).text, "beta is the source")
    o.must("crm apply - --force", text=re.sub(r" *beta: /data/sdb\n", "", text))
    o.insist("crm volume add-replica r0 beta:/data/sdb")
    o.need_copies("r0", data)


@case("own")
def rename_beside_blank_disk(o: Owner) -> None:
    """No file renames a volume in one step. Its first disk was exchanged while it was stopped."""
    data = raw(o)
    o.manage("r0")
    o.must("crm resource stop r0-disks --wait")
    o.must("mv /data/sdc /data/sdb", "beta")
    reply = o.do("crm apply - --force", text=re.sub(r"r0(?!-)", "r1", o.export()))
    need("first delete r0" in reply.text, f"the answer is: {reply.text}")
    need_start(o, data)


@case("own")
def rename_and_back(o: Owner) -> None:
    """A volume gets another name in two steps. The old file does not bring back its older disk."""
    data = raw(o, "--option auto-promote=true")
    text = re.sub(r" *day0: .*\n", "", o.export())
    o.must("crm volume delete r0")
    o.rest()
    o.must("crm apply -", text=text.replace("r0", "r1"))
    o.need_copies("r1", data)
    o.lose("beta")
    data = o.using("r1", scribble_line("r1"))
    need("first delete r1" in o.do("crm apply -", text=text).text, "r1 is renamed in one step")
    o.must("crm volume delete r1")
    o.rest()
    need("list alpha first" in o.do("crm apply -", text=text).text, "beta is the source")
    o.regain("beta")
    o.rest()
    need("list alpha first" in o.do("crm apply -", text=text).text, "beta is the source")
    need_data(o.digest("alpha", "/data/sdb"), data, "the newest disk")


@case("own")
def rename_single_replica(o: Owner) -> None:
    """With one replica, nothing is overwritten. The new volume starts when the disk is free."""
    o.must("crm volume create r0 16M --replica alpha:/data/sdb --wait")
    data = o.using("r0", scribble_line("r0"))
    o.must("crm apply -", text=o.export().replace("r0", "r1"))
    o.need_copies("r1", data, 1)


@case("own")
def undo_with_unplugged_disk(o: Owner) -> None:
    """An older disk is missing at the deletion, and so is the only one that keeps its metadata."""
    filled(o, more="--option auto-promote=true")
    o.lose("beta")
    data = o.fill("r0")
    boot_swapped(o, "mv sdb unplugged")
    o.must("crm volume delete r0")
    o.must("mv /data/unplugged /data/sdb", "beta")
    # Nothing shows whether it was written to meanwhile.
    need(FROM_BEFORE in o.do("crm undo --wait").text, "that disk is overwritten without a person")
    o.must("crm volume replace r0 beta --force")
    o.need_copies("r0", data)


def back_without_disk(o: Owner) -> str:
    """beta's older disk is missing when the volume goes and comes back. It is `/data/sdb` now."""
    o.must("truncate -s 32M /data/sdb && mkdir /data/slot && ln /data/sdb /data/slot/sdb", "beta")
    o.must("crm volume create r0 16M --replica alpha:/data/r0 --replica beta:/data/slot/sdb"
           " --option auto-promote=true --wait")
    o.need_copies("r0", o.fill("r0"))
    o.lose("beta")
    data = o.fill("r0")
    boot_swapped(o, "rm -r slot")
    o.must("crm volume delete r0")
    o.do("crm undo")
    return data


def need_service(o: Owner, line: str, data: str) -> None:
    """A command gives beta that disk, which is then used only when told."""
    until("the refusal", lambda: FROM_BEFORE in o.do(f"crm volume {line}").text)
    o.must("crm volume replace r0 beta --force")
    o.need_copies("r0", data)
    need_data(o.read("r0"), data, "the volume")


@case("own")
def disk_returns_after_undo(o: Owner) -> None:
    """The same if that disk is still missing at the undo."""
    data = back_without_disk(o)
    need_service(o, "replace r0 beta --with beta:/data/sdb", data)


@case("own")
def disk_added_after_undo(o: Owner) -> None:
    """The same if its replica is removed, and added again."""
    data = back_without_disk(o)
    o.insist("crm volume remove-replica r0 beta")
    o.rest()
    need_service(o, "add-replica r0 beta:/data/sdb", data)


@case("own")
def old_file_beside_removed_replica(o: Owner) -> None:
    """The same if a file names a replica that was removed while its node was away."""
    filled(o)
    text = o.export()
    o.lose("beta")
    o.must("crm volume remove-replica r0 beta")
    data = o.fill("r0")
    o.must("crm volume delete r0")
    o.rest()
    o.must("crm apply -", text=text)
    o.regain("beta")
    o.rest()
    need_data(o.read("r0"), data, "the volume")
    until("beta releases its disk", lambda: "signature of ext4" in str(o.status()))
    o.must("crm volume replace r0 beta --force")
    o.need_copies("r0", data)


@case("own")
def old_file_adds_a_used_disk(o: Owner) -> None:
    """The disk of such a replica is not taken if it belongs to another volume."""
    filled(o)
    o.must("cp /data/sdb /data/sdc", "beta")
    o.must("crm volume delete r0")
    o.rest()
    o.must("crm volume create r0 16M --replica alpha:/data/sdc --wait")
    data = o.fill("r0")
    o.must("crm volume delete r0")
    o.rest()
    before = o.digest("beta", "/data/sdc")
    day0 = o.status()["state"]["retired"][-1]["volume"]["day0"]
    reply = o.do("crm configure", text=f"volume r0 size=16MiB day0={day0:016X}"
                 " replica=alpha:/data/sdc replica=beta:/data/sdc\ncommit\n")
    need("holds a replica" in reply.text, f"the answer is: {reply.text}")
    need_data(o.digest("beta", "/data/sdc"), before, "the disk of the other volume")
    need_data(o.digest("alpha", "/data/sdc"), data, "the disk of the deleted volume")


@case("own")
def pool_returns_after_undo(o: Owner) -> None:
    """The same for a pool that was not mounted."""
    o.filled("r0")
    o.manage("r0")
    o.lose("beta")
    o.must(f"{scribble_line('r0')} && mkfs.ext4 -qF {device('r0')} && sync {device('r0')}")
    data = o.digest("alpha", device("r0"))
    boot_swapped(o, "mv main late")
    o.must("crm delete r0-disks --force")
    o.do("crm undo")
    o.must("mv -T /data/late /data/main", "beta")
    until("beta has its disk", lambda: o.do("crm volume replace r0 beta").code == 0)
    o.must("crm resource cleanup && crm resource start r0-disks")
    o.need_copies("r0", data)


def source_is_lost_in_sync(o: Owner) -> str:
    """alpha dies for good while it copies after an undo. Returns the advice that beta gives."""
    o.manage("r0")
    o.must(f"crm configure property resync-rate=256KiB && {UNDO}")
    o.home = "beta"
    o.lose("alpha")
    refusal = o.do("crm volume promote r0 --force", "beta")
    need(refusal.code, "a replica without a complete copy is promoted")
    return refusal.text


@case("own")
def rescue_after_undo(o: Owner) -> None:
    """The refusal leads to the data on the other disk."""
    o.must("truncate -s 32M /data/sdb", "beta")
    o.must("crm volume create r0 16M --replica alpha:/data/r0 --replica beta:/data/sdb --wait")
    data = o.fill("r0")
    o.need_copies("r0", data)
    advice = source_is_lost_in_sync(o)
    need("copy its first 16MiB to a new volume" in advice, f"the advice is: {advice}")
    o.create("r1", nodes=("beta", "gamma"))
    o.using("r1", f"head -c 16M /data/sdb >{device('r1')} && sync {device('r1')}", "beta")
    need_data(o.read("r1", "beta"), data, "the new volume")


@case("own")
def rescue_after_undo_in_pool(o: Owner) -> None:
    """The same in a pool."""
    data = o.filled("r0")
    recover = f"crm pool recover beta:{o.replicas('r0')['beta']}"
    advice = source_is_lost_in_sync(o)
    need(recover in advice, f"the advice is: {advice}")
    o.must("crm volume remove-replica r0 beta", "beta")
    o.insist(recover, "beta")
    (snapshot,) = st.snapshots(o.status())
    o.must(f"crm snapshot clone {snapshot} r1", "beta")
    need_data(o.read("r1", "beta"), data, "the clone")
