"""A client's worker ends before its writes are flushed. A flush succeeds only if they are there."""
import time

from kit.cluster import device
from kit.host import until

from .case import case
from .owner import PAIR, Owner, digest_line, need, need_data

FLUSH = f"sync {device('r0')}"


def promote_client(o: Owner) -> None:
    """A reader keeps the device open and busy, so that the client does not flush by itself."""
    o.create("r0", "--option clients=all")
    o.insist("crm volume promote r0", "gamma")
    one_read = f"dd if={device('r0')} of=/dev/null bs=4k count=1 iflag=direct"
    o.machines.spawn("gamma", f"exec <{device('r0')}; while sleep 0.2; do {one_read}; done")


def write_without_flush(o: Owner, megabyte: int) -> str:
    o.must(f"dd if=/dev/urandom of={device('r0')} bs=1M count=1 seek={megabyte}"
           " iflag=fullblock oflag=direct conv=notrunc,nocreat", "gamma")
    return read(o)


def read(o: Owner) -> str:
    return o.must(digest_line(device("r0")), "gamma").split()[0]


def replace_worker(o: Owner, signal: str) -> None:
    before = o.cluster.daemons("gamma")
    o.cluster.signal("gamma", signal, [before["keeper" if signal == "HUP" else "worker"]])
    until("a new worker",
          lambda: o.cluster.daemons("gamma").get("worker") not in (None, before["worker"]))


def lose_writes(o: Owner, signal: str, is_run_full: bool = False) -> None:
    promote_client(o)
    if is_run_full:
        o.must("mount -o remount,size=16M /run", "gamma")
        need(o.do("cat /dev/zero >/run/filler", "gamma").code != 0, "/run does not get full")
    data = write_without_flush(o, 1)
    o.machines.off(*PAIR)
    o.must("rm -f /run/filler", "gamma")
    replace_worker(o, signal)
    for node in PAIR:
        o.cluster.boot(node)
    need(o.do(FLUSH, "gamma").code or read(o) == data, "a flush succeeds, but writes are lost")


@case("own")
def client_is_reloaded_in_a_power_cut(o: Owner) -> None:
    """All replicas are off."""
    lose_writes(o, "HUP")


@case("own")
def client_crashes_in_a_power_cut(o: Owner) -> None:
    """The same, but the worker cannot hand anything over."""
    lose_writes(o, "KILL")


@case("own")
def client_writes_while_run_is_full(o: Owner) -> None:
    """The same, and there is no room for another file that notes the writes."""
    lose_writes(o, "KILL", is_run_full=True)


@case("own")
def client_outlives_its_worker(o: Owner) -> None:
    """Nothing fails while the server lives, nor when all writes were flushed."""
    promote_client(o)
    for megabyte, signal in enumerate(("HUP", "KILL")):
        data = write_without_flush(o, megabyte)
        replace_worker(o, signal)
        o.must(FLUSH, "gamma")
        need_data(read(o), data, "gamma")
    data = write_without_flush(o, 2)
    o.must(FLUSH, "gamma")
    # The client notes the flush when it has not written for a second.
    time.sleep(3)
    o.machines.off(*PAIR)
    replace_worker(o, "KILL")
    for node in PAIR:
        o.cluster.boot(node)
    o.must(FLUSH, "gamma")
    need_data(read(o), data, "gamma")
