"""When a store has to do something by itself."""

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
    """Tubes and guests by the time at which they are to be looked at. Each may have entries that are out of date."""

    __slots__ = ("_entries", "_limit", "_numbers", "next")

    def __init__(self) -> None:
        self.next: float = inf
        """When there is something to do; perhaps too early, never too late."""
        self._entries: list[tuple[float, int, Tube | ClientState]] = []
        self._numbers = count()  # two entries of one time are never compared further
        self._limit = LEAST

    def arm(self, thing: Tube | ClientState, when: float) -> None:
        """Look at it then, unless that will be done earlier anyway."""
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
        """What is to be looked at by now; it is not armed any more. None if there is nothing more."""
        entries = self._entries
        while entries and entries[0][0] <= now:
            when, _, thing = heappop(entries)
            if thing.armed == when:
                thing.armed = inf
                return thing
        self.next = entries[0][0] if entries else inf
        return None
