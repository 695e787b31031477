"""Makes the steps of a random walk: rounds of a few operations and faults, each with a check."""
import random
from collections.abc import Iterator, Sequence

from kit import status as st

from .dice import Dice, timeless
from .steps import KINDS
from .world import World

# The operations that may do harm only because they meet another one.
RIVALS = ("invalidate", "remove", "replace", "move", "edit", "rollback", "reapply", "day",
          "resize", "snapshot", "delete")
# The pools are small.
MOST_SNAPSHOTS = 6


class Rounds:
    """The seed fixes the choices. It does not fix the timing, on which later choices depend."""

    def __init__(self, seed: int, count: int, only: Sequence[str]) -> None:
        self.rng, self.left = random.Random(seed), count
        self.kinds = [name for name, kind in KINDS.items()
                      if kind.weight and (not only or name in only or kind.sort in only)]

    def choose(self, dice: Dice, names: Sequence[str]) -> str | None:
        """A step of one of these kinds that is possible now."""
        dice.status = dice.world.status()
        for name in self.rng.choices(names, [KINDS[name].weight for name in names], k=20):
            words = KINDS[name].choose(dice)
            if all(words):
                self.left -= 1
                return " ".join([name, *map(str, words)])
        return None

    def clash(self, dice: Dice) -> Iterator[str]:
        """Two commands about one volume, at the same moment."""
        dice.fickle = 0
        rivals = [name for name in self.kinds if name in RIVALS]
        lines = [line for _ in range(2) if rivals and (line := self.choose(dice, rivals))]
        for line in lines:
            yield f"&{line} @{self.rng.choice(dice.world.healthy())}"
        yield "sleep 1"

    def mixture(self, dice: Dice) -> Iterator[str]:
        rng, w = self.rng, dice.world
        faults = rng.choice([0, 1, 1, 1, 2, 2])
        order = ["faults"] * faults + ["operations"] * rng.choice([1, 2, 3, 3, 4, 4, 5, 6])
        rng.shuffle(order)
        for sort, following in zip(order, [*order[1:], None]):
            names = [name for name in self.kinds if KINDS[name].sort == sort] or self.kinds
            if self.left <= 0 or not (line := self.choose(dice, names)):
                continue
            if KINDS[line.split()[0]].sort == "faults":
                yield line
                yield f"sleep {20 if rng.random() < 0.03 else rng.choice([0, 0.5, 2, 2, 3, 5, 5])}"
                if not w.machines.live() or following and rng.random() < 0.2:
                    yield "mend"
                    yield f"sleep {rng.choice([0, 1, 3])}"
            elif following and rng.random() < (0.7 if following == "faults" else 0.3):
                yield f"&{line} @{rng.choice(w.healthy())}"
                yield f"sleep {rng.choice([0.03, 0.1, 0.2, 0.4, 0.7, 1.2, 2])}"
            else:
                yield f"{line} @{rng.choice(w.healthy())}"

    def steps(self, w: World, most: int) -> Iterator[str]:
        """The lines for one cluster, with about that many steps at most."""
        goal, barren = max(0, self.left - most), 0
        yield "save first"
        while True:
            dice, before = Dice(self.rng, w), self.left
            if self.rng.random() < 0.2:
                yield from self.clash(dice)
            yield from self.mixture(dice)
            barren = barren + 1 if self.left == before else 0
            if self.left <= goal or barren > 20:
                break
            if not barren:
                yield "check"
                listed = st.snapshots(w.last)
                oldest = sorted(listed, key=lambda key: int(listed[key]["when_ms"]))
                yield from (f"unsnap {timeless(key)}" for key in oldest[:-MOST_SNAPSHOTS])
        yield "end"
