"""The runs of the app inside one block, and the stores that they share.

Invariants:
- Only the run that started last hosts the entities, because their store is not thread-safe. Their handlers then use
  the same event loop as the endpoints of a web client. The other runs reach them through its bridge.

Design: The app is started in a background thread only for what needs it, and only if the test has not opened it.
That run sends its asyncio code to the loop that `AsyncioLoops` has borrowed. If it has hooks there, it ends before
that loop is closed, and the next use of the app starts another run.
"""

import threading
from collections import deque
from collections.abc import AsyncGenerator, Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import AbstractAsyncContextManager, AsyncExitStack, ExitStack, asynccontextmanager, suppress
from contextvars import Context, ContextVar
from functools import cached_property, partial
from math import inf
from typing import Final, final

import attrs
import trio

from actors._errors import SystemStopped
from actors._model.core._internals import core_of
from actors.aio._bridge import LOOP_BORROWER
lazy from actors._jobs._settings import AppSettings
lazy from actors._jobs.client._route import Route, RunningApp
lazy from actors._jobs.table._ends import EndMessage
lazy from actors._jobs.table._manual import ManualStore
lazy from actors._jobs.table._protocol import JobStore
lazy from actors.entities import Entities, MemoryEntityStore

from ._asyncio_loops import AsyncioLoops, explain_other_loop
from ._loop_closing import before_close
from ._virtual_clock import call_through, move_on_after_real_time, virtual_stopwatch
lazy from ._clock import BlockClock

type OpenApp = Callable[[], AbstractAsyncContextManager[object]]
type Host = Callable[[], AbstractAsyncContextManager[Entities]]

MAX_MESSAGE_ERRORS: Final = 10_000

# In seconds.
ENTITY_TIMEOUT: Final = 30.0
ROUNDING: Final = 1e-5
"""A reminder that is this close is due. Under a frozen clock, nothing else makes up for the rounding of its time."""

_IS_IN_BACKGROUND_RUN: Final = ContextVar("tenure_in_background_run", default=False)


