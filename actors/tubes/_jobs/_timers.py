"""Timers for delays, pauses and reservations."""

from __future__ import annotations

from heapq import heapify, heappop, heappush
from itertools import count
from math import inf
from typing import TYPE_CHECKING, Final, final

if TYPE_CHECKING:
    from ._tube import ClientState, Tube

LEAST: Final = 64


@final
class TimerHeap:
    """A heap of tubes and clients by wake-up time. An entry is stale unless its time equals the object's `armed`."""

    __slots__ = ("_entries", "_limit", "_numbers", "next")

    def __init__(self) -> None:
        self.next: float = inf
        """A lower bound on the next wake-up time."""
        self._entries: list[tuple[float, int, Tube | ClientState]] = []
        self._numbers = count()  # tie-breaker: tubes and clients are not comparable
        self._limit = LEAST

    def arm(self, thing: Tube | ClientState, when: float) -> None:
        """Schedule a wake-up at `when`, unless an earlier one is already scheduled."""
        if when >= thing.armed:
            return
        thing.armed = when
        entries = self._entries
        heappush(entries, (when, next(self._numbers), thing))
        if when < self.next:
            self.next = when
        if len(entries) > self._limit:
            self._entries = [entry for entry in entries if entry[2].armed == entry[0]]
            heapify(self._entries)
            self._limit = max(LEAST, 2 * len(self._entries))

    def pop(self, now: float) -> Tube | ClientState | None:
        """Disarm and return a tube or client that is due by `now`, or return None."""
        entries = self._entries
        while entries and entries[0][0] <= now:
            when, _, thing = heappop(entries)
            if thing.armed == when:
                thing.armed = inf
                return thing
        self.next = entries[0][0] if entries else inf
        return None
