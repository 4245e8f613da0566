"""Histograms of durations."""

from __future__ import annotations

from bisect import bisect_left
from typing import final

import attrs

BOUNDS: tuple[float, ...] = (0.001, 0.01, 0.1, 1.0, 10.0, 60.0, 600.0, 3600.0)
"""Seconds: the upper bounds of the histograms' buckets, each included. A last bucket holds what is longer."""


@attrs.frozen
class Histogram:
    """Durations in seconds, counted in buckets."""

    bounds: tuple[float, ...]
    """The upper bound of each bucket but the last, each included in its bucket."""
    counts: tuple[int, ...]
    """One more than there are bounds: the last is for what is longer than them all."""
    total: float
    """The sum of the durations."""

    @property
    def count(self) -> int:
        """How many durations there are."""
        return sum(self.counts)


@final
class Durations:
    """A histogram that is being filled."""

    __slots__ = ("counts", "last", "longest", "total")

    def __init__(self) -> None:
        self.counts: list[int] = [0] * (len(BOUNDS) + 1)
        self.total: float = 0.0
        self.last: float | None = None
        self.longest: float | None = None

    def add(self, seconds: float) -> None:
        """Count one duration; a negative one, from a clock that was set, counts as 0."""
        seconds = max(0.0, seconds)
        self.counts[bisect_left(BOUNDS, seconds)] += 1
        self.total += seconds
        self.last = seconds
        self.longest = seconds if self.longest is None else max(seconds, self.longest)

    def histogram(self) -> Histogram:
        """What is counted so far."""
        return Histogram(BOUNDS, tuple(self.counts), self.total)
