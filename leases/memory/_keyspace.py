"""Multi-version key storage and the change log.

Old versions of keys are kept for reads at past revisions, until compaction. Keys are sorted lazily.
"""

from bisect import bisect_left, bisect_right, insort
from collections import deque
from itertools import islice

import attrs

from leases._store._values import Change, Changed, KeyValue, Page, Removed
from lifecycle._util._struct import replace

from .._errors import ArgumentRefused, Compacted, RevisionNotReached

_Version = tuple[int, "KeyValue"]
"""The revision that overwrote or deleted a version, and the version itself."""

_MAX_INCREMENTAL = 64  # Above this many changes, sorting again beats individual inserts.


class KeyIndex:
    """A set of keys that is sorted on demand, because writes are far more frequent than listings."""

    def __init__(self) -> None:
        self._sorted: list[str] = []
        self._new: dict[str, None] = {}  # not in _sorted yet
        self._gone: set[str] = set()  # Removed but still in _sorted. A key added again is also in _new.

    def add(self, name: str) -> None:
        """Add a key, which must be absent."""
        self._new[name] = None

    def remove(self, name: str) -> None:
        """Remove a key, which must be present."""
        if name in self._new:
            del self._new[name]
        else:
            self._gone.add(name)

    def sorted(self) -> list[str]:
        """Return the internal sorted list. Do not modify it or keep it across changes."""
        if len(self._new) + len(self._gone) > _MAX_INCREMENTAL:
            self._sorted = [name for name in self._sorted if name not in self._gone]
            self._sorted += self._new
            self._sorted.sort()  # Fast on mostly sorted input.
        else:
            for name in self._gone:
                del self._sorted[bisect_left(self._sorted, name)]
            for name in self._new:
                insort(self._sorted, name)
        self._new.clear()
        self._gone.clear()
        return self._sorted

    def under(self, prefix: str) -> list[str]:
        """Return the sorted keys under `prefix`."""
        names = self.sorted()
        return names[slice(*bounds(names, prefix))]


def bounds(names: list[str], prefix: str) -> tuple[int, int]:
    """Return the slice bounds of the names under `prefix` in a sorted list."""
    start = bisect_left(names, prefix)
    head = prefix.rstrip("\U0010ffff")
    if not head:
        return start, len(names)
    return start, bisect_left(names, head[:-1] + chr(ord(head[-1]) + 1), start)


class VersionHistory:
    """Superseded key versions, totaling `size` bytes.

    They are stored in the order they were superseded. The index by key is built lazily, since historical reads are
    rare.
    """

    def __init__(self) -> None:
        self.size: int = 0
        self._versions: deque[_Version] = deque()
        self._indexed: int = 0  # The number of oldest versions that are in _by_key.
        self._by_key: dict[str, list[_Version]] = {}
        self._names = KeyIndex()

    def add(self, item: KeyValue, until: int) -> None:
        """Record a version that was superseded at revision `until`."""
        self.size += len(item.key) + len(item.value)
        self._versions.append((until, item))

    def get(self, key: str, revision: int) -> KeyValue | None:
        """Return the superseded version that was current at `revision`, if any."""
        self._update_index()
        versions = self._by_key.get(key, ())
        place = bisect_right(versions, revision, key=_end)
        if place == len(versions) or versions[place][1].mod_revision > revision:
            return None
        return versions[place][1]

    def names(self, prefix: str) -> list[str]:
        """Return the sorted keys under `prefix` that have old versions."""
        self._update_index()
        return self._names.under(prefix)

    def forget(self, revision: int) -> int:
        """Drop versions superseded at or before `revision`, and return the bytes freed."""
        before = self.size
        while self._versions and self._versions[0][0] <= revision:
            _, item = self._versions.popleft()
            self.size -= len(item.key) + len(item.value)
            if self._indexed:
                self._indexed -= 1
                self._unindex(item.key)
        return before - self.size

    def _update_index(self) -> None:
        for version in islice(self._versions, self._indexed, None):
            key = version[1].key
            if key not in self._by_key:
                self._by_key[key] = []
                self._names.add(key)
            self._by_key[key].append(version)
        self._indexed = len(self._versions)

    def _unindex(self, key: str) -> None:
        versions = self._by_key[key]
        del versions[0]
        if not versions:
            del self._by_key[key]
            self._names.remove(key)


def _end(version: _Version) -> int:
    return version[0]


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

    def check_revision(self, revision: int) -> None:
        """Raise `RevisionNotReached` or `Compacted` if `revision` is unreadable. 0 means the latest."""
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
        """Discard history before `revision`. Raises `RevisionNotReached`, or `Compacted` if already done."""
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
