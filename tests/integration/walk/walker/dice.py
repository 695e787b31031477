"""The kinds of steps, and the choice of their words."""
import random
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Literal, TypeVar

from kit import status as st
from kit.cluster import POOLS

from .world import World
from .writers import RAW


def timeless(key: str) -> str:
    """The name of a snapshot without the time that automatic ones have, so it can be replayed."""
    return re.sub(r"\d{8}-\d{6}$", "", key)


class Dice:
    """Chooses things that exist, or None. A round has a favourite volume, so its steps meet."""

    def __init__(self, rng: random.Random, world: World) -> None:
        self.rng, self.world, self.status = rng, world, world.status()
        self.favourite = self.pick(*self.volumes()) or RAW[0]
        # How often a step leaves the favourite.
        self.fickle = 0.2

    def pick(self, *among: str | None) -> str | None:
        return self.rng.choice(among) if among else None

    def label(self, prefix: str) -> str:
        """A name that is almost certainly new."""
        return f"{prefix}{self.rng.randrange(100_000)}"

    def volumes(self) -> list[str]:
        return sorted(st.volumes(self.status))

    def volume(self, among: Sequence[str] | None = None) -> str | None:
        some = [name for name in self.volumes() if among is None or name in among]
        if some and (self.favourite not in some or self.rng.random() < self.fickle):
            self.favourite = self.rng.choice(some)
        return self.favourite if some else None

    def free(self) -> str | None:
        """A name without a volume. There are few, so most have been used before."""
        name = self.pick(*(name for name in RAW if name not in self.volumes()))
        self.favourite = name or self.favourite
        return name

    def places(self) -> list[str]:
        return list(st.replicas(self.status, self.favourite))

    def replica(self, least: int = 0) -> str | None:
        return self.pick(*self.places()) if len(self.places()) >= least else None

    def spare(self) -> str | None:
        return self.pick(*(node for node in self.world.nodes if node not in self.places()))

    def pool(self) -> str | None:
        return self.pick(*POOLS)

    def node(self, also: Sequence[str] = ()) -> str | None:
        """A node that is on. Those that matter to the favourite are likelier."""
        user = self.world.writers.last_user(self.favourite)
        some = [*self.world.nodes, *self.places(), user, self.status["leader"]]
        some = [node for node in some if node in self.world.nodes] + list(also)
        return self.pick(*(node for node in some if node in self.world.machines.live()))

    def member(self) -> str | None:
        """A node or the witness."""
        return self.node(self.world.members[len(self.world.nodes):] * 2)

    def nodes(self, *counts: int) -> str:
        count = min(self.rng.choice(counts), len(self.world.nodes))
        return ",".join(sorted(self.rng.sample(self.world.nodes, count)))

    def some(self) -> str | None:
        """One member, or several."""
        return self.pick(*[self.member()] * 5, self.nodes(2), ",".join(self.places()) or None,
                         "all")

    def snapshot(self, living: bool = False) -> str | None:
        keys = [key for key, one in sorted(st.snapshots(self.status).items())
                if key in self.world.ledger.seen
                and (not living or one["volume"] in self.volumes())]
        key = self.pick(*keys, *[key for key in keys if key.startswith(f"{self.favourite}@")] * 3)
        self.favourite = key.split("@")[0] if key else self.favourite
        return key and timeless(key)

    def file(self) -> str | None:
        return self.pick(*list(self.world.files)[-3:])


Choose = Callable[[Dice], Sequence[str | None]]
Do = TypeVar("Do", bound=Callable[..., None])
# An operation is typed in a terminal. An aid only serves the plays.
Sort = Literal["operations", "faults", "aids"]


@dataclass
class Kind:
    do: Callable[..., None]
    # Makes the words of a step. A None among them means that it is not possible now.
    choose: Choose
    weight: float
    sort: Sort


KINDS: dict[str, Kind] = {}


def step(weight: float = 0, choose: Choose = lambda _: [],
         sort: Sort = "operations") -> Callable[[Do], Do]:
    """Makes a function a kind of step. It takes the world and the words of the step."""
    def note(do: Do) -> Do:
        KINDS[do.__name__.replace("_", "-")] = Kind(do, choose, weight, sort)
        return do
    return note
