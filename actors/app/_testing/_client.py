"""The client that takes all calls of the process during a block."""

import asyncio
import sys
from collections.abc import Awaitable, Callable, Generator, Sequence
from concurrent.futures import Executor, Future
from contextlib import ExitStack, contextmanager
from contextvars import ContextVar
from typing import Any, ClassVar, Final, cast, final

import trio

from actors._jobs.client._base import Caller, Command
from actors._jobs.client._on_demand import ManualClient
from actors._jobs.client._route import Override, RunningApp
from actors._model.core._current import current_cell
lazy from actors._jobs._queues import JobRequest
lazy from actors._jobs._settings import AppSettings
lazy from actors._jobs.registry._definition import Registry
lazy from actors._jobs.table._manual import ManualStore
lazy from actors._jobs.table._values import Inserted, NewJob
lazy from actors.entities._for_app import calling_turn

from ._process_clock import real_monotonic
lazy from ._apps import BlockApps
lazy from ._runner import Runner

_CAN_MAKE_JOBS_DUE: Final = (".cancel()", ".retry()", ".resume()")


class _InRealTime(Caller):
    def clock(self) -> float:
        return real_monotonic()


@final
class BlockClient(ManualClient, Override):
    """An awaited call runs in a worker thread, and so do the jobs that it runs."""

    caller: ClassVar[Caller] = _InRealTime()

    def __init__(self, registry: Registry, table: ManualStore, apps: BlockApps, runner: Runner, is_eager: bool) -> None:
        super().__init__(registry, table)
        self.is_eager = is_eager
        self.threads: Executor | None = apps.loops.threads
        self._apps = apps
        self._runner = runner
        self._deferred = ContextVar[tuple[ExitStack, list[str]] | None]("tenure_deferred_jobs", default=None)

    def adapt(self, settings: AppSettings) -> AppSettings:
        return self._apps.adapt(settings)

    def start_app(self) -> RunningApp:
        if (started := self._pending_start()) is not None:
            self._apps.loops.wait(started)
        return self._apps.start()

    async def wait_until_started(self) -> None:
        if (started := self._pending_start()) is not None:
            await asyncio.shield(asyncio.wrap_future(started))

    def _pending_start(self) -> Future[RunningApp | None] | None:
        return None if self._runner.is_in_job else self._apps.pending_start()  # A hook may be waiting for that job.

    @property
    def needs_this_thread(self) -> bool:
        """Elsewhere on the app's loop, released tests rely on blocking calls. A turn's would wait for a commit."""
        is_on_loop = (running := self._apps.running()) is not None and running.bridge.is_own_thread
        return is_on_loop and (self.is_eager or _is_in_turn())

    async def call[T](self, function: Callable[[], Awaitable[T]]) -> T:
        """In an async test or view of Django, run jobs in the thread that waits for it, which has the transaction."""
        asgiref = cast("Any", sys.modules.get("asgiref.sync"))
        # While the app runs an async job, that thread is blocked.
        runs_jobs = self._apps.running() is None if self._runner.is_in_job else self.is_eager
        has_thread = asgiref and getattr(asgiref.AsyncToSync.executors, "current", None) is not None
        if runs_jobs and has_thread and not trio.lowlevel.in_trio_task():
            return cast("T", await asgiref.sync_to_async(self.call_blocking)(function))
        self._apps.loops.note_caller()
        return await super().call(function)

    async def enqueue(self, requests: Sequence[JobRequest], is_batch: bool) -> list[str]:
        with self.deferring_jobs():
            if (deferred := self._deferred.get()) is None:
                return await super().enqueue(requests, is_batch)
            stack, pending = deferred
            stack.enter_context(self._runner.reserving([each.id for each in requests]))
            ids = await super().enqueue(requests, is_batch)
            pending += [id for _, id in sorted(zip(requests, ids, strict=True), key=lambda pair: -pair[0].priority)]
            return ids

    @contextmanager
    def deferring_jobs(self) -> Generator[None]:
        if not self.is_eager or self._deferred.get() is not None:
            yield
            return
        with ExitStack() as stack:
            with self._deferred.set((stack, ids := list[str]())):
                yield
            self._runner.run_eagerly(ids)

    async def _insert(self, feature: str, rows: Sequence[NewJob], is_batch: bool, deadline: float) -> Inserted:
        may_run_jobs = self.is_eager or self._runner.is_in_job
        while True:
            inserted = await super()._insert(feature, rows, is_batch, deadline)
            if not (inserted.full_queue and may_run_jobs and self._runner.make_room(inserted.full_queue)):
                return inserted

    async def run[T](self, feature: str, command: Command[T]) -> T:
        result = await super().run(feature, command)
        if feature.endswith(_CAN_MAKE_JOBS_DUE):
            self._runner.notice_cancellations()
            await self.run_follow_ups()
        return result

    async def run_follow_ups(self) -> None:
        if self.is_eager:
            self._runner.run_eagerly(())

    async def run_awaited(self, id: str, seconds: float) -> float:
        return self._runner.run_awaited(id, seconds) if self._runner.is_in_job or _is_in_turn() else 0.0


def _is_in_turn() -> bool:
    if current_cell() is None:
        return False
    return calling_turn() is not None
