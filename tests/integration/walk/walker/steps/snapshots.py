"""The owner takes snapshots, goes back to them, and sends them."""
from kit import status as st
from kit.host import now

from ..dice import Dice, step
from ..ledger import Moment
from ..records import Life
from ..world import World
from ..writers import RAW, SERVICES
from .volumes import make


def whole_key(w: World, word: str) -> str:
    """The names of automatic snapshots have a time in them, so their beginning is enough."""
    keys = st.snapshots(w.status())
    return word if word in keys else max((k for k in keys if k.startswith(word)), default=word)


def life_from(w: World, key: str) -> Life:
    """The life of a volume that begins with a snapshot."""
    w.learn(key)
    seen = w.ledger.seen.get(key)
    if not seen:
        return Life(None, now())
    moment = w.ledger.moments.get(key)
    taken = moment.begun if moment else max(seen.content.values(), default=0)
    unsure = {write.stamp for name in SERVICES for write in w.writers.written(name)
              if seen.files and (not write.acked or write.end > taken)}
    with w.ledger.lock:
        w.ledger.unsure |= unsure & set(seen.content.values())
        return Life(seen.content, now(), files=seen.files, unsure=unsure | w.ledger.unsure,
                    either=set(w.ledger.either))


@step(7, lambda d: [",".join(sorted({d.volume() or "", d.volume() or ""})) or None, d.label("s")])
def snapshot(w: World, names: str, label: str) -> None:
    """Takes a snapshot of one volume, or of several at one instant."""
    w.status()
    moments = {name: Moment(w.ledger.possible(name), now()) for name in names.split(",")}
    keys = [f"{name}@{label}" for name in moments]
    w.ledger.moments.update(zip(keys, moments.values()))
    code = w.command(f"crm snapshot create {' '.join(moments)} --name {label}", keys[0],
                     lambda s: all(key in st.snapshots(s) for key in keys))
    for key, (name, moment) in zip(keys, moments.items()):
        moment.lives += w.ledger.possible(name)
        if code == 0:
            moment.ended = now()
            w.learn(key)


@step(2, lambda d: [d.snapshot()])
def unsnap(w: World, word: str) -> None:
    """Deletes a snapshot."""
    key = whole_key(w, word)
    # Commands that take several snapshots have the first one as their subject.
    for other in w.commands:
        other.overtaken |= other.line.endswith(f"--name {key.partition('@')[2]}")
    w.command(f"crm snapshot delete {key}", key, lambda s: key not in st.snapshots(s))


@step(3, lambda d: [d.snapshot(), d.free()])
def clone(w: World, word: str, name: str) -> None:
    """Makes a volume of a snapshot."""
    key = whole_key(w, word)
    make(w, f"crm snapshot clone {key} {name}", name, life_from(w, key))


def day0_of(status: st.Json, name: str) -> int:
    return int(st.volumes(status).get(name, {}).get("day0", 0))


@step(5, lambda d: [d.snapshot(living=True)])
def rollback(w: World, word: str) -> None:
    """Gives a volume the data of a snapshot."""
    key, name = whole_key(w, word), word.split("@")[0]
    users = w.release(name) if name in RAW else []
    old = day0_of(w.status(), name)
    saved = f"{name}@before-rollback-{st.last_job(w.last) + 1}-"
    w.ledger.moments[saved] = Moment(w.ledger.possible(name), now())
    life = life_from(w, key)
    code = w.command(f"crm snapshot rollback {key} --yes", name,
                     lambda s: day0_of(s, name) != old, life=life)
    w.ledger.moments[saved].lives += [one for one in w.ledger.possible(name) if one is not life]
    if users and code in (0, 1) and not life.files:
        w.writers.tell(name, users)


def transfer(w: World, key: str, base: str | None, name: str, stream: str) -> None:
    """Pipes a snapshot into a volume. That has all of it afterwards, or what it had before."""
    listed = st.snapshots(w.status())
    senders = [node for node in w.machines.live()
               if all(node in listed.get(one, {}).get("copies", {}) for one in (key, base or key))]
    if not senders:
        w.terminal.failed = True
        return
    ledger, life, is_new = w.ledger, life_from(w, key), not w.exists(name)
    before = [Life({}, now())] if is_new else ledger.possible(name)
    if is_new:
        w.writers.tell(name, [])
    send = f"crm volume send {key}" + (f" --base {base.partition('@')[2]}" if base else "")
    if stream == "cut":
        send = f"{send} >/tmp/{name}; head -c $(($(stat -c %s /tmp/{name}) / 2)) /tmp/{name}"
    line = f"{send} | crm volume receive {name}{' --pool main' * is_new}"
    code = w.command(line, name, node=senders[0], life=life)
    ledger.withdraw(name, life)
    if code == 0:
        alone = not any(one.overtaken for one in w.commands if one.line == line)
        ledger.lives[name] = [life] if alone else [life, *ledger.possible(name)]
        ledger.received[name] = key
        ledger.moments[f"{name}@{key.partition('@')[2]}"] = Moment([life], life.maybe, now())
        return
    ledger.lives[name] = [*before, *ledger.possible(name), life]
    if is_new:
        ledger.given_up.add(name)
    # A job may go on after its command, or wait for the rest of the stream.
    for one in ledger.lives[name] if st.open_jobs(w.last) else []:
        ledger.expect(name, one)
    for job in st.open_jobs(w.last):
        if f"receive {name}" in job["command"]:
            cancel = f"crm job cancel {job['id']}"
            if w.cluster.do(senders[0], cancel).code:
                w.afterwards.append(cancel)


def stream_of(d: Dice) -> str | None:
    return d.pick("whole", "whole", "whole", "cut")


@step(4, lambda d: [d.snapshot(), d.free(), stream_of(d)])
def send(w: World, word: str, name: str, stream: str = "whole") -> None:
    """Sends a snapshot, and receives it as a new volume. The stream is `whole` or `cut`."""
    transfer(w, whole_key(w, word), None, name, stream)


@step(6, lambda d: [d.volume(list(d.world.ledger.received)), d.label("s"), stream_of(d)])
def increment(w: World, name: str, label: str, stream: str = "whole") -> None:
    """Takes a new snapshot of what a volume was received from, and sends the difference."""
    if base := w.ledger.received.get(name):
        source = base.partition("@")[0]
        if f"{source}@{label}" not in st.snapshots(w.status()):
            snapshot(w, source, label)
        transfer(w, f"{source}@{label}", base, name, stream)
    else:
        w.terminal.failed = True
