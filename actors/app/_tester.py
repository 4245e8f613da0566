"""`JobTester`: run an app's jobs on request, in a synchronous test.

A `def` job always runs in the caller's thread. So does an async one, on an event loop of its own, unless the app is
running. The app is started in a background thread only for what needs it: `app.ref`, `app.system`, `around_run` hooks,
and the async jobs of a test that has an event loop itself.
"""

from __future__ import annotations

import asyncio
import threading
import time
from collections import deque
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from contextvars import Context
from functools import cached_property, partial
from inspect import isawaitable
from math import inf
from random import Random
from typing import TYPE_CHECKING, Final, TypeAlias, TypeVar, final

import attrs
import trio

from actors._errors import InvalidSetting
from actors._workers._handler import JobHandler, timeout_error
from actors._workers._process import Attempt
from leases._jobs._manual import ManualStore
from lifecycle._util._durations import to_seconds
from lifecycle._util._fresh_context import fresh_context
from lifecycle._util._validation import is_number
from lifecycle._util._wall_clock import WallClock

from ._attempt._attempts import StoredCall, announcement_for, arguments_of, job_handler, prepare, read_arguments
from ._attempt._django_connections import django_connections
from ._attempt._outcome import decide, settlement_of
from ._client._on_demand import ManualClient
from ._client._route import Override
from ._registry._definition import CRON_PREFIX
from ._retry import MAX_DELAY, is_retry

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Generator
    from contextlib import AbstractAsyncContextManager
    from datetime import timedelta

    from leases._jobs._protocol import JobStore
    from leases._jobs._values import ClaimedJob

    from ._client._base import Command
    from ._client._route import Route, RunningApp
    from ._registry._definition import JobDefinition
    from ._settings import AppSettings

T = TypeVar("T")
OpenApp: TypeAlias = "Callable[[], AbstractAsyncContextManager[object]]"

MAX_ATTEMPTS: Final = 100_000
"""The most that one call runs, so that a job that keeps enqueueing itself ends its test."""
ENTITY_TIMEOUT: Final = 30.0
OUTBOX_PASSES: Final = 5000
"""Passes of the event loop that are enough to store the jobs of the largest turn."""


@contextmanager
def testing(route: Route, open_app: OpenApp) -> Generator[JobTester, None, None]:
    """See `App.testing`."""
    with ExitStack() as stack:
        stack.callback(setattr, route, "override", route.override)
        route.override = client = _TesterClient(route, open_app, stack)
        yield JobTester(client, stack)


