"""A command waits for an answer or for its input, and meanwhile its object becomes another one."""
from kit import status as st
from kit.host import until
from kit.terminal import open_question

from .case import case
from .owner import Owner, need, need_data, scribble_line


@case("own")
def late_answer(o: Owner) -> None:
    """A yes does not delete the volume that has got the name since the question."""
    o.create("r0")
    with open_question(o.machines, "alpha", "crm volume delete r0"):
        o.must("crm volume delete r0 --yes")
        data = o.filled("r0")
    o.need_copies("r0", data)
    o.snapshot("r0")
    with open_question(o.machines, "alpha", "crm snapshot rollback r0@s"):
        o.must("crm snapshot delete r0@s")
        o.snapshot("r0")
        data = o.fill("r0")
    need_data(o.read("r0"), data, "r0, after a yes to a former snapshot,")
    o.create("r1")
    o.manage("r1")
    with open_question(o.machines, "alpha", "crm delete r1-disks --wipe"):
        o.must("crm delete r1-disks --wipe --force")
        data = o.filled("r1")
        o.manage("r1")
    o.need_copies("r1", data)
    for line in ("crm volume delete r0", "crm delete r1-disks"):
        with open_question(o.machines, "alpha", line):
            o.rest()
    need(not o.replicas("r0") and not o.replicas("r1"), "a yes has no effect")


@case("own")
def image_rotated_under_stream(o: Owner) -> None:
    """An image is archived under another name while an increment arrives. That file stays."""
    old = o.filled("r0")
    o.snapshot("r0", "a")
    new = o.fill("r0")
    o.snapshot("r0", "b")
    o.must("crm volume send r0@b --base a --to /lab/b")
    for name, rotate in (("moved", "mv image old; cp old image"), ("linked", "ln image old")):
        o.must(f"mkdir /data/{name}; crm volume send r0@a"
               f" | crm volume receive --image /data/{name}/image")
        o.do(f"cd /data/{name}; (head -c 6M; {rotate}; cat) </lab/b"
             " | crm volume receive --image image")
        need_data(o.digest("alpha", f"/data/{name}/old"), old, f"the {name} file")
    o.must("crm volume receive --image /data/moved/image </lab/b")
    need_data(o.digest("alpha", "/data/moved/image"), new, "the image")


@case("own")
def clone_is_used_and_undone(o: Owner) -> None:
    """A clone is written to while its job waits for a pool. The primary dies, and the job ends."""
    o.filled("src")
    o.snapshot("src")
    o.must("crm volume add-replica src gamma:@main --wait")
    # Its checkpoints use up the entries that alpha may make in a second.
    o.filled("busy")
    o.insist("crm volume promote busy")
    o.machines.spawn("alpha", f"while {scribble_line('busy', 1)}; do sleep .2; done")
    o.home = "beta"
    o.must("chattr +i /data/main && fsfreeze -f /data", "gamma")
    try:
        o.machines.spawn("beta", "crm snapshot clone src@s r0")
        o.insist(f"crm volume promote r0 && {scribble_line('r0', 1)}")
        o.machines.off("alpha")
        data = o.digest("beta", o.replicas("r0")["beta"])
        until("alpha is offline", lambda: not st.online(o.status(), "alpha"))
    finally:
        o.must("fsfreeze -u /data", "gamma")
    o.rest()
    o.must("chattr -i /data/main", "gamma")
    o.regain("alpha")
    o.rest()
    need(o.holders(data), "the written data is gone")
