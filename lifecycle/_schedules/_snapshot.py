"""Schedule statistics."""

from typing import Literal, final

import attrs

from lifecycle._metrics._histogram import Durations, Histogram

lazy from ._backlog import RunBacklog
lazy from ._run import ScheduledRun

ScheduleState = Literal["idle", "running", "paused", "stopping"]
"""The state of a schedule: not started, starting runs, paused, or waiting for its last runs."""

RunEnd = Literal["completed", "failed", "timed_out", "cancelled", "rejected"]
"""The result of a run. `rejected` means that it could not start."""


@attrs.frozen
class ScheduleSnapshot:
    """A schedule's state and counters at one instant. Durations are in seconds on Trio's clock.

    Each run is counted once, in `active`, `runs` or `failures`. Each tick either became a run or is counted in `skips`,
    `pending` or `passed_over`.
    """

    name: str
    mode: str
    """`fixed_delay`, `fixed_rate` or `cron`."""
    state: ScheduleState
    active: int
    """The number of runs in progress."""
    pending: int
    """The number of catch-up runs waiting for a slot."""
    runs: int
    """Runs that completed."""
    failures: int
    """The sum of `failed`, `timed_out`, `cancelled` and `rejected`."""
    failed: int
    timed_out: int
    cancelled: int
    rejected: int
    skips: int
    """Ticks dropped because no slot was free, or still queued when the schedule paused or stopped."""
    passed_over: int
    """Ticks that came during a pause."""
    overlaps: int
    """Runs that started while another was active."""
    next_due: float | None
    """Seconds until the next run, at least 0. None if paused or if that depends on an active run."""
    last_start_delay: float | None
    """The delay between the last run's due time and its start."""
    last_elapsed: float | None
    """The duration of the last finished run."""
    max_elapsed: float | None
    start_delays: Histogram
    run_times: Histogram
    """Durations of finished runs, whatever their result."""

    @property
    def running(self) -> bool:
        """Whether a run is in progress."""
        return self.active > 0


@final
class ScheduleCounters:
    """Run results and timing statistics of a schedule."""

    __slots__ = ("ends", "passed_over", "run_times", "start_delays")

    def __init__(self) -> None:
        self.ends: dict[RunEnd, int] = {}
        self.passed_over: int = 0
        self.start_delays: Durations = Durations()
        self.run_times: Durations = Durations()

    def ended(self, run: ScheduledRun, now: float) -> None:
        """Record a run that finished at `now`."""
        self.ends[run.result] = self.ends.get(run.result, 0) + 1
        if run.started is not None:
            self.start_delays.add(run.started - run.due)
            self.run_times.add(now - run.started)

    def snapshot(
        self, name: str, mode: str, state: ScheduleState, backlog: RunBacklog, next_due: float | None
    ) -> ScheduleSnapshot:
        ends = self.ends
        return ScheduleSnapshot(
            name=name,
            mode=mode,
            state=state,
            active=backlog.active,
            pending=backlog.pending,
            runs=ends.get("completed", 0),
            failures=sum(count for end, count in ends.items() if end != "completed"),
            failed=ends.get("failed", 0),
            timed_out=ends.get("timed_out", 0),
            cancelled=ends.get("cancelled", 0),
            rejected=ends.get("rejected", 0),
            skips=backlog.skips,
            passed_over=self.passed_over,
            overlaps=backlog.overlaps,
            next_due=next_due,
            last_start_delay=self.start_delays.last,
            last_elapsed=self.run_times.last,
            max_elapsed=self.run_times.longest,
            start_delays=self.start_delays.histogram(),
            run_times=self.run_times.histogram(),
        )
