"""The kernel says whether a device is open, and a device path never leads to another disk."""
from kit.cluster import device
from kit.host import until, within

from .case import case
from .owner import ANYWHERE, Owner, digest_line, need, scribble_line


@case("own")
def hidden_opener(o: Owner) -> None:
    """A partition of an `auto-promote` volume is mounted by its offset. No other node mounts it."""
    o.create("r0", ANYWHERE)
    until("the devices", lambda: o.has_device("r0", "alpha") and o.has_device("r0", "gamma"))
    mount = f"mount -o offset=1048576 {device('r0')} /mnt"
    o.must(f"mkfs.ext4 -q -b 4096 -E offset=1048576,nodiscard,lazy_itable_init=0 {device('r0')} 14M"
           f" && {mount} && sync /mnt")
    # The first mount has to be idle for long enough to be taken for gone.
    second = within(20, lambda: o.cluster.works("gamma", f"sleep 2; {mount} -w"))
    need(not second, "two nodes have mounted one ext4 for writing")
    o.must("echo kept >/mnt/file && umount /mnt")
    o.insist(f"{mount} -w", "gamma")
    need(o.do("cat /mnt/file", "gamma").text == "kept", "the file of the first mount is gone")


@case("own")
def stale_device(o: Owner) -> None:
    """blockd is killed with its worker. The path of one volume never leads to another one."""
    o.create("r0")
    data = o.filled("r1")
    o.insist("crm volume promote r0")
    pids = [pid for part, pid in o.cluster.daemons("alpha").items() if part != "crmd"]
    o.cluster.signal("alpha", "STOP", pids)
    o.cluster.signal("alpha", "KILL", pids)
    until("the restart",
          lambda: o.cluster.works("alpha", "crm volume status r0 | grep 'alpha *Secondary'"))
    o.insist("crm volume promote r1")
    # A stale node is not opened: its number may be that of a device of the host by now.
    need(within(10, lambda: not o.has_device("r0", "alpha")),
         "the secondary r0 still has a device node, whose number is free for any other disk")
    need(o.digest("alpha", device("r1")) == data, "r1 does not have its data")


@case("own")
def path_taken_in_one_file(o: Owner) -> None:
    """One file drops a mounted volume, and gives its path to another."""
    o.create("new", f"--device /dev/drbd9 {ANYWHERE}")
    file = o.export().replace("drbd9", "drbd3")
    o.create("old", f"--device /dev/drbd3 {ANYWHERE}")
    o.insist("mkfs.ext4 -qF -L old /dev/drbd3 && mount /dev/drbd3 /mnt")
    o.rest()
    need(o.do("crm apply --force -", text=file).code != 0, "the path of `new` leads to `old`")
    o.must("umount /mnt")
    until("the file", lambda: o.apply(file).code == 0)
    o.rest()
    o.insist("cmp -n 65536 /dev/drbd3 /dev/zero")


@case("own")
def revert_onto_taken_path(o: Owner) -> None:
    """A file system does not come back without its volume, if another one has that path."""
    o.create("old", f"--device /dev/drbd1 {ANYWHERE}")
    o.must("crm configure primitive old-fs Filesystem params device=/dev/drbd1 directory=/mnt"
           " fstype=ext4 meta target-role=Stopped")
    version = o.status()["state"]["version"]
    o.must("crm configure delete old-fs")
    o.insist("crm volume delete old --yes")
    o.rest()
    o.create("new", f"--device /dev/drbd1 {ANYWHERE}")
    said = o.do(f"crm revert {version}")
    need(said.code != 0 and "instead of old" in said.text, "`old-fs` would mount the volume `new`")


@case("own")
def cancel_with_open_device(o: Owner) -> None:
    """A migration is cancelled while its target has the device open. Only the source writes. A
    guest that has arrived and has not written yet is not harmed."""
    o.create("r0", ANYWHERE)
    until("the devices", lambda: o.has_device("r0", "alpha") and o.has_device("r0", "beta"))
    write = scribble_line("r0", 1)
    arrive = f"crm volume expect r0 && exec 3<{device('r0')} && {digest_line(device('r0'))}"
    cancel = "crm volume expect r0 --cancel"
    o.machines.spawn("alpha", f"exec 3<>{device('r0')}; touch /lab/open;"
                     " while [ -e /lab/open ]; do sleep 0.1; done")
    o.insist(f"test -e /lab/open && {write}")
    need(o.do(f"{arrive} && {cancel} && ! {write}", "beta").code == 0, "the target has written")
    need(o.do(write).code == 0, "the source has lost its volume")
    o.insist(digest_line(device("r0")), "beta")
    o.machines.spawn("beta", f"{arrive} && rm /lab/open && sleep 1h")
    until("the end of the source", lambda: "alpha" not in
          o.cluster.status("beta")["state"]["leases"]["r0"]["users"])
    o.rest()
    need(o.do(f"{cancel} && {write}", "beta").code == 0, "a guest that has arrived cannot write")


@case("own")
def guest_after_refused_write(o: Owner) -> None:
    """A guest migrates to a node whose write was just refused. It does not inherit that error."""
    o.create("r0", ANYWHERE)
    until("the devices", lambda: o.has_device("r0", "alpha") and o.has_device("r0", "gamma"))
    write, hold = scribble_line("r0", 1), f"exec 3<>{device('r0')}"
    o.machines.spawn("alpha", f"{hold}; touch /lab/open; sleep 1h")
    o.insist(f"test -e /lab/open && {write}")
    said = o.do(f"{hold} && ! {write} && crm volume expect r0", "gamma")
    need(said.code != 0 and "end that program" in said.text, "a guest that must fail is let in")
    need(o.do(write).code == 0, "the source has lost its volume")
    said = o.do(f"! {write} && crm volume expect r0 && {hold} && {write}", "gamma")
    need(said.code == 0, f"the guest cannot write: {said.text}")
