"""What a case is, and how it says that the product is wrong."""
from collections.abc import Callable
from dataclasses import dataclass
from typing import Literal

from .owner import Owner

# `shared`: with other cases, so its volumes need names of their own. `own`: a new cluster, which
# it may spoil. `none`: new machines that are not yet a cluster.
Needs = Literal["shared", "own", "none"]
Play = Callable[[Owner], None]


@dataclass(frozen=True)
class Case:
    play: Play
    cluster: Needs
    # The kind of pools, if it makes sense on only one.
    only: str | None


CASES: dict[str, Case] = {}


def case(cluster: Needs = "shared", only: str | None = None) -> Callable[[Play], Play]:
    def note(play: Play) -> Play:
        CASES[play.__name__.replace("_", "-")] = Case(play, cluster, only)
        return play
    return note
