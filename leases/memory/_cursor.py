"""The positions of watches in the change log."""

from collections.abc import Callable, Sequence

from leases._store._values import Batch, Change

from .._errors import Compacted, RevisionNotReached
lazy from ._keyspace import MemoryKeyspace

_MAX_BATCH = 1000  # Soft limit: a revision is never split.
_MAX_IDLE_PREFIXES = 1024


class WatchCursor:
    """A watch's position in the log. It buffers nothing, so compaction can overtake it unless it is caught up."""

    def __init__(self, space: MemoryKeyspace, name: str, prefix: str, after: int, wake: Callable[[], None]) -> None:
        if after > space.revision:
            raise RevisionNotReached(name, after)
        if after + 1 < space.compacted:
            raise Compacted(name, after + 1, space.compacted)
        self.prefix: str = prefix
        self.wake: Callable[[], None] = wake
        self._space = space
        self._name = name
        self._after = after  # The revision of the last change that was read, or the start.
        self._next = after + 1 if after < space.revision else 0  # The next revision to read; 0 if caught up.

    def idle_range(self) -> tuple[int, int] | None:
        """If caught up, return `(after, through)`: revisions in which the prefix did not change."""
        return None if self._next else (self._after, self._space.revision)

    def skip(self, after: int, through: int) -> None:
        """Move past the `idle_range` of an earlier cursor, if the next revision is within it."""
        if after < self._next <= through:
            self._next = through + 1 if through < self._space.revision else 0

    def offer(self, revision: int) -> bool:
        """Record that `revision` has matching changes. Return True if the cursor was caught up and needs waking."""
        if self._next:
            return False
        self._next = revision
        return True

    @property
    def compacted(self) -> bool:
        """Whether the next unread revision was compacted."""
        return 0 < self._next < self._space.compacted

    def read(self) -> Batch | None:
        """Return the next batch, or None if caught up. Raises `Compacted`."""
        if not self._next:
            return None
        if self.compacted:
            raise Compacted(self._name, self._next, self._space.compacted)
        found: list[Change] = []
        revision, last = self._next, self._space.revision
        while revision <= last and len(found) < _MAX_BATCH:
            found += [change for change in self._space.changes(revision) if change.key.startswith(self.prefix)]
            revision += 1
        self._next = revision if revision <= last else 0
        if not found:
            return None
        self._after = found[-1].revision
        return Batch(tuple(found), self._after)


class CursorIndex:
    """Cursors indexed by prefix, so that a write only visits matching ones."""

    def __init__(self) -> None:
        self._groups: dict[str, dict[WatchCursor, None]] = {}
        self._lengths: list[int] = []  # Distinct prefix lengths, sorted.
        # Idle watches are reopened every few seconds from their last change, and would rescan ever more history.
        self._idle: dict[str, tuple[int, int]] = {}

    def add(self, cursor: WatchCursor) -> None:
        if cursor.prefix in self._idle:
            cursor.skip(*self._idle[cursor.prefix])
        if cursor.prefix not in self._groups:
            self._groups[cursor.prefix] = {}
            self._index_lengths()
        self._groups[cursor.prefix][cursor] = None

    def remove(self, cursor: WatchCursor) -> None:
        group = self._groups.get(cursor.prefix)
        if group is not None and cursor in group:
            del group[cursor]
            if (idle := cursor.idle_range()) is not None:
                if len(self._idle) >= _MAX_IDLE_PREFIXES:
                    self._idle.clear()
                self._idle[cursor.prefix] = idle
            if not group:
                del self._groups[cursor.prefix]
                self._index_lengths()

    def offer(self, revision: int, changes: Sequence[Change]) -> None:
        """Notify matching cursors. All are updated before any is woken, because callbacks may reenter the store."""
        if not self._lengths:
            return
        woken: list[WatchCursor] = []
        for change in changes:
            key = change.key
            for length in self._lengths:
                if length > len(key):
                    break
                group = self._groups.get(key[:length])
                if group is not None:
                    woken += [cursor for cursor in group if cursor.offer(revision)]
        for cursor in woken:
            cursor.wake()

    def _index_lengths(self) -> None:
        self._lengths = sorted({len(prefix) for prefix in self._groups})