@final
class JobTester:
    """Runs the jobs that were enqueued inside `App.testing`. Inspect them with `Job.list_sync` and `Job.get_sync`.

    Example::

        app = App("shop", "sqlite:shop.db")
        sent = []

        @app.job
        def mail(user: int) -> None:
            sent.append(user)

        with app.testing() as jobs:
            mail.options(delay=60).enqueue_sync(7)
            assert mail.list_sync()[0].arguments == {"user": 7}
            jobs.run(advance=60)
            assert sent == [7]
    """

    def __init__(self, client: _TesterClient, stack: ExitStack, /) -> None:
        self._client = client
        self._store = client.store
        self._registry = client.registry
        self._stack = stack
        self._entities_ahead = 0.0
        self._random = Random(0)

    def run(self, advance: float | timedelta = 0, raises: bool = True) -> int:
        """Run the due jobs and those that they enqueue, one at a time, and return the number of attempts.

        Hooks, priorities, lock keys and retries apply. A `def` job runs in this thread, and so in the test's database
        transaction, without a time limit or a child process. A retry waits for a later call that passes its delay.

        Args:
            advance: Seconds to add to the store's clock first, for delays, retries and the reminders of entities. A
                reminder fires after the jobs that were due before it.
            raises: Whether to stop at the first failed attempt, and raise its exception. The failure is recorded either
                way. A `Retry` is raised only by a job's last attempt. This also applies to an entity's handler of a
                `JobEnded`, a reminder or an outbox message.

        Raises `InvalidSetting`, and `RuntimeError` after 100,000 attempts, after the block, or on the app's own loop.
        """
        if not is_number(seconds := to_seconds(advance), 0, MAX_DELAY):
            raise InvalidSetting(f"advance must be a timedelta or seconds, from 0 to 100 years (got {advance!r})")
        if not self._client.is_installed:
            raise RuntimeError("run() must be called inside its own `with app.testing()` block")
        if (running := self._client.running()) is not None and running.bridge.is_own_thread:
            raise RuntimeError("run() would block the app's event loop. Call it in a thread, as by asyncio.to_thread.")
        self._deliver(inf, raises)
        self._store.advance(seconds)
        for count in range(MAX_ATTEMPTS):
            if (job := self._next_job(raises)) is None:
                return count
            if self._registry.hooks.around_run:
                self._client.start_app()
            self._attempt(job, raises)
        raise RuntimeError(f"Jobs are still due after {MAX_ATTEMPTS:,} attempts. Does one keep enqueueing itself?")

    def _next_job(self, raises: bool) -> ClaimedJob | None:
        """The entities' clock follows the jobs, so that a timeout does not overtake a job that was due before it."""
        self._deliver(-inf, raises)
        if self._entities_ahead < self._store.ahead:
            self._deliver(self._store.next_due() - time.time(), raises)
        if (job := self._store.claim()) is not None:
            return job
        self._deliver(inf, raises)  # The ready jobs may be paused.
        return self._store.claim()

    def _attempt(self, job: ClaimedJob, raises: bool) -> None:
        definition, attempt = self._registry.jobs[job.queue.removeprefix(CRON_PREFIX)], Attempt()
        attempt.is_awaited = bool(job.entity)
        described = job.id, job.failures, job.scheduled_at
        try:
            call = prepare(definition, *described, arguments_of, job.arguments, job.headers, attempt)
            if isinstance(call, Exception):
                raise call
            fresh_context().run(self._call, definition, call)
        except BaseException as error:  # noqa: ASYNC103 (nothing is awaited)
            attempt.error = error
        outcome = decide(definition, job.failures, attempt.error)
        stored = StoredCall(*described, read_arguments(arguments_of, job.arguments), job.headers)
        announcement = announcement_for(definition, stored, attempt, outcome)
        if announcement is not None and not isinstance(attempt.error, KeyboardInterrupt):
            fresh_context().run(announcement.make, definition)
        self._store.settle(settlement_of(outcome, definition, job, attempt, self._random))
        if attempt.error is not None:
            is_failure = outcome == "failed" or not is_retry(attempt.error)
            if (raises and is_failure) or not isinstance(attempt.error, (Exception, SystemExit)):  # as from pytest.fail
                raise attempt.error

    def _call(self, job: JobDefinition, call: Callable[[], object]) -> None:
        if job.is_async:
            self._await(job, call)
        elif isawaitable(result := call()):
            self._await(job, lambda: result)

    def _await(self, job: JobDefinition, call: Callable[[], object]) -> None:
        if self._client.running() is not None or _is_on_event_loop():
            error = self._client.start_app().bridge.call_blocking(partial(_handle, job, call))
        elif job.loop == "trio":
            error = trio.run(_handle, job, call)
        elif django_connections() is None:
            error = self._asyncio.run(_handle_on_asyncio(job, call), context=fresh_context())
        else:  # This brings the queries of the async ORM back to the test's thread.
            from asgiref.sync import async_to_sync

            error = async_to_sync(_handle_on_asyncio)(job, call)
        if error is not None:
            raise error

    @cached_property
    def _asyncio(self) -> asyncio.Runner:
        """One loop for the block, to which a job's connection pool is bound. It is never the thread's default."""
        return self._stack.enter_context(asyncio.Runner(loop_factory=asyncio.new_event_loop))

    def _deliver(self, ahead: float, raises: bool) -> None:
        """Move the entities' clock toward the store's, let them handle what is due, and empty their outbox."""
        self._entities_ahead = min(max(self._entities_ahead, ahead), self._store.ahead)
        if (running := self._client.running()) is None or (entities := running.entities) is None:
            return

        async def deliver() -> None:
            WallClock.of_run().set_ahead(self._entities_ahead)
            with trio.move_on_after(ENTITY_TIMEOUT):
                return await entities.deliver_due_()
            raise RuntimeError(f"The entities still have due messages after {ENTITY_TIMEOUT:g} s. Is a queue full?")

        running.bridge.call_blocking(deliver)
        if self._client.message_errors:
            error = self._client.message_errors.pop()
            if raises:
                raise error


