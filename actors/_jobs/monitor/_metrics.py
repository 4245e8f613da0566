"""The `tenure_jobs_*` metrics of a running app. Requires the `metrics` extra."""

from collections.abc import Iterator
from math import inf
from typing import Final, final

import trio

from actors._jobs.table._control import JOB_STATES
from lifecycle._metrics._collector import Collector, Sample
from lifecycle._metrics._metric import NAMES, Metric
from lifecycle._util._logs import get_logger

lazy from ._status import JobMonitor, JobStatus

# All in seconds.
MIN_INTERVAL: Final = 1.0
MAX_INTERVAL: Final = 120.0
"""A read is reused for a hundred times as long as it took, within these limits, because it counts the jobs."""
MAX_SCRAPE_DELAY: Final = 2.0
"""How long a scrape waits for the store."""
READ_TIMEOUT: Final = 60.0

_JOB: Final = {"app": NAMES, "name": NAMES}

METRICS: Final = (
    Metric("tenure_jobs_up", "gauge", "1 if the last read of the store succeeded, otherwise 0.", {"app": NAMES}),
    Metric("tenure_jobs_stored", "gauge", "Jobs in the store, by state.", {**_JOB, "state": JOB_STATES}),
    Metric("tenure_jobs_wait_seconds", "gauge", "Time for which the oldest waiting job has been due, or 0.", _JOB),
    Metric("tenure_jobs_processes", "gauge", "Processes that serve the job.", _JOB),
    Metric("tenure_jobs_paused", "gauge", "1 if the job is paused, otherwise 0.", _JOB),
    Metric("tenure_jobs_rate_limit", "gauge", "Starts per second that the job's rate limit allows.", _JOB),
    Metric("tenure_jobs_mean_duration_seconds", "gauge", "Mean duration of the stored jobs that succeeded.", _JOB),
    Metric("tenure_jobs_duration_seconds", "histogram", "Duration of the attempts in this process.", _JOB),
    Metric("tenure_jobs_last_tick_timestamp_seconds", "gauge", "Unix time of a schedule's last tick.", _JOB),
    Metric("tenure_jobs_tick_overdue_seconds", "gauge", "Time since a tick that was not enqueued, or 0.", _JOB),
)

_log = get_logger("tenure.app")


@final
class JobMetrics(Collector):
    """It reads the store only for scrapes, in the task that awaits `run`."""

    def __init__(self, monitor: JobMonitor) -> None:
        super().__init__(METRICS)
        self._monitor = monitor
        self._jobs: list[JobStatus] = []
        self._is_up: bool | None = None
        self._stale_at = inf
        """Infinite while `run` is not running, as during a shutdown."""
        self._wanted = trio.Event()
        self._read = trio.Event()

    async def refresh(self) -> None:
        """Request a read if the last one is too old, and wait briefly for it."""
        if trio.current_time() >= self._stale_at:
            self._wanted.set()
            with trio.move_on_after(MAX_SCRAPE_DELAY):
                await self._read.wait()

    async def run(self) -> None:
        """Serve `refresh` until cancelled."""
        self._stale_at = -inf
        try:
            await self._serve()
        finally:
            self._stale_at = inf

    async def _serve(self) -> None:
        while True:
            await self._wanted.wait()
            began, jobs = trio.current_time(), None
            try:
                with trio.move_on_after(READ_TIMEOUT):
                    jobs = await self._monitor.jobs()
            except Exception as error:  # It must not end the system, and `tenure_jobs_up` reports it.
                _log.debug("Cannot read the jobs for the metrics", exc_info=error)
            now = trio.current_time()
            self._jobs, self._is_up = jobs or [], jobs is not None
            self._stale_at = now + min(MAX_INTERVAL, max(MIN_INTERVAL, 100 * (now - began) if self._is_up else 0))
            self._read.set()
            self._wanted, self._read = trio.Event(), trio.Event()

    def samples_(self) -> Iterator[Sample]:
        app = self._monitor.name
        if self._is_up is not None:
            yield "tenure_jobs_up", (app,), self._is_up
        for job in self._jobs:
            for state, count in job.states.items():
                yield "tenure_jobs_stored", (app, job.name, state), count
            values = {
                "wait_seconds": job.wait or 0.0,
                "processes": job.workers,
                "paused": job.is_paused,
                "rate_limit": 1 / job.start_gap if job.start_gap else None,
                "mean_duration_seconds": None if job.queue is None else job.queue.mean_duration,
                "last_tick_timestamp_seconds": None if job.schedule is None else job.schedule.last_tick,
                "tick_overdue_seconds": job.tick_overdue,
            }
            for name, value in values.items():
                if value is not None:
                    yield f"tenure_jobs_{name}", (app, job.name), value
        for name, durations in self._monitor.durations.items():
            if durations.last is not None:
                yield "tenure_jobs_duration_seconds", (app, name), durations.histogram()
