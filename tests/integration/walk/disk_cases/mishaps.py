"""A disk that is taken by force, swapped or copied while something else is amiss loses nothing."""
import time

from kit import status as st
from kit.cluster import device
from kit.host import until, within

from .case import case
from .last_copies import BY_USE, stopped
from .owner import PAIR, Owner, digest_line, need, need_data, scribble_line


def copy_and_increment(o: Owner, more: str = "") -> str:
    """Makes the volume `copy`, and the next increment for it in /lab/2. Returns the data."""
    o.filled("r0")
    o.snapshot("r0", "1")
    data = o.fill("r0")
    o.snapshot("r0", "2")
    o.must("crm volume send r0@2 --base 1 --to /lab/2 && crm volume send r0@1 |"
           f" crm volume receive copy --pool main --node alpha --node beta {more}")
    return data


@case("own")
def force_last_living(o: Owner) -> None:
    """`replace --force` does not give up the only good replica in reach of a stopped volume."""
    data = stopped(o, "r0")
    o.lose("beta")
    o.do("crm volume replace r0 alpha --force")
    need("alpha" in o.good("r0", data), "only beta counts as up to date, and it is dead")


@case("own")
def receive_without_a_node(o: Owner) -> None:
    """An increment arrives on the second replica while a third one is away. That succeeds."""
    data = copy_and_increment(o, f"--node gamma {BY_USE}")
    o.lose("gamma")
    code, said = o.do("crm volume receive copy --from /lab/2", "beta")
    taken = "copy@2" in st.snapshots(o.status()) and o.good("copy", data)
    need(code == 0 or not taken, f"the volume has the new data, but: {said[-200:]}")


@case("own")
def force_same_disk_stopped(o: Owner) -> None:
    """`replace --force --with` names the present disk of the only good replica. Its data stays."""
    o.filled("r0")
    o.manage("r0")
    o.lose("beta")
    data = o.must(f"{scribble_line('r0')} && {digest_line(device('r0'))}").split()[0]
    o.must("crm resource stop r0-disks --wait")
    o.do(f"crm volume replace r0 alpha --with alpha:{o.replicas('r0')['alpha']} --force")
    o.regain("beta")
    o.do("crm resource start r0-disks --wait --timeout 15s")
    need(within(10, lambda: o.good("r0", data)), "no replica is up to date")


@case("own")
def undo_rollback_in_full_pool(o: Owner) -> None:
    """A rollback is taken back while one pool fills up. The other node has a copy, and serves."""
    old = o.filled("r0", BY_USE)
    o.snapshot("r0")
    data = o.fill("r0")
    o.must("crm snapshot rollback r0@s --yes")
    before = next(key for key in st.snapshots(o.status()) if key.startswith("r0@before-rollback"))
    need(set(o.copies(before)) == set(PAIR), "the snapshot lacks a copy")
    o.do("fallocate -l $(($(df -B1 --output=avail /data | tail -1) - 1000000)) /data/junk;"
         " cat /dev/zero >/data/junk2")
    o.cluster.do("beta", f"crm snapshot rollback {before} --yes", 10)
    # If the pool has reported that it is full, the command is refused.
    need(within(15, lambda: o.good("r0", data) or o.good("r0", old)),
         "beta has a copy, and r0 has no data")


@case("own")
def flush_of_btrfs(o: Owner) -> None:
    """btrfs gives its mount another number than its device has. A snapshot has its last file."""
    o.must("crm volume create r0 128M --pool main --node alpha --node beta --wait")
    o.insist("crm volume promote r0")
    o.must(f"mkfs.btrfs -qK {device('r0')} && mount {device('r0')} /mnt && seq 9999 >/mnt/file")
    said = o.must("crm snapshot create r0 --name s && umount /mnt")
    o.must("crm volume demote r0 && crm snapshot rollback r0@s --yes")
    o.insist("crm volume promote r0")
    o.must(f"mount {device('r0')} /mnt")
    whole = o.do("seq 9999 | cmp - /mnt/file").code == 0
    o.must("umount /mnt")
    need(whole or "warning" in said, "btrfs was not flushed, and the command does not say so")


