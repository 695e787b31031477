"""What one volume has left behind is not taken for the sake of another one."""
import re

from kit import exports
from kit.host import until

from .case import case
from .last_copies import new_pool_disks
from .owner import Owner, need, need_data, scribble_line
from .strangers import reinstall
from .swaps import boot_swapped

BY_USE = "--option auto-promote=true"


def raw(o: Owner, name: str, node: str) -> str:
    """Makes a volume outside the pools, whose data has no signature."""
    o.must(f"crm volume create {name} 16M --replica {node}:/data/{name} {BY_USE} --wait")
    return o.using(name, scribble_line(name), node)


def leave_out(o: Owner, name: str) -> str:
    """Returns the file from before."""
    file = o.export()
    until("the deletion", lambda: o.apply(exports.without_volume(file, name)).code == 0)
    o.rest()
    return file


@case()
def replica_onto_deleted(o: Owner) -> None:
    """A new replica takes the only disk of a deleted volume by `--force` only."""
    lone = raw(o, "lone", "beta")
    data = raw(o, "greedy", "alpha")
    leave_out(o, "lone")
    add = "crm volume add-replica greedy beta:/data/lone --wait"
    o.must("mv /data/lone /data/unplugged", "beta")
    o.do(add)
    o.must("mv /data/unplugged /data/lone", "beta")
    need("beta" not in o.replicas("greedy"), "a disk that is unplugged was taken")
    o.do(add)
    o.do("crm volume create hasty 16M --replica alpha:/data/hasty --replica beta:/data/lone --wait")
    need_data(o.digest("beta", "/data/lone"), lone, "the disk of the deleted volume")
    o.must(f"{add} --force")
    o.need_copies("greedy", data)


@case()
def old_file_onto_reused_disk(o: Owner) -> None:
    """Last week's file names a disk that a newer volume has now."""
    raw(o, "elder", "alpha")
    o.must("crm volume add-replica elder beta:/data/younger --wait")
    file = o.export()
    o.must("crm volume remove-replica elder beta")
    data = raw(o, "younger", "beta")
    o.rest()
    need("would overwrite it" in o.apply(file).text, "the file is not refused")
    o.must("crm volume add-replica elder gamma:/data/elder --wait")
    need("would overwrite it" in o.apply(file).text, "the file is not refused as a move")
    need_data(o.read("younger", "beta"), data, "the newer volume")


@case()
def made_again_from_a_blank(o: Owner) -> None:
    """The first disk of a deleted volume is gone. Its command does not blank the other one."""
    create = "crm volume create remade 16M --replica alpha:/data/remade --replica beta:/data/remade"
    o.must(f"{create} --wait")
    data = o.using("remade", scribble_line("remade"))
    leave_out(o, "remade")
    o.do(f"rm /data/remade && {create} --wait")
    need_data(o.digest("beta", "/data/remade"), data, "the last disk")


@case(only="directory")
def replica_onto_a_snapshot(o: Owner) -> None:
    """Not even `--force` overwrites a snapshot by another name of its copy."""
    data = o.filled("linked", nodes=("beta",))
    o.snapshot("linked")
    raw(o, "pushy", "alpha")
    o.must(f"ln -s {o.copies('linked@s')['beta']} /data/link", "beta")
    o.do("crm volume add-replica pushy beta:/data/link --force --wait")
    need_data(o.backup("linked@s", "beta"), data, "the snapshot")


@case("own")
def guards_without_a_node(o: Owner) -> None:
    """A node is away, so nobody sees that one disk is gone, and that another has two names."""
    create = "crm volume create r0 16M --replica beta:/data/r0 --replica alpha:/data/r0"
    o.must(f"{create} {BY_USE} --wait")
    plain = o.using("r0", scribble_line("r0"))
    o.create("pooled", nodes=("beta",))
    pooled = o.using("pooled", scribble_line("pooled"), "beta")
    disk = o.replicas("pooled")["beta"]
    raw(o, "r1", "alpha")
    for name in ("r0", "pooled"):
        leave_out(o, name)
    o.must(f"rm /data/r0 && ln -s {disk} /data/link && sync -f /data", "beta")
    o.lose("beta")
    o.do(f"{create} {BY_USE}; crm volume add-replica r1 beta:/data/link")
    o.regain("beta")
    o.read("r1")
    o.rest()
    kept = [o.digest("alpha", "/data/r0") == plain, o.digest("beta", disk) == pooled]
    need(all(kept), f"whether the plain disk and the pool's disk have their data: {kept}")


