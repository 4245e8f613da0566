"""Where the watches stand in the log of changes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from leases._store._values import Batch

from .._errors import Compacted, RevisionNotReached

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from leases._store._values import Change

    from ._keyspace import Keyspace

_MOST = 1000  # changes in one batch, unless one revision has more


class Cursor:
    """A place in the log, for the changes under a prefix. It keeps none of them: what it has not read is in the log,
    and is lost to a compaction that comes first. One that has read everything has nothing to lose."""

    def __init__(self, space: Keyspace, name: str, prefix: str, after: int, wake: Callable[[], None]) -> None:
        if after > space.revision:
            raise RevisionNotReached(name, after)
        if after + 1 < space.compacted:
            raise Compacted(name, after + 1, space.compacted)
        self.prefix: str = prefix
        self.wake: Callable[[], None] = wake
        self._space = space
        self._name = name
        self._next = after + 1 if after < space.revision else 0  # the revision to read from; 0: nothing to read

    def offer(self, revision: int) -> bool:
        """A revision has changes for it; whether it is to be woken for them, since it had nothing to read before."""
        if self._next:
            return False
        self._next = revision
        return True

    @property
    def compacted(self) -> bool:
        """Whether what is to be read next is gone."""
        return 0 < self._next < self._space.compacted

    def read(self) -> Batch | None:
        """The next changes; None if there are none yet. Raises Compacted."""
        if not self._next:
            return None
        if self.compacted:
            raise Compacted(self._name, self._next, self._space.compacted)
        found: list[Change] = []
        revision, last = self._next, self._space.revision
        while revision <= last and len(found) < _MOST:
            found += [change for change in self._space.changes(revision) if change.key.startswith(self.prefix)]
            revision += 1
        self._next = revision if revision <= last else 0
        return Batch(tuple(found), found[-1].revision) if found else None


class Cursors:
    """All cursors of a store, by their prefixes: those that a change does not concern cost it nothing."""

    def __init__(self) -> None:
        self._groups: dict[str, dict[Cursor, None]] = {}
        self._lengths: list[int] = []  # of the prefixes, sorted

    def add(self, cursor: Cursor) -> None:
        if cursor.prefix not in self._groups:
            self._groups[cursor.prefix] = {}
            self._measure()
        self._groups[cursor.prefix][cursor] = None

    def remove(self, cursor: Cursor) -> None:
        """It is no more. May be repeated."""
        group = self._groups.get(cursor.prefix)
        if group is not None:
            group.pop(cursor, None)
            if not group:
                del self._groups[cursor.prefix]
                self._measure()

    def offer(self, revision: int, changes: Sequence[Change]) -> None:
        """The changes of a new revision. All are offered them before one is woken, which may do anything."""
        if not self._lengths:
            return
        woken: list[Cursor] = []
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

    def _measure(self) -> None:
        self._lengths = sorted({len(prefix) for prefix in self._groups})