@case("own")
def power_cut_in_rollback(o: Owner) -> None:
    """All nodes lose power just after a rollback has swapped the disks. Both data sets stay."""
    old = o.filled("r0")
    o.snapshot("r0")
    new = o.fill("r0")
    o.manage("r0")
    disks = o.replicas("r0")
    o.machines.spawn("alpha", "crm snapshot rollback r0@s --yes")
    begun = time.time()
    while o.replicas("r0") == disks and time.time() - begun < 20:
        time.sleep(0.01)
    o.machines.off(*o.cluster.nodes)
    for node in o.cluster.nodes:
        o.cluster.boot(node)
    need(within(40, lambda: o.has_device("r0", "alpha")), "the service does not return")
    o.need_copies("r0", old)
    need(o.holders(new), "the data from before the rollback is gone")


@case("own")
def power_cut_in_receive(o: Owner) -> None:
    """All nodes lose power when `receive` swaps the disks. The volume has the stream's data."""
    data = copy_and_increment(o)
    disks = o.replicas("copy")
    o.machines.spawn("alpha", "crm volume receive copy --from /lab/2")
    begun = time.time()
    while o.replicas("copy") == disks and time.time() - begun < 30:
        time.sleep(0.01)
    o.machines.off(*o.cluster.nodes)
    for node in o.cluster.nodes:
        o.cluster.boot(node)
    o.need_copies("copy", data)
    need_data(o.read("copy"), data, "the volume")


@case("own")
def backup_of_before_rollback(o: Owner) -> None:
    """One node sends the data from before a rollback, the other an increment. They fit."""
    o.filled("r0")
    o.snapshot("r0")
    o.fill("r0")
    o.must("crm volume resize r0 24M && crm snapshot rollback r0@s --yes")
    before = next(key for key in st.snapshots(o.status()) if key.startswith("r0@before-rollback"))
    o.must(f"crm snapshot rollback {before} --yes")
    o.need_copies("r0", o.read("r0"))
    o.snapshot("r0", "2")
    for node in PAIR:
        o.do(f"crm volume send {before} --to /lab/{node}1", node)
        o.do(f"crm volume send r0@2 --base {before.partition('@')[2]} --to /lab/{node}2", node)
    for full, more in (PAIR, PAIR[::-1]):
        streams = f"/lab/{full}1 /lab/{more}2"
        # A node may refuse to send.
        if o.do(f"ls {streams}").code == 0:
            code, said = o.do(f"cat {streams} | crm volume receive --image /data/{full}.img")
            need(code == 0, f"the backup cannot be restored: {said[-300:]}")


@case("own")
def flush_of_btrfs_by_other_name(o: Owner) -> None:
    """btrfs is mounted under the kernel's name of the device. A snapshot has its last file."""
    o.must("crm volume create r0 128M --pool main --node alpha --node beta --wait")
    o.insist("crm volume promote r0")
    other = o.must(f"lsblk -dnpo NAME {device('r0')}").strip()
    o.must(f"mkfs.btrfs -qK {other} && mount {other} /mnt && seq 9999 >/mnt/file")
    said = o.must("crm snapshot create r0 --name s && umount /mnt")
    o.must("crm volume demote r0 && crm snapshot rollback r0@s --yes")
    o.insist("crm volume promote r0")
    o.must(f"mount {device('r0')} /mnt")
    whole = o.do("seq 9999 | cmp - /mnt/file").code == 0
    o.must("umount /mnt")
    need(whole or "warning" in said, "btrfs was not flushed, and the command does not say so")


@case("own")
def resync_is_due_before_crmd_runs(o: Owner) -> None:
    """A replica asks for its snapshot at a boot, when nobody listens yet. Its source then dies."""
    old = o.filled("r0")
    o.insist("crm volume promote r0")
    o.lose("beta")
    o.must(scribble_line("r0"))
    o.must("crm configure property resync-rate=128KiB")
    disk = o.replicas("r0")["beta"]
    o.machines.on("beta")
    o.machines.spawn("beta", "exec crm blockd >>/var/log/crm-blockd.log 2>&1")
    o.machines.spawn("beta", "sleep 3; exec crm daemon >>/var/log/crm-daemon.log 2>&1")
    until("beta is online", lambda: st.online(o.status(), "beta"))
    until("the copy", lambda: o.digest("beta", disk) != old)
    o.machines.off("alpha")
    need(o.holders(old), "beta has only a mixture, and no snapshot")
