"""After a reinstallation, alpha's disk is new. Beta's has the only data, and no metadata."""
import re

from kit.host import until

from .case import case
from .owner import PAIR, Owner, need, need_data, scribble_line
from .small_disks import LABELLED, need_refused
from .strangers import reinstall

DISK = "/data/disks/sdb"
PLUG = "mv /data/unplugged /data/disks"
UNPLUG = "mv /data/disks /data/unplugged"
STANDBY = "crm node standby alpha --wait && crm node standby beta --wait"
ONLINE = "crm node online alpha && crm node online beta"


def survive(o: Owner, room: str = LABELLED, is_raw: bool = False, is_managed: bool = False) -> str:
    """Returns the export of the lost cluster."""
    for node in o.cluster.nodes:
        o.must(f"mkdir /data/disks && truncate -s {room} {DISK} && sync -f /data", node)
    o.must(f"crm volume create r0 16M --replica alpha:{DISK} --replica beta:{DISK} --wait")
    o.need_copies("r0", o.using("r0", scribble_line("r0")) if is_raw else o.fill("r0"))
    if is_managed:
        o.manage("r0")
    text = o.export()
    o.must(f"cp {DISK} /data/wanted && sync -f /data", "beta")
    reinstall(o.cluster)
    o.must(f"truncate -s 0 {DISK} && truncate -s {room} {DISK}")
    return text


def on(text: str, *nodes: str) -> str:
    """The same file with the replicas on these nodes, in this order."""
    lines = "".join(rf"\1{node}: {DISK}\n" for node in nodes)
    text, count = re.subn(rf"( +)alpha: {DISK}\n +beta: {DISK}\n", lines, text)
    need(count == 1, "the export does not list the replicas")
    return text


def start(o: Owner, text: str) -> None:
    """The volume starts with the blank disk."""
    o.apply(text)
    until("alpha has started", lambda: "UpToDate" in o.do("crm volume status r0").text)
    o.rest()


def need_kept(o: Owner) -> None:
    o.rest()
    need(o.cluster.works("beta", f"cmp /data/wanted {DISK}"), "the only data is overwritten")


def is_refused(o: Owner, line: str, text: str = "") -> None:
    o.do(line, text=text)
    need_kept(o)
    need_refused(o, "beta")


@case("own")
def blank_disk_before_a_labelled_one(o: Owner) -> None:
    """The second disk has the label of its replica. That does not let a blank one overwrite it."""
    is_refused(o, "crm apply -", survive(o))


@case("own")
def forced_file_and_a_labelled_disk(o: Owner) -> None:
    """The same with the -F that the manual advises."""
    is_refused(o, "crm -F apply -", survive(o))


@case("own")
def forced_file_and_raw_data(o: Owner) -> None:
    """The same without a label or a signature."""
    is_refused(o, "crm -F apply -", survive(o, "16M", is_raw=True))


@case("own")
def second_file_adds_the_survivor(o: Owner) -> None:
    """The first file leaves the disk with the data out."""
    text = survive(o, "16M", is_raw=True)
    start(o, on(text, "alpha"))
    is_refused(o, "crm apply -", text)


@case("own")
def second_file_moves_to_the_survivor(o: Owner) -> None:
    """A job adds that disk."""
    text = survive(o, "16M", is_raw=True)
    start(o, on(text, "alpha"))
    said = o.do("crm apply - --wait", text=on(text, "beta")).text
    need_kept(o)
    need("without a signature" in said, f"the move does not say why it has failed: {said}")


@case("own")
def command_adds_the_survivor(o: Owner) -> None:
    """The label is from the lost cluster, so it does not excuse the file system."""
    start(o, on(survive(o), "alpha"))
    is_refused(o, f"crm volume add-replica r0 beta:{DISK}")


@case("own")
def survivor_misses_two_files(o: Owner) -> None:
    """The volume is applied, deleted and applied again before the disk is back."""
    text = survive(o, is_raw=True)
    o.must(UNPLUG, "beta")
    start(o, text)
    o.must("crm configure delete r0")
    o.rest()
    start(o, text)
    o.must(PLUG, "beta")
    is_refused(o, "crm volume replace r0 beta")


@case("own")
def survivor_takes_the_place_of_a_spare(o: Owner) -> None:
    """The volume has started on two blank disks. The old label is no earlier state of it."""
    text = survive(o)
    o.must(f"{UNPLUG} && mkdir /data/disks && truncate -s {LABELLED} {DISK}", "beta")
    start(o, text)
    o.need_copies("r0", o.fill("r0"))
    o.must(f"mv /data/disks /data/spare && {PLUG} && sync -f /data", "beta")
    o.lose("beta")
    o.regain("beta")
    need_refused(o, "beta")
    need_kept(o)


@case("own")
def order_is_corrected_too_late(o: Owner) -> None:
    """The new order would be ignored, so it is refused. Its remedy saves the data."""
    text = survive(o)
    data = o.digest("beta", "/data/wanted")
    start(o, text)

    def correct() -> None:
        said = o.do("crm -F apply -", text=on(text, *reversed(PAIR))).text
        need("whatever the order" in said, f"the order seems to be corrected: {said}")

    correct()
    o.must("crm configure delete r0")
    o.rest()
    correct()
    o.do("crm apply - --force", text=on(text, "beta"))
    o.must("crm volume replace r0 beta --force")
    o.must(f"crm volume add-replica r0 alpha:{DISK} --force")
    o.need_copies("r0", data)
    need_data(o.read("r0"), data, "r0")


