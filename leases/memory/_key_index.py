"""A lazily sorted set of keys."""

from __future__ import annotations

from bisect import bisect_left, insort

_MAX_INCREMENTAL = 64  # Above this many changes, sorting again beats individual inserts.


class KeyIndex:
    """A set of keys that is sorted on demand, because writes are far more frequent than listings."""

    def __init__(self) -> None:
        self._sorted: list[str] = []
        self._new: dict[str, None] = {}  # not in _sorted yet
        self._gone: set[str] = set()  # Removed but still in _sorted. A key added again is also in _new.

    def __len__(self) -> int:
        return len(self._sorted) + len(self._new) - len(self._gone)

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
