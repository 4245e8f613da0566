"""Timers for delays, pauses and reservations."""

from __future__ import annotations

from heapq import heapify, heappop, heappush
from itertools import count
from math import inf
from typing import TYPE_CHECKING, Final, final

if TYPE_CHECKING:
    from ._tube import ClientState, Tube

MIN_REBUILD_SIZE: Final = 64


@final
class TimerHeap:
    """A heap of tubes and clients by wake-up time. An entry is stale unless its time equals the object's `armed`."""

    __slots__ = ("_entries", "_limit", "_numbers", "next")

    def __init__(self) -> None:
        self.next: float = inf
        """A lower bound on the next wake-up time."""
        self._entries: list[tuple[float, int, Tube | ClientState]] = []
        self._numbers = count()  # tie-breaker: tubes and clients are not comparable
        self._limit = MIN_REBUILD_SIZE

    def arm(self, target: Tube | ClientState, when: float) -> None:
        """Schedule a wake-up at `when`, unless an earlier one is already scheduled."""
        if when >= target.armed:
            return
        target.armed = when
        entries = self._entries
        heappush(entries, (when, next(self._numbers), target))
        if when < self.next:
            self.next = when
        if len(entries) > self._limit:
            self._entries = [entry for entry in entries if entry[2].armed == entry[0]]
            heapify(self._entries)
            self._limit = max(MIN_REBUILD_SIZE, 2 * len(self._entries))

    def pop(self, now: float) -> Tube | ClientState | None:
        """Disarm and return a tube or client that is due by `now`, or return None."""
        entries = self._entries
        while entries and entries[0][0] <= now:
            when, _, target = heappop(entries)
            if target.armed == when:
                target.armed = inf
                return target
        self.next = entries[0][0] if entries else inf
        return None
