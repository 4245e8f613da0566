"""The sans-I/O policy for overlapping runs and missed ticks."""

from collections import deque
from typing import Literal, final

import attrs

from lifecycle._errors import InvalidSchedule
from lifecycle._util._validation import is_integer

MAX_PENDING = 10_000
"""The upper limit for queued catch-up runs and for `max_active`."""


@attrs.frozen
class BoundedCatchUp:
    """A missed-tick policy that queues up to `runs` catch-up runs."""

    runs: int

    def __attrs_post_init__(self) -> None:
        if not is_integer(self.runs, 1, MAX_PENDING):
            raise InvalidSchedule("bounded_catch_up", f"runs must be an integer from 1 to {MAX_PENDING}")


def bounded_catch_up(runs: int) -> BoundedCatchUp:
    """Return a missed-tick policy that queues up to `runs` (1 to 10,000) catch-up runs."""
    return BoundedCatchUp(runs)


MissedTicks = Literal["skip", "coalesce_latest"] | BoundedCatchUp
"""The policy for ticks that find no free slot: skip them, run once for all of them, or queue a bounded number."""

RunNowAnswer = Literal["started", "queued", "already_queued"]
"""The result of `run_now`: started, waiting for a slot, or merged with an earlier request that is still waiting."""


@final
class RunBacklog:
    """The run slots and queued runs of one schedule.

    `tick` and `take` reserve a slot for each run they return, and `ended` releases it. Every tick is counted once:
    `ticks == started by ticks + skips + pending`.
    """

    __slots__ = ("_manual_run_due", "_pending", "active", "limit", "missed", "overlaps", "skips", "slots")

    def __init__(self, slots: int, missed: MissedTicks) -> None:
        self.slots: int = slots
        self.missed: MissedTicks = missed
        self.limit: int = _limit(missed)
        self.active: int = 0
        self.skips: int = 0
        self.overlaps: int = 0
        self._pending: deque[float] = deque()
        self._manual_run_due: float | None = None

    @property
    def pending(self) -> int:
        """The number of catch-up runs waiting for a slot."""
        return len(self._pending)

    def tick(self, count: int, due: float) -> int:
        """Handle `count` ticks, the latest due at `due`, and return how many runs to start now.

        The policy queues or skips the rest.
        """
        starts = max(0, min(count, self.slots - self.active))
        self._reserve(starts)
        rest = count - starts
        if rest:
            kept = self.pending
            if self.limit and self.missed == "coalesce_latest":
                self._pending.clear()  # one run, for the latest tick, covers them all
                self._pending.append(due)
                self.skips += rest - 1 + kept
            else:
                room = min(rest, self.limit - kept)
                self._pending.extend([due] * room)
                self.skips += rest - room
        return starts

    def request_manual_run(self, now: float) -> RunNowAnswer:
        """Queue a manual run for `take`. At most one can be queued."""
        if self._manual_run_due is not None:
            return "already_queued"
        self._manual_run_due = now
        return "started" if self.active < self.slots else "queued"

    def take(self) -> list[float]:
        """Reserve slots for queued runs and return their due times. The caller must start them."""
        due: list[float] = []
        free = self.slots - self.active
        if free > 0 and self._manual_run_due is not None:
            due.append(self._manual_run_due)
            self._manual_run_due = None
        while len(due) < free and self._pending:
            due.append(self._pending.popleft())
        self._reserve(len(due))
        return due

    def ended(self) -> None:
        """Release the slot of a finished or rejected run."""
        assert self.active > 0, "a slot was released twice"
        self.active -= 1

    def drop_pending(self) -> None:
        """Discard queued catch-up runs, counting them as skipped."""
        self.skips += len(self._pending)
        self._pending.clear()

    def drop(self) -> None:
        """Discard all queued runs, including a manual one."""
        self.drop_pending()
        self._manual_run_due = None

    def _reserve(self, starts: int) -> None:
        if starts:
            self.overlaps += starts if self.active else starts - 1
            self.active += starts


def check_limits(slots: object, missed: object) -> None:
    """Raise `InvalidSchedule` if `slots` or `missed` is invalid."""
    if not is_integer(slots, 1, MAX_PENDING):
        raise InvalidSchedule("schedule", f"max_active must be an integer from 1 to {MAX_PENDING}")
    if not isinstance(missed, BoundedCatchUp) and missed not in ("skip", "coalesce_latest"):
        raise InvalidSchedule("schedule", "missed must be 'skip', 'coalesce_latest' or bounded_catch_up(n)")


def _limit(missed: MissedTicks) -> int:
    if isinstance(missed, BoundedCatchUp):
        return missed.runs
    return 1 if missed == "coalesce_latest" else 0
