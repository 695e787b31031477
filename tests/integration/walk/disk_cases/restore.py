"""A restore gives exactly the data of its snapshot, or fails."""
from kit.cluster import device
from kit.host import until

from .case import case
from .owner import Owner, need, need_data, scribble_line


@case()
def image_changed(o: Owner) -> None:
    """An image was mounted to get a file. The next increment is refused, or gives right data."""
    image = "/data/changed.img"
    o.create("img")
    o.insist("crm volume promote img")
    o.must(f"mkfs.ext4 -q {device('img')} && mount {device('img')} /mnt")
    for day in ("1", "2"):
        o.must(f"mkdir /mnt/{day} && seq 9999 >/mnt/{day}/file && sync /mnt/{day}/file /mnt/{day}")
        o.snapshot("img", day)
    o.must(f"umount /mnt && crm volume send img@1 | crm volume receive --image {image}")
    o.must(f"mount {image} /mnt && ls /mnt && umount /mnt")
    o.insist("crm volume demote img")
    if o.do(f"crm volume send img@2 --base 1 | crm volume receive --image {image}").code == 0:
        need_data(o.digest("alpha", image), o.backup("img@2", "alpha"), "the accepted image")


@case()
def receive_beside_writer(o: Owner) -> None:
    """Another node writes to a volume while an increment arrives. No mixture is taken for it."""
    o.filled("src")
    o.snapshot("src", "1")
    data = o.using("src", scribble_line("src", 8))
    o.snapshot("src", "2")
    o.must("crm volume send src@2 --base 1 --to /tmp/stream && crm volume send src@1 |"
           " crm volume receive dst --pool main --node alpha --node beta"
           " --option auto-promote=true")
    o.rest()
    until("the device", lambda: o.has_device("dst", "beta"))
    # A pipe holds far less than the first part, so `half` says that `receive` is at work.
    o.machines.spawn("alpha", """cd /tmp
        { head -c 6M stream; touch half; until [ -e go ]; do sleep 0.1; done
          tail -c +$((6 * 1048576 + 1)) stream; } | crm volume receive dst >said 2>&1
        echo $? >code""")
    until("the first part", lambda: o.cluster.works("alpha", "test -e /tmp/half"))
    # A node gives up a device that it has not used for a moment.
    o.do(f"sleep 3; {scribble_line('dst', 1)} seek=12", "beta")
    o.must("sleep 2; touch /tmp/go")
    until("the end of `receive`", lambda: o.cluster.works("alpha", "test -s /tmp/code"))
    if o.must("cat /tmp/code /tmp/said").startswith("0"):
        need_data(o.backup("dst@2", "alpha"), data, "the received snapshot")


@case()
def restore_after_a_resize(o: Owner) -> None:
    """An empty volume is still empty when it has grown."""
    data = o.filled("small-one")
    o.snapshot("small-one")
    o.create("made-larger")
    o.must("crm volume resize made-larger 64M --wait")
    o.rest()
    o.must("crm volume send small-one@s | crm volume receive made-larger")
    o.need_copies("made-larger", data)


def two_streams(o: Owner, name: str) -> tuple[str, str]:
    """Leaves a full stream and an increment in /lab, and returns the data of each."""
    old = o.filled(name)
    o.snapshot(name, "1")
    new = o.fill(name)
    o.snapshot(name, "2")
    o.must(f"crm volume send {name}@1 >/lab/{name}1"
           f" && crm volume send {name}@2 --base 1 >/lab/{name}2")
    return old, new


@case()
def image_and_cut_file(o: Owner) -> None:
    """A backup file ends within its increment. The image keeps its last whole data."""
    old, new = two_streams(o, "clipped")
    o.must("cat /lab/clipped[12] >/lab/both && head -c -4M /lab/both >/lab/most")
    for file, data in (("most", old), ("both", new)):
        o.do(f"crm volume receive --from /lab/{file} --image /lab/{file}.img")
        need_data(o.digest("alpha", f"/lab/{file}.img"), data, f"the image from `{file}`")
    o.must("rm /lab/clipped[12] /lab/both* /lab/most*")


@case("own")
def image_and_cut_pipe(o: Owner) -> None:
    """The sender of an increment dies. The image keeps its data until the rest has come."""
    old, new = two_streams(o, "piped")
    image = "/lab/piped.img"
    into = f"crm volume receive --image {image}"
    o.do(f"head -c 6M /lab/piped1 | {into}")
    hidden = not o.cluster.works("alpha", f"test -e {image}")
    need(o.do(f"crm volume send piped@2 --to {image}").code, "`send` has overwritten the part")
    o.must(f"{into} </lab/piped1")
    said = o.do(f"head -c 6M /lab/piped2 | {into}").text
    need_data(o.digest("alpha", image), old, "after half an increment, the image")
    need(hidden, "half an image has its name")
    done = int(said.split("--resume")[1].split()[0])
    rest = "crm volume send piped@2 --base 1 --resume"
    need("were received" in o.do(f"{rest} {done + (1 << 20)} | {into}").text, "a gap was left")
    need(o.do(f"ln {image} /lab/piped-link && {into} </lab/piped2").code, "a link has changed too")
    o.must(f"rm {image} && {into} </lab/piped1")
    o.must(f"{rest} {done - 4096} | {into}")
    need_data(o.digest("alpha", image), new, "after the rest, the image")
    left = o.must(f"ls {image}*").split()
    need(left == [image, f"{image}.crm"], f"these files are left: {left}")
    o.must("rm /lab/piped*")


@case()
def image_under_old_note(o: Owner) -> None:
    """A stream goes on in the image where it broke off, and not in another of that name."""
    _, new = two_streams(o, "noted")
    into = "crm volume receive --image"
    for image in ("good", "moved"):
        o.do(f"head -c 6M /lab/noted1 | {into} /lab/{image}.img")
    o.must(f"cat /lab/noted[12] | {into} /lab/good.img && mv /lab/good.img /lab/moved.img")
    o.do(f"{into} /lab/moved.img --from /lab/noted1")
    need_data(o.digest("alpha", "/lab/moved.img"), new, "the image that was moved")
    o.must("cp /lab/moved.img /lab/moved.img.part && rm /lab/moved.img")
    o.do(f"{into} /lab/moved.img --from /lab/noted1")
    need_data(o.digest("alpha", "/lab/moved.img.part"), new, "the image in the place of the part")
    o.must("rm /lab/noted[12] /lab/good.img* /lab/moved.img*")
