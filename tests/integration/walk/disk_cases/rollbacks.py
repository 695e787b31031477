"""A rollback, also the one that ends `receive`, takes only the data that was meant, and leaves
replicas that are equal."""
from kit import status as st
from kit.cluster import device
from kit.host import until, within

from .case import case
from .owner import PAIR, Owner, digest_line, need, need_data, scribble_line


def need_restorable(o: Owner, name: str) -> None:
    """A full stream from alpha and an increment from beta fit each other."""
    o.snapshot(name, "1")
    o.must(scribble_line(name, 1))
    o.snapshot(name, "2")
    o.must(f"crm volume send {name}@1 --to /lab/{name}1")
    o.must(f"crm volume send {name}@2 --base 1 --to /lab/{name}2", "beta")
    code, said = o.do(f"cat /lab/{name}[12] | crm volume receive --image /data/{name}.img")
    need(code == 0, f"the backup cannot be restored: {said[-200:]}")


@case("own")
def rollback_in_full_pools(o: Owner) -> None:
    """The pools fill up just before a rollback. What the service writes afterwards stays."""
    o.filled("r0")
    o.snapshot("r0")
    o.fill("r0")
    o.manage("r0")
    fill = ("fallocate -l $(($(df -B1 --output=avail /data | tail -1) - 1000000)) /data/junk;"
            " cat /dev/zero >/data/junk2")
    for node in PAIR:
        o.do(fill, node)
    # It is refused only once a node has reported its pool as full.
    o.cluster.do("alpha", "crm snapshot rollback r0@s --yes", 5)
    within(150, lambda: not st.open_jobs(o.status()))
    within(10, lambda: o.has_device("r0", "alpha"))
    for node in PAIR:
        o.must("rm /data/junk /data/junk2", node)
    wrote = o.do(f"{scribble_line('r0', 1)} && {digest_line(device('r0'))}")
    until("the new disks", lambda: all(
        path in o.cluster.pool_files(node) for node, path in o.replicas("r0").items()))
    o.rest()
    o.do("crm resource cleanup; crm resource restart r0-disks")
    until("the promotion", lambda: o.has_device("r0", "alpha"))
    if wrote.code == 0:
        need_data(o.digest("alpha", device("r0")), wrote.text.split()[0],
                  "the volume that was written after the rollback")


@case()
def resize_after_rollback(o: Owner) -> None:
    """A stopped volume is rolled back, and then grows. Streams of two nodes fit each other."""
    o.filled("rsr")
    o.snapshot("rsr")
    o.manage("rsr")
    o.must("crm resource stop rsr-disks --wait && crm snapshot rollback rsr@s --yes")
    o.must("crm volume resize rsr 32M && crm resource start rsr-disks --wait")
    until("the promotion", lambda: o.has_device("rsr", "alpha"))
    # The added space has time to become equal.
    o.must("sleep 5")
    need_restorable(o, "rsr")


@case()
def backup_after_idle_resize(o: Owner) -> None:
    """An idle volume grows, and a rollback is taken back. Streams of two nodes fit each other."""
    o.filled("bir")
    o.snapshot("bir", "small")
    o.must("crm volume resize bir 32M --wait && crm snapshot rollback bir@small --yes")
    before = next(key for key in st.snapshots(o.status()) if key.startswith("bir@before-rollback"))
    o.must(f"crm snapshot rollback {before} --yes")
    # The added space has time to become equal.
    o.using("bir", "sleep 5")
    o.insist("crm volume promote bir")
    need_restorable(o, "bir")
    o.insist("crm volume demote bir")


@case()
def snapshot_after_idle_resize(o: Owner) -> None:
    """An idle volume grows, and stays idle. Soon each replica gets a copy of a snapshot again."""
    o.filled("sir")
    o.must("crm volume resize sir 32M --wait")

    def on_both() -> bool:
        o.do("crm snapshot delete sir@s")
        o.snapshot("sir")
        return set(o.copies("sir@s")) == set(PAIR)

    need(within(20, on_both), "two replicas count as up to date, and snapshots get one copy")


@case()
def write_at_end_of_receive(o: Owner) -> None:
    """A volume is written after the last check of `receive`. It keeps what was flushed."""
    o.filled("wer")
    o.snapshot("wer", "1")
    o.using("wer", scribble_line("wer", 8))
    o.snapshot("wer", "2")
    o.must("crm volume send wer@2 --base 1 --to /lab/wer2 && crm volume send wer@1 |"
           " crm volume receive wet --pool main --node alpha --node beta"
           " --option auto-promote=true")
    until("the device", lambda: o.has_device("wet", "beta"))
    # The command gives up the device of the draft after its last check.
    o.machines.spawn("alpha", f"""cd /tmp
        crm volume receive wet --from /lab/wer2 >wet-said 2>&1 &
        until [ -e {device('wet.receiving')} ]; do :; done
        while [ -e {device('wet.receiving')} ]; do :; done
        kill -STOP $!; touch wet-paused; until [ -e wet-go ]; do sleep 0.1; done
        kill -CONT $!; wait $!; echo $? >wet-code""")
    until("the pause", lambda: o.cluster.works("alpha", "test -e /tmp/wet-paused"))
    wrote = o.do(f"{scribble_line('wet', 1)} seek=12 && {digest_line(device('wet'))}", "beta")
    o.must("sleep 2; touch /tmp/wet-go")
    until("the end of `receive`", lambda: o.cluster.works("alpha", "test -s /tmp/wet-code"))
    code = o.must("cat /tmp/wet-code /tmp/wet-said").split()[0]
    o.rest()
    if wrote.code == 0:
        need_data(o.digest("beta", device("wet")), wrote.text.split()[0],
                  f"after exit {code} of `receive`, the volume that was written")


