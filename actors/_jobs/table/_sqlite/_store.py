"""The `JobStore` that runs SQLite's SQL, on a file or in memory."""

from collections.abc import AsyncGenerator, Callable, Collection, Mapping, Sequence
from contextlib import asynccontextmanager
from math import inf
from typing import Final, final

import trio

from actors._jobs.table._values import (
    Beat,
    ClaimedJob,
    Cleanup,
    HeldJob,
    Inserted,
    NewJob,
    QueueDeclaration,
    QueueRecord,
    RateWait,
    Settlement,
    State,
    StoredJob,
    Survey,
    WorkerDeclaration,
)
from lifecycle._util._wall_clock import step_check_interval
lazy from actors._jobs.table._control import JobDetails
lazy from actors._jobs.table._ends import EndMessage
lazy from actors._jobs.table._memory import MemoryTables
lazy from actors._jobs.table._protocol import WorkerSession

from . import _admin, _claims, _insert, _transfers, _workers
from ._admit import admit
from ._control import SqliteControl
from ._transaction import STEP, TICK, Executor, Presence

# All in seconds.
_DUE_MARGIN: Final = 0.001
"""How late a survey follows a due time. Jobs that were delayed together are then promoted together."""
_PRESENCE_INTERVAL: Final = 0.25
_MIN_HINT_PAUSE: Final = 0.001
_MAX_HINT_PAUSE: Final = 0.05


@final
class SqliteJobStore:
    """A `JobStore`, whose docstrings apply. `tables` is None for a file."""

    def __init__(self, executor: Executor, tables: MemoryTables | None = None) -> None:
        self.control: SqliteControl = SqliteControl(executor)
        self._executor = executor
        self._tables = tables

    def report_ends_to(self, add: Callable[[EndMessage], None]) -> None:
        if self._tables is not None:
            self._tables.on_end = add

    def admit_in_memory(self, jobs: Sequence[NewJob]) -> None:
        self._executor.run_now("enqueue", admit, jobs)

    async def announce_admitted(self, hints: Collection[str | None]) -> None:
        self._executor.send(hints)

    async def declare(self, queues: Sequence[QueueDeclaration]) -> None:
        if differing := await self._executor.read("declare", _insert.differing, [*queues]):
            await self._executor.write("declare", _insert.declare, differing)

    async def insert(self, jobs: Sequence[NewJob]) -> Collection[str]:
        if len(jobs) == 1 and await self._executor.insert_alone(jobs[0]):
            return ()
        size = sum(len(job.arguments) for job in jobs)
        return await self._executor.write("enqueue", _insert.insert, [*jobs], size=size)

    async def insert_all(self, jobs: Sequence[NewJob]) -> Inserted:
        if len(jobs) == 1 and await self._executor.insert_alone(jobs[0]):
            return Inserted([jobs[0].id])
        size = sum(len(job.arguments) for job in jobs)
        return await self._executor.write("enqueue", _insert.insert_all, [*jobs], size=size)

    @asynccontextmanager
    async def worker(self, worker: WorkerDeclaration) -> AsyncGenerator[WorkerSession]:
        with self._executor.hold_presence() as presence:
            yield _Session(self._executor, worker, presence)

    async def clean_up(self) -> Cleanup:
        return await self._executor.write("clean_up", _admin.clean_up, is_durable=False)

    async def queues(self, name: str | None = None) -> list[QueueRecord]:
        return await self._executor.read("queues", _admin.queues, name, self._executor.beat_interval)

    async def apps(self) -> list[str]:
        return await self._executor.read("apps", _admin.apps)

    async def queue_ids(self) -> dict[str, int]:
        return await self._executor.read("queue_ids", _admin.queue_ids)

    async def configure(
        self, queue: str, *, capacity: int | None = None, max_failed: int | None = None, settings: str | None = None
    ) -> bool:
        return await self._executor.write("configure", _admin.configure, queue, capacity, max_failed, settings)

    async def get(self, queue: str, id: str) -> StoredJob | None:
        return await self._executor.read("get", _admin.get, queue, id)

    async def queue_of_failed(self, id: str) -> str | None:
        return await self._executor.read("get", _admin.queue_of_failed, id)

    async def page(self, queue: str, state: State, limit: int, after: StoredJob | None = None) -> list[StoredJob]:
        return await self._executor.read("page", _admin.page, queue, state, limit, after)

    async def retry(self, queue: str) -> int:
        total, count, since = 0, STEP, None
        while count == STEP:
            count, since = await self._executor.write("retry", _admin.retry_step, queue, since)
            total += count
        return total

    async def discard(self, queue: str, *, failed: bool, id: str | None = None) -> int:
        if id is not None:
            return await self._executor.write("discard", _admin.discard_one, queue, id)
        total, count = 0, STEP
        while count == STEP:
            count = await self._executor.write("discard", _admin.discard_step, queue, failed)
            total += count
        return total

    async def delete(self, queue: str) -> bool:
        existed = None
        while existed is None:
            existed = await self._executor.write("delete", _admin.delete_step, queue, self._executor.beat_interval)
        return existed

    async def now(self) -> float:
        # A simulated clock can stand still while jobs get consecutive times.
        return await self._executor.read("now", lambda tx: max(tx.now, tx.next_at - TICK))

    async def restore(self, jobs: Sequence[StoredJob], capacity: int) -> int:
        size = sum(len(job.arguments) for job in jobs)
        return await self._executor.write("restore", _transfers.restore, [*jobs], capacity, size=size)

    async def restore_finished(self, jobs: Sequence[JobDetails]) -> None:
        size = sum(len(each.job.arguments) + len(each.result) for each in jobs)
        await self._executor.write("restore", _transfers.restore_finished, [*jobs], size=size)

    async def hold(self, jobs: Sequence[StoredJob], capacity: int, source: str, token: int) -> None:
        size = sum(len(job.arguments) for job in jobs)
        await self._executor.write("hold", _transfers.hold, [*jobs], capacity, source, token, size=size)

    async def hold_stored(self, queue: str, limit: int, source: str, token: int) -> list[StoredJob]:
        interval = self._executor.beat_interval
        return await self._executor.write("hold_stored", _transfers.hold_stored, queue, limit, source, token, interval)

    async def held(self, source: str | None = None) -> list[HeldJob]:
        return await self._executor.read("held", _transfers.held, source)

    async def release_held(self, ids: Collection[str], token: int | None = None) -> None:
        await self._executor.write("release_held", _transfers.release_held, [*ids], token)

    async def drop_held(self, source: str, below: int, ids: Collection[str] | None = None) -> None:
        await self._executor.write("drop_held", _transfers.drop_held, source, below, None if ids is None else [*ids])


