"""`volume recover` is given disks whose metadata looks right, and whose data is not the last."""
from kit import status as st
from kit.host import until

from .case import case
from .comebacks import need_refusal, on_plain_disks
from .owner import PAIR, Owner, need
from .strangers import reinstall


def swap_both(o: Owner, disk: str) -> str:
    """Gives each node another disk. Returns data that only the new disks have."""
    data = o.fill("r0")
    for node in PAIR:
        o.insist(f"crm volume replace r0 {node} --with {node}:{disk} --wait")
        o.need_copies("r0", data)
    data = o.fill("r0")
    o.need_copies("r0", data)
    return data


def roll_back(o: Owner) -> str:
    o.snapshot("r0")
    o.must("crm snapshot rollback r0@s --yes")
    data = o.fill("r0")
    o.need_copies("r0", data)
    return data


def need_no_recovery(o: Owner, words: str, reason: str) -> None:
    said = o.do(f"crm volume recover {words} --yes")
    need(reason in said.text and not o.replicas("r0"), f"it is not left alone: {said.text}")


def find_disks(o: Owner) -> None:
    reinstall(o.cluster)
    until("the disks are found", lambda: all(st.disks(o.status(), node) for node in PAIR))


@case("own")
def recover_former_disks_of_a_deleted_volume(o: Owner) -> None:
    """The log knows the last disks. The refusals of an old export and of `recover` lead there."""
    o.create("r0")
    text, disks = o.export(), o.replicas("r0")
    swap_both(o, "@fast")
    data = roll_back(o)
    o.must("crm configure", text="primitive disk ocf:crm:volume params volume=r0\n"
           "ms disks disk meta master-max=1 clone-max=2\ncommit\n")
    o.must("crm delete disks --force")
    o.rest()
    need_refusal(o, text, "crm undo")
    need_no_recovery(o, f"beta:{disks['beta']} --without alpha", "may lack writes")
    o.must("crm undo")
    o.need_copies("r0", data)


@case("own")
def recover_former_disks_beside_a_dead_one(o: Owner) -> None:
    """The new disk of alpha is dead, and that of beta has all data."""
    on_plain_disks(o)
    for node in PAIR:
        o.must("truncate -s 32M /data/sdc", node)
    data = swap_both(o, "/data/sdc")
    o.must("rm /data/sdc && sync -f /data")
    reinstall(o.cluster)
    need_no_recovery(o, "/data/sdb", "the new disk is missing")
    o.must("crm volume recover beta:/data/sdc --without alpha --yes")
    need(o.read("r0", "beta") == data, "the volume has other data")


@case("own")
def recover_former_disks_after_a_rollback(o: Owner) -> None:
    """The rollback has made a snapshot of the new disks."""
    o.create("r0")
    disks = o.replicas("r0")
    swap_both(o, "@fast")
    roll_back(o)
    find_disks(o)
    need_no_recovery(o, f"alpha:{disks['alpha']}", "the new disk is missing")


@case("own")
def recover_half_a_stream(o: Owner) -> None:
    """The cluster is lost while a stream makes a volume."""
    o.filled("r0")
    o.snapshot("r0")
    o.must("crm volume send r0@s --to /tmp/backup && crm volume delete r0 --yes")
    o.must("crm snapshot delete r0@s")
    o.do("head -c 6M /tmp/backup | crm volume receive r0 --pool main --node alpha --node beta")
    disk = o.replicas("r0")["alpha"]
    find_disks(o)
    need_no_recovery(o, f"alpha:{disk}", "only a part of a stream")
