"""Two heaps of leases: when each is due, and when each is lost. Nodes are removed lazily, and the heaps stay small."""

from __future__ import annotations

from heapq import heapify, heappop, heappush, heapreplace
from typing import Generic, Protocol, TypeVar

SPARE = 64
"""A heap is rebuilt when it has more than twice as many nodes as there are leases in it, and so many more."""


class Due(Protocol):
    """What a due heap needs of a lease: `stamp` is the number of its node, 0 if it is not waiting."""

    due: float
    stamp: int


class Ending(Protocol):
    """What a deadline heap needs of a lease: `noted` is the time of its node, never after the deadline."""

    deadline: float
    noted: float
    live: bool


D = TypeVar("D", bound=Due)
E = TypeVar("E", bound=Ending)


class DueHeap(Generic[D]):
    """Leases by the time of their next renewal."""

    __slots__ = ("_heap", "_stamps", "_waiting")

    def __init__(self) -> None:
        self._heap: list[tuple[float, int, D]] = []
        self._stamps = 0
        self._waiting = 0

    def __len__(self) -> int:
        return self._waiting

    @property
    def nodes(self) -> int:
        """How many nodes there are, the stale ones included."""
        return len(self._heap)

    def put(self, entry: D, due: float) -> None:
        """Let a lease wait until a time, and no longer until the one before."""
        if not entry.stamp:
            self._waiting += 1
        self._stamps += 1
        entry.stamp = self._stamps
        entry.due = due
        heappush(self._heap, (due, self._stamps, entry))
        self._shrink()

    def drop(self, entry: D) -> None:
        """Forget a lease."""
        if entry.stamp:
            entry.stamp = 0
            self._waiting -= 1
            self._shrink()

    def first(self) -> D | None:
        """The lease that is due first."""
        heap = self._heap
        while heap:
            _, stamp, entry = heap[0]
            if entry.stamp == stamp:
                return entry
            heappop(heap)
        return None

    def pop(self) -> None:
        """Take out what `first` told."""
        entry = heappop(self._heap)[2]
        entry.stamp = 0
        self._waiting -= 1

    def _shrink(self) -> None:
        if len(self._heap) > 2 * self._waiting + SPARE:
            self._heap = [node for node in self._heap if node[1] == node[2].stamp]
            heapify(self._heap)


class DeadlineHeap(Generic[E]):
    """Leases by the time of their loss. A renewal leaves the heap alone: its node is put right when it comes up."""

    __slots__ = ("_heap", "_live", "_number")

    def __init__(self) -> None:
        self._heap: list[tuple[float, int, E]] = []
        self._number = 0
        self._live = 0

    def __len__(self) -> int:
        return self._live

    @property
    def nodes(self) -> int:
        """How many nodes there are, the stale ones included."""
        return len(self._heap)

    def add(self, entry: E) -> None:
        """Watch a lease from now on."""
        self._live += 1
        self._note(entry)

    def moved(self, entry: E) -> None:
        """The deadline of a lease has changed."""
        if entry.deadline < entry.noted:
            self._note(entry)
            self._shrink()

    def drop(self) -> None:
        """A lease that was added is no longer live."""
        self._live -= 1
        self._shrink()

    def first(self) -> E | None:
        """The lease that is lost first."""
        heap = self._heap
        while heap:
            time, _, entry = heap[0]
            if not entry.live or entry.noted != time:
                heappop(heap)
            elif entry.deadline > time:
                self._number += 1
                entry.noted = entry.deadline
                heapreplace(heap, (entry.deadline, self._number, entry))
            else:
                return entry
        return None

    def _note(self, entry: E) -> None:
        self._number += 1
        entry.noted = entry.deadline
        heappush(self._heap, (entry.deadline, self._number, entry))

    def _shrink(self) -> None:
        if len(self._heap) > 2 * self._live + SPARE:
            self._heap = [node for node in self._heap if node[2].live and node[2].noted == node[0]]
            heapify(self._heap)
