"""What the log has noted at the deletion of a volume no longer holds when it comes back."""
import re

from kit import exports
from kit import status as st
from kit.cluster import device
from kit.host import until, within

from .case import case
from .last_copies import new_pool_disks
from .owner import PAIR, ZEROES, Owner, need, need_data, scribble_line
from .strangers import reinstall
from .swaps import boot_swapped

WRITE = scribble_line("r0")
HIDE = "mv main hidden && mkdir main && touch main/.crm-pool"
ADD_FAR = "crm volume add-replica r0 gamma:/data/one --far --wait"


def leave_out(o: Owner, more: str = "") -> str:
    """Applies a file without the volume. Returns the export from before."""
    text = o.export()
    o.must(f"crm apply - {more}", text=exports.without_volume(text, "r0"))
    o.rest()
    return text


def by_hand(text: str) -> str:
    """Returns an export as a person would write it."""
    return re.sub(r" *day0: .*\n", "", text)


def need_refusal(o: Owner, text: str, words: str) -> None:
    said = o.apply(text)
    need(said.code and words in said.text, f"the file is not refused with `{words}`: {said.text}")


def on_plain_disks(o: Owner, more: str = "") -> None:
    for node in PAIR:
        o.must("truncate -s 32M /data/sdb", node)
    o.must(f"crm volume create r0 16M --replica alpha:/data/sdb --replica beta:/data/sdb {more}"
           " --wait")


@case("own")
def newest_kept_disk_is_lost(o: Owner) -> None:
    """The pool with the newest disk of a deleted volume dies. No blank disk is the source."""
    o.create("r0")
    data = o.using("r0", WRITE)
    o.insist("crm volume promote r0")
    text = leave_out(o, "--force")
    o.home = "gamma"
    new_pool_disks(o, "alpha")
    until("the loss is noticed", lambda: not st.disks(o.status(), "alpha"))
    need_refusal(o, exports.with_volume(o.export(), "r0", "16MiB", PAIR), "would be blank")
    need_refusal(o, text, "no longer has")
    o.must("crm apply - --force", text=text)
    o.need_copies("r0", data)


@case("own")
def back_while_mounted(o: Owner) -> None:
    """A file drops a mounted volume, and the right file follows before the unmount."""
    o.filled("r0", nodes=("alpha",))
    o.insist("crm volume promote r0")
    o.must(f"mkdir -p /mnt/r && mount {device('r0')} /mnt/r")
    text = leave_out(o, "--force")
    need_refusal(o, text, "mounted or open")
    other = o.do("crm volume create r0 16M --replica alpha:/data/plain")
    need(other.code and not o.replicas("r0"), f"another volume has taken its name: {other.text}")
    o.must("echo new >/mnt/r/f && umount /mnt/r")
    until("the file is taken", lambda: not o.apply(text).code)
    o.insist("crm volume promote r0")
    need("new" in o.do(f"mount {device('r0')} /mnt/r && cat /mnt/r/f").text, "the file is gone")


@case("own")
def deleted_twice(o: Owner) -> None:
    """It comes back, gets other disks, and is left out again. The first export has old paths."""
    old = o.filled("r0")
    text = leave_out(o)
    o.must("crm apply -", text=text)
    o.need_copies("r0", old)
    for node in PAIR:
        o.insist(f"crm volume replace r0 {node} --with {node}:@fast --wait")
        o.need_copies("r0", old)
    data = o.fill("r0")
    leave_out(o)
    need_refusal(o, text, "its data is kept")
    o.do("crm apply - --force", text=text)
    within(15, lambda: len(o.good("r0", old)) == 2)
    o.day()
    need(o.holders(data), "the newest disks were removed")


@case("own")
def deleted_again_outside_the_pools(o: Owner) -> None:
    """The same, and its last disk is in no pool."""
    old = o.filled("r0", nodes=("alpha",))
    text = leave_out(o)
    o.must("crm apply -", text=text)
    o.need_copies("r0", old, 1)
    for change in ("add-replica r0 beta:/data/plain", "replace r0 alpha --with alpha:@fast"):
        o.insist(f"crm volume {change} --wait")
        o.need_copies("r0", old)
    o.insist("crm volume remove-replica r0 alpha")
    data = o.using("r0", WRITE, "beta")
    last = leave_out(o)
    need_refusal(o, text, "/data/plain")
    o.must("crm apply -", text=last)
    o.need_copies("r0", data, 1)


