"""A priority queue with removal by value."""

from __future__ import annotations

from bisect import bisect_left, bisect_right, insort
from itertools import chain
from typing import TYPE_CHECKING, Final, Generic, TypeVar, final

if TYPE_CHECKING:
    from collections.abc import Iterator

T = TypeVar("T", int, tuple[float, int])

MAX_CHUNK: Final = 512
"""The number of entries above which a chunk is split."""


@final
class SortedQueue(Generic[T]):
    """Distinct entries in ascending order, stored in short sorted lists so that no operation visits them all.

    A binary heap can only mark entries as removed, and rebuilding it to drop them stalls every client of a large tube.
    """

    __slots__ = ("_bounds", "_chunks", "head", "size")

    def __init__(self) -> None:
        self.head: list[T] = []
        """The lowest entries, read-only. Empty only if the queue is."""
        self.size: int = 0
        self._chunks: list[list[T]] = [self.head]
        self._bounds: list[T] = []
        """For each chunk but the first, the lowest value that belongs in it."""

    def __iter__(self) -> Iterator[T]:
        return chain.from_iterable(self._chunks)

    def add(self, entry: T) -> None:
        """Insert an entry."""
        self.size += 1
        chunk = self._chunks[-1]
        if not chunk or chunk[-1] < entry:  # jobs usually arrive in order
            chunk.append(entry)
        else:
            chunk = self._chunks[bisect_right(self._bounds, entry)]
            insort(chunk, entry)
        if len(chunk) > MAX_CHUNK:
            self._split(bisect_right(self._bounds, entry))

    def pop(self) -> T:
        """Remove and return the lowest entry. The queue must not be empty."""
        entry = self.head.pop(0)
        self.size -= 1
        if not self.head and self._bounds:
            self._drop(0)
        return entry

    def remove(self, entry: T) -> None:
        """Remove an entry that is in the queue."""
        index = bisect_right(self._bounds, entry)
        chunk = self._chunks[index]
        removed = chunk.pop(bisect_left(chunk, entry))
        assert removed == entry, "the entry must be in the queue"
        self.size -= 1
        if not chunk and self._bounds:
            self._drop(index)

    def _split(self, index: int) -> None:
        chunk = self._chunks[index]
        half = len(chunk) // 2
        self._chunks[index : index + 1] = chunk[:half], chunk[half:]
        self._bounds.insert(index, chunk[half])
        self.head = self._chunks[0]

    def _drop(self, index: int) -> None:
        del self._chunks[index]
        del self._bounds[max(0, index - 1)]
        self.head = self._chunks[0]
