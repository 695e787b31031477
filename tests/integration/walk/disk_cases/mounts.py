"""A file system that is mounted from a volume loses nothing by what the cluster does to it."""
import time

from kit import status as st
from kit.cluster import device
from kit.host import until

from .case import case
from .owner import ANYWHERE, PAIR, Owner, need


@case("own")
def idle_mount_outlasts_replicas(o: Owner) -> None:
    """A client's mount is idle while all replicas are off, and its cache is dropped. It goes on."""
    o.create("r0", ANYWHERE)
    until("the device", lambda: o.has_device("r0", "gamma"))
    o.must(f"mkfs.ext4 -q -E lazy_itable_init=0,lazy_journal_init=0 {device('r0')}"
           f" && mount {device('r0')} /mnt && echo a >/mnt/a && sync -f /mnt && sleep 8", "gamma")
    o.machines.off(*PAIR)
    o.must(f"sleep 3; dd if={device('r0')} iflag=nocache count=0", "gamma")
    # Longer than a request waits for a server.
    time.sleep(36)
    for node in PAIR:
        o.cluster.boot(node)
    until("the replicas", lambda: all(st.online(o.status(), node) for node in PAIR))
    code, said = o.do("echo b >/mnt/b && sync /mnt/b", "gamma")
    need(code == 0, f"the mount has failed, although it made no request meanwhile: {said}")


@case("own")
def flush_under_other_name(o: Owner) -> None:
    """A volume is mounted by the kernel's name of its device. A snapshot has its last file."""
    o.create("r0")
    o.insist("crm volume promote r0")
    o.must(f"mkfs.ext4 -q {device('r0')} && mount /dev/loop$((0x$(stat -c %T {device('r0')}))) /mnt"
           " && seq 9999 >/mnt/file")
    said = o.must("crm snapshot create r0 --name s && crm snapshot mount r0@s /run/s")
    need("warning" in said or o.cluster.works("alpha", "cmp /mnt/file /run/s/file"),
         "the file system was not flushed, and the command does not say so")
