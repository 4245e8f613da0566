"""Heaps of leases by renewal time and by deadline, with lazy deletion."""

from __future__ import annotations

from heapq import heapify, heappop, heappush, heapreplace
from typing import Generic, Protocol, TypeVar

REBUILD_SLACK = 64
"""A heap is rebuilt when its size exceeds twice its live entries by this many nodes."""


class DueEntry(Protocol):
    """An entry of `DueHeap`. `stamp` identifies its current node, and is 0 if it is not scheduled."""

    due: float
    stamp: int


class DeadlineEntry(Protocol):
    """An entry of `DeadlineHeap`. `heap_deadline` is its node's key, which is never later than `deadline`."""

    deadline: float
    heap_deadline: float
    live: bool


D = TypeVar("D", bound=DueEntry)
E = TypeVar("E", bound=DeadlineEntry)


class DueHeap(Generic[D]):
    __slots__ = ("_heap", "_stamps", "_waiting")

    def __init__(self) -> None:
        self._heap: list[tuple[float, int, D]] = []
        self._stamps = 0
        self._waiting = 0

    def __len__(self) -> int:
        return self._waiting

    @property
    def nodes(self) -> int:
        """The heap size, including stale nodes."""
        return len(self._heap)

    def put(self, entry: D, due: float) -> None:
        """Schedule or reschedule a lease."""
        if not entry.stamp:
            self._waiting += 1
        self._stamps += 1
        entry.stamp = self._stamps
        entry.due = due
        heappush(self._heap, (due, self._stamps, entry))
        self._shrink()

    def drop(self, entry: D) -> None:
        if entry.stamp:
            entry.stamp = 0
            self._waiting -= 1
            self._shrink()

    def first(self) -> D | None:
        heap = self._heap
        while heap:
            _, stamp, entry = heap[0]
            if entry.stamp == stamp:
                return entry
            heappop(heap)
        return None

    def pop(self) -> None:
        """Remove the entry that `first` just returned."""
        entry = heappop(self._heap)[2]
        entry.stamp = 0
        self._waiting -= 1

    def _shrink(self) -> None:
        if len(self._heap) > 2 * self._waiting + REBUILD_SLACK:
            self._heap = [node for node in self._heap if node[1] == node[2].stamp]
            heapify(self._heap)


class DeadlineHeap(Generic[E]):
    """Leases ordered by deadline. An extended deadline is applied lazily, when its node reaches the top."""

    __slots__ = ("_heap", "_live", "_number")

    def __init__(self) -> None:
        self._heap: list[tuple[float, int, E]] = []
        self._number = 0
        self._live = 0

    def __len__(self) -> int:
        return self._live

    @property
    def nodes(self) -> int:
        """The heap size, including stale nodes."""
        return len(self._heap)

    def add(self, entry: E) -> None:
        self._live += 1
        self._push(entry)

    def moved(self, entry: E) -> None:
        """Handle a changed deadline. Only an earlier one needs a new node."""
        if entry.deadline < entry.heap_deadline:
            self._push(entry)
            self._shrink()

    def drop(self) -> None:
        """Account for an entry that is no longer live."""
        self._live -= 1
        self._shrink()

    def first(self) -> E | None:
        heap = self._heap
        while heap:
            time, _, entry = heap[0]
            if not entry.live or entry.heap_deadline != time:
                heappop(heap)
            elif entry.deadline > time:
                self._number += 1
                entry.heap_deadline = entry.deadline
                heapreplace(heap, (entry.deadline, self._number, entry))
            else:
                return entry
        return None

    def _push(self, entry: E) -> None:
        self._number += 1
        entry.heap_deadline = entry.deadline
        heappush(self._heap, (entry.deadline, self._number, entry))

    def _shrink(self) -> None:
        if len(self._heap) > 2 * self._live + REBUILD_SLACK:
            self._heap = [node for node in self._heap if node[2].live and node[2].heap_deadline == node[0]]
            heapify(self._heap)
