"""The actor that enqueues the ticks of one schedule. It runs in every process that serves jobs; see `_ticks`."""

from contextlib import suppress
from typing import Final, Never, final

import msgspec
import trio

from actors._jobs._queues import EnqueueFailed, JobQueues, JobRequest
from actors._model.core._inbox import Inbox, refuse_until_stopped
from actors._store_retry import CallRetry
from leases import NO_LEASE, InstantStore, LeasesError, Put
from lifecycle._util._environment import VIRTUAL_PROCESS
from lifecycle._util._rate_limited_log import RateLimitedLog
from lifecycle._util._text import counted
lazy from actors._jobs.registry._definition import JobDefinition
lazy from leases import Leases

from ._ticks import (
    CHECK_INTERVAL,
    MAX_COUNTED,
    TickRecord,
    count_skipped,
    is_displaced,
    plan,
    read_record,
    record_key,
    tick_id,
)

LOCK_TTL: Final = 15
STOP_TIMEOUT: Final = 5.0

MAX_UNFINISHED: Final = 10
MAX_UNFINISHED_AGE: Final = 60.0
"""Ticks are skipped while the number of waiting runs and the age of the oldest, in seconds, both reach these limits.
For a paused schedule, the number alone counts."""


@final
class Scheduler:
    """An actor body. Its progress is kept here, so that a restart does not count as downtime."""

    def __init__(self, queues: JobQueues, leases: Leases, job: JobDefinition) -> None:
        assert job.cron is not None
        self._job, self._cron = job, job.cron
        self._queues, self._stores, self._leases = queues, queues.stores, leases
        self._key = record_key(self._stores.cluster, job.name)
        self._warnings = RateLimitedLog("tenure.app", job=job.name)
        self._since = self._stores.clock.now()
        self._is_first = True
        self._is_failing = False
        self._unrecorded = set[float]()
        """The ticks that this process has enqueued, until the record includes them."""
        if (process := VIRTUAL_PROCESS.get()) is not None:
            process.cron_start = self._stores.clock.created_at

    async def __call__(self, inbox: Inbox[Never], /) -> None:
        # Even a kill lets it finish: stopping between a put and its record would make another process repeat the tick.
        stopping, scope = trio.Event(), trio.CancelScope(shield=True)

        async def run() -> None:
            with scope:
                await self._run(stopping)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(run)
            try:
                await refuse_until_stopped(inbox)
            finally:
                stopping.set()
                limit = trio.current_time() + (0 if self._is_failing else STOP_TIMEOUT)
                scope.deadline = min(limit, inbox.context.system.deadline.end)

    async def _run(self, stopping: trio.Event) -> None:
        retry, clock = CallRetry(self._stores, f"enqueue a tick of {self._job.name}"), self._stores.clock
        while True:
            is_last = stopping.is_set()
            try:
                await self._advance(is_last)
            except (LeasesError, EnqueueFailed) as error:
                if stopping.is_set():
                    text = "Schedule %s stops, and leaves any tick that is due to another process: %s"
                    self._warnings.warning("stopping", text, self._job.name, error)
                    return
                self._is_failing = True
                await retry.wait(error)
                continue
            if is_last:
                return
            self._is_failing = False
            retry.reset()
            while not stopping.is_set():
                now = clock.now()
                self._since = min(self._since, now)
                if (left := self._cron.after(self._since) - now) <= 0:
                    break
                with trio.move_on_after(min(max(left, 0.001), CHECK_INTERVAL)):
                    await stopping.wait()
                if left > CHECK_INTERVAL and not stopping.is_set() and await self._is_displaced():
                    break

    async def _is_displaced(self) -> bool:
        """Return whether a process with another expression has written the record, if the store says so promptly."""
        if not isinstance(self._stores.control, InstantStore):  # which has no other process, and skips days in tests
            with trio.move_on_after(STOP_TIMEOUT / 2), suppress(LeasesError):
                return is_displaced(self._cron, await self._read())
        return False

    async def _advance(self, is_last: bool) -> None:
        now = self._stores.clock.now()
        if self._is_first or is_displaced(self._cron, seen := await self._read()) or self._plan(seen, now, is_last)[0]:
            async with self._leases.claim(self._key, ttl=LOCK_TTL) as lock:
                earlier = await self._read()
                ticks, record = self._plan(earlier, now, is_last)
                if ticks:
                    for tick in ticks[: await self._room_for(len(ticks))]:
                        if tick not in self._unrecorded:
                            lock.check()
                            await self._queues.enqueue(self._request(tick))
                            self._unrecorded.add(tick)
                write = Put(self._key, msgspec.json.encode(record), lease=NO_LEASE)
                await self._stores.control.commit([lock.compare()], [write])
                self._log_downtime(count_skipped(self._cron, earlier, record, now))
        self._since, self._is_first = now, False
        self._unrecorded.clear()

    def _log_downtime(self, skipped: int) -> None:
        if skipped:
            text = "Schedule %s has skipped %s%s, because no process was running it or the store was down."
            bound = "at least " if skipped == MAX_COUNTED else ""
            self._warnings.warning("downtime", text, self._job.name, bound, counted(skipped, "tick"))

    async def _read(self) -> TickRecord | None:
        return await read_record(self._stores.control, self._stores.cluster, self._job.name)

    def _plan(self, record: TickRecord | None, now: float, is_last: bool) -> tuple[list[float], TickRecord]:
        cron, catch_up, is_first = self._cron, self._job.catch_up, self._is_first
        return plan(cron, record, self._since, now, catch_up=catch_up, is_first=is_first, is_last=is_last)

    async def _room_for(self, ticks: int) -> int:
        """Return how many due ticks to enqueue. The queue of a paused or slow schedule would otherwise grow forever."""
        count, oldest = await self._queues.unfinished(self._job)
        if count + ticks > MAX_UNFINISHED and await self._queues.is_paused(self._job):
            text = "Skipping ticks of %s, because it is paused and has %d unfinished ones. Resume it to run them."
            self._warnings.warning("paused", text, self._job.name, max(count, MAX_UNFINISHED))
            return max(0, MAX_UNFINISHED - count)
        # A process that starts finds an old backlog because of the downtime, and must still add the latest tick.
        if self._is_first or count - self._job.concurrency < MAX_UNFINISHED or (oldest or 0) <= MAX_UNFINISHED_AGE:
            return ticks
        text = "Skipping %s of %s, because %d earlier ones have not finished. Run it less often, or set timeout=."
        skipped = "a tick" if ticks == 1 else f"{ticks} ticks"
        self._warnings.warning("overloaded", text, skipped, self._job.name, count)
        return 0

    def _request(self, tick: float) -> JobRequest:
        return JobRequest(channel=self._job.channel, id=tick_id(self._job.name, tick), arguments={}, at=tick)
