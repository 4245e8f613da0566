"""Whose turn it is: fair by weight, over those that have something to give."""

from __future__ import annotations

from heapq import heappop, heappush
from typing import Generic, Protocol, TypeVar


class Schedulable(Protocol):
    """Something that takes turns. `turn` belongs to the rotation that it is in."""

    turn: float

    @property
    def weight(self) -> int:
        """How many turns it gets where one of weight 1 gets one. May change at any time."""
        ...


T = TypeVar("T", bound=Schedulable)


class StrideScheduler(Generic[T]):
    """Gives turns in proportion to weights, spread evenly (stride scheduling, Waldspurger and Weihl, 1995).

    Who has had a turn, or has nothing to give, is not in it: put it back when it has. Nobody saves up turns meanwhile.
    A turn costs the logarithm of the number of takers.
    """

    __slots__ = ("_added", "_heap", "_now")

    def __init__(self) -> None:
        self._heap: list[tuple[float, int, T]] = []
        self._now = 0.0
        self._added = 0

    def put(self, source: T) -> None:
        """It has something to give. It must not be in the rotation already."""
        self._added += 1
        turn = source.turn if source.turn > self._now else self._now
        heappush(self._heap, (turn, self._added, source))

    def take(self) -> T | None:
        """Whose turn it is; it is out of the rotation then. None if nobody is in it."""
        if not self._heap:
            return None
        turn, _, source = heappop(self._heap)
        self._now = turn
        source.turn = turn + 1.0 / source.weight
        return source
