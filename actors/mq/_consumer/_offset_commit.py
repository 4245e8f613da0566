"""What is written about a sub-channel by one transaction."""

from __future__ import annotations

from typing import TYPE_CHECKING

from actors.mq._channel._limits import MESSAGE_OVERHEAD
from actors.mq._channel._records import Stored

if TYPE_CHECKING:
    from actors.mq._channel._records import Offsets

    from ._progress import Entry, Item, Line


class Changes:
    """Offsets, batches that are done, messages that are dead letters.

    `payloads` are to be deleted after that. `held` are messages that may be handed over then.
    """

    __slots__ = (
        "changed",
        "dead",
        "entries",
        "forgotten",
        "held",
        "items",
        "lines",
        "moved",
        "payloads",
        "position",
        "routes",
        "size",
    )

    def __init__(self) -> None:
        self.changed: dict[Line, None] = {}
        self.lines: list[tuple[Line, Offsets]] = []  # what is to be stored of those
        self.entries: list[Entry] = []
        self.dead: list[Item] = []
        self.payloads: list[str] = []
        self.held: list[Item] = []
        self.items: list[Item] = []  # all that it settles
        self.moved: list[Item] = []
        self.routes: set[tuple[str, Line]] = set()  # each needs a batch, and may need a counter and a delete
        self.forgotten: list[str] = []  # producers whose offsets are deleted
        self.size: int = 0  # approximate bytes of its values
        self.position: int = 0  # `Backlog.stored` once it is written

    @property
    def keys(self) -> int:
        """How many keys are written or deleted."""
        return len(self.changed) + len(self.entries) + len(self.dead) + len(self.forgotten) + 3 * len(self.routes)

    def add_line(self, line: Line) -> None:
        """Include a producer's offsets."""
        if line not in self.changed:
            self.changed[line] = None
            self.size += MESSAGE_OVERHEAD + 5 * len(line.done) + 20 * len(line.failures)

    def add(self, item: Item) -> None:
        """A message is done, or a dead letter."""
        entry = item.entry
        entry.line.finish(item)
        self.items.append(item)
        if entry.line not in self.changed:
            self.add_line(entry.line)
        if item.is_last:
            self.entries.append(entry)
            if entry.bundle:
                self.payloads.append(entry.bundle)
        if item.reason:
            self.dead.append(item)
            self.size += rewritten_size(item)
        elif item.move_to:
            self.moved.append(item)
            self.routes.add((item.move_to, entry.line))
            self.size += rewritten_size(item)
        elif isinstance(item.body, Stored):
            self.payloads.append(item.body.name)


def rewritten_size(item: Item) -> int:
    """Return the approximate bytes that a message needs in a new batch, with its history."""
    return 3 * MESSAGE_OVERHEAD + (len(item.body) if isinstance(item.body, bytes) else 0)
