"""`pool recover` has turned disks of a deleted volume into snapshots. A file has it again."""
from kit import exports
from kit import status as st
from kit.cluster import device
from kit.host import until

from .case import case
from .comebacks import leave_out, need_refusal
from .last_copies import new_pool_disks
from .owner import PAIR, Owner, need
from .strangers import reinstall


def recover(o: Owner, disks: dict[str, str]) -> None:
    for node, disk in disks.items():
        o.insist(f"crm pool recover {node}:{disk}")


def with_volume(o: Owner, name: str = "r0") -> str:
    return exports.with_volume(o.export(), name, "16MiB", PAIR)


@case("own")
def file_after_pool_recover(o: Owner) -> None:
    """beta has missed writes. The file makes no blank volume, and names the newest snapshot.
    Snapshots get random names, so there are several volumes."""
    names, without = [f"r{number}" for number in range(5)], o.export()
    for name in names:
        o.filled(name, "--option auto-promote=true")
    o.lose("beta")
    data = {name: o.fill(name) for name in names}
    disks = {name: o.replicas(name) for name in names}
    o.must("crm apply -", text=without)
    o.regain("beta")
    o.rest()
    for name in names:
        recover(o, disks[name])
        file = with_volume(o, name)
        need_refusal(o, file, "would be blank")
        o.insist(o.apply(file).text.split("`")[1])
        o.must("crm apply -", text=file)
        o.need_copies(name, data[name])


@case("own")
def export_after_pool_recover_in_a_new_cluster(o: Owner) -> None:
    """The log does not know which of the found disks is the newest, so the advice names none."""
    o.filled("r0")
    text, disks = o.export(), o.replicas("r0")
    reinstall(o.cluster)
    recover(o, disks)
    need_refusal(o, text, "Each may be old")


@case("own")
def only_a_former_disk_is_left(o: Owner) -> None:
    """The last disks are lost. No file serves the former one, or zeroes, without a word."""
    o.filled("r0")
    text, former = o.export(), o.replicas("r0")["beta"]
    o.insist("crm volume replace r0 beta --with gamma:@main --wait")
    o.need_copies("r0", o.fill("r0"))
    leave_out(o)
    o.home = "beta"
    for node in ("alpha", "gamma"):
        new_pool_disks(o, node)
    until("the loss is noticed",
          lambda: not any(st.disks(o.status(), node) for node in ("alpha", "gamma")))
    need(o.apply(text).code, "an old export brings the former disk back")
    recover(o, {"beta": former})
    need_refusal(o, with_volume(o), "Each may be old")


@case("own")
def old_export_after_pool_recover(o: Owner) -> None:
    """The last disks are snapshots, and the export names two that the volume had left."""
    data = o.filled("r0")
    text = o.export()
    for old, new in (("alpha", "gamma"), ("beta", "alpha")):
        o.insist(f"crm volume replace r0 {old} --with {new}:@main --wait")
        o.need_copies("r0", data)
    o.need_copies("r0", o.fill("r0"))
    disks = o.replicas("r0")
    leave_out(o)
    recover(o, disks)
    need_refusal(o, text, "may lack writes")


@case("own")
def file_after_pool_recover_and_a_cancelled_receive(o: Owner) -> None:
    """The volume that the stream has begun is the last one of that name."""
    file = with_volume(o)
    o.filled("r0")
    o.snapshot("r0")
    o.must("crm volume send r0@s --to /tmp/backup && crm snapshot delete r0@s")
    disks = o.replicas("r0")
    leave_out(o)
    recover(o, disks)
    o.do("head -c 6M /tmp/backup | crm volume receive r0 --pool main --node alpha --node beta")
    o.must(f"crm job cancel {st.open_jobs(o.status())[0]['id']}")
    o.rest()
    need_refusal(o, file, "would be blank")


@case("own")
def pool_recover_of_a_mounted_disk(o: Owner) -> None:
    """A file has dropped a mounted volume. A snapshot of its disk would go on changing."""
    o.filled("r0", nodes=("alpha",))
    disks = o.replicas("r0")
    o.insist("crm volume promote r0")
    o.must(f"mkdir -p /mnt/r && mount {device('r0')} /mnt/r")
    leave_out(o, "--force")
    said = o.do(f"crm pool recover alpha:{disks['alpha']}")
    need(said.code and "still writes" in said.text, f"it is not refused: {said.text}")
    o.must("umount /mnt/r")
    recover(o, disks)