@final
class _TesterClient(ManualClient, Override):
    """The client of one block. The app runs on its store, and serves no jobs."""

    def __init__(self, route: Route, open_app: OpenApp, stack: ExitStack) -> None:
        super().__init__(route.registry, ManualStore(route.registry.name))
        self.message_errors: deque[BaseException] = deque(maxlen=1)
        """The last error of an entity's turn that had no caller."""
        self._route = route
        self._open_app = open_app
        self._stack = stack
        self._starting = threading.Lock()

    @property
    def is_installed(self) -> bool:
        return self._route.override is self

    def adapt(self, settings: AppSettings) -> AppSettings:
        def table(clock: WallClock) -> JobStore:
            clock.set_ahead(self.store.ahead)
            return self.store.jobs

        self.message_errors.clear()
        on_error = self.message_errors.append
        return attrs.evolve(settings, store=self.url, jobs="none", address=None, table=table, on_message_error=on_error)

    async def run(self, feature: str, command: Command[T]) -> T:
        self._empty_outbox()
        return await super().run(feature, command)

    def _empty_outbox(self) -> None:
        """Store the jobs that entities have enqueued, unless a queue is full, so that a test can inspect them."""
        if (running := self.running()) is None or (entities := running.entities) is None:
            return

        async def wait() -> None:
            for _ in range(OUTBOX_PASSES):
                if not await entities.unsent_(self.registry.outbox, (), 1):
                    return

        if not running.bridge.is_own_thread:
            running.bridge.call_blocking(wait)

    def running(self) -> RunningApp | None:
        """Return the app if it is running on this block's store."""
        running = self._route.running()
        return running if running is not None and running.jobs is self.store.jobs else None

    def start_app(self) -> RunningApp:
        """Run the app until the end of the block, unless it is running already. Raises like `App.open`."""
        if (running := self.running()) is not None:  # Its own actors and hooks can get here while it starts.
            return running
        started, stop = Future["RunningApp | None"](), threading.Event()

        async def main() -> None:
            async with self._open_app():
                started.set_result(self.running())
                await trio.to_thread.run_sync(stop.wait, abandon_on_cancel=True)

        def report(ended: Future[None]) -> None:
            if not started.done():
                started.set_exception(ended.exception() or RuntimeError("The app has stopped while it was starting"))

        with self._starting:
            if (running := self.running()) is None:
                thread = self._stack.enter_context(ThreadPoolExecutor(1, "tenure-testing"))
                (ended := thread.submit(Context().run, lambda: trio.run(main))).add_done_callback(report)
                self._stack.callback(lambda: started.exception() or ended.result())
                self._stack.callback(stop.set)
                running = started.result()
        assert running is not None
        return running


async def _handle(job: JobDefinition, call: Callable[[], object]) -> BaseException | None:
    """Await an attempt as a worker does, and return its error."""
    handler: JobHandler[None] = job_handler(job, lambda _: call, on_loop=True)
    attempt = Attempt()
    await handler.run(attempt, None, lambda _cause, _text: None)
    return attempt.error


async def _handle_on_asyncio(job: JobDefinition, call: Callable[[], Awaitable[object] | object]) -> Exception | None:
    limit = asyncio.timeout(job.timeout)
    try:
        async with limit:
            if isawaitable(result := call()):
                await result
    except TimeoutError as error:
        return timeout_error(job.name, job.timeout) if limit.expired() else error
    return None


def _is_on_event_loop() -> bool:
    try:
        return trio.lowlevel.in_trio_run() or asyncio.get_running_loop().is_running()
    except RuntimeError:
        return False
