"""A file system that is mounted from a volume loses nothing by what the cluster does to it."""
import time

from kit import status as st
from kit.cluster import device
from kit.host import until

from .case import case
from .owner import ANYWHERE, PAIR, Owner, need


@case("own")
def idle_mount_outlasts_replicas(o: Owner) -> None:
    """A client's mount is idle while all replicas are off. It outlasts `sync` and a lost cache."""
    o.create("r0", ANYWHERE)
    until("the device", lambda: o.has_device("r0", "gamma"))
    o.must(f"mkfs.ext4 -q -E lazy_itable_init=0,lazy_journal_init=0 {device('r0')}"
           f" && mount {device('r0')} /mnt && echo a >/mnt/a && sync -f /mnt && sleep 8", "gamma")
    # A new worker does not know what the last one has flushed.
    o.cluster.signal("gamma", "HUP", [o.cluster.daemons("gamma")["keeper"]])
    time.sleep(5)
    o.machines.off(*PAIR)
    # The client has not missed its server yet, so it still looks for openers, which reads.
    o.must(f"dd if={device('r0')} iflag=nocache count=0", "gamma")
    o.machines.spawn("gamma", "sleep 1 && sync -f /mnt")
    # Longer than a request waits for a server.
    time.sleep(40)
    for node in PAIR:
        o.cluster.boot(node)
    until("the replicas", lambda: all(st.online(o.status(), node) for node in PAIR))
    code, said = o.do("echo b >/mnt/b && sync /mnt/b", "gamma")
    need(code == 0, f"the mount has failed, although it was idle: {said}")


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


@case("own")
def mounted_replica_stays(o: Owner) -> None:
    """Neither a command nor an old file takes the replica from under a mount by hand."""
    data = o.filled("r0", nodes=("beta",))
    text = o.export()
    o.must("crm volume add-replica r0 alpha:@main --wait")
    o.need_copies("r0", data)
    o.insist("crm volume promote r0")
    o.must(f"mount {device('r0')} /mnt")
    for said in (o.do("crm volume remove-replica r0 alpha"), o.apply(text)):
        need(said.code and "in use on alpha" in said.text, f"it is not refused: {said.text}")
    o.must("echo new >/mnt/f && sync /mnt/f && umount /mnt && crm volume demote r0")
    o.must("crm volume remove-replica r0 alpha")


@case("own")
def move_is_cancelled_too_late(o: Owner) -> None:
    """A move is cancelled while its service starts on the new node, with the volume mounted."""
    o.filled("r0", nodes=("alpha",))
    o.must("crm configure", text=f"""
        primitive disk ocf:crm:volume params volume=r0
        ms disks disk meta master-max=1 clone-max=1
        primitive fs Filesystem params device={device('r0')} directory=/mnt fstype=ext4
        primitive slow ocf:heartbeat:Delay params startdelay=8 stopdelay=0 mondelay=0
        group service fs slow
        colocation together inf: service disks:Master
        order after Mandatory: disks:promote service:start
        commit
        """)
    until("the mount", lambda: o.cluster.works("alpha", "test -d /mnt/lost+found"))
    o.machines.spawn("alpha", "crm volume move r0 alpha gamma >/tmp/said 2>&1")
    until("the mount has moved", lambda: o.cluster.works("gamma", "test -d /mnt/lost+found"))
    o.do(f"crm job cancel {st.last_job(o.status())}")
    until("the job ends", lambda: o.cluster.works("alpha", "grep -q cancel /tmp/said"))
    need("gamma" in o.replicas("r0"), "the replica in use was removed")


def promoted_pair(o: Owner, size: str) -> tuple[str, str]:
    for name in ("r0", "r1"):
        o.must(f"crm volume create {name} {size} --pool main --node alpha --node beta --wait")
        o.insist(f"crm volume promote {name}")
    return device("r0"), device("r1")


@case("own")
def snapshot_with_an_external_journal(o: Owner) -> None:
    """The snapshot names the journal of the live file system, which has not been replayed yet."""
    files, journal = promoted_pair(o, "32M")
    o.must(f"mke2fs -q -b4096 -O journal_dev {journal}"
           f" && mkfs.ext4 -q -b4096 -J device={journal} {files} && mount {files} /mnt"
           f" && echo old >/mnt/old && umount /mnt && mount {files} /mnt")
    o.snapshot("r0 r1")
    o.must("seq 9999 | dd of=/mnt/new conv=fsync && xfs_io -x -c shutdown /mnt && umount /mnt")
    data = o.digest("alpha", journal)
    o.must("crm snapshot mount r0@s /run/s && grep old /run/s/old && crm snapshot umount /run/s")
    need(o.digest("alpha", journal) == data, "the live journal has changed")


@case("own")
def snapshot_of_half_a_btrfs(o: Owner) -> None:
    """The kernel knows the other device of that file system, and would add the live one."""
    first, second = promoted_pair(o, "160M")
    o.must(f"mkfs.btrfs -qK -d single -m raid1 {first} {second}")
    o.snapshot("r0 r1")
    said = o.do("crm snapshot mount r0@s /run/s && umount /run/s").text
    need("further devices" in said, f"it is not refused: {said}")
    o.must(f"mkfs.btrfs -qKf {first}")
    o.snapshot("r0", "whole")
    o.must("crm snapshot mount r0@whole /run/s && crm snapshot umount /run/s")


@case("own")
def mounted_snapshot_takes_no_write(o: Owner) -> None:
    """A mount by the UUID of the volume may find the copy. A file there would be lost."""
    o.create("r0")
    o.using("r0", f"mkfs.ext4 -q {device('r0')}")
    o.snapshot("r0")
    for _ in range(2):
        o.must("crm snapshot mount r0@s /run/s")
        said = o.do("mount -o remount,rw /run/s && touch /run/s/file")
        o.must("crm snapshot umount /run/s")
        need(said.code, "the copy has taken a file, and is gone")


@case("own")
def unmanaged_service_keeps_its_volume(o: Owner) -> None:
    """No job takes the volume from under a service that the owner works on by hand."""
    o.filled("r0")
    o.snapshot("r0")
    o.manage("r0")
    o.must("crm configure", text=f"""
        primitive fs Filesystem params device={device('r0')} directory=/mnt fstype=ext4
        colocation together inf: fs r0-disks:Master
        order after Mandatory: r0-disks:promote fs:start
        commit
        """)
    until("the mount", lambda: o.cluster.works("alpha", "test -d /mnt/lost+found"))
    for begin, end in (("unmanage fs", "manage fs"), ("maintenance fs on", "maintenance fs off")):
        o.must(f"crm resource {begin}")
        o.rest()
        for line in ("snapshot rollback r0@s --yes", "volume move r0 alpha gamma",
                     "delete fs --force", "resource restart r0-disks", "resource move r0-disks",
                     "resource ban r0-disks alpha", "resource ban fs alpha",
                     "node standby alpha --wait", "cluster stop --keep-daemons"):
            said = o.do(f"timeout 30 crm {line}")
            need(said.code and f"crm resource {end}" in said.text, f"{line}: {said.text}")
        o.must(f"crm resource {end}")
        o.rest()
        need(o.cluster.works("alpha", "test -d /mnt/lost+found"), "the service is down")
    o.must("crm snapshot rollback r0@s --yes")
