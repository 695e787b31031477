"""A command waits for an answer or for its input, and meanwhile its object becomes another one."""
from kit.host import until
from kit.terminal import open_question

from .case import case
from .owner import Owner, need, need_data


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
def promote_before_the_job_ends(o: Owner) -> None:
    """A clone gets no writes while its job waits for a pool, because that job may yet delete it."""
    data = o.filled("src")
    o.snapshot("src")
    o.must("crm volume add-replica src gamma:@main --wait")
    o.must("fsfreeze -f /data", "gamma")
    try:
        o.machines.spawn("beta", "crm snapshot clone src@s r0")
        until("the clone", lambda: "UpToDate" in o.do("crm volume status r0").text)
        said = o.do("crm volume promote r0")
    finally:
        o.must("fsfreeze -u /data", "gamma")
    need(said.code and "crm job wait" in said.text, f"the promotion is not refused: {said.text}")
    o.rest()
    need_data(o.read("r0"), data, "the clone")


@case("own", only="directory")
def snapshot_waits_for_a_namesake(o: Owner) -> None:
    """A snapshot waits for a node. Meanwhile its volume is deleted, and a stream takes the name."""
    data = o.filled("r0")
    o.filled("r1", nodes=("alpha", "gamma"))
    o.snapshot("r0", "a")
    o.must("crm volume send r0@a --to /lab/a && crm snapshot delete r0@a")
    o.insist("crm volume promote r1")
    o.cluster.signal("gamma", "STOP", [o.cluster.daemons("gamma")["crmd"]])
    o.machines.spawn("alpha", "crm snapshot create r0 r1 --name both; touch /lab/ended")
    o.must("sleep 0.5; crm volume delete r0 --yes")
    o.machines.spawn("alpha", "(head -c 10M; until test -e /lab/ended; do sleep 0.2; done; cat)"
                     " </lab/a | crm volume receive r0 --pool main --node alpha --node beta")
    until("the end of the snapshot", lambda: o.cluster.works("alpha", "test -e /lab/ended"))
    until("the end of the stream", lambda: o.copies("r0@a"))
    if o.copies("r0@both"):
        need_data(o.backup("r0@both", "alpha"), data, "the snapshot")
