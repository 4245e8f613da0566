"""The contents of one offset transaction."""

from __future__ import annotations

from typing import TYPE_CHECKING

from actors.mq._channel._limits import MESSAGE_OVERHEAD
from actors.mq._channel._records import PayloadRef

if TYPE_CHECKING:
    from actors.mq._channel._records import Offsets

    from ._progress import ProducerProgress, StoredBatch, UnackedMessage


class OffsetCommit:
    """The offsets, finished batches, dead letters and moves of one transaction.

    After it is applied, `payloads` can be deleted and the `held` messages can be delivered.
    """

    __slots__ = (
        "changed",
        "dead",
        "entries",
        "forgotten",
        "held",
        "items",
        "moved",
        "payloads",
        "position",
        "producers",
        "routes",
        "size",
    )

    def __init__(self) -> None:
        self.changed: dict[ProducerProgress, None] = {}
        self.producers: list[tuple[ProducerProgress, Offsets]] = []  # the records to store
        self.entries: list[StoredBatch] = []
        self.dead: list[UnackedMessage] = []
        self.payloads: list[str] = []
        self.held: list[UnackedMessage] = []
        self.items: list[UnackedMessage] = []  # the messages that it settles
        self.moved: list[UnackedMessage] = []
        self.routes: set[tuple[str, ProducerProgress]] = (
            set()
        )  # each needs a batch, and may need a counter and a delete
        self.forgotten: list[str] = []  # producers whose offsets are deleted
        self.size: int = 0  # approximate bytes of its values
        self.position: int = 0  # `Backlog.stored` once it is written

    @property
    def keys(self) -> int:
        """The number of keys that it writes or deletes."""
        return len(self.changed) + len(self.entries) + len(self.dead) + len(self.forgotten) + 3 * len(self.routes)

    def add_producer(self, progress: ProducerProgress) -> None:
        """Include a producer's offsets."""
        if progress not in self.changed:
            self.changed[progress] = None
            self.size += MESSAGE_OVERHEAD + 5 * len(progress.done) + 20 * len(progress.failures)

    def add(self, item: UnackedMessage) -> None:
        """Include a finished, dead-lettered or moved message."""
        entry = item.entry
        entry.progress.finish(item)
        self.items.append(item)
        if entry.progress not in self.changed:
            self.add_producer(entry.progress)
        if item.is_last:
            self.entries.append(entry)
            if entry.bundle:
                self.payloads.append(entry.bundle)
        if item.reason:
            self.dead.append(item)
            self.size += rewritten_size(item)
        elif item.move_to:
            self.moved.append(item)
            self.routes.add((item.move_to, entry.progress))
            self.size += rewritten_size(item)
        elif isinstance(item.body, PayloadRef):
            self.payloads.append(item.body.name)


def rewritten_size(item: UnackedMessage) -> int:
    """Return the approximate bytes that a message needs in a new batch, with its history."""
    return 3 * MESSAGE_OVERHEAD + (len(item.body) if isinstance(item.body, bytes) else 0)
