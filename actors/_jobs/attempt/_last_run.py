"""Keep the time and outcome of each schedule's last run in the store, for `tenure jobs` and the dashboard.

The job of a run cannot supply them, because a success expires after an hour, and on etcd is not stored at all. The
record has its own key: a process that enqueues a tick rewrites the whole `TickRecord`, with only the fields it knows.
No worker depends on these records, so a write never delays a job.

A long attempt is also recorded while it runs, because a process that is killed or cancelled cannot record its end.
"""

from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager, suppress
from math import inf
from typing import Final, final

import msgspec
import trio

from actors._store_retry import CallRetry
from leases import NO_LEASE, LeasesError
from lifecycle._util._background import running
from lifecycle._util._struct import Struct
lazy from actors._store_context import StoreContext
lazy from leases import CoordinationStore

lazy from ._outcome import Outcome

FORMAT: Final = 1

START_DELAY: Final = 1.0
"""Seconds after which a running attempt is recorded. A short one thus costs one write, and a reader that has counted
the running jobs just before does not take a new attempt for an interrupted one."""

LAST_WRITE_TIMEOUT: Final = 1.0
"""Seconds for which a worker that stops waits for its last record."""


class RunRecord(Struct, frozen=True, kw_only=True):
    """The last attempt, as JSON. Times are seconds since the epoch."""

    format: int = FORMAT
    started_at: float
    ended_at: float | None
    outcome: str
    """running, succeeded, failed, cancelled, snoozed or interrupted"""

    @property
    def time(self) -> float:
        """The time of the event that it records."""
        return self.started_at if self.ended_at is None else self.ended_at


def _prefix(app: str) -> str:
    return f"apps/{app}/runs/"


def _decode(data: bytes) -> RunRecord | None:
    """A record that this version cannot read counts as none, so that it keeps nobody from controlling the jobs."""
    with suppress(msgspec.MsgspecError):
        if (record := msgspec.json.decode(data, type=RunRecord)).format == FORMAT:
            return record
    return None


async def read_runs(store: CoordinationStore, app: str) -> dict[str, RunRecord]:
    """Return the records by the names of their schedules. Raises store errors."""
    items = (await store.range(prefix := _prefix(app))).items
    return {item.key.removeprefix(prefix): record for item in items if (record := _decode(item.value)) is not None}


@final
class RunRecorder:
    """Writes the records of one schedule's worker."""

    def __init__(self, stores: StoreContext, job: str) -> None:
        self._stores = stores
        self._key = _prefix(stores.cluster) + job
        self._retry = CallRetry(stores, f"record the last run of {job}")
        self._unwritten: RunRecord | None = None
        self._running: RunRecord | None = None
        """The attempt whose `START_DELAY` has not passed yet."""
        self._changed = trio.Event()

    def began(self) -> None:
        """Record an attempt that has just begun, unless it ends within `START_DELAY`."""
        self._running = RunRecord(started_at=self._stores.clock.now(), ended_at=None, outcome="running")
        self._changed.set()

    def ended(self, outcome: Outcome, duration: float) -> None:
        """Record an attempt that has just ended after `duration` seconds."""
        now, shown = self._stores.clock.now(), "failed" if outcome == "retrying" else outcome
        self._unwritten, self._running = RunRecord(started_at=now - duration, ended_at=now, outcome=shown), None
        self._changed.set()

    @asynccontextmanager
    async def writing(self) -> AsyncGenerator[None]:
        """Write in the background of a block, and once more at its end, because a run can end during a shutdown."""
        async with running(self._keep_writing):
            yield
        if not self._retry.is_failing:
            with trio.move_on_after(LAST_WRITE_TIMEOUT), suppress(LeasesError):
                await self._write()

    async def _keep_writing(self) -> None:
        while True:
            with trio.move_on_after(inf if self._running is None else START_DELAY):
                await self._changed.wait()
            if not self._changed.is_set():
                self._unwritten, self._running = self._running, None
            self._changed = trio.Event()
            await self._retry.call(self._write)

    async def _write(self) -> None:
        if (record := self._unwritten) is None:
            return
        item = await self._stores.control.get(self._key)
        stored = None if item is None else _decode(item.value)
        # After an outage, another process may have recorded a later run. A time in the future is from a wrong clock.
        if stored is None or not record.time < stored.time <= self._stores.clock.now():
            await self._stores.control.put(self._key, msgspec.json.encode(record), lease=NO_LEASE)
        if self._unwritten is record:
            self._unwritten = None
