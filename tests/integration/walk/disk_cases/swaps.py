"""A node boots, and the names of its disks have changed. One has the only replica of `solo`, the
other a replica of `r0`."""
from kit import status as st
from kit.cluster import device
from kit.host import until, within

from .case import case
from .owner import PAIR, ZEROES, Owner, need, need_data, scribble_line

EXCHANGE = "mv sdb x && mv sdc sdb && mv x sdc"
# The disk of `r0` has died, and the new one gets the later name.
SHIFT = "mv sdc sdb && truncate -s 32M sdc"
# A disk of 16 MiB has no room for a label, so its replica has its metadata in files.
FULL = 16


def away_with_two_disks(o: Owner, megabytes: int = 32) -> tuple[str, str]:
    """Returns the data of `r0` and of `solo`."""
    o.must(f"truncate -s {megabytes}M /data/sdb")
    o.must(f"truncate -s {megabytes}M /data/sdb /data/sdc", "beta")
    o.must("crm volume create r0 16M --replica alpha:/data/sdb --replica beta:/data/sdb --wait")
    o.must("crm volume create solo 16M --replica beta:/data/sdc --wait", "beta")
    data, solo = o.fill("r0"), o.fill("solo", "beta")
    o.need_copies("r0", data)
    o.lose("beta")
    return data, solo


def boot_swapped(o: Owner, change: str = EXCHANGE) -> None:
    o.machines.on("beta")
    o.must(f"cd /data && {change} && sync -f /data", "beta")
    o.cluster.start_daemons("beta")
    until("beta is online", lambda: st.online(o.status(), "beta"))
    o.rest()


def need_unchanged(o: Owner, disk: str, data: str) -> None:
    need(not within(4, lambda: o.digest("beta", disk) != data), f"{disk} is overwritten")


def need_solo(o: Owner, solo: str) -> None:
    need_unchanged(o, "/data/sdb", solo)
    need("/dev/disk/by-id" in o.do("crm volume status", "beta").text, "the status has no way out")


def need_repair(o: Owner, data: str, solo: str) -> None:
    """Follows the advice of the status, with names that stay."""
    need_solo(o, solo)
    o.must("ln -s sdb /data/id-solo && ln -s sdc /data/id-r0", "beta")
    o.must("crm volume replace solo beta --with beta:/data/id-solo", "beta")
    o.must("crm volume replace r0 beta --with beta:/data/id-r0", "beta")
    o.need_copies("r0", data)
    need_data(o.read("solo", "beta"), solo, "after the repair, `solo`")


@case("own")
def given_up_on_swapped_disk(o: Owner) -> None:
    """A replica that was given up while its node was away is not reset on another disk."""
    data, solo = away_with_two_disks(o)
    o.must("crm volume promote r0 --force && crm volume demote r0")
    boot_swapped(o)
    need_repair(o, data, solo)


@case("own")
def invalidate_on_swapped_disk(o: Owner) -> None:
    """`invalidate` resets only the disk of the replica, and does not claim a copy."""
    data, solo = away_with_two_disks(o)
    boot_swapped(o)
    said = o.do("crm volume invalidate r0", "beta").text
    need_repair(o, data, solo)
    need("`solo`" in said, f"the command hides the problem: {said}")


@case("own")
def force_on_swapped_disk(o: Owner) -> None:
    """`replace --force` does not wait for a node, nor take the disk of another volume."""
    data, solo = away_with_two_disks(o)
    need(o.do("crm volume replace r0 beta --force").code != 0, "--force waits for any disk")
    boot_swapped(o)
    need(o.do("crm volume replace solo beta --force", "beta").code != 0, "`solo` took another disk")
    need_repair(o, data, solo)


def force_and_shift(o: Owner, megabytes: int) -> None:
    data, solo = away_with_two_disks(o, megabytes)
    boot_swapped(o, SHIFT)
    o.do("crm volume replace r0 beta --force")
    need_solo(o, solo)
    o.must("ln -s sdb /data/id-solo && ln -s sdc /data/id-r0", "beta")
    said = o.do("crm volume replace solo beta --with beta:/data/id-solo", "beta")
    need((said.code != 0) == (megabytes == FULL), f"the answer is: {said.text}")
    if megabytes == FULL:
        until("the status names the way back",
              lambda: "takes it again" in o.do("crm volume status solo", "beta").text)
        o.must("crm volume replace solo beta --force", "beta")
    o.insist("crm volume promote solo --force", "beta")
    need_data(o.read("solo", "beta"), solo, "after the repair, `solo`")
    o.must("crm volume replace r0 beta --with beta:/data/id-r0 --force", "beta")
    o.need_copies("r0", data)


