"""Token buckets for rate limits."""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING, final

if TYPE_CHECKING:
    from ._limits import Rate

_ROUNDING = 1e-6
"""Tolerance for floating-point error, in tokens."""


@final
class TokenBucket:
    """A token bucket that starts with `burst` tokens and refills at `per_second`. The caller supplies the time."""

    __slots__ = ("burst", "per_second", "since", "tokens")

    def __init__(self, per_second: float, burst: int) -> None:
        self.per_second: float = per_second
        self.burst: int = burst
        self.tokens: float = burst
        self.since: float | None = None

    def refill(self, now: float) -> None:
        """Add the tokens accrued since the last call, or none if the clock moved backward."""
        if self.since is None or now > self.since:
            if self.since is not None:
                self.tokens = min(float(self.burst), self.tokens + (now - self.since) * self.per_second)
            self.since = now

    def lacks(self, count: int) -> bool:
        """Return whether fewer than `count` tokens were available at the last refill."""
        return self.tokens + _ROUNDING < count

    def seconds_until(self, count: int) -> float:
        """Return the seconds from the last refill until `count` tokens are available, or `inf` for never."""
        if count > self.burst or self.per_second <= 0:
            return inf if self.lacks(count) else 0.0
        return max(0.0, (count - self.tokens) / self.per_second)


@final
class RateLimiter:
    """A budget's token buckets: one for all work and, with a control reserve, one for data work."""

    __slots__ = ("all", "data")

    def __init__(self, rate: Rate, reserve: Rate | None) -> None:
        self.all: TokenBucket = TokenBucket(rate.per_second, rate.burst)
        self.data: TokenBucket | None = (
            None if reserve is None else TokenBucket(rate.per_second - reserve.per_second, rate.burst - reserve.burst)
        )

    def refuses(self, count: int, control: bool, now: float) -> bool:
        """Refill the buckets and return whether the request lacks tokens."""
        self.all.refill(now)
        if self.data is not None:
            self.data.refill(now)
        return self.all.lacks(count) or (not control and self.data is not None and self.data.lacks(count))

    def take(self, count: int, control: bool) -> None:
        """Consume tokens. The caller must have checked that they are available."""
        self.all.tokens -= count
        if self.data is not None and not control:
            self.data.tokens -= count

    def promote(self, count: int) -> None:
        """Refund the data tokens of a permit that became control work."""
        if self.data is not None:
            self.data.tokens = min(float(self.data.burst), self.data.tokens + count)

    def never_admits(self, count: int, control: bool) -> bool:
        """Return whether `count` exceeds the burst size."""
        return count > self.all.burst or (not control and self.data is not None and count > self.data.burst)

    def seconds_until(self, count: int, control: bool) -> float:
        """Return the seconds from the last refill until the request has enough tokens."""
        seconds = self.all.seconds_until(count)
        if self.data is not None and not control:
            seconds = max(seconds, self.data.seconds_until(count))
        return seconds