def without_room(o: Owner, name: str) -> str:
    """Makes a volume that fills its disk on beta, which then has no label."""
    o.must(f"truncate -s 16M /data/{name}", "beta")
    return raw(o, name, "beta")


@case()
def metadata_into_deleted(o: Owner) -> None:
    """A smaller volume does not put its metadata into the data of a deleted one."""
    data = without_room(o, "brimful")
    file = leave_out(o, "brimful")
    entry = exports.entry(file, "brimful")[0]
    file = file.replace(entry, entry.replace(" brimful:", " former-name:").replace("16M", "8M"))
    need("cannot shrink" in o.apply(file).text, "a part of the data comes back under another name")
    need("cannot shrink" in o.do("crm apply --force -", text=file).text, "it does so by --force")
    o.do("crm apply --force -", text=re.sub(r" *day0:.*\n", "", file))
    o.rest()
    o.do("crm configure delete former-name")
    o.do("crm volume create lesser 8M --replica beta:/data/brimful --wait")
    need_data(o.digest("beta", "/data/brimful"), data, "the disk of the deleted volume")


@case()
def disk_unseen_at_deletion(o: Owner) -> None:
    """A disk without a label is unplugged while its volume is deleted. It is not free after it."""
    data = without_room(o, "absentee")
    raw(o, "claimant", "alpha")
    o.must("mv /data/absentee /data/drawer", "beta")
    leave_out(o, "absentee")
    o.must("mv /data/drawer /data/absentee", "beta")
    o.do("crm volume add-replica claimant beta:/data/absentee --wait")
    need_data(o.digest("beta", "/data/absentee"), data, "the disk of the deleted volume")
    o.must("crm volume remove-replica claimant beta")


@case("own")
def raw_disk_written_by_hand(o: Owner) -> None:
    """The disk of a deleted volume is used without the cluster. No file overwrites it."""
    raw(o, "r0", "alpha")
    o.must("crm volume add-replica r0 beta:/data/r0 --wait")
    file = leave_out(o, "r0")
    o.must("dd if=/dev/urandom of=/data/r0 bs=4k count=1 conv=notrunc,fsync", "beta")
    data = o.digest("beta", "/data/r0")
    o.apply(file)
    o.rest()
    need_data(o.digest("beta", "/data/r0"), data, "the disk that was written")
    o.must("crm volume replace r0 beta --force")
    o.need_copies("r0", o.read("r0"))


@case("own")
def deleted_disk_under_other_path(o: Owner) -> None:
    """The disk of a deleted volume is known by its content, whatever its path is now."""
    data = raw(o, "r1", "beta")
    leave_out(o, "r1")
    raw(o, "r0", "alpha")
    o.must("mv /data/r1 /data/r0", "beta")
    o.do("crm volume add-replica r0 beta:/data/r0 --wait")
    need_data(o.digest("beta", "/data/r0"), data, "the disk of the deleted volume")


@case("own")
def replaced_disk_in_other_use(o: Owner) -> None:
    """A disk that was replaced still has its metadata, and other data. An old file names it."""
    raw(o, "r0", "alpha")
    o.must("crm volume add-replica r0 beta:/data/r0 --wait")
    file = o.export()
    o.must("truncate -s 32M /data/next && crm volume replace r0 beta --with beta:/data/next --wait"
           " && dd if=/dev/urandom of=/data/r0 bs=1M count=16 conv=notrunc,fsync", "beta")
    other = o.digest("beta", "/data/r0")
    data = o.using("r0", scribble_line("r0"))
    o.lose("beta")
    need("have left /data/r0" in o.apply(file).text, "the file is taken while beta is away")
    o.regain("beta")
    o.must("crm volume remove-replica r0 beta && mv /data/r0 /data/third", "beta")
    said = o.apply(file.replace("beta: /data/r0", "beta: /data/third")).text
    need("have left /data/third" in said, "the disk is taken under another name")
    o.must("mv /data/third /data/r0", "beta")
    o.do("crm volume add-replica r0 beta:/data/r0")
    o.rest()
    need_data(o.digest("beta", "/data/r0"), other, "the disk that was replaced")
    o.must("crm volume replace r0 beta --force")
    o.need_copies("r0", data)


