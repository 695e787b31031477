"""Plain disks without room for their metadata, so that they do not tell what they hold."""
from kit.cluster import device
from kit.host import within

from .case import case
from .owner import PAIR, Owner, need, scribble_line
from .strangers import reinstall

DISK = "/data/sdb"
# Room for 16 MiB and a label, but not for the metadata.
LABELLED = "16448K"


@case("own")
def former_disk_is_smaller(o: Owner) -> None:
    """A volume grows without a replica, and is deleted. A file names that replica's disk again."""
    o.must(f"truncate -s 16M {DISK} && crm volume create r0 16M --replica alpha:{DISK} --wait")
    o.must("crm volume add-replica r0 beta:@main --wait")
    o.need_copies("r0", o.fill("r0"))
    text = o.export().replace("size: 16MiB", "size: 32MiB")
    o.must("crm configure show r0 | sed -E 's/replica=\"?beta:[^ ]*//'"
           " | crm configure load update -")
    o.must(f"truncate -s 32M {DISK} && crm volume resize r0 32M")
    o.using("r0", f"{scribble_line('r0', 32)} && cp {device('r0')} /data/wanted")
    o.must("crm configure delete r0")
    o.rest()
    # It exits with 1, because beta's disk holds a file system.
    o.apply(text)
    o.rest()
    o.insist("crm volume promote r0")
    size = f"test $(blockdev --getsize64 {device('r0')}) = {32 << 20}"
    need(within(45, lambda: o.cluster.works("alpha", size)), "r0 is too small")
    said = o.do(f"cmp /data/wanted {device('r0')}")
    need(said.code == 0, f"flushed data is overwritten: {said.text}")


def export_small(o: Owner, room: str = "16M") -> str:
    """Makes a volume of 16 MiB on a disk without room for its metadata."""
    o.must(f"truncate -s {room} {DISK} && crm volume create r0 16M --replica alpha:{DISK} --wait")
    return o.export()


def grow_and_reinstall(o: Owner, size: str, first: int = 0) -> None:
    """The volume grows with its disk, and gets data from the block `first` on."""
    o.must(f"truncate -s {size} {DISK} && crm volume resize r0 {size}")
    write = f"dd of={device('r0')} bs=4K seek={first} iflag=fullblock conv=fsync,notrunc,nocreat"
    o.using("r0", f"head -c {size} /dev/urandom | tail -c +{first * 4096 + 1} | {write}"
            f" && cp {device('r0')} /data/wanted && sync -f /data")
    o.home = "gamma"
    reinstall(o.cluster)


def need_untouched(o: Owner) -> None:
    o.rest()
    need(o.cluster.works("alpha", f"cmp /data/wanted {DISK}"), "flushed data is overwritten")


def need_refused(o: Owner, node: str) -> None:
    """The node names the content of its disk, so the file has not failed for another reason."""
    def lines() -> list[str]:
        return o.do("crm volume status r0").text.splitlines()

    need(within(30, lambda: any(node in line and " holds " in line for line in lines())),
         f"{node} does not refuse its disk")


def old_size_is_refused(o: Owner, size: str) -> None:
    text = export_small(o)
    grow_and_reinstall(o, size)
    said = o.apply(text)
    need_untouched(o)
    need(said.code and "ends within 16MiB" in said.text, f"it does not warn: {said.text}")
    o.must("crm configure delete r0")
    o.rest()
    o.must("crm apply -", text=text.replace("size: 16MiB", f"size: {size}"))
    o.using("r0", f"cmp /data/wanted {device('r0')}")


@case("own")
def export_from_before_a_resize(o: Owner) -> None:
    """After a reinstallation, nothing on the disk tells how far data without a signature goes."""
    old_size_is_refused(o, "32M")


@case("own")
def export_from_before_a_small_resize(o: Owner) -> None:
    """The same if the added space has room for a label only."""
    old_size_is_refused(o, LABELLED)


@case("own")
def export_that_fits_an_old_label(o: Owner) -> None:
    """The label from before the resize is still on the disk. It does not prove the size."""
    text = export_small(o, LABELLED)
    o.fill("r0")
    grow_and_reinstall(o, "32M", first=5000)
    o.apply(text)
    need_untouched(o)
    need_refused(o, "alpha")


@case("own")
def old_export_while_the_disk_is_away(o: Owner) -> None:
    """Its node checks the whole disk when it returns, and again after a deletion."""
    text = export_small(o)
    grow_and_reinstall(o, "32M", first=4096)
    o.lose("alpha")
    o.must("crm apply -", "gamma", text)
    o.regain("alpha")
    need_refused(o, "alpha")
    need_untouched(o)
    o.must("crm configure delete r0")
    o.rest()
    o.apply(text)
    need_untouched(o)
    need_refused(o, "alpha")


@case("own")
def old_export_and_a_second_disk(o: Owner) -> None:
    """While the first disk is refused, the second one gets no metadata into its data."""
    for node in PAIR:
        o.must(f"truncate -s 16M {DISK}", node)
    o.must(f"crm volume create r0 16M --replica alpha:{DISK} --replica beta:{DISK} --wait")
    text = o.export()
    for node in PAIR:
        o.must(f"truncate -s 32M {DISK}", node)
    grow_and_reinstall(o, "32M")
    o.must(f"cp {DISK} /data/wanted", "beta")
    o.apply(text)
    need_untouched(o)
    need_refused(o, "alpha")
    need(o.cluster.works("beta", f"cmp /data/wanted {DISK}"), "the second disk is overwritten")


@case("own")
def forced_export_from_before_a_resize(o: Owner) -> None:
    """The -F that the manual advises does not give up the end of the data."""
    text = export_small(o)
    grow_and_reinstall(o, "32M")
    o.do("crm -F apply -", text=text)
    need_untouched(o)
    need_refused(o, "alpha")


@case("own")
def other_disk_with_data_at_its_end(o: Owner) -> None:
    """A forced file gives a running replica a disk that is blank only as far as the volume goes."""
    o.must(f"crm volume create r0 16M --replica beta:{DISK} --replica alpha:/data/old --wait")
    o.need_copies("r0", o.fill("r0"))
    o.must(f"dd if=/dev/urandom of={DISK} bs=1M seek=16 count=16 && cp {DISK} /data/wanted")
    o.do("crm apply - --force", text=o.export().replace("/data/old", DISK))
    need_refused(o, "alpha")
    need_untouched(o)
