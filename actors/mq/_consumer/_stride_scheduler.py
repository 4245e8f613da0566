"""Weighted fair scheduling."""

from __future__ import annotations

from heapq import heappop, heappush
from typing import Generic, Protocol, TypeVar


class Schedulable(Protocol):
    """A source that takes turns. The scheduler owns `turn`."""

    turn: float

    @property
    def weight(self) -> int:
        """Its turns for each turn of a source of weight 1. It may change at any time."""
        ...


T = TypeVar("T", bound=Schedulable)


class StrideScheduler(Generic[T]):
    """Stride scheduling (Waldspurger and Weihl, 1995): evenly spread turns in proportion to weight.

    A source leaves the scheduler when it is taken, and accumulates no credit until it is put back. Each turn is O(log
    n).
    """

    __slots__ = ("_added", "_heap", "_now")

    def __init__(self) -> None:
        self._heap: list[tuple[float, int, T]] = []
        self._now = 0.0
        self._added = 0

    def put(self, source: T) -> None:
        """Add a source that is not in the scheduler."""
        self._added += 1
        turn = source.turn if source.turn > self._now else self._now
        heappush(self._heap, (turn, self._added, source))

    def take(self) -> T | None:
        """Remove and return the next source, or return None if there is none."""
        if not self._heap:
            return None
        turn, _, source = heappop(self._heap)
        self._now = turn
        source.turn = turn + 1.0 / source.weight
        return source

    def take_if_alone(self, source: T) -> bool:
        """If the scheduler is empty, give `source` a turn as `put` and `take` would. Return whether it was empty."""
        if self._heap:
            return False
        if source.turn > self._now:
            self._now = source.turn
        source.turn = self._now + 1.0 / source.weight
        return True
