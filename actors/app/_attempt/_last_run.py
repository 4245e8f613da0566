"""Keep the time and outcome of each schedule's last run in the store, for `tenure jobs` and the dashboard.

The job of a run cannot supply them, because a success expires after an hour, and on etcd is not stored at all. The
record has its own key: a process that enqueues a tick rewrites the whole `TickRecord`, with only the fields it knows.
No worker depends on these records, so a write never delays a job.
"""

from __future__ import annotations

from contextlib import asynccontextmanager, suppress
from typing import TYPE_CHECKING, Final, final

import msgspec
import trio

from actors._store_retry import CallRetry
from leases import NO_LEASE, LeasesError
from lifecycle._util._background import running
from lifecycle._util._struct import Struct

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

    from actors._store_retry import StoreContext
    from leases import CoordinationStore

    from ._outcome import Outcome

FORMAT: Final = 1

LAST_WRITE_TIMEOUT: Final = 1.0
"""Seconds for which a worker that stops waits for its last record."""


class RunRecord(Struct, frozen=True, kw_only=True):
    """The last attempt that has ended, as JSON. Times are seconds since the epoch."""

    format: int = FORMAT
    started_at: float
    ended_at: float
    outcome: str
    """succeeded, failed, cancelled, snoozed or interrupted"""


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
        self._changed = trio.Event()

    def ended(self, outcome: Outcome, duration: float) -> None:
        """Record an attempt that has just ended after `duration` seconds."""
        now, shown = self._stores.clock.now(), "failed" if outcome == "retrying" else outcome
        self._unwritten = RunRecord(started_at=now - duration, ended_at=now, outcome=shown)
        self._changed.set()

    @asynccontextmanager
    async def writing(self) -> AsyncGenerator[None, None]:
        """Write in the background of a block, and once more at its end, because a run can end during a shutdown."""
        async with running(self._keep_writing):
            yield
        if not self._retry.is_failing:
            with trio.move_on_after(LAST_WRITE_TIMEOUT), suppress(LeasesError):
                await self._write()

    async def _keep_writing(self) -> None:
        while True:
            await self._changed.wait()
            self._changed = trio.Event()
            await self._retry.call(self._write)

    async def _write(self) -> None:
        if (record := self._unwritten) is None:
            return
        item = await self._stores.control.get(self._key)
        stored = None if item is None else _decode(item.value)
        # After an outage, another process may have recorded a later run. A time in the future is from a wrong clock.
        if stored is None or not record.ended_at < stored.ended_at <= self._stores.clock.now():
            await self._stores.control.put(self._key, msgspec.json.encode(record), lease=NO_LEASE)
        if self._unwritten is record:
            self._unwritten = None