@case("own")
def used_disk_with_metadata(o: Owner) -> None:
    """A former disk was mounted by hand. It is not filled when it gets the name of its successor,
    and not after a reinstallation."""
    raw(o, "r0", "alpha")
    data = o.fill("r0")
    o.must("crm volume add-replica r0 beta:/data/r0 --wait && truncate -s 32M /data/next"
           " && crm volume replace r0 beta --with beta:/data/next --wait"
           " && debugfs -w -R 'mkdir mine' /data/r0 && sync /data/r0", "beta")
    other = o.digest("beta", "/data/r0")
    o.lose("beta")
    boot_swapped(o, "mv r0 next")
    o.rest()
    need_data(o.digest("beta", "/data/next"), other, "after a boot, that disk")
    reinstall(o.cluster)
    said = o.do("crm volume recover alpha:/data/r0 beta:/data/next --yes").text
    need("was written to without" in said, f"the answer is: {said}")
    o.must("crm volume replace r0 beta --force")
    o.insist("crm volume verify r0")
    o.need_copies("r0", data)


@case("own")
def wiped_disk_is_free(o: Owner) -> None:
    """A wipe frees the disk of a deleted volume. Other data in place of its signature does not."""
    overwrite = "dd of=/data/scrubbed bs=1M conv=notrunc,fsync iflag=fullblock"
    create = "crm volume create scrubbed 16M --replica alpha:/data/scrubbed --wait"
    o.must(create)
    for line, is_free in (("wipefs -a /data/scrubbed", True),
                          (f"{overwrite} if=/dev/zero count=2", True),
                          (f"{overwrite} if=/dev/urandom count=16;"
                           f"{overwrite} if=/dev/zero count=1", False)):
        o.fill("scrubbed")
        o.insist("crm volume delete scrubbed --yes")
        o.must(line)
        said = o.do(create)
        need((said.code == 0) == is_free, f"after `{line}`, the answer is: {said.text}")


@case("own")
def old_volume_on_newer_data(o: Owner) -> None:
    """An old file does not give the data of one volume to the services of another."""
    raw(o, "r0", "beta")
    file = leave_out(o, "r0")
    o.must("crm volume create r1 16M --replica beta:/data/r0 --wait")
    o.using("r1", scribble_line("r1"), "beta")
    need("data of r1" in o.apply(file).text, "r0 takes the place of r1")
    leave_out(o, "r1")
    need("data of r1" in o.apply(file).text, "r0 takes the disk of the deleted r1")


@case("own")
def replaced_by_a_refused_disk(o: Owner) -> None:
    """`replace` fails if the node refuses the new disk."""
    data = raw(o, "bygone", "beta")
    raw(o, "restless", "alpha")
    o.must("crm volume add-replica restless beta:/data/restless --wait")
    leave_out(o, "bygone")
    o.must("ln -s /data/bygone /data/shortcut", "beta")
    said = o.do("crm volume replace restless beta --with beta:/data/shortcut")
    need(said.code != 0 and "other data" in said.text, f"the answer is: {said.text}")
    need_data(o.digest("beta", "/data/bygone"), data, "the disk of the deleted volume")
    o.must("crm volume remove-replica restless beta")


@case("own")
def new_name_and_changed_disk(o: Owner) -> None:
    """The newest disk of a deleted volume has changed. No file prefers the older one, or shrinks
    the data."""
    raw(o, "r0", "beta")
    o.must("crm volume add-replica r0 gamma:/data/r0 --wait")
    o.need_copies("r0", o.fill("r0", "beta"))
    o.lose("beta")
    o.fill("r0", "gamma")
    file = re.sub(r" *day0:.*\n", "", leave_out(o, "r0")).replace(" r0:", " r1:")
    o.regain("beta")
    o.rest()
    o.must("tune2fs -C 3 /data/r0 && sync /data/r0", "gamma")
    need("gamma had the newest data" in o.apply(file).text, "the older disk is the source")
    blank = file.replace("beta: /data/r0", "alpha: /data/r0")
    need("gamma had the newest data" in o.apply(blank).text, "a blank disk is the source")
    smaller = re.sub(r" *beta: /data/r0\n", "", file).replace("16M", "8M")
    need("cannot shrink" in o.apply(smaller).text, "a part of the data comes back")
    o.lose("gamma")
    said = o.do("crm apply --force -", text=smaller.replace(" r1:", " r0:")).text
    need("cannot shrink" in said, "a part of the data comes back while its node is away")