@final
class _Session:
    """A `WorkerSession`. Its writes need no fsync, because a power failure also ends every worker."""

    def __init__(self, executor: Executor, worker: WorkerDeclaration, presence: Presence | None) -> None:
        self.beat_interval = executor.beat_interval
        self.rate_waits: Mapping[str, RateWait] = {}
        self._executor = executor
        self._worker = worker
        self._presence = presence
        self._presences_checked_at = -inf
        self._surveyed = trio.Event()
        self._hint_pause = 0.0
        self._has_claimed = False  # in or since the last exchange that stood for a survey
        self._report_to: Callable[[str | None], None] | None = None  # set if the next exchange stands for a survey

    async def join(self, epoch: int, claims: Mapping[str, int]) -> Collection[str]:
        presence = "" if self._presence is None else self._presence.id
        return await self._executor.write(
            "join", _workers.join, self._worker, presence, epoch, {**claims}, is_durable=False
        )

    async def exchange(
        self, epoch: int, settlements: Sequence[Settlement], wanted: Sequence[tuple[str, int]], suspect: str | None
    ) -> list[ClaimedJob] | None:
        executor, arguments = self._executor, (self._worker, epoch, [*settlements], [*wanted], suspect)
        on_hint, self._report_to = self._report_to, None
        if on_hint is None:
            result = await executor.write("exchange", _claims.exchange, *arguments, is_durable=False)
        else:
            result, found = await executor.write("exchange", _claims.exchange_and_look, *arguments, is_durable=False)
            self._surveyed.set()
            asked, self._has_claimed = dict(wanted), False
            for queue in found.ready:
                if queue not in asked:
                    on_hint(queue)
            if found.suspect or found.next_due < executor.poll_interval:
                on_hint(None)
        claimed, self.rate_waits = result
        if claimed:
            self._hint_pause, self._has_claimed = 0.0, True
        return claimed

    async def survey(self) -> Survey:
        self._surveyed.set()
        executor, presence, now = self._executor, self._presence, trio.current_time()
        # Without polling, there may be no later survey.
        is_time = now - self._presences_checked_at >= _PRESENCE_INTERVAL or executor.poll_interval == inf
        found = await executor.read("survey", _claims.look, is_time and presence is not None)
        if is_time:
            self._presences_checked_at = now
        released = [other for other in found.presences if presence is not None and presence.is_released(other)]
        if released or found.next_due <= 0:
            found = await executor.write("survey", _workers.rescue_and_promote, released, is_durable=False)
        wait = min(found.next_due + _DUE_MARGIN, executor.poll_interval) if found.next_due > 0 else 0.0
        if wait < inf:
            wait = min(wait, step_check_interval())
        return Survey(found.ready, found.suspect, wait)

    async def cancelled(self, ids: Sequence[str]) -> Collection[str]:
        return await self._executor.read("survey", _claims.cancelled, [*ids])

    async def listen(self, on_hint: Callable[[str | None], None], claim_any: Callable[[], None] | None = None) -> None:
        async def on_signal() -> None:
            # An exchange takes the write lock, so a worker that has not got the last job only reads.
            if claim_any is not None and self._has_claimed:
                is_first, self._report_to = self._report_to is None, on_hint
                claim_any()
                if is_first:
                    return
            else:
                on_hint(None)
            await self._pace_hints()

        await self._executor.listen(on_hint, on_signal)

    async def _pace_hints(self) -> None:
        """Wait until another request to survey is useful: after the survey, and longer while they lead to no claim."""
        self._surveyed = trio.Event()
        with trio.move_on_after(_MAX_HINT_PAUSE):
            await self._surveyed.wait()
        pause, self._hint_pause = self._hint_pause, min(2 * self._hint_pause or _MIN_HINT_PAUSE, _MAX_HINT_PAUSE)
        if pause:
            await trio.sleep(pause)

    async def beat(self, finished: Mapping[str, int], *, had_error: bool) -> Beat:
        return await self._executor.write(
            "beat", _workers.beat, self._worker, self.beat_interval, {**finished}, had_error, is_durable=False
        )

    async def leave(self, finished: Mapping[str, int]) -> None:
        await self._executor.write("leave", _workers.leave, self._worker.id, {**finished}, is_durable=False)