def accepted_in_standby(o: Owner) -> str:
    """The disk with the data is listed first, and none starts. Returns the unchanged export."""
    text = survive(o, "16M", is_raw=True, is_managed=True)
    o.must(STANDBY)
    o.must("crm apply -", text=on(text, *reversed(PAIR)))
    o.rest()
    return text


@case("own")
def order_goes_back_before_the_start(o: Owner) -> None:
    """The export follows the corrected file. Its blank disk does not become the source."""
    said = o.do("crm -F apply -", text=accepted_in_standby(o)).text
    o.must(ONLINE)
    o.need_copies("r0", o.digest("beta", "/data/wanted"))
    need("keep beta as the first" in said, f"the order is not refused: {said}")


@case("own")
def order_goes_back_after_a_deletion(o: Owner) -> None:
    """The same if the volume is deleted in between."""
    text = accepted_in_standby(o)
    o.must("crm delete r0-disks --force")
    o.must(ONLINE)
    o.rest()
    is_refused(o, "crm -F apply -", text)


@case("own")
def size_goes_back_after_a_deletion(o: Owner) -> None:
    """The volume never started, so the log has no record of how far its data goes."""
    text = on(accepted_in_standby(o), *reversed(PAIR))
    o.must(f"crm delete r0-disks --force && {ONLINE}")
    o.rest()
    is_refused(o, "crm apply -", text.replace("size: 16MiB", "size: 8MiB"))


@case("own")
def order_is_corrected_in_time(o: Owner) -> None:
    """A blank first disk that has not started gives way."""
    text = survive(o, "16M", is_managed=True)
    o.must(STANDBY)
    is_refused(o, "crm apply -", text)
    o.must("crm volume replace r0 beta --force")
    o.must("crm apply -", text=on(text, *reversed(PAIR)))
    o.must(ONLINE)
    o.need_copies("r0", o.digest("beta", "/data/wanted"))


@case("own")
def order_goes_back_under_another_path(o: Owner) -> None:
    """The accepted disk gets a second name, before the other order or together with it."""
    text = accepted_in_standby(o)
    o.must(f"ln -s {DISK} /data/by-id", "beta")

    def by_id(*nodes: str) -> str:
        return on(text, *nodes).replace(f"beta: {DISK}", "beta: /data/by-id")

    o.must("crm apply -", text=by_id("beta", "alpha"))
    o.rest()
    for file in (by_id("alpha", "beta"), text):
        need("keep beta as the first" in o.apply(file).text, "the blank disk becomes the source")
    o.must(ONLINE)
    o.need_copies("r0", o.digest("beta", "/data/wanted"))


@case("own")
def order_and_path_are_corrected_too_late(o: Owner) -> None:
    """The file also gives the blank disk its stable name."""
    text = survive(o)
    start(o, text)
    o.must(f"ln -s {DISK} /data/by-id")
    text = on(text, *reversed(PAIR)).replace(f"alpha: {DISK}", "alpha: /data/by-id")
    said = o.do("crm -F apply -", text=text).text
    need("whatever the order" in said, f"the order seems to be corrected: {said}")


@case("own")
def export_follows_the_rescue(o: Owner) -> None:
    """The blank disk has all data of the false start. That does not make it the source again."""
    text = survive(o, "16M", is_managed=True)
    start(o, text)
    o.must(f"crm delete r0-disks --force && {STANDBY}")
    o.do("crm apply - --force", text=on(text, "beta"))
    o.must(f"crm volume replace r0 beta --force && crm volume add-replica r0 alpha:{DISK} --force")
    o.rest()
    said = o.apply(text).text
    o.must(ONLINE)
    o.need_copies("r0", o.digest("beta", "/data/wanted"))
    need("keep beta as the first" in said, f"the order is not refused: {said}")


def miss_deletion(o: Owner, last_line: str = "true") -> str:
    """Beta's disk is to be the source. Beta goes off, and r0 is deleted. Returns the export."""
    text = survive(o, "16M", is_managed=True)
    o.must(STANDBY)
    for file in (text, on(text, *reversed(PAIR))):
        o.apply(file)
    o.must("crm volume replace r0 beta --force")
    o.rest()
    o.must(f"{last_line} && sync -f /data", "beta")
    o.lose("beta")
    o.must("crm configure delete --cascade r0-disks r0-disk r0")
    return text


@case("own")
def accepted_disk_misses_the_deletion(o: Owner) -> None:
    """The volume returns with another source, and a command adds the former one."""
    o.must("crm apply -", text=on(miss_deletion(o), "alpha"))
    o.must(f"crm volume add-replica r0 beta:{DISK}")
    o.regain("beta")
    is_refused(o, ONLINE)


@case("own")
def accepted_disk_is_plugged_in_late(o: Owner) -> None:
    """The export brings the volume back, and the node boots without that disk."""
    o.must("crm apply -", text=miss_deletion(o, UNPLUG))
    o.regain("beta")
    o.must(ONLINE)
    o.rest()
    o.must(PLUG, "beta")
    o.must("crm resource cleanup r0-disks")
    need_kept(o)
    is_refused(o, "crm volume replace r0 beta")