@case("own")
def replica_onto_lost_namesake(o: Owner) -> None:
    """After a reinstallation, a new volume does not overwrite the replica of one with its name."""
    data = raw(o, "r0", "beta")
    reinstall(o.cluster)
    said = o.do("crm pool create two lvm-thin:vg/thin --disk beta:/data/r0").text
    need("holds a replica of r0" in said, f"a pool is not refused for that replica: {said}")
    raw(o, "r0", "alpha")
    o.do("crm volume add-replica r0 beta:/data/r0 --wait")
    need_data(o.digest("beta", "/data/r0"), data, "the replica of the lost cluster")


@case("own")
def refused_disk_stays_known(o: Owner) -> None:
    """Another volume is refused on the disk of a deleted one. That one still comes back."""
    raw(o, "r0", "beta")
    data = o.fill("r0", "beta")
    leave_out(o, "r0")
    deletion = o.status()["state"]["version"]
    o.do("crm volume create r1 16M --replica beta:/data/r0 --replica alpha:/data/r1")
    o.rest()
    o.do(f"crm undo {deletion}")
    o.need_copies("r0", data, 1)


@case("own")
def copied_definition_of_draft(o: Owner) -> None:
    """A stream is given up. The disks of a volume with the same `day0` stay."""
    o.filled("r0")
    o.snapshot("r0")
    o.do("crm volume send r0@s | head -c 6M"
         " | crm volume receive draft --pool main --node alpha --node beta")
    file = o.export()
    draft = exports.entry(file, "draft")
    copy = re.sub(r" *(device|port):.*\n", "", re.sub(r"/\S*/crm-[\w-]+", '"@main"', draft[0]))
    o.must("crm apply -", text=file.replace(draft[0], draft[0] + copy.replace(" draft:", " copy:")))
    data = o.fill("copy")
    leave_out(o, "copy")
    leave_out(o, "draft")
    need(o.holders(data), "the kept disks of `copy` are gone")


@case("own")
def newest_disk_missed_deletion(o: Owner) -> None:
    """The only good disk was unplugged at a deletion, and is back. The older one is not forced."""
    o.must("mkdir /data/slot", "beta")
    o.must("crm volume create r0 16M --replica beta:/data/slot/r0 --replica alpha:/data/r0"
           f" {BY_USE} --wait")
    o.need_copies("r0", o.using("r0", scribble_line("r0")))
    o.home = "gamma"
    o.lose("alpha")
    data = o.using("r0", scribble_line("r0"), "beta")
    o.machines.off("beta")
    o.cluster.boot("alpha")
    boot_swapped(o, "mv slot unplugged")
    file = leave_out(o, "r0")
    o.must("mv /data/unplugged /data/slot", "beta")
    o.do("crm apply --force -", text=file)
    o.rest()
    need(o.do("crm volume promote r0 --force").code != 0, "the older disk was promoted")
    o.must("crm volume replace r0 beta --force")
    o.need_copies("r0", data)


@case("own", only="directory")
def node_with_last_former_disk(o: Owner) -> None:
    """A former disk is the last copy of a volume. Its node is not removed."""
    o.filled("r0")
    o.must("crm configure property resync-rate=256KiB"
           " && crm volume replace r0 beta --with gamma:@main")
    o.home = "gamma"
    new_pool_disks(o, "alpha")
    until("the loss is known", lambda: "last copy" in o.do("crm pool status").text)
    o.rest()
    said = o.do("crm cluster remove beta")
    need(said.code != 0 and "a disk of r0" in said.text, f"the answer is: {said.text}")
