"""A disk was spare, but its node could not remove it. By the time it can, that is the last copy."""
from kit import status as st
from kit.host import until, within

from .case import case
from .damage import damage
from .owner import PAIR, Owner, need, scribble_line

TRIO = (*PAIR, "gamma")


def boot_after(o: Owner, node: str, line: str) -> None:
    o.machines.off(node)
    o.machines.on(node)
    o.must(line, node)
    o.cluster.start_daemons(node)
    until(f"{node} is online", lambda: st.online(o.status(), node))


def is_doomed(o: Owner) -> bool:
    return any(st.purpose(disk) == "doomed" for disk in st.disks(o.status(), "beta").values())


def unmount(o: Owner) -> None:
    boot_after(o, "beta", "mv /data/main /data/late && sync -f /data")
    until("the fault of the pool", lambda: ".crm-pool" in o.must("crm pool status"))


def mount(o: Owner) -> None:
    o.must("mv -T /data/late /data/main", "beta")


def leave_beta(o: Owner, line: str = "crm volume move r0 beta gamma") -> None:
    o.insist(line)
    o.home = "beta"
    until("the removal is due", lambda: is_doomed(o))


def lose_other_disks(o: Owner) -> None:
    for node in ("alpha", "gamma"):
        boot_after(o, node, "rm /data/main/crm-*")


def cut_power(o: Owner) -> None:
    """Gamma stays off, and alpha has lost its disk. Alpha and beta have no daemons yet."""
    o.machines.off(*o.machines.live())
    for node in PAIR:
        o.machines.on(node)
    o.must("rm /data/main/crm-*")


def need_spared(o: Owner, data: str) -> None:
    need(within(70, lambda: not is_doomed(o)), "it waits")
    need(o.holders(data), "the last copy is removed")


@case("own", only="directory")
def spare_in_unmounted_pool(o: Owner) -> None:
    """A replica moves away from a pool that is not mounted. Then both other disks are lost."""
    data = o.filled("r0")
    unmount(o)
    leave_beta(o)
    lose_other_disks(o)
    until("the loss", lambda: not st.in_sync(o.status(), "r0")
          or "MISSING" in o.must("crm pool status", "beta"))
    mount(o)
    need_spared(o, data)


@case("own", only="directory")
def spare_of_dropped_volume(o: Owner) -> None:
    """The same, but the volume has left the configuration by the time that the pool is back."""
    data = o.filled("r0")
    unmount(o)
    leave_beta(o)
    o.insist("crm configure delete r0")
    lose_other_disks(o)
    mount(o)
    need_spared(o, data)


@case("own", only="directory")
def spare_of_deleted_volume(o: Owner) -> None:
    """A person deletes the volume before the pool is back. Nothing of it stays."""
    o.filled("r0")
    unmount(o)
    leave_beta(o)
    o.insist("crm volume delete r0 --yes")
    mount(o)
    need(within(70, lambda: not o.cluster.pool_files("beta")), "a disk of a deleted volume stays")


@case("own", only="directory")
def spare_after_failed_removal(o: Owner) -> None:
    """The first attempts to remove the disk fail in its pool. A later one would succeed."""
    data = o.filled("r0")
    o.must("chattr +i /data/main", "beta")
    leave_beta(o)
    until("a failed attempt", lambda: any(
        "trouble" in disk for disk in st.disks(o.status(), "beta").values()))
    lose_other_disks(o)
    until("the loss", lambda: "MISSING" in o.must("crm pool status", "beta"))
    o.must("chattr -i /data/main", "beta")
    need_spared(o, data)


@case("own", only="directory")
def spare_gone_without_report(o: Owner) -> None:
    """The disk is gone, as after a crash just before the report. It never passes for a copy."""
    o.filled("r0")
    unmount(o)
    leave_beta(o)
    o.must("rm /data/late/crm-*", "beta")
    o.insist("crm configure delete r0")
    mount(o)
    need(within(70, lambda: not is_doomed(o)), "it waits")
    need(not st.disks(o.status(), "beta"), "a disk that does not exist is shown as kept")


@case("own", only="directory")
def spare_after_power_cut(o: Owner) -> None:
    """The log still has a good report of a node that has not come back after a power cut."""
    data = o.filled("r0")
    unmount(o)
    leave_beta(o)
    o.need_copies("r0", data)
    cut_power(o)
    mount(o)
    for node in PAIR:
        o.cluster.start_daemons(node)
    until("beta is online", lambda: st.online(o.status(), "beta"))
    need_spared(o, data)


@case("own", only="directory")
def spare_of_dying_node(o: Owner) -> None:
    """Beta dies just before its replica is removed, and returns after a power cut."""
    data = o.filled("r0", nodes=TRIO)
    o.rest()
    o.machines.off("beta")
    o.do("timeout 8 crm volume remove-replica r0 beta")
    until("beta is offline", lambda: not st.online(o.status(), "beta"))
    cut_power(o)
    for node in PAIR:
        o.cluster.start_daemons(node)
    until("beta is online", lambda: st.online(o.status(), "beta"))
    need_spared(o, data)


@case("own", only="directory")
def spare_beside_bad_block(o: Owner) -> None:
    """Two good replicas have made the disk spare. Only one is left, and it has a bad block."""
    data = o.filled("r0", nodes=TRIO)
    o.must("crm volume verify r0 --wait")
    unmount(o)
    leave_beta(o, "crm volume remove-replica r0 beta")
    o.lose("gamma")
    damage(o, {"alpha": o.replicas("r0")["alpha"]})
    mount(o)
    need_spared(o, data)


@case("own", only="directory")
def rotated_while_away(o: Owner) -> None:
    """A node misses the rotation of a snapshot. When it returns, all newer data is out of reach."""
    schedule(o, 1)
    o.machines.off("beta")
    copies = rotating(o, "beta")
    o.lose("beta")
    o.must(scribble_line("r0"))
    until("the rotation", lambda: not rotating(o, "beta"))
    o.home = "gamma"
    o.machines.off("alpha")
    o.regain("beta")
    until("alpha is offline", lambda: not st.online(o.status(), "alpha"))
    o.rest()
    need(copies & set(o.cluster.pool_files("beta")), "the last snapshot in reach is removed")
    o.regain("alpha")
    need(within(90, lambda: not copies & set(o.cluster.pool_files("beta"))),
         "it stays although the volume is well")


def rotating(o: Owner, node: str) -> set[str]:
    """The paths of a node's copies of all snapshots."""
    return {one["copies"][node] for one in st.snapshots(o.status()).values()
            if one["complete"] and node in one["copies"]}


def schedule(o: Owner, keep: int) -> None:
    """Makes r0, which is primary on alpha, and waits for its first scheduled snapshot."""
    o.filled("r0")
    o.insist("crm volume promote r0")
    o.must(f"crm volume set r0 snapshot-every=10s snapshot-keep={keep}")
    until("the first snapshot", lambda: rotating(o, "beta"))
