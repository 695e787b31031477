"""A replica of a move is away for a moment, while the copy still has a long way to go."""
from kit import status as st
from kit.cluster import device
from kit.host import until, within

from .case import case
from .divergence import write
from .lost_devices import end_blockd
from .owner import PAIR, Owner, need, need_data, scribble_line
from .primaries import bar_replication
from .stopped_peers import cut_power_before_a_resync, need_promotion


def begin_move(o: Owner, old: str = "beta") -> None:
    o.filled("r0")
    o.manage("r0")
    o.must("crm configure property resync-rate=64KiB")
    o.must(f"crm --detach volume move r0 {old} gamma")


def far(o: Owner) -> list[str]:
    return list(st.volumes(o.status())["r0"].get("far", []))


def await_far(o: Owner, node: str) -> None:
    need(within(30, lambda: node in far(o)), f"{node} is away, but counts against the majority")


def need_takeover(o: Owner) -> None:
    """Only beta and a part of the new replica are left."""
    need(within(40, lambda: "beta" in st.in_sync(o.status(), "r0")),
         "beta is back, but writes do not wait for it")
    need(st.open_jobs(o.status()), "the copy is over too early")
    data = write(o, "r0", "alpha")
    o.machines.off("alpha")
    need_promotion(o, "beta", data)


@case("own")
def old_replica_of_a_move_is_cut_off(o: Owner) -> None:
    """Later the primary dies."""
    begin_move(o)
    o.machines.cable("beta", False)
    await_far(o, "beta")
    o.machines.cable("beta", True)
    need_takeover(o)


@case("own")
def old_replica_of_a_move_is_in_standby(o: Owner) -> None:
    """The same without a fault before the death of the primary."""
    begin_move(o)
    o.must("crm node standby beta --force --wait")
    await_far(o, "beta")
    o.must("crm node online beta")
    need_takeover(o)


@case("own")
def move_begins_while_the_old_replica_is_off(o: Owner) -> None:
    """So does a rebuild. Its node comes back."""
    o.filled("r0")
    o.manage("r0")
    o.must("crm configure property resync-rate=64KiB")
    o.must("crm node standby beta --wait")
    o.lose("beta")
    o.must("crm --detach volume move r0 beta gamma")
    await_far(o, "beta")
    o.regain("beta")
    o.must("crm node online beta")
    need_takeover(o)


@case("own")
def new_replica_of_a_move_is_in_standby(o: Owner) -> None:
    """The two old replicas do without it, as before the move. Later the move ends."""
    begin_move(o)
    o.must("crm node standby gamma --force --wait")
    await_far(o, "gamma")
    data = write(o, "r0", "alpha")
    o.machines.off("alpha")
    need_promotion(o, "beta", data)
    o.cluster.boot("alpha")
    o.must("crm configure property resync-rate=100MiB && crm node online gamma", "beta")
    need(within(90, lambda: set(o.replicas("r0")) == {"alpha", "gamma"}), "the move does not end")
    need(not far(o), "a replica stays far")
    o.need_copies("r0", data)


@case("own")
def volume_is_deleted_during_a_move(o: Owner) -> None:
    """If it came back, the old replica would be far for good."""
    o.filled("r0")
    o.must("crm configure property resync-rate=64KiB")
    o.must("crm --detach volume move r0 beta gamma")
    o.lose("beta")
    await_far(o, "beta")
    said = o.do("crm configure delete r0")
    need(said.code and "still works on r0" in said.text, f"no refusal: {said.text}")


@case("own")
def old_replica_of_a_move_is_the_source_after_a_power_cut(o: Owner) -> None:
    """It is away for a moment. The other one is in the record, but in the middle of a resync."""
    data = cut_power_before_a_resync(o, "64KiB", "crm --detach volume move r0 alpha gamma")
    o.must("crm node standby alpha --force --wait")
    need(not within(5, lambda: "alpha" in far(o)), "the only whole copy is made far")
    need(st.open_jobs(o.status()), "the move has failed")
    o.must("crm node online alpha")
    need_promotion(o, "alpha", data)


@case("own")
def new_replica_of_a_move_cannot_connect(o: Owner) -> None:
    """It runs, but a firewall keeps it from its peers. Then the primary dies."""
    for node in PAIR:
        bar_replication(o, "gamma", node, True)
    begin_move(o)
    until("the new replica", lambda: "Inconsistent" in o.do("crm volume status r0", "gamma").text)
    data = write(o, "r0", "alpha")
    o.machines.off("alpha")
    need_promotion(o, "beta", data)