def cut_off_in_a_rollback(o: Owner, meanwhile: str) -> None:
    o.filled("r0")
    o.snapshot("r0")
    o.insist("crm volume promote r0")
    o.must(f"mount {device('r0')} /mnt")
    o.lose("beta")
    o.must("date >/mnt/early && sync /mnt/early")
    o.home = "gamma"
    o.machines.cable("alpha", False)
    o.regain("beta")
    until("alpha is offline", lambda: not st.online(o.status(), "alpha"))
    o.rest()
    o.insist("crm snapshot rollback r0@s --yes", "beta")
    o.insist(meanwhile, "beta")
    o.machines.cable("alpha", True)
    until("alpha is online", lambda: st.online(o.status(), "alpha"))
    o.rest()
    wrote = o.do("seq 999 >/mnt/late && sync /mnt/late /mnt").code == 0
    need(not wrote, "alpha still acknowledges writes, to a disk that is no replica")
    o.must("umount /mnt")


@case("own")
def rollback_beside_cut_primary(o: Owner) -> None:
    """The only good replica is primary, and cut off in a rollback. When it returns, it stops."""
    cut_off_in_a_rollback(o, "true")
    o.must("crm volume demote r0")
    o.need_copies("r0", o.read("r0", "beta"))


@case("own")
def two_writers_after_rollback(o: Owner) -> None:
    """The same, but its replica is removed meanwhile, and the other one is promoted."""
    cut_off_in_a_rollback(o, "crm volume remove-replica r0 alpha; crm volume promote r0")
    o.must(scribble_line("r0"), "beta")
    until("alpha has no device", lambda: not o.has_device("r0", "alpha"))


@case("own")
def blank_disk_is_first(o: Owner) -> None:
    """A rollback is taken back, and a blank replica is ready before the copies. All end equal."""
    o.filled("r0")
    o.snapshot("r0")
    o.must("crm volume resize r0 32M --wait && crm snapshot rollback r0@s --yes")
    before = next(key for key in st.snapshots(o.status()) if key.startswith("r0@before-rollback"))
    o.must("crm volume add-replica r0 gamma:@main")
    until("gamma is in sync", lambda: "gamma" in st.in_sync(o.status(), "r0"))
    o.rest()
    # The pools with the copies are slow. A machine cannot end while one is frozen.
    try:
        for node in PAIR:
            o.must("fsfreeze -f /data", node)
        disks = o.replicas("r0")
        o.machines.spawn("gamma", f"crm snapshot rollback {before} --yes")
        until("the swap", lambda: o.replicas("r0") != disks)
        o.must("sleep 2")
    finally:
        for node in PAIR:
            o.must("fsfreeze -u /data", node)
    o.rest()
    o.insist("crm volume promote r0")
    until("all are in sync", lambda: len(st.in_sync(o.status(), "r0")) == 3)
    need_restorable(o, "r0")


@case("own")
def rollback_beside_the_copy(o: Owner) -> None:
    """Only alpha has the snapshot, and the service may run only on beta. It runs again."""
    data = o.filled("r0")
    o.manage("r0")
    o.must("crm node standby beta --wait")
    o.snapshot("r0")
    o.must("crm node online beta --wait")
    o.need_copies("r0", data)
    o.must("crm node standby alpha --wait")
    said = o.do("crm snapshot rollback r0@s --yes")
    need("in standby" in said.text, f"the service is stopped for good: {said.text}")
    o.must("crm configure location only-beta r0-disks role=Master -inf: alpha")
    o.must("crm node online alpha --wait && crm snapshot rollback r0@s --yes")
    need(within(40, lambda: o.has_device("r0", "beta")), o.do("crm volume status").text)
    need_data(o.digest("beta", device("r0")), data, "the volume")
    need("has failed" not in o.do("crm status --check").text, "a resource has failed on the way")


@case("own", only="directory")
def rollback_without_reflinks(o: Owner) -> None:
    """A recovered disk is in a pool that cannot copy it. The volume goes on, and a stream helps."""
    o.must("crm pool create slow directory:/var/lib/crm/pool --node alpha --node beta")
    o.must("crm volume create r0 16M --pool slow --node alpha --node beta --wait")
    old = o.fill("r0")
    o.need_copies("r0", old)
    path = o.replicas("r0")["beta"]
    o.must("crm volume replace r0 beta --with beta:@slow --wait")
    data = o.fill("r0")
    o.must(f"crm pool recover beta:{path}")
    key, = st.snapshots(o.status())
    said = o.do(f"timeout 8 crm snapshot rollback {key} --yes").text
    need("crm volume send" in said, f"the rollback is not refused: {said}")
    need_data(o.read("r0"), data, "r0")
    o.must(f"crm volume send {key} | crm volume receive r1 --pool slow --node beta", "beta")
    need_data(o.read("r1", "beta"), old, "r1")