@case("own")
def one_disk_has_served_another(o: Owner) -> None:
    """beta misses the deletion, and alpha's disk serves another volume. Then the old file."""
    on_plain_disks(o)
    data = o.using("r0", WRITE)
    o.need_copies("r0", data)
    o.lose("beta")
    text = leave_out(o)
    o.must("crm volume create r1 16M --replica alpha:/data/sdb --wait")
    o.using("r1", scribble_line("r1"))
    o.must("crm volume delete r1 --yes")
    o.rest()
    need_refusal(o, text, "beta may not have released")
    o.regain("beta")
    until("the file is taken", lambda: not o.do("crm apply - --force", text=text).code)
    o.need_copies("r0", data)


@case("own")
def former_disk_after_recover(o: Owner) -> None:
    """An idle volume has come back without beta. After `recover`, beta's old disk is added."""
    on_plain_disks(o, "--option auto-promote=true")
    o.need_copies("r0", o.fill("r0"))
    # This gives beta a generation after the first one.
    o.lose("beta")
    old = o.fill("r0")
    o.regain("beta")
    o.need_copies("r0", old)
    o.lose("beta")
    data = o.fill("r0")
    o.must("crm volume remove-replica r0 beta")
    o.must("crm apply -", text=leave_out(o))
    o.need_copies("r0", data, 1)
    o.rest()
    o.machines.on("beta")
    reinstall(o.cluster)
    o.must("crm volume recover alpha:/data/sdb --yes")
    o.rest()
    o.do("crm volume add-replica r0 beta:/data/sdb")
    is_told = within(20, lambda: "another cluster" in o.do("crm volume status r0").text)
    need_data(o.digest("alpha", "/data/sdb"), data, "the disk on alpha")
    need_data(o.digest("beta", "/data/sdb"), old, "the disk on beta")
    need(is_told, "the status does not say why the disk is refused")
    o.insist("crm volume replace r0 beta --force")
    o.need_copies("r0", data)


@case("own", only="directory")
def spare_beside_a_kept_disk(o: Owner) -> None:
    """The newest disk is in no pool, and is exchanged. The other one is in a pool."""
    o.must("truncate -s 32M /data/sdb /data/sdc")
    o.must("crm volume create r0 16M --replica alpha:/data/sdb --wait")
    o.must("crm volume add-replica r0 beta:@main --wait")
    data = o.using("r0", WRITE)
    o.need_copies("r0", data)
    o.insist("crm volume promote r0")
    text = leave_out(o, "--force")
    o.must("mv /data/sdc /data/sdb")
    need_refusal(o, text, "on beta may have data")
    # Now neither disk can be seen.
    o.must("rm /data/sdb")
    o.lose("beta")
    boot_swapped(o, "mv main late")
    need_refusal(o, text, "on beta may have data")
    o.must("mv -T /data/late /data/main", "beta")
    need(o.holders(data), "no disk has the data")


@case("own")
def old_file_with_no_last_disk(o: Owner) -> None:
    """An old file names only a disk that was cleared up. The right file follows."""
    o.must("crm volume create r0 16M --replica alpha:/data/plain --wait")
    data = o.using("r0", WRITE)
    text = o.export()
    o.must("crm volume add-replica r0 beta:/data/plain --wait")
    o.need_copies("r0", data)
    o.must("crm volume remove-replica r0 alpha && rm -f /data/plain")
    last = by_hand(leave_out(o))
    need_refusal(o, text, "on beta may have data")
    # Without day0 it is a new volume.
    o.must("crm apply -", text=by_hand(text))
    o.rest()
    need_refusal(o, last, "an earlier volume r0")
    o.must("crm volume delete r0 --yes")
    o.must("crm apply -", text=last)
    o.need_copies("r0", data, 1)


@case("own")
def back_by_hand_without_a_node(o: Owner) -> None:
    """beta is off while files without day0 drop the volume and bring it back."""
    on_plain_disks(o)
    data = o.using("r0", WRITE)
    o.need_copies("r0", data)
    o.lose("beta")
    text = by_hand(leave_out(o))
    need_refusal(o, text, "beta may not have released")
    o.regain("beta")
    until("the file is taken", lambda: not o.apply(text).code)
    o.need_copies("r0", data)


