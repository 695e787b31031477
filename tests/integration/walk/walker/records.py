"""Which records a volume has to hold, and whether an image holds them."""
from dataclasses import dataclass, field

from kit.images import BLOCK, Image

from .writer import MAGIC, TICK, UNIT, slot_of

NEVER = 1 << 62
DAMAGED = -1
# The stamp of the record in each slot.
Content = dict[int, int]


@dataclass
class Write:
    stamp: int
    node: str
    # One mount, or one opening of the device.
    session: str
    end: int = NEVER
    acked: bool = False


@dataclass(eq=False)
class Life:
    """A volume from its creation, rollback or restore on."""

    # What it begins with. None: anything, because nobody has a right to its former data.
    base: Content | None
    # Writes may belong to it from `maybe` on, and do from `sure` on.
    maybe: int
    sure: int = NEVER
    # It has a file system, which a writer of blocks would destroy.
    files: bool = False
    # Records of `base` that the journal may drop, because they were not yet acknowledged.
    unsure: set[int] = field(default_factory=set)
    # Records that only some copies of its snapshot have.
    either: set[int] = field(default_factory=set)


def content_of(image: Image) -> Content:
    """Finds the records in an image, wherever a file system has put them."""
    found: Content = {}
    for block in image.values():
        digits = block[len(MAGIC):len(MAGIC) + 20]
        if block.startswith(MAGIC) and digits.isdigit():
            stamp, whole = int(digits), block == block[:UNIT] * (BLOCK // UNIT)
            slot = slot_of(stamp)
            found[slot] = max(stamp, found.get(slot, 0)) if whole else DAMAGED
    return found


def in_flight(one: Content, other: Content, writes: list[Write]) -> list[tuple[int, int]] | None:
    """Returns the older and the newer record of each slot in which two copies differ. None: a
    newer one was acknowledged, so both should have it."""
    pairs = [(one.get(slot, 0), other.get(slot, 0)) for slot in one.keys() | other.keys()]
    pairs = [(min(pair), max(pair)) for pair in pairs if pair[0] != pair[1]]
    unanswered = {write.stamp for write in writes if not write.acked}
    return pairs if all(old != DAMAGED and new in unanswered for old, new in pairs) else None


def misfit(content: Content, life: Life, writes: list[Write], begun: int, ended: int) -> str:
    """Says what is wrong with content that was read between two times, or nothing."""
    if life.base is None:
        return ""
    own = [write for write in writes if life.maybe <= write.stamp <= ended]
    sure = min([life.sure, *(stamp for stamp in content.values() if stamp >= life.maybe)])
    flushed = (w.stamp for w in own if w.acked and w.stamp >= sure and w.end <= begun)
    needed = life.base | {slot_of(stamp): stamp for stamp in flushed}
    known = {write.stamp for write in own} | set(life.base.values()) | life.either
    lost = [stamp for slot, stamp in needed.items()
            if stamp not in life.unsure and content.get(slot, 0) // TICK < stamp // TICK]
    alien = [stamp for stamp in content.values() if stamp not in known]
    kinds = ((lost, "acknowledged records are missing"),
             (alien, "records are damaged or do not belong there"))
    return "; ".join(f"{len(some)} {what} (stamps {min(some)}..{max(some)})"
                     for some, what in kinds if some)
