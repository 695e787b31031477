"""What each volume and snapshot has to hold, as it follows from the owner's commands.

Only a command that is meant to change the data begins a new life of a volume. Whatever else happens
to it, such as a file that is applied, it owes the data that it had.
"""
import collections
import threading
from dataclasses import dataclass

from kit import status as st
from kit.host import now
from kit.status import Json

from .records import NEVER, Content, Life


@dataclass
class Moment:
    """When a snapshot was taken, and of what."""

    lives: list[Life]
    begun: int
    ended: int = NEVER


@dataclass
class Seen:
    """A snapshot as it was first read."""

    id: int
    checksum: str
    content: Content
    files: bool
    # The checksum of each copy that was never compared with the others, by node and path.
    own: dict[tuple[str, str], str]


class Ledger:
    def __init__(self) -> None:
        self.lock = threading.RLock()
        # Several lives, while it is not known which command has had its way.
        self.lives: dict[str, list[Life]] = {}
        # The lives that commands have asked for, and that have not begun.
        self.coming: dict[str, list[Life]] = collections.defaultdict(list)
        # The `day0` of each volume that exists. It changes when the data is exchanged.
        self.present: dict[str, int] = {}
        # The volumes whose data the owner no longer asks for.
        self.given_up: set[str] = set()
        self.moments: dict[str, Moment] = {}
        self.seen: dict[str, Seen] = {}
        # It is also kept for a volume that has left the configuration.
        self.last_day0: dict[str, int] = {}
        # The snapshot that each volume has received last.
        self.received: dict[str, str] = {}
        # Records that a journal may have dropped when a life began. Their blocks stay on the disk,
        # and so are found in later snapshots of that life.
        self.unsure: set[int] = set()
        # Records that only some of the disks had which a rollback has left.
        self.either: set[int] = set()

    def observe(self, status: Json) -> None:
        with self.lock:
            present = {name: one["day0"] for name, one in st.volumes(status).items()}
            for name, day0 in present.items():
                if self.present.get(name) == day0:
                    continue
                is_new = name not in self.present
                # A deleted volume that comes back has not taken the data that a command offered.
                is_back = self.last_day0.get(name) == day0
                self.last_day0[name] = day0
                if not is_back and (coming := self.coming.pop(name, [])):
                    self.lives[name] = coming
                elif is_new and (name in self.given_up or name not in self.lives):
                    self.lives[name] = [Life(None, now())]
            self.present = present

    def expect(self, name: str, life: Life) -> None:
        with self.lock:
            self.coming[name].append(life)

    def withdraw(self, name: str, life: Life) -> None:
        """The command that has asked for this life was refused."""
        with self.lock:
            self.coming[name] = [other for other in self.coming[name] if other is not life]

    def possible(self, name: str) -> list[Life]:
        with self.lock:
            return [*self.lives.get(name, []), *self.coming[name]]

    def give_up_absent(self) -> None:
        """After a day, the disks of a volume that has left the configuration may go."""
        with self.lock:
            self.given_up |= self.lives.keys() - self.present.keys()

    def owed(self) -> list[str]:
        """The volumes whose data has to be on some disk."""
        with self.lock:
            return [n for n in self.lives if n in self.present or n not in self.given_up]

    def close_round(self) -> None:
        """All commands and jobs have ended."""
        with self.lock:
            self.coming.clear()
            self.given_up -= self.present.keys()