@case("own")
def force_and_shifted_names(o: Owner) -> None:
    """`solo` starts on a blank disk. Its own is still protected, and it gets it back."""
    force_and_shift(o, 32)


@case("own")
def force_and_shifted_full_disks(o: Owner) -> None:
    """The same with disks that have no label."""
    force_and_shift(o, FULL)


@case("own")
def swapped_with_unwritten(o: Owner) -> None:
    """`solo` does not take the disk of an unwritten volume for its own, gone blank."""
    o.must(f"truncate -s {FULL}M /data/sdb")
    o.must(f"truncate -s {FULL}M /data/sdb /data/sdc", "beta")
    o.must("crm volume create solo 16M --replica beta:/data/sdc --wait", "beta")
    solo = o.fill("solo", "beta")
    o.must("crm volume create r0 16M --replica alpha:/data/sdb --replica beta:/data/sdb --wait")
    o.lose("beta")
    boot_swapped(o)
    o.do("crm volume replace r0 beta --force", "beta")
    need_repair(o, ZEROES, solo)


@case("own")
def blank_under_a_resource(o: Owner) -> None:
    """A file names the right disk again. The resource does not go on with the blank one."""
    o.must("truncate -s 32M /data/sdc", "beta")
    o.must("crm volume create solo 16M --replica beta:/data/sdc --wait", "beta")
    solo = o.fill("solo", "beta")
    o.manage("solo", "beta")
    o.lose("beta")
    boot_swapped(o, SHIFT)
    o.do("crm apply -", text=o.export().replace("/data/sdc", "/data/sdb"))
    o.rest()
    need(o.replicas("solo")["beta"] == "/data/sdb", "the file was refused")
    o.insist("crm volume promote solo --force", "beta")
    until("the promotion", lambda: o.has_device("solo", "beta"))
    need_data(o.digest("beta", device("solo")), solo, "after the repair, `solo`")


@case("own")
def force_on_stable_name(o: Owner) -> None:
    """`solo` is stopped, and its disk has a name that stays. It also gets the name of another."""
    data, solo = away_with_two_disks(o)
    o.regain("beta")
    o.must("ln -s sdc /data/id-solo", "beta")
    o.manage("solo", "beta")
    o.must("crm resource stop solo-disks --wait")
    o.must("crm volume replace solo beta --with beta:/data/id-solo")
    o.lose("beta")
    boot_swapped(o, SHIFT + " && ln -sfn sdb id-solo")
    o.do("crm volume replace r0 beta --force")
    need_solo(o, solo)
    o.must("crm volume replace r0 beta --with beta:/data/sdc")
    o.need_copies("r0", data)


def force_and_boot(o: Owner, megabytes: int, new_disk: str) -> None:
    """beta boots between `--force` and the start of `r0`. A file system gets the disk's name."""
    for node in PAIR:
        o.must(f"truncate -s {megabytes}M /data/sdb", node)
    o.must("truncate -s 32M /data/sdc && mkfs.ext4 -q /data/sdc && sync -f /data", "beta")
    stranger = o.digest("beta", "/data/sdc")
    o.must("crm volume create r0 16M --replica alpha:/data/sdb --replica beta:/data/sdb --wait")
    data = o.fill("r0")
    o.need_copies("r0", data)
    o.manage("r0")
    o.must("crm resource stop r0-disks --wait")
    o.must(f"cd /data && rm sdb && {new_disk} && sync -f /data", "beta")
    o.do("crm volume replace r0 beta --force")
    o.rest()
    o.lose("beta")
    boot_swapped(o, "mv sdc sdb")
    o.must("crm resource start r0-disks")
    need_unchanged(o, "/data/sdb", stranger)
    o.must("crm volume replace r0 beta --force")
    o.need_copies("r0", data)


@case("own")
def force_counts_once(o: Owner) -> None:
    """A `--force` that was carried out does not take a second disk. A new one does."""
    force_and_boot(o, 32, "head -c 32M /dev/urandom > sdb")


@case("own")
def force_counts_once_on_full_disk(o: Owner) -> None:
    """The same with a disk that has no label."""
    force_and_boot(o, FULL, f"head -c {FULL}M /dev/urandom > sdb")


@case("own")
def force_ends_at_boot(o: Owner) -> None:
    """The same after a `--force` that found no disk."""
    force_and_boot(o, 32, "true")


