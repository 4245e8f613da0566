"""Where a worker's index scans begin while the server cannot remove dead entries. Sans-I/O.

A claim takes the first entries of an index that is sorted by queue, rank (from the priority) and due time. The entries
of claimed jobs stay there until the server may remove them, and any open snapshot prevents that, such as that of a
long `pg_dump`. After a million jobs, every claim would visit a million dead entries before the first waiting job.

A *floor* is a due time at which a scan begins, so that it skips those entries. It is one worker's estimate, and can be
too high: a job that commits late, or that returns to its old place, is below the floor and is not seen. So the floors
only make claims cheap, and a *full* survey, which scans from the beginning, finds what they have missed.

Invariants:
- A job can be ready below a floor only until the next full survey, and at most `MAX_AGE` seconds pass between those.

Design: A full survey counts the entries that it has visited, and the worker uses floors only if they are many. It then
divides each queue into ranges of ranks, each with its own floor. A floor follows the claims, but stays `MARGIN` behind
the clock, for inserts that have not committed yet. Three things find the jobs below it:

1. Hints. If a job has returned to an old place, the worker discards its floors. If a job has got its lock key, the
   worker lowers the floors of that queue.
2. Quick surveys. They look further back than claims do, and also to the time of any job that has become due.
3. Full surveys, which get 1% of the time. They find the rest, such as the jobs of long transactions.

Rejected:
- Floors at all times. Without a snapshot they save nothing, and would make claims inexact.
- An index on the time at which a job became ready. Every job would pay for it.
"""

from math import inf
from typing import Final, final

MIN_RANK: Final = -(2**15)
MAX_RANK: Final = 2**15 - 1

Range = tuple[int, int, float]
"""The lowest and the highest rank, and the time from which to scan."""

WHOLE_QUEUE: Final[list[Range]] = [(MIN_RANK, MAX_RANK, -inf)]

MIN_DEAD_ENTRIES: Final = 1000
"""A full survey that visits fewer dead entries needs no floors."""

AGE_PER_DEAD_ENTRY: Final = 1e-4
MAX_AGE: Final = 30.0
"""Seconds until the next full survey, to which a dead entry adds about a microsecond."""

MARGIN: Final = 0.05
LOOK_BACK: Final = 0.5
"""Seconds before the previous survey, from which a quick survey reads."""

_MAX_RANGES: Final = 32


@final
class Floors:
    """For each queue, the floor of each range by its lowest rank. All times but `expires` are the server's."""

    def __init__(self, expires: float) -> None:
        self.expires: float = expires
        """When the next full survey is due, by the worker's clock."""
        self.since: float = -inf
        """The time from which the next quick survey reads."""
        self._queues: dict[str, dict[int, float]] = {}

    def ranges(self, queue: str) -> list[Range]:
        if (floors := self._queues.get(queue)) is None:
            return WHOLE_QUEUE
        lows = sorted(floors)
        return [(low, above - 1, floors[low]) for low, above in zip(lows, [*lows[1:], MAX_RANK + 1], strict=True)]

    def lowered(self) -> Floors:
        """Return a copy for a quick survey."""
        copy, since = Floors(self.expires), self.since
        for queue, floors in self._queues.items():
            copy._queues[queue] = {low: min(floor, since) for low, floor in floors.items()}
        return copy

    def lower(self, queue: str, at: float) -> None:
        """Let the next scan of a queue find a job with this time."""
        if (floors := self._queues.get(queue)) is not None:
            self._queues[queue] = {low: min(floor, at) for low, floor in floors.items()}

    def keep_ranks(self, earlier: Floors) -> None:
        """Start with the ranges of earlier floors, but not their times."""
        self._queues = {queue: dict.fromkeys(floors, -inf) for queue, floors in earlier._queues.items()}

    def advance(self, queue: str, reached: tuple[int, float] | None, now: float) -> None:
        """Record that a scan has left no job before a rank and a time, or with None in the whole queue."""
        floors, limit = self._queues.setdefault(queue, {MIN_RANK: -inf, 0: -inf}), now - MARGIN
        rank, at = reached or (MAX_RANK + 1, inf)
        if reached:
            for low in rank, rank + 1:
                if low not in floors and len(floors) < _MAX_RANGES:
                    floors[low] = floors[max(other for other in floors if other < low)]
        for low, high, _ in self.ranges(queue):
            if high <= rank:
                floors[low] = limit if high < rank else min(at, limit)
