"""Histograms of durations."""

from bisect import bisect_left
from typing import final

import attrs

BOUNDS: tuple[float, ...] = (0.001, 0.01, 0.1, 1.0, 10.0, 60.0, 600.0, 3600.0)
"""Inclusive upper bounds of the buckets, in seconds. An overflow bucket follows them."""


@attrs.frozen
class Histogram:
    """Durations in seconds, counted in buckets."""

    bounds: tuple[float, ...]
    """The inclusive upper bound of each bucket except the last."""
    counts: tuple[int, ...]
    """The count per bucket, not cumulative. The last bucket holds values above all bounds."""
    total: float
    """The sum of the durations."""

    @property
    def count(self) -> int:
        """The number of observations."""
        return sum(self.counts)


@final
class Durations:
    """A mutable histogram of durations."""

    __slots__ = ("counts", "last", "longest", "total")

    def __init__(self) -> None:
        self.counts: list[int] = [0] * (len(BOUNDS) + 1)
        self.total: float = 0.0
        self.last: float | None = None
        self.longest: float | None = None

    def add(self, seconds: float) -> None:
        """Record a duration. A negative value, caused by a clock adjustment, counts as 0."""
        if not seconds > 0:
            seconds = 0.0
        self.counts[bisect_left(BOUNDS, seconds)] += 1
        self.total += seconds
        self.last = seconds
        if self.longest is None or seconds > self.longest:
            self.longest = seconds

    def histogram(self) -> Histogram:
        """Return an immutable copy of the counts."""
        return Histogram(BOUNDS, tuple(self.counts), self.total)
