"""Old versions of keys, for reads at past revisions."""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from itertools import islice
from typing import TYPE_CHECKING

from ._key_index import KeyIndex

if TYPE_CHECKING:
    from leases._store._values import KeyValue

_Version = tuple[int, "KeyValue"]
"""The revision that overwrote or deleted a version, and the version itself."""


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

    def __len__(self) -> int:
        return len(self._versions)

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
