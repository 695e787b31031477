"""A disk has no serial number, as a virtual one may, and no room for a label."""
import contextlib
from collections.abc import Iterator

from kit import status as st
from kit.cluster import device
from kit.host import until

from .case import case
from .owner import Owner, need, need_data, scribble_line
from .swaps import need_unchanged

CREATE = "crm volume create r0 16M --wait --replica alpha:/data/r0 --replica beta:/data/"
UNPLUG = "loop=$(readlink /data/vdb) && rm /data/vdb && sync -f /data && losetup -d $loop"


def plug(o: Owner, file: str) -> None:
    o.must(f"loop=$(losetup -f --show /data/{file}) && ln -s $loop /data/vdb", "beta")


@contextlib.contextmanager
def beside_a_stranger(o: Owner) -> Iterator[None]:
    """Gives beta a blank `vdb`, and another disk whose file system has to stay."""
    o.must("truncate -s 16M /data/{own,other} && mkfs.ext4 -q -b4096 /data/other && sync -f /data",
           "beta")
    data = o.digest("beta", "/data/other")
    plug(o, "own")
    try:
        yield
        o.rest()
        need_unchanged(o, "/data/other", data)
    finally:
        o.do(UNPLUG, "beta")


def boot_with(o: Owner, file: str) -> None:
    o.must(UNPLUG, "beta")
    o.lose("beta")
    o.machines.on("beta")
    plug(o, file)
    o.cluster.start_daemons("beta")
    until("beta is online", lambda: st.online(o.status(), "beta"))
    o.rest()


@case("own", only="directory")
def stranger_before_the_first_copy(o: Owner) -> None:
    """The path of a new replica leads to another disk after a boot, and then to its own again."""
    with beside_a_stranger(o):
        o.must(f"{CREATE}r0")
        data = o.fill("r0")
        o.manage("r0")
        o.must("crm node standby beta --wait && crm volume remove-replica r0 beta"
               " && crm volume add-replica r0 beta:/data/vdb")
        o.rest()
        boot_with(o, "other")
        o.must("crm node online beta")
        o.rest()
        # The second boot finds the disk filled.
        for _ in range(2):
            boot_with(o, "own")
            o.need_copies("r0", data)


@case("own", only="directory")
def stranger_before_the_wipe(o: Owner) -> None:
    """The volume was never written to, so no checksum tells its disk from the other one."""
    with beside_a_stranger(o):
        o.must(f"{CREATE}vdb")
        o.manage("r0")
        o.must("crm resource stop r0-disks")
        o.rest()
        boot_with(o, "other")
        o.must("crm delete r0-disks --force --wipe")


@case("own", only="directory")
def stranger_after_the_first_writes(o: Owner) -> None:
    """The power fails before these writes have a certain checksum."""
    with beside_a_stranger(o):
        o.must(f"{CREATE}vdb")
        o.insist("crm volume promote r0")
        o.must(scribble_line("r0", 1))
        boot_with(o, "other")


@case("own", only="directory")
def own_disk_after_zeroes(o: Owner) -> None:
    """The volume has written only zeroes, over a part of the data that its disk came with."""
    with beside_a_stranger(o):
        o.must("dd if=/dev/urandom of=/data/vdb bs=1M count=16 conv=fsync"
               " && crm volume create r0 16M --wait --replica beta:/data/vdb --force", "beta")
        zeroes = f"dd if=/dev/zero of={device('r0')} bs=1M count=2 oflag=direct conv=fsync"
        data = o.using("r0", zeroes, "beta")
        boot_with(o, "own")
        need_data(o.read("r0", "beta"), data, "r0")


@case("own", only="directory")
def stranger_with_a_like_file_system(o: Owner) -> None:
    """Two file systems of one size share a few blocks. That makes neither an earlier state."""
    with beside_a_stranger(o):
        o.must(f"{CREATE}vdb")
        o.using("r0", f"mkfs.ext4 -q -b4096 {device('r0')} && mount {device('r0')} /mnt"
                      " && seq 300000 >/mnt/a && umount /mnt && sleep 3", "beta")
        boot_with(o, "other")


@case("own", only="directory")
def stranger_with_the_same_start(o: Owner) -> None:
    """The disk came with its data, and the other one begins with the same."""
    with beside_a_stranger(o):
        o.must("dd if=/dev/urandom of=/data/vdb bs=1M count=16 iflag=fullblock"
               " && head -c 16M /dev/urandom >/data/twin"
               " && dd if=/data/twin of=/data/vdb bs=1M count=1 conv=fsync"
               " && crm volume create r0 16M --wait --force --replica beta:/data/vdb", "beta")
        data = o.read("r0", "beta")
        boot_with(o, "own")
        need_data(o.read("r0", "beta"), data, "r0")
        boot_with(o, "twin")
        said = o.must("crm volume status r0", "beta")
        need("it holds other data" in said, f"the other disk passes for the replica: {said}")


@case("own", only="directory")
def own_disk_after_two_power_cuts(o: Owner) -> None:
    """The first cut takes the checksums of most blocks. The second finds no extent in use."""
    with beside_a_stranger(o):
        o.must("dd if=/dev/urandom of=/data/vdb bs=1M count=16 conv=fsync"
               " && crm volume create r0 16M --wait --replica beta:/data/vdb --force", "beta")
        o.insist("crm volume promote r0", "beta")
        o.must(f"{scribble_line('r0', 12)} seek=1 && dd if=/dev/urandom of={device('r0')} bs=4k"
               " count=40 seek=24 oflag=direct conv=fsync", "beta")
        boot_with(o, "own")
        data = o.read("r0", "beta")
        boot_with(o, "own")
        need_data(o.read("r0", "beta"), data, "r0")
