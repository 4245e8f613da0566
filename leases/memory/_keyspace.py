"""Multi-version key storage and the change log."""

from __future__ import annotations

from bisect import bisect_right
from typing import TYPE_CHECKING

import attrs

from leases._store._values import Changed, KeyValue, Page, Removed
from lifecycle._util._struct import replace

from .._errors import ArgumentRefused, Compacted, RevisionNotReached
from ._history import VersionHistory
from ._key_index import KeyIndex, bounds

if TYPE_CHECKING:
    from leases._store._values import Change


@attrs.frozen
class Retention:
    """The automatic compaction policy of a `MemoryStore`.

    At least the last `revisions` revisions stay readable and watchable. If old versions exceed `size` bytes, the oldest
    revisions are compacted regardless.
    """

    revisions: int = 10_000
    size: int = 64 * 1024 * 1024

    def __attrs_post_init__(self) -> None:
        if self.revisions < 1 or self.size < 0:
            raise ArgumentRefused("retention", "`revisions` must be at least 1 and `size` at least 0")


class MemoryKeyspace:
    """The keys at every retained revision. `commit` turns pending writes into one revision.

    Keys are stored as strings, because code point order equals UTF-8 byte order.
    """

    def __init__(self, name: str, retention: Retention) -> None:
        self.revision: int = 1
        self.compacted: int = 0
        self.size: int = 0
        self._name = name
        self._retention = retention
        self._max_log_length = (
            retention.revisions + retention.revisions // 8 + 1
        )  # The log length that triggers compaction.
        self.items: dict[str, KeyValue] = {}  # Current versions. Read-only outside this class.
        self._names = KeyIndex()
        self._history = VersionHistory()
        self._pending: list[Change] = []
        self._log: list[tuple[Change, ...]] = []  # One entry per revision, starting at _first.
        self._first: int = 2

    # Reads

    def __len__(self) -> int:
        return len(self.items)

    def check_revision(self, revision: int) -> None:
        """Raise RevisionNotReached or Compacted if `revision` is unreadable. 0 means the latest."""
        if revision > self.revision:
            raise RevisionNotReached(self._name, revision)
        if 0 < revision < self.compacted:
            raise Compacted(self._name, revision, self.compacted)

    def get(self, key: str, revision: int = 0) -> KeyValue | None:
        """Return a key at `revision`, or None."""
        item = self.items.get(key)
        if not revision or (item is not None and item.mod_revision <= revision):
            return item
        return self._history.get(key, revision)

    def page(self, prefix: str, *, limit: int = 0, after: str = "", keys_only: bool = False, revision: int = 0) -> Page:
        """Return a page of keys at `revision`. With 0, it includes pending writes."""
        shown = revision or (self.revision + 1 if self._pending else self.revision)
        if shown < self.revision:
            names = self._names_at(prefix, shown)
            first, last = 0, len(names)
        else:
            names = self._names.sorted()
            first, last = bounds(names, prefix)
        start = bisect_right(names, after, first, last) if after else first
        end = min(start + limit, last) if limit else last
        found = [item for name in names[start:end] if (item := self.get(name, revision)) is not None]
        if keys_only:
            found = [replace(item, value=b"") for item in found]
        return Page(tuple(found), end < last, last - first, shown)

    def names(self, prefix: str) -> list[str]:
        return self._names.under(prefix)

    def changes(self, revision: int) -> tuple[Change, ...]:
        """Return the changes made by `revision`. Revision 1 has none."""
        return self._log[revision - self._first] if revision >= self._first else ()

    # Writes

    def put(self, key: str, value: bytes, lease: int) -> KeyValue | None:
        """Write a key in the pending revision and return its previous version."""
        revision, previous = self.revision + 1, self.items.get(key)
        if previous is None:
            item = KeyValue(key, value, revision, revision, 1, lease)
            self._names.add(key)
        else:
            item = KeyValue(key, value, previous.create_revision, revision, previous.version + 1, lease)
            self._history.add(previous, revision)
        self.size += len(key) + len(value)
        self.items[key] = item
        self._pending.append(Changed(item))
        return previous

    def delete(self, key: str) -> KeyValue | None:
        """Delete a key in the pending revision and return its previous version."""
        previous = self.items.pop(key, None)
        if previous is not None:
            self._names.remove(key)
            revision = self.revision + 1
            self._history.add(previous, revision)
            self._pending.append(Removed(key, revision))
        return previous

    def commit(self) -> tuple[Change, ...]:
        """Commit the pending writes, if any, as one revision and return them."""
        if not self._pending:
            return ()
        changes = tuple(self._pending)
        self._pending.clear()
        self._log.append(changes)
        self.revision += 1
        if len(self._log) > self._max_log_length or self._history.size > self._retention.size:
            self._retain()
        return changes

    # Compaction

    def compact(self, revision: int) -> None:
        """Discard history before `revision`. Raises RevisionNotReached, or Compacted if already done."""
        if revision > self.revision:
            raise RevisionNotReached(self._name, revision)
        if revision <= self.compacted:
            raise Compacted(self._name, revision, self.compacted)
        self._forget(revision)

    def _retain(self) -> None:
        if len(self._log) > self._max_log_length:  # Compact in batches, because each one shifts the whole log.
            self._forget(max(self.revision - self._retention.revisions + 1, self.compacted))
        while self._history.size > self._retention.size and self.compacted < self.revision:
            oldest = max(self.compacted, self._first)
            self._forget(min(oldest + len(self._log) // 8 + 1, self.revision))

    def _forget(self, revision: int) -> None:
        """Drop history before `revision`, keeping that revision's own changes in the log."""
        self.compacted = revision
        self.size -= self._history.forget(revision)
        if revision > self._first:
            del self._log[: revision - self._first]
            self._first = revision

    def _names_at(self, prefix: str, revision: int) -> list[str]:
        names = {*self._names.under(prefix), *self._history.names(prefix)}
        return sorted(name for name in names if self.get(name, revision) is not None)