@final
class BlockApps:
    """The `TestBlock` of the app's settings."""

    def __init__(
        self, route: Route, open_app: OpenApp, table: ManualStore, clock: BlockClock, loops: AsyncioLoops
    ) -> None:
        self.loops: AsyncioLoops = loops
        self.jobs: JobStore = table.jobs
        self.message_errors: deque[BaseException] = deque(maxlen=MAX_MESSAGE_ERRORS)
        """The errors that no call of the test has raised, such as those of turns without a caller."""
        self._route = route
        self._open_app = open_app
        self._url = table.uid
        self._clock = clock
        self._background = ExitStack()
        self._starting = threading.Lock()
        self._started: Future[RunningApp | None] | None = None
        """The result of the `start` that is in progress."""
        self._background_thread: int | None = None
        self._has_borrowed_hooks = self._shares_hooks = False
        self._hook_error: BaseException | None = None
        self._runs: dict[RunningApp, Host] = {}
        self._host: RunningApp | None = None
        self._hosted = AsyncExitStack()
        self._skipped: Callable[[], float] | None = None
        """The entities follow the virtual clock of their host, but only in a test that does not call `deliver`."""
        self._has_delivered = False
        self._moving = threading.Lock()
        self._ends: deque[EndMessage] = deque()
        """The messages of the job table that no host has stored yet."""
        self.jobs.report_ends_to(self._add_end)

    # -- runs

    def adapt(self, settings: AppSettings) -> AppSettings:
        """Return the settings of a run that is about to start."""
        registry = self._route.registry
        # Two runs of a hook would replace and close each other's resources. Refs to actors must stay valid, though.
        if registry.hooks.around_run and not registry.actors and self._started is None and self._can_leave_hooks():
            self.stop()
        return attrs.evolve(settings, store=self._url, jobs="none", address=None, test_block=self)

    def _can_leave_hooks(self) -> bool:
        return not self._has_borrowed_hooks or self.loops.take_for_wait() is not None

    def running(self) -> RunningApp | None:
        """Return the app if it is running on this block's store."""
        running = self._route.running()
        return running if running is not None and running.jobs is self.jobs else None

    def is_opened_by_test(self) -> bool:
        return (running := self.running()) is not None and running.bridge.thread != self._background_thread

    def start(self) -> RunningApp:
        """Run the app until `stop`, unless it is running already. Raises like `App.open`."""
        if (running := self.running()) is not None:  # Its own actors and hooks can get here while it starts.
            return running
        self.loops.choose()
        with self._starting:
            if self._started is None and (running := self.running()) is not None:
                return running
            started = self._started or self._start_in_background()
        try:
            running = self.loops.wait_for_start(started)
        finally:
            self._started = None
        assert running is not None
        return running

    def pending_start(self) -> Future[RunningApp | None] | None:
        """For a task of the test on the borrowed loop, return the `start` that another caller is waiting for."""
        return self._started if self.loops.is_on_borrowed_loop and not _IS_IN_BACKGROUND_RUN.get() else None

    def _start_in_background(self) -> Future[RunningApp | None]:
        started, stop = Future["RunningApp | None"](), threading.Event()

        async def main() -> None:
            self._background_thread = threading.get_ident()
            _IS_IN_BACKGROUND_RUN.set(True)
            LOOP_BORROWER.set(self.loops)
            async with self._open_app():
                started.set_result(self.running())
                await trio.to_thread.run_sync(stop.wait, abandon_on_cancel=True)

        def report(ended: Future[None]) -> None:
            if not started.done():
                error = ended.exception() or RuntimeError("The app has stopped while it was starting")
                explain_other_loop(error)
                started.set_exception(error)

        def end() -> None:
            stop.set()
            try:
                self.loops.wait(ended)
            except BaseException:  # noqa: ASYNC103 (if the run never started, `start` has raised it)
                if not started.done() or started.exception() is None:
                    raise
            finally:
                self._background_thread, self._has_borrowed_hooks = None, False

        self._started = started
        borrowed, outer = self.loops.borrowed, self._route.running()
        # A lifespan that began before the block may hold the resources of the hooks on that loop already.
        self._shares_hooks = borrowed is not None and outer is not None and outer.bridge.thread == borrowed.thread
        if borrowed is not None and self._route.registry.hooks.around_run and not self._shares_hooks:
            self._has_borrowed_hooks = True
            self._background.enter_context(before_close(borrowed.loop, self._stop_with_loop))
        thread = self._background.enter_context(ThreadPoolExecutor(1, "tenure-testing"))
        (ended := thread.submit(Context().run, lambda: trio.run(main))).add_done_callback(report)
        self._background.callback(end)
        return started

    def enters_hooks(self) -> bool:
        """Return whether the run that is starting in this thread enters the `around_run` hooks."""
        return not (self._shares_hooks and threading.get_ident() == self._background_thread)

    def _stop_with_loop(self) -> None:
        try:
            self._background.close()
        except Exception as error:  # The loop must still be closed.
            self._hook_error = error

    def stop(self) -> None:
        """End the run that `start` has begun, if there is one. Raises its error, or that of an earlier such run."""
        self._background.close()
        error, self._hook_error = self._hook_error, None
        if error is not None:
            raise error

    # -- the host of the entities

    @cached_property
    def entity_store(self) -> MemoryEntityStore:
        """Created on demand, because its package is slow to import."""
        store = MemoryEntityStore()
        store.now_ = self._clock.now
        return store

    @asynccontextmanager
    async def hosting(self, app: RunningApp, host: Host) -> AsyncGenerator[None]:
        """Move the entities to a run for the duration of the block."""
        try:
            self._runs[app] = host
            await self._move_to_newest()
            yield
        finally:
            del self._runs[app]
            with trio.CancelScope(shield=True):
                await self._move_to_newest()

    async def _move_to_newest(self) -> None:
        shutdown_time = 0.0 if (host := self._host) is None else core_of(host.system).within_
        with move_on_after_real_time(ENTITY_TIMEOUT + shutdown_time):
            while not self._moving.acquire(blocking=False):  # noqa: ASYNC110 (its holder is on another event loop)
                await trio.sleep(0.001)
            try:
                newest = next(reversed(self._runs), None)
                if self._host is not None and self._host is not newest:
                    await call_through(self._host.bridge, self._stop_hosting)
                if self._host is None and newest is not None:
                    with suppress(SystemStopped):  # It is ending too.
                        await call_through(newest.bridge, partial(self._start_hosting, newest, self._runs[newest]))
                return
            finally:
                self._moving.release()
        raise RuntimeError(
            "Cannot move the entities between two runs of the app, because the event loop of one is blocked. In an "
            "async test that opens the app, use an async web client."
        )

    async def _start_hosting(self, app: RunningApp, host: Host) -> None:
        with self._clock.shown():
            entities = await self._hosted.enter_async_context(host())
        self._host, self._skipped = app, virtual_stopwatch()
        for each in [*self._runs]:
            each.entities = entities
        self._store_ends(app)

    async def _stop_hosting(self) -> None:
        app, self._host = self._host, None
        assert app is not None
        await self._hosted.aclose()
        for feed in app.feeds.values():  # They would miss the messages of the next host.
            feed.end_subscriptions()

    def _add_end(self, end: EndMessage) -> None:
        self._ends.append(end)
        if (host := self._host) is not None:
            host.bridge.call_soon(self._store_ends, host)

    def _store_ends(self, app: RunningApp) -> None:
        while self._ends and app is self._host and app.entities is not None:
            app.entities.add_job_end_(self._ends.popleft())

    # -- reminders and messages

    def now(self) -> float:
        """Return the time of the entities."""
        now, due = self._clock.now() - self._clock.lag, self.entity_store.next_due_()
        if self._skipped is not None and not self._has_delivered:
            now += self._skipped()
        return due if now < due <= now + ROUNDING else now

    def report_error(self, error: BaseException) -> None:
        self.message_errors.append(error)

    def next_due(self) -> float:
        """Return the time of the first reminder or message, or infinity."""
        if not self._route.registry.entities:
            return inf
        if (host := self._host) is None:
            return -inf if self._ends else self.entity_store.next_due_()

        async def read() -> float:  # A commit in the host's thread can be halfway done.
            return self.entity_store.next_due_()

        return host.bridge.call_blocking(read)

    def deliver(self) -> None:
        """Let the entities handle all that is due, and start the app if that takes it."""
        self._has_delivered = True
        if self._host is None and self._route.registry.entities and self.next_due() <= self.now():
            self.start()
        if (host := self._host) is None or (entities := host.entities) is None:
            return

        async def deliver() -> None:
            with trio.move_on_after(ENTITY_TIMEOUT):
                return await entities.deliver_due_()
            raise RuntimeError(
                f"The entities still have due messages after {ENTITY_TIMEOUT:g} s. Do they keep telling each other, or "
                "does a handler hang?"
            )

        host.bridge.call_blocking(deliver)