@case("own")
def new_replica_of_a_move_loses_its_blockd(o: Owner) -> None:
    """The primary has its majority only with that replica. No write fails."""
    begin_move(o, "alpha")
    until("the copy", lambda: "SyncSource" in o.do("crm volume status r0").text)
    o.must("crm node standby beta --force --wait")
    end_blockd(o, "gamma")
    said = o.do(scribble_line("r0"))
    need(not said.code, f"a write fails: {said.text}")


@case("own")
def new_disk_of_a_move_fails_under_its_client(o: Owner) -> None:
    """That node cannot become far, and the server has no majority without it."""
    o.create("r0", "--option clients=all")
    o.must("crm configure", text="""
        primitive r0-disk ocf:crm:volume params volume=r0
        ms r0-disks r0-disk meta master-max=1 clone-max=3
        location r0-home r0-disks role=Master inf: gamma
        property resync-rate=64KiB
        commit
        """)
    write(o, "r0", "gamma")
    server = o.status()["state"]["leases"]["r0"]["server"]["node"]
    other = "beta" if server == "alpha" else "alpha"
    o.insist(f"crm --detach volume move r0 {server} gamma")
    until("the copy", lambda: "SyncSource" in o.do("crm volume status r0", server).text)
    o.must(f"crm node standby {other} --force --wait")
    o.must("xfs_io -x -c shutdown /data", "gamma")
    need(within(25, lambda: not st.open_jobs(o.status())), "the move is not undone in time")
    write(o, "r0", "gamma")


@case("own")
def old_disk_of_a_move_fails_on_a_client(o: Owner) -> None:
    """The node keeps its device, and the move ends."""
    o.filled("r0")
    o.must("crm volume set r0 clients=all && crm configure property resync-rate=64KiB")
    o.insist("crm --detach volume move r0 beta gamma")
    o.must("xfs_io -x -c shutdown /data", "beta")
    data = o.fill("r0")
    need(not within(8, lambda: far(o)), "the client is made far")
    need_data(o.read("r0", "beta"), data, "beta")
    o.must("crm configure property resync-rate=100MiB")
    need(within(60, lambda: set(o.replicas("r0")) == {"alpha", "gamma"}), "the move does not end")


@case("own")
def two_sources_call_one_target(o: Owner) -> None:
    """One of them is cut off from the primary, and does not know that it is stale."""
    o.filled("r0")
    o.manage("r0")
    o.must("crm configure property resync-rate=64KiB")
    o.must("crm volume add-replica r0 gamma:@main --far")

    def is_fed(node: str = "alpha") -> bool:
        return "SyncSource" in o.do("crm volume status r0 | grep gamma", node).text

    until("the copy", is_fed)
    bar_replication(o, "beta", "alpha", True)
    for _ in range(4):
        bar_replication(o, "gamma", "alpha", True)
        until("the copy from beta", lambda: not is_fed("alpha") and is_fed("beta"))
        bar_replication(o, "gamma", "alpha", False)
        need(within(25, is_fed), "the copy stands still, although the link is back")


def use_on_gamma(o: Owner) -> None:
    """The use ends with the first write that fails."""
    until("the device", lambda: o.has_device("r0", "gamma"))
    o.machines.spawn("gamma", f"exec 3<{device('r0')}; while {scribble_line('r0', 1)}; do :; done")
    until("the use", lambda: "gamma writes" in o.do("crm volume status r0").text)


def fail_disk_of_gamma(o: Owner) -> None:
    o.must("xfs_io -x -c shutdown /data", "gamma")
    until("the failure", lambda: "PROBLEM on gamma" in o.do("crm volume status r0").text)


@case("own")
def new_disk_of_a_move_fails_under_a_user(o: Owner) -> None:
    """That node is no client, and the third one is off. After that use the volume is served."""
    o.filled("r0")
    o.must("crm volume set r0 auto-promote=true && crm configure property resync-rate=64KiB")
    o.insist("crm --detach volume move r0 alpha gamma")
    use_on_gamma(o)
    o.lose("beta")
    fail_disk_of_gamma(o)
    need(within(70, lambda: far(o) or "gamma" not in o.replicas("r0")), "the majority stays lost")
    o.insist(scribble_line("r0", 1))


@case("own")
def cancel_keeps_the_majority(o: Owner) -> None:
    """The old node is off, and the new replica is in use. Its disk fails."""
    o.filled("r0")
    o.must("crm volume set r0 auto-promote=true && crm configure property resync-rate=64KiB")
    o.lose("beta")
    o.insist("crm --detach volume move r0 beta gamma")
    job = st.last_job(o.status())
    use_on_gamma(o)
    fail_disk_of_gamma(o)
    o.do(f"crm job cancel {job}")
    need(not st.open_jobs(o.status()), "the job goes on")
    need(far(o) == ["beta"], "the replica that is off counts against the majority")
