"""A `--force` is in the log before the data plane of its node can carry it out."""
from kit import status as st
from kit.host import until, within

from .case import case
from .owner import Owner, need
from .rejoined import REFUSED

FORCE = "timeout 8 crm volume replace r0 beta --force"


def refuse_a_disk(o: Owner) -> str:
    """Beta has refused a disk for r0, and has a second one. Returns the data of r0."""
    for path in ("/data/one", "/data/two"):
        o.must(f"truncate -s 32M {path} && mkfs.ext4 -q {path} && sync -f /data", "beta")
    o.must("crm volume create r0 16M --replica alpha:/data/one --wait")
    data = o.fill("r0")
    o.do("timeout 10 crm volume add-replica r0 beta:/data/one")
    until("the refusal", lambda: REFUSED in o.do("crm volume status r0").text)
    o.rest()
    return data


def wait_for_beta(o: Owner) -> None:
    until("beta is online", lambda: st.online(o.cluster.status("beta"), "beta"))


def force_without_blockd(o: Owner) -> None:
    o.machines.off("beta")
    o.machines.on("beta")
    o.cluster.start_daemon("beta", "daemon")
    wait_for_beta(o)
    o.insist("crm node attribute beta set back 1")
    o.do(FORCE)


def need_no_force_after_a_boot(o: Owner, data: str) -> None:
    """The second disk gets the path of the first. It stays, until a person takes it."""
    o.machines.on("beta")
    o.must("mv /data/two /data/one && sync -f /data", "beta")
    stranger = o.digest("beta", "/data/one")
    o.cluster.start_daemons("beta")
    wait_for_beta(o)
    need(not within(8, lambda: o.digest("beta", "/data/one") != stranger),
         "--force has taken another disk after a boot")
    o.insist(FORCE)
    o.need_copies("r0", data)


@case("own", only="directory")
def force_without_blockd_ends_at_a_boot(o: Owner) -> None:
    """It is typed while only crmd runs on the node."""
    data = refuse_a_disk(o)
    force_without_blockd(o)
    o.machines.off("beta")
    need_no_force_after_a_boot(o, data)


@case("own", only="directory")
def force_just_after_a_death(o: Owner) -> None:
    """It is typed before the others notice that the node is off."""
    data = refuse_a_disk(o)
    o.machines.off("beta")
    o.do(FORCE)
    need_no_force_after_a_boot(o, data)


@case("own", only="directory")
def force_outlives_a_restart_of_crmd(o: Owner) -> None:
    """Without a boot, the path still leads to the disk that was meant."""
    data = refuse_a_disk(o)
    force_without_blockd(o)
    old = o.cluster.daemons("beta")["crmd"]
    o.cluster.signal("beta", "KILL", [old])
    until("the restart", lambda: o.cluster.daemons("beta").get("crmd", old) != old)
    o.cluster.start_daemon("beta", "blockd")
    o.need_copies("r0", data)
