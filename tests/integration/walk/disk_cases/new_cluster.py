"""All nodes are installed anew. The first disk of a volume is blank, and the other has its data."""
from kit import status as st
from kit.host import until, within

from .case import case
from .late_removal import boot_after
from .owner import PAIR, Owner, need, need_data, scribble_line
from .strangers import reinstall


def create_plain(o: Owner, name: str, more: str = "") -> None:
    disks = " ".join(f"--replica {node}:/data/{name}" for node in PAIR)
    o.must(f"crm volume create {name} 16M {disks} {more} --wait")


def start_without_data(o: Owner, names: tuple[str, ...], more: str = "") -> dict[str, str]:
    """The export is applied while beta is away. Alpha writes to each volume but `idle`."""
    data = {}
    for name in names:
        create_plain(o, name, more)
        data[name] = o.fill(name)
        o.need_copies(name, data[name])
    file = o.export()
    o.home = "gamma"
    reinstall(o.cluster)
    o.lose("beta")
    o.must(f"cd /data && rm {' '.join(names)} && crm apply -", text=file)
    for name in sorted(set(names) - {"idle"}):
        o.using(name, scribble_line(name, 1))
    o.regain("beta")
    return data


@case("own", only="directory")
def rule_prefers_blank_disk(o: Owner) -> None:
    """The disk with the data has counted no changes. A rule does not discard it for that."""
    data = start_without_data(o, ("r0",), "--option after-sb-0pri=discard-zero-changes")
    need(not within(20, lambda: o.digest("beta", "/data/r0") != data["r0"]), "it is overwritten")


@case("own", only="directory")
def undo_in_split_brain(o: Owner) -> None:
    """A deletion and its undo do not choose a side. The owner can choose either."""
    data = start_without_data(o, ("r0",))
    until("the split brain", lambda: "split brain" in o.do("crm status").text)
    o.must("crm configure show r0 >/tmp/file && crm configure delete r0")
    o.rest()
    need("had a split brain" in o.do("crm undo").text, "undo does not warn")
    load = "sed -E 's/replica=\"?alpha:[^ ]*//' /tmp/file | crm --force configure load update -"
    take = "crm volume replace r0 beta --force"
    need(take in o.do(load).text, "nothing says how to go on with that disk")
    o.must(take)
    need_data(o.read("r0", "beta"), data["r0"], "the side that was chosen")


@case("own", only="directory")
def blank_disk_starts_alone(o: Owner) -> None:
    """The owner chooses the disk with the data, and it wins, also if its copy is interrupted."""
    data = start_without_data(o, ("idle", "used", "cut"))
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
    # The copy may have ended by itself meanwhile. Then `--force` is refused.
    o.insist("(crm volume promote cut --force || crm volume promote cut) && crm volume demote cut",
             "beta")
    o.need_copies("cut", data["cut"])
    o.insist("crm volume resolve idle --discard alpha")
    o.need_copies("idle", data["idle"])


@case("own", only="directory")
def remove_winner(o: Owner) -> None:
    """The side that was chosen stays until the other one has its data."""
    data = start_without_data(o, ("r0",))
    o.must("crm configure property resync-rate=256KiB")
    o.rest()
    before = o.digest("alpha", "/data/r0")
    o.insist("crm volume resolve r0 --discard alpha")
    until("the start of the copy", lambda: o.digest("alpha", "/data/r0") != before)
    for line in (
        "crm volume remove-replica r0 beta",
        "crm volume replace r0 beta --with gamma:/data/r0",
        "crm configure show r0 | sed -E 's/replica=\"?beta:[^ ]*//' | crm configure load update -",
    ):
        said = o.do(line).text
        is_named = "beta has the only up-to-date" in said or "only the replica on beta is" in said
        need(is_named and "beta" in o.replicas("r0"), f"`{line}`: {said}")
    o.must("crm configure property resync-rate=100MiB")
    o.need_copies("r0", data["r0"])


@case("own", only="directory")
def pool_mounted_after_export(o: Owner) -> None:
    """The pool with the data is mounted only after the export has made the volume anew."""
    data = o.filled("r0")
    file = o.export()
    o.machines.off(*o.cluster.nodes)
    for node in o.cluster.nodes:
        o.machines.install(node, ["var"])
    o.must("rm -r /data/main")
    o.must("mv /data/main /data/real", "beta")
    o.cluster.form()
    o.must("crm apply - --wait", text=file)
    o.using("r0", f"for _ in $(seq 8); do {scribble_line('r0', 1)}; sleep 1; done")
    boot_after(o, "beta", "mv /data/main /data/hidden && mv /data/real /data/main")
    o.must("rm /data/main/.crm-pool && touch /data/main/.crm-pool", "beta")
    o.day()
    need(not within(10, lambda: not o.holders(data)), "the disk that survived is overwritten")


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
    said = o.do("crm configure load update -", text=turned).text
    need("ends within 16MiB" in said, f"nothing tells that the data may be longer: {said}")
    o.must("crm volume replace r0 beta --force")
    o.need_copies("r0", data)