@case("own")
def refused_force_ends_at_boot(o: Owner) -> None:
    """The same for a new replica, whose `--force` has met the disk of another volume."""
    o.must("cd /data && truncate -s 32M sdb sdc && ln -s sdb id-solo && mkfs.ext4 -q sdc", "beta")
    stranger = o.digest("beta", "/data/sdc")
    o.must("crm volume create r0 16M --replica alpha:/data/r0 --wait")
    o.must("crm volume create solo 16M --replica beta:/data/id-solo --wait && sync -f /data",
           "beta")
    o.fill("r0")
    o.do("crm volume add-replica r0 beta:/data/sdb")
    need(o.do("crm volume replace r0 beta --force").code != 0, "the disk of `solo` was taken")
    o.lose("beta")
    boot_swapped(o, EXCHANGE + " && ln -sfn sdc id-solo")
    need_unchanged(o, "/data/sdb", stranger)


@case("own")
def create_force_for_absent_node(o: Owner) -> None:
    """`create --force` overwrites nothing on a node that is away."""
    o.must("truncate -s 32M /data/sdb /data/sdc && mkfs.ext4 -q /data/sdc && sync -f /data", "beta")
    stranger = o.digest("beta", "/data/sdc")
    o.lose("beta")
    o.must("crm volume create r0 16M --replica alpha:/data/r0 --replica beta:/data/sdb --force")
    boot_swapped(o)
    data = o.fill("r0")
    need_unchanged(o, "/data/sdb", stranger)
    o.must("crm volume replace r0 beta --with beta:/data/sdc")
    o.need_copies("r0", data)


def moved(o: Owner) -> None:
    """`r0` on beta moves from `sdb` to `sdc`. The old disk stays in the machine."""
    o.must("truncate -s 32M /data/sdb /data/sdc", "beta")
    o.must("crm volume create r0 16M --replica alpha:/data/r0 --replica beta:/data/sdb --wait")
    old = o.fill("r0")
    o.need_copies("r0", old)
    o.must("crm volume replace r0 beta --with beta:/data/sdc --wait")
    o.need_copies("r0", old)


def reused(o: Owner) -> str:
    """`solo` fills the disk that `r0` has left. The old metadata of `r0` stays at its end, because
    no file system is made. Returns the data of `solo`."""
    moved(o)
    o.must("crm volume create solo 32M --replica beta:/data/sdb --force --wait", "beta")
    return o.using("solo", scribble_line("solo"), "beta")


@case("own")
def reused_disk_takes_name(o: Owner) -> None:
    """`r0` does not start on a disk that it has left to `solo`."""
    solo = reused(o)
    o.need_copies("r0", o.fill("r0"))
    o.lose("beta")
    boot_swapped(o)
    need_unchanged(o, "/data/sdc", solo)


@case("own")
def added_again_on_reused_disk(o: Owner) -> None:
    """The same for a replica that was removed, and is added again."""
    solo = reused(o)
    o.must("crm volume remove-replica r0 beta")
    o.rest()
    o.lose("beta")
    boot_swapped(o)
    o.do("crm volume add-replica r0 beta:/data/sdc")
    need_unchanged(o, "/data/sdc", solo)


@case("own")
def wipe_on_swapped_disk(o: Owner) -> None:
    """`crm delete --wipe` wipes the disk of the volume, and no other."""
    data, solo = away_with_two_disks(o)
    o.manage("r0")
    boot_swapped(o)
    o.do("crm delete r0-disks --force --wipe")
    need_unchanged(o, "/data/sdb", solo)
    need(o.digest("alpha", "/data/sdb") != data, "the right disk is not wiped")


@case("own")
def wipe_on_running_volume(o: Owner) -> None:
    """The same while `solo` runs on that disk, under a name that stays."""
    _, solo = away_with_two_disks(o)
    o.manage("r0")
    boot_swapped(o, EXCHANGE + " && ln -s sdb id-solo")
    o.must("crm volume replace solo beta --with beta:/data/id-solo")
    o.rest()
    o.do("crm delete r0-disks --force --wipe")
    need_unchanged(o, "/data/sdb", solo)


@case("own")
def old_disk_takes_name(o: Owner) -> None:
    """The only replica starts on the disk that it has left. It is given the right one again."""
    moved(o)
    new = o.fill("r0")
    o.need_copies("r0", new)
    o.must("crm volume remove-replica r0 alpha")
    o.rest()
    o.lose("beta")
    boot_swapped(o, EXCHANGE + " && ln -s sdb id-r0")
    o.must("crm volume replace r0 beta --with beta:/data/id-r0", "beta")
    o.insist("crm volume promote r0 --force", "beta")
    need_data(o.read("r0", "beta"), new, "after the repair, `r0`")
