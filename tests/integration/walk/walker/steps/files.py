"""The owner keeps the configuration in files, applies old ones, and takes changes back."""
import json

from kit import exports
from kit import status as st

from ..dice import step
from ..world import ALL, World
from ..writers import RAW, SERVICES


def export(w: World, *volumes: str) -> str | None:
    """A fresh export, if it has all services and these volumes."""
    code, text = w.machines.ask(w.here(), "crm export 2>/dev/null")
    needed = (*(f"{name}-files" for name in SERVICES), *(f"\n  {name}:" for name in volumes))
    if code == 0 and all(part in text for part in needed):
        return f"{text}\n"
    w.terminal.failed = True
    return None


def go_back(w: World, line: str, text: str = "") -> None:
    """Types a command that may bring back a state which the owner had ended."""
    w.afterwards += [f"crm node online {' '.join(w.nodes)}",
                     *(f"crm node attribute {node} delete evacuated" for node in w.nodes),
                     *(f"crm resource start {n}-disks" for n in SERVICES if n not in w.halted)]
    w.command(line, ALL, text=text)


@step(3, lambda d: [d.label("f")])
def save(w: World, file: str) -> None:
    """Exports the configuration to a file."""
    version = w.status()["state"]["version"]
    if text := export(w):
        w.files[file] = (text, version)


@step(4, lambda d: [d.file(), d.pick("busy", "idle")])
def reapply(w: World, file: str, devices: str = "busy") -> None:
    """Applies a file that was saved earlier. With `idle`, the writers of devices stop first."""
    for name in RAW if devices == "idle" else ():
        w.release(name)
    if file in w.files:
        go_back(w, "crm apply -", w.files[file][0])


@step(1.5, lambda d: [d.file()])
def revert(w: World, file: str) -> None:
    """Returns to the version at which a file was saved."""
    if file in w.files:
        go_back(w, f"crm revert {w.files[file][1]}")


@step(2)
def undo(w: World) -> None:
    """Takes the last change back."""
    go_back(w, "crm undo")


@step(1, lambda d: [d.label("extra")])
def apply(w: World, resource: str) -> None:
    """Applies a fresh export with one more resource."""
    file = f"/tmp/{resource}"
    if text := export(w):
        line = (f"cat >{file}.yaml && echo primitive {resource} Dummy >{file}.crm"
                f" && crm apply {file}.yaml {file}.crm")
        # Another command may change a volume after the export, which this one then takes back.
        w.command(line, ALL, lambda s: f'"{resource}"' in json.dumps(s["state"]["cib"]), text=text)


@step(3, lambda d: [d.volume(), old := d.replica(), d.pick(old, d.spare() or old), d.pool()])
def edit(w: World, name: str, old: str, new: str, pool: str) -> None:
    """Applies a fresh export in which a replica has another node or pool."""
    text = export(w, name)
    if text and f"{old}: " in exports.entry(text, name)[0]:
        w.command("crm apply -", ALL, text=exports.with_replica(text, name, old, new, pool))


@step(1.5, lambda d: [d.volume(RAW)])
def omit(w: World, name: str) -> None:
    """Applies a fresh export that has lost a volume by mistake."""
    w.release(name)
    if text := export(w, name):
        w.command("crm apply -", ALL, lambda s: name not in st.volumes(s),
                  text=exports.without_volume(text, name))
