"""Keys in their order."""

from __future__ import annotations

from bisect import bisect_left, insort

_FEW = 64  # changes that are made one by one: each moves what is behind it


class KeyIndex:
    """Distinct keys. What comes and goes is only noted, and put in its place when somebody looks: messages are written
    and deleted far more often than listed."""

    def __init__(self) -> None:
        self._sorted: list[str] = []
        self._new: dict[str, None] = {}  # not in _sorted yet
        self._gone: set[str] = set()  # still in _sorted; one that came again since is in both

    def __len__(self) -> int:
        return len(self._sorted) + len(self._new) - len(self._gone)

    def add(self, name: str) -> None:
        """One that is not there."""
        self._new[name] = None

    def remove(self, name: str) -> None:
        """One that is there."""
        if name in self._new:
            del self._new[name]
        else:
            self._gone.add(name)

    def sorted(self) -> list[str]:
        """All of them, in order: good until the next change, and not to be changed."""
        if len(self._new) + len(self._gone) > _FEW:
            self._sorted = [name for name in self._sorted if name not in self._gone]
            self._sorted += self._new
            self._sorted.sort()  # quick, since most of it is in order
        else:
            for name in self._gone:
                del self._sorted[bisect_left(self._sorted, name)]
            for name in self._new:
                insort(self._sorted, name)
        self._new.clear()
        self._gone.clear()
        return self._sorted

    def under(self, prefix: str) -> list[str]:
        """Those that begin so, in order."""
        names = self.sorted()
        return names[slice(*bounds(names, prefix))]


def bounds(names: list[str], prefix: str) -> tuple[int, int]:
    """Where the names that begin so stand in a sorted list."""
    start = bisect_left(names, prefix)
    head = prefix.rstrip("\U0010ffff")
    if not head:
        return start, len(names)
    return start, bisect_left(names, head[:-1] + chr(ord(head[-1]) + 1), start)
