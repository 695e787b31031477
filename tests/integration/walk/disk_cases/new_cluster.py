"""All nodes are installed anew. The first disk of a volume is blank, and the other has its data."""
from kit.host import until

from .case import case
from .owner import PAIR, Owner, need, need_data, scribble_line
from .strangers import reinstall


def create_plain(o: Owner, name: str) -> None:
    disks = " ".join(f"--replica {node}:/data/{name}" for node in PAIR)
    o.must(f"crm volume create {name} 16M {disks} --wait")


@case("own", only="directory")
def blank_disk_starts_alone(o: Owner) -> None:
    """The export is applied while the data is away. The owner then chooses that data."""
    data = {}
    for name in ("idle", "used", "cut"):
        create_plain(o, name)
        data[name] = o.fill(name)
        o.need_copies(name, data[name])
    file = o.export()
    o.home = "gamma"
    reinstall(o.cluster)
    o.lose("beta")
    o.must("rm /data/idle /data/used /data/cut && crm apply -", text=file)
    for name in ("used", "cut"):
        o.using(name, scribble_line(name, 1))
    o.regain("beta")
    o.insist("crm volume resolve used --discard alpha")
    o.need_copies("used", data["used"])
    o.must("crm configure property resync-rate=256KiB")
    o.rest()
    before = o.digest("alpha", "/data/cut")
    o.insist("crm volume resolve cut --discard alpha")
    until("the start of the copy", lambda: o.digest("alpha", "/data/cut") != before)
    o.machines.off(*PAIR)
    o.cluster.boot("beta")
    o.insist("crm configure property resync-rate=100MiB", "gamma")
    o.regain("alpha")
    o.rest()
    for name in ("cut", "idle"):
        need_data(o.digest("beta", f"/data/{name}"), data[name], name)
        o.insist(f"crm volume promote {name} --force && crm volume demote {name}", "beta")
        o.need_copies(name, data[name])


@case("own", only="directory")
def data_without_signature(o: Owner) -> None:
    """No metadata is left, and the data has no signature. A blank disk is not copied over it."""
    create_plain(o, "r0")
    data = o.using("r0", scribble_line("r0"))
    o.need_copies("r0", data)
    file = o.must("crm configure show r0") + "\n"
    o.must("crm configure delete r0")
    o.rest()
    reinstall(o.cluster)
    for blank in ("rm /data/r0", "truncate -s 32M /data/r0"):
        said = o.do(f"{blank} && crm configure load update -", text=file).text
        need("beta first" in said and not o.replicas("r0"), f"after `{blank}`: {said}")
    turned = file.replace("alpha:", "?:").replace("beta:", "alpha:").replace("?:", "beta:")
    o.must("crm configure load update -", text=turned)
    o.need_copies("r0", data)


@case("own", only="directory")
def data_without_signature_away(o: Owner) -> None:
    """The same while that node is off. It refuses its disk when it returns, but no blank one."""
    o.must("head -c 16M /dev/urandom >/data/raw; truncate -s 32M /data/{raw,blank}; sync", "beta")
    data = o.digest("beta", "/data/raw")
    o.lose("beta")
    o.must("crm configure load update -", text="".join(
        f"volume {name} size=16M replica=alpha:/data/{name} replica=beta:/data/{name}\n"
        for name in ("raw", "blank")))
    o.regain("beta")
    o.need_copies("blank", o.fill("blank"))
    need_data(o.digest("beta", "/data/raw"), data, "the disk of beta")
    need("holds data" in o.do("crm status").text, "the status does not say why")
    o.must("crm volume replace raw beta --force")
    o.need_copies("raw", o.fill("raw"))