@case("own")
def back_by_hand_on_one_disk(o: Owner) -> None:
    """It comes back on alpha alone, is written, and left out again. Then the first file."""
    on_plain_disks(o)
    o.need_copies("r0", o.using("r0", WRITE))
    text = by_hand(leave_out(o))
    o.must("crm apply -", text=re.sub(r" *beta: /data/sdb\n", "", text))
    data = o.using("r0", WRITE)
    leave_out(o)
    said = o.apply(text).text
    need("list beta first" not in said, f"the refusal advises the older disk: {said}")
    o.must("crm apply - --force", text=text)
    o.need_copies("r0", data)


@case("own")
def namesake_on_a_spare(o: Owner) -> None:
    """r0 is left out, and made anew on a spare under alpha's path. The export follows."""
    on_plain_disks(o)
    data = o.using("r0", WRITE)
    o.need_copies("r0", data)
    text = leave_out(o)
    o.must("rm /data/sdb && crm volume create r0 16M --replica alpha:/data/sdb --wait")
    for change in ("mv /data/sdb /data/late", "mv /data/late /data/sdb"):
        o.must(change, "beta")
        need_refusal(o, text, "an earlier volume r0")
    o.create("other")
    o.insist("crm volume promote other")
    said = o.do("crm apply - --force", text=text).text
    need("a change of its own" in said, f"the --force for another volume counts: {said}")
    need_data(o.digest("beta", "/data/sdb"), data, "the disk on beta")


@case("own")
def half_a_stream_stays_away(o: Owner) -> None:
    """A file drops the volume that has got a part of a stream. The next file has that name."""
    o.filled("src")
    o.snapshot("src")
    text = o.export()
    o.must("crm volume send src@s --to /tmp/stream")
    o.do("head -c 6M /tmp/stream | crm volume receive r0 --pool main --node alpha --node beta")
    need(o.replicas("r0"), "no volume waits for the rest")
    meanwhile = o.export()
    until("the file is taken", lambda: not o.apply(text).code)
    o.rest()
    o.must("crm apply -", text=exports.with_volume(text, "r0", "16MiB", PAIR))
    o.need_copies("r0", ZEROES)
    need_refusal(o, meanwhile, "only while a stream arrives")


@case("own")
def two_guards_and_one_force(o: Owner) -> None:
    """A file would overwrite two disks, for different reasons. The refusal names both."""
    on_plain_disks(o)
    o.must("crm volume create r1 16M --replica alpha:/data/one --replica beta:/data/one --wait")
    o.need_copies("r1", o.using("r1", scribble_line("r1")))
    text = by_hand(leave_out(o)).replace("r1", "r2")
    o.must("crm volume delete r1 --yes && rm /data/sdb /data/one")
    o.must("crm volume create r0 16M --replica alpha:/data/sdb --wait")
    for disk in ("/data/sdb", "/data/one"):
        need_refusal(o, text, f"{disk} on beta may have")


@case("own")
def blank_volume_and_one_force(o: Owner) -> None:
    """A file would leave one volume blank, and overwrite the disk of another. It is told both."""
    o.filled("r0")
    o.must("crm volume create r1 16M --replica alpha:/data/one --replica beta:/data/one --wait")
    o.need_copies("r1", o.using("r1", scribble_line("r1")))
    text = by_hand(leave_out(o)).replace("r1", "r2")
    text = re.sub(r"/data/\S*crm-r0[^\s\"]*", '"@fast"', text)
    o.must("crm volume delete r1 --yes && rm /data/one")
    for reason in ("r0 would be blank", "/data/one on beta may have"):
        need_refusal(o, text, reason)


@case("own")
def half_disk_is_recovered(o: Owner) -> None:
    """A volume is deleted during a copy. Who recovers that disk is told of the better ones."""
    o.filled("r0")
    o.must("crm configure property resync-rate=1MiB && crm volume add-replica r0 gamma:@main")
    disk = o.replicas("r0")["gamma"]
    o.insist("crm configure delete r0")
    o.rest()
    for line in ("crm pool status", f"crm pool recover gamma:{disk}"):
        need("may lack data" in o.do(line).text, f"`{line}` takes half a copy for a whole one")


def reboot(o: Owner, line: str, *nodes: str) -> None:
    o.machines.off(*nodes)
    for node in nodes:
        o.machines.on(node)
        o.must(f"cd /data && {line} && sync -f /data", node)
        o.cluster.start_daemons(node)
    until("the boot", lambda: all(st.online(o.cluster.status(n), n) for n in nodes))


