"""The unwritten settlements of a sub-channel, and the contents of each offset transaction. Sans-I/O.

Settlements enter commits in order, so the stored state is valid wherever a transaction ends. A commit that was not
applied becomes the beginning of the next one.
"""

from collections import deque
from math import inf
from typing import Final

from actors.mq._channel._limits import MESSAGE_OVERHEAD
from actors.mq._channel._records import Offsets, PayloadRef, Total

from ._progress import BLOCK, ProducerProgress, StoredBatch, UnackedMessage

MARK_AHEAD: Final = 256
"""The high-water mark advances by this many messages at a time, so that most deliveries need no write."""


class SettlementLog:
    """The changes to a sub-channel that are not stored yet. It divides them into commits, in order."""

    def __init__(self) -> None:
        self.settled: deque[UnackedMessage | ProducerProgress] = deque()
        """Finished messages, and the producers of failed and started ones, in order."""
        self.changed: dict[ProducerProgress, None] = {}
        """Other producers whose offsets need a write, in no particular order."""
        self.forgotten: list[str] = []
        """The names of the offsets and bitmaps to delete."""
        self.held: list[UnackedMessage] = []
        """The messages that wait for their high-water mark, and are not part of a commit yet."""
        self.stored: int = 0
        """The number of settlements written; see `position`."""
        self.freed: Total = Total()
        """All finished messages, as of the next commit."""
        self.finished_batches: int = 0
        """The number of finished batches that no commit deletes yet."""
        self._planned: int = 0  # how many were taken from `settled`
        self._failed_changes: OffsetCommit | None = None

    @property
    def has_changes(self) -> bool:
        """Whether a commit is needed."""
        return bool(self.settled or self.changed or self._failed_changes or self.forgotten)

    @property
    def position(self) -> int:
        """The number of settlements so far. All of them are written when `stored` reaches it."""
        return self._planned + len(self.settled)

    def unplanned(self) -> list[UnackedMessage]:
        """Return the settled messages that are not part of a transaction in flight and have not been written."""
        failed = [] if self._failed_changes is None else self._failed_changes.items
        return [*failed, *(item for item in self.settled if isinstance(item, UnackedMessage))]

    @property
    def awaits_commit(self) -> bool:
        """Whether delivery is waiting for the next commit."""
        return bool(self.held or (self._failed_changes is not None and self._failed_changes.held))

    def changes(self, max_keys: int, max_bytes: float = inf) -> OffsetCommit:
        """Build the next commit, within about these limits. Then call `Backlog.written` or `not_written`."""
        changes, self._failed_changes = self._failed_changes or OffsetCommit(max_bytes), None
        settled = self.settled
        while self.forgotten and changes.keys < max_keys:  # first, in case the producer has come back since
            changes.forgotten.append(self.forgotten.pop())
        is_full = changes.keys >= max_keys
        while settled and not is_full and changes.size < max_bytes:
            item, size = settled[0], changes.size
            if isinstance(item, ProducerProgress):
                changes.add_producer(item)
            elif (item.reason or item.move_to) and size and size + rewritten_size(item) > max_bytes:
                break
            else:
                changes.add(item)
                if not item.move_to:  # a moved message keeps its capacity
                    self.freed.count += 1
                    self.freed.size += item.size
                if item.is_last:
                    self.finished_batches -= 1
                    changes.size += len(item.entry.key)
            settled.popleft()
            self._planned += 1
            is_full = changes.size != size and changes.keys >= max_keys  # each new key adds to the size
        changes.position = self._planned
        while self.changed and changes.keys < max_keys and changes.size < max_bytes:
            progress = next(iter(self.changed))
            del self.changed[progress]
            changes.add_producer(progress)
        if self.held:
            self._assign_held(changes)
        changes.producers = [(progress, progress.to_write(MARK_AHEAD)) for progress in changes.changed]
        return changes

    def not_written(self, changes: OffsetCommit) -> None:
        """Record that a commit was not applied, so that the next one includes it."""
        self._failed_changes = changes

    def _assign_held(self, changes: OffsetCommit) -> None:
        """Attach to the commit the held messages that it releases."""
        held, self.held = self.held, []
        for item in held:
            progress = item.entry.progress
            if progress in changes.changed:
                changes.held.append(item)
            else:
                self.held.append(item)
                self.changed[progress] = None


class OffsetCommit:
    """The offsets, finished batches, dead letters and moves of one transaction.

    After it is applied, `payloads` and the bundles of `entries` can be deleted, and `held` messages can be delivered.
    """

    def __init__(self, max_bytes: float) -> None:
        self._max_done = max_bytes / 32  # a number takes up to 9 bytes, so the list fills under a third of a commit
        self.bitmaps: dict[tuple[ProducerProgress, int], None] = {}  # the blocks to write or delete
        self.changed: dict[ProducerProgress, None] = {}
        self.producers: list[tuple[ProducerProgress, Offsets]] = []  # the records to store
        self.entries: list[StoredBatch] = []
        self.dead: list[UnackedMessage] = []
        self.payloads: list[str] = []
        self.held: list[UnackedMessage] = []
        self.items: list[UnackedMessage] = []  # the messages that it settles
        self.moved: list[UnackedMessage] = []
        # Each route of moved messages needs a batch, and may need a counter and a delete.
        self.routes: set[tuple[str, ProducerProgress]] = set()
        self.forgotten: list[str] = []  # producers whose offsets are deleted
        self.size: int = 0  # approximate bytes of its values
        self.position: int = 0  # `SettlementLog.stored` once it is written

    @property
    def keys(self) -> int:
        """The number of keys that it writes or deletes."""
        offsets = len(self.changed) + len(self.bitmaps) + len(self.forgotten)
        return offsets + len(self.entries) + len(self.dead) + 3 * len(self.routes)

    def add_producer(self, progress: ProducerProgress) -> None:
        """Include a producer's offsets."""
        if progress not in self.changed:
            self.changed[progress] = None
            self.size += (
                MESSAGE_OVERHEAD + 5 * len(progress.done) + 20 * (len(progress.failures) + len(progress.starts))
            )

    def add(self, item: UnackedMessage) -> None:
        """Include a finished, dead-lettered or moved message."""
        entry = item.entry
        for block in entry.progress.finish(item, self._max_done):
            if (entry.progress, block) not in self.bitmaps:
                self.bitmaps[entry.progress, block] = None
                self.size += MESSAGE_OVERHEAD + BLOCK // 8
        self.items.append(item)
        if entry.progress not in self.changed:
            self.add_producer(entry.progress)
        if item.is_last:
            self.entries.append(entry)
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
    return 4 * MESSAGE_OVERHEAD + len(item.error.encode()) + (len(item.body) if isinstance(item.body, bytes) else 0)