@case("own", only="directory")
def data_without_signature_away(o: Owner) -> None:
    """The same while that node is off. It refuses its disk when it returns, but no blank one."""
    o.must("head -c 16M /dev/urandom >/data/raw; truncate -s 32M /data/{raw,blank}; sync -f /data",
           "beta")
    data = o.digest("beta", "/data/raw")
    o.do("crm configure load update -",
         text="volume late size=16M replica=alpha:/data/late replica=beta:/data/mount/late\n")
    o.must("cd /data && mkdir new && cp raw new/late && mv -T new mount && sync -f /data", "beta")
    o.lose("beta")
    o.must("crm configure load update -", text="".join(
        f"volume {name} size=16M replica=alpha:/data/{name} replica=beta:/data/{name}\n"
        for name in ("raw", "blank")))
    o.regain("beta")
    o.need_copies("blank", o.fill("blank"))
    need_data(o.digest("beta", "/data/raw"), data, "the disk of beta")
    need_data(o.digest("beta", "/data/mount/late"), data, "the disk that was mounted late")
    need("holds data" in o.do("crm status").text, "the status does not say why")
    o.must("crm volume replace raw beta --force")
    o.need_copies("raw", o.fill("raw"))


@case("own", only="directory")
def mounted_after_export(o: Owner) -> None:
    """Beta's disks turn up after the export has started on alpha's blank files."""
    o.must("mkdir /data/files", "beta")
    data = {}
    for name, second in (("mixed", "@main"), ("plain", "/data/files/plain")):
        o.must(f"crm volume create {name} 16M --replica alpha:/data/{name} --wait"
               f" && crm volume add-replica {name} beta:{second} --wait")
        data[name] = o.fill(name)
        o.need_copies(name, data[name])
    file, disks = o.export(), {name: o.replicas(name)["beta"] for name in data}
    o.machines.off(*o.cluster.nodes)
    for node in o.cluster.nodes:
        o.machines.install(node, ["var"])
    o.must("rm -r /data/{main,mixed,plain}")
    o.must("cd /data && mkdir real && mv main files real && mkdir files", "beta")
    o.cluster.form()
    o.must("crm apply - --wait", text=file)
    for name in data:
        o.using(name, f"for _ in $(seq 8); do {scribble_line(name, 1)}; sleep 1; done")
    boot_after(o, "beta", "cd /data && mkdir hidden && mv main files hidden && mv real/* .")
    o.must("rm /data/main/.crm-pool && touch /data/main/.crm-pool", "beta")
    o.day()
    lost = within(10, lambda: any(o.digest("beta", disks[name]) != data[name] for name in data))
    need(not lost, "a disk that survived is overwritten")


@case("own", only="directory")
def export_after_takeover(o: Owner) -> None:
    """The same cluster goes on with a log from before the volume. Then beta's disk turns up."""
    o.must("mkdir /data/files", "beta")
    o.lose("gamma")
    o.must("crm volume create r0 16M --replica alpha:/data/r0 --replica beta:/data/files/r0 --wait")
    data = o.fill("r0")
    o.need_copies("r0", data)
    file = o.must("crm configure show r0") + "\n"
    o.machines.off(*PAIR)
    o.cluster.boot("gamma")
    o.home = "gamma"
    o.insist("crm node fence alpha --confirm; crm node fence beta --confirm;"
             " crm cluster force --accept-divergence", "gamma")
    for node in PAIR:
        o.insist(f"crm cluster remove {node} --force", "gamma")
        o.machines.install(node, ["var"])
    o.must("rm /data/r0")
    o.must("mv /data/files /data/real && mkdir /data/files", "beta")
    for node in PAIR:
        until(f"{node} joins", lambda: o.cluster.join(node, "gamma"))
        o.cluster.start_daemons(node)
        until(f"{node} votes", lambda: node in o.status()["voters"] and st.online(o.status(), node))
    o.do("crm configure load update -", text=file)
    o.using("r0", f"for _ in $(seq 8); do {scribble_line('r0', 1)}; sleep 1; done")
    boot_after(o, "beta", "mv /data/files /data/hidden && mv /data/real /data/files")
    need(within(20, lambda: "split brain" in o.do("crm status").text), "no split brain is shown")
    said = o.do("crm volume promote r0 --force", "beta")
    need(said.code != 0 and "--discard alpha" in said.text, f"the advice is wrong: {said.text}")
    o.insist("crm volume resolve r0 --discard alpha")
    o.need_copies("r0", data)