def delete_and_hide(o: Owner, *nodes: str) -> None:
    """Deletes the volume. Then these nodes boot, and their pools are not mounted."""
    o.insist("crm configure delete r0")
    o.rest()
    reboot(o, HIDE, *nodes)
    until("the survey", lambda: not any(st.disks(o.status(), node) for node in nodes))
    o.rest()


def come_back_while_hidden(o: Owner, before: str = "true", meanwhile: str = "true") -> None:
    """Each pool shows an empty directory with a mark. Its real disk passes for no new one later."""
    data = o.filled("r0")
    real = set(o.replicas("r0").values())
    o.must(before)
    text = o.export()
    o.must(meanwhile)
    delete_and_hide(o, *PAIR)
    o.must("rm -f /data/one", "gamma")
    is_refused = "/data/one" in text
    if is_refused:
        need_refusal(o, text, "only disks with older data")
    o.must("crm apply - --force" if is_refused else "crm apply -", text=text)
    need(not real & set(o.replicas("r0").values()), "blank disks have the paths of the real ones")
    for node in PAIR:
        o.rest()
        reboot(o, "mv main under && mv hidden main", node)
        o.insist(f"crm volume replace r0 {node} --with {node}:@main")
        until("both copies", lambda: set(PAIR) <= o.good("r0", ZEROES))
        o.day()
    need(len(o.holders(data)) == 2, "a real disk is removed")


@case("own", only="directory")
def back_while_the_pools_are_hidden(o: Owner) -> None:
    """The volume was deleted with just the disks that the file names."""
    come_back_while_hidden(o)


@case("own", only="directory")
def back_while_hidden_without_a_plain_disk(o: Owner) -> None:
    """It had got a far replica on a plain disk since, which is gone."""
    come_back_while_hidden(o, meanwhile=ADD_FAR)


@case("own", only="directory")
def back_while_hidden_with_a_plain_disk(o: Owner) -> None:
    """The file names that replica too, and is refused at first."""
    come_back_while_hidden(o, before=ADD_FAR)


def need_real_disk_kept(o: Owner, real: str, data: str, now: str) -> None:
    """The pool of alpha is mounted again, and its replica is mended as the owner would."""
    o.rest()
    reboot(o, "mv main under && mv hidden main", "alpha")
    o.insist("crm volume replace r0 alpha --with alpha:@main")
    until("the copy", lambda: "alpha" in o.good("r0", now))
    o.day()
    need(o.cluster.works("alpha", f"test -e {real}"), "the real disk is removed")
    need(o.digest("alpha", real) == data, "the real disk is overwritten")


@case("own", only="directory")
def back_beside_a_near_plain_disk(o: Owner) -> None:
    """The owner goes on with an older plain disk, while the newest one is hidden."""
    o.must("crm volume create r0 16M --replica beta:/data/one --wait")
    o.must("crm volume add-replica r0 alpha:@main --wait")
    old = o.using("r0", WRITE, "beta")
    o.need_copies("r0", old)
    text, real = o.export(), o.replicas("r0")["alpha"]
    o.insist("crm volume remove-replica r0 beta")
    data = o.using("r0", WRITE)
    o.rest()
    delete_and_hide(o, "alpha")
    o.must("crm apply - --force", text=text)
    o.insist("crm volume replace r0 beta --force")
    o.need_copies("r0", old)
    need_real_disk_kept(o, real, data, old)


@case("own", only="directory")
def back_with_its_hidden_pool(o: Owner) -> None:
    """The pool was deleted too, and the export makes it again where nothing is mounted."""
    data = o.filled("r0")
    text, real = o.export(), o.replicas("r0")["alpha"]
    delete_and_hide(o, *PAIR)
    o.insist("crm configure delete main")
    o.must("crm apply - --force", text=text)
    o.need_copies("r0", ZEROES)
    need_real_disk_kept(o, real, data, ZEROES)


@case("own", only="directory")
def stale_plain_disk_beside_a_hidden_pool(o: Owner) -> None:
    """An old file names a disk that was removed. It does not stand in for the newest one."""
    o.must("crm volume create r0 16M --replica beta:/data/one --wait")
    o.must("crm volume add-replica r0 alpha:@main --wait")
    o.need_copies("r0", o.using("r0", WRITE, "beta"))
    text = o.export()
    o.insist("crm volume remove-replica r0 beta")
    o.using("r0", WRITE)
    o.rest()
    delete_and_hide(o, "alpha")
    need_refusal(o, text, "no longer has")
