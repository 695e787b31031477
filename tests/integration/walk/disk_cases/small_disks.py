"""A smaller disk of a pool becomes a replica of a volume whose data fills a plain disk."""
from kit.cluster import device
from kit.host import within

from .case import case
from .owner import Owner, need, scribble_line

DISK = "/data/sdb"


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
