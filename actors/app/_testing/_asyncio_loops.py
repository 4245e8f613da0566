"""Choose the event loop for the asyncio code of a block: its jobs, its `around_run` hooks and `aio.call_asyncio`.

A connection pool is bound to one loop, and jobs often share theirs with the endpoints under test. So the block borrows
the loop of those endpoints if it can find one: that of an open `TestClient`, or else that of an async test. Otherwise
it uses a loop of its own. No rule suits a pool that must outlast the borrowed loop, so such a suite passes
`share_loop=False`.

Invariants:
    - The choice lasts until the borrowed loop is closed, because a pool that only jobs use is bound to it too.
    - Nothing is sent to a borrowed loop that does not respond, because its thread may be waiting for the sender.
    - Of several open clients, the one that was opened last lends its loop. If a lifespan began on that loop before the
      block, its hooks stay open, and the block does not enter them again.
    - Hooks are left before their borrowed loop is closed, and before its runner cancels their tasks.
    - `asyncio.all_tasks` omits the tasks of the block's own run, because fixtures cancel or await all that it lists.

Design: An async test calls `JobTester.run` and leaves the block on the borrowed loop itself. Those calls block, so
`wait` runs further iterations of the loop inside them. That takes private names of asyncio, which uvloop lacks.
After an async fixture or test has returned, its loop is *paused*: neither running nor closed. `wait` then runs it too.

Rejected: Borrowing the loop of whichever request enqueues a job. A `TestClient` that is used without `with` has a new
loop for each request, which would break the pools that only jobs use.
"""

import asyncio
import sys
import threading
from collections.abc import Callable, Generator
from concurrent import futures
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from itertools import pairwise
from traceback import walk_stack
from typing import Final, NamedTuple, cast, final

import trio

from actors._jobs.attempt._django_connections import django_connections
from lifecycle._util._error_observers import report_outage
from lifecycle._util._exception_tree import related_errors
from lifecycle._util._text import error_text
from lifecycle._util._tracebacks import module_of
lazy from actors._jobs.registry._definition import Registry

from ._loop_closing import before_close
from ._loop_control import call_outside_loop, can_nest, hide_task, run_nested, runner_of
from ._test_clients import open_portal

RESPONSE_TIMEOUT: Final = 2.0
"""Seconds after which a borrowed loop counts as blocked."""

_OTHER_LOOP: Final = ("attached to a different loop", "bound to a different event loop", "Event loop is closed")
"""Parts of the errors that asyncio raises for an object of another loop."""


class RunningLoop(NamedTuple):
    loop: asyncio.AbstractEventLoop
    thread: int


@final
class AsyncioLoops:
    """Create it in the thread that enters the block. Any thread may use it."""

    def __init__(self, registry: Registry, share_loop: bool) -> None:
        self.threads: futures.Executor = futures.ThreadPoolExecutor(sys.maxsize, "tenure-testing")
        """For awaited calls. They wait for jobs on their own loop, which may need the few threads that it has."""
        self._registry = registry
        self._share_loop = share_loop
        self._test_thread = threading.get_ident()
        self._of_test = _running_loop()
        self.borrowed: RunningLoop | None = None
        self._has_used_own_loop = False
        self._response = threading.Event()
        self._response.set()
        self._nested_waits = 0
        self._is_needed = threading.Event()
        self._watching_close = ExitStack()
        self._closing: RunningLoop | None = None
        self._calls: set[asyncio.Task[None]] = set()
        """The unfinished tasks of `call_asyncio` on the borrowed loop. Only that loop changes the set."""
        self._own = asyncio.Runner(loop_factory=asyncio.new_event_loop)  # It is never a thread's default loop.
        self._own_in_use = threading.Lock()

    def close(self) -> None:
        self._watching_close.close()
        call_outside_loop(self._own.close, self.threads)
        self.threads.shutdown(wait=False)

    # -- the choice

    def note_caller(self) -> None:
        """Remember the loop of an async test, which is not running yet if a fixture enters the block."""
        if threading.get_ident() == self._test_thread:
            self._of_test = _running_loop() or self._of_test

    def choose(self) -> None:
        """Borrow a loop if there is one, unless the choice has been made."""
        self.note_caller()
        if self.borrowed is not None and self.borrowed.loop.is_closed():
            self.borrowed = None
        if self.borrowed is None and self._may_borrow():
            found = _loop_of_test_client() or self._of_test
            has_hooks = bool(self._registry.hooks.around_run)  # Leaving them can take a nested wait.
            if found is not None and found.loop.is_running() and (can_nest(found.loop) or not has_hooks):
                self._borrow(found)

    def _borrow(self, found: RunningLoop) -> None:
        if not self._responds(found):
            return
        self.borrowed = found
        self._watching_close.close()
        self._watching_close.enter_context(before_close(found.loop, partial(self._finish_calls, found)))

    def note_task(self, task: asyncio.Task[None]) -> None:
        """Hide a task of `call_asyncio` from the test. Its runner then misses it too, so `_finish_calls` ends it."""
        if self.is_on_borrowed_loop and self.borrowed is not self._closing:
            hide_task(task)
            self._calls.add(task)
            task.add_done_callback(self._calls.discard)

    def _finish_calls(self, borrowed: RunningLoop) -> None:
        """End each `call_asyncio` before its loop closes. Wait first, because a cancellation crashes its actor.

        An async test may return while an actor is still handling its last message
        (`test_a_handler_finishes_its_asyncio_call_before_the_loop_of_a_test_closes`).
        """

        async def finish() -> None:
            if self._calls:
                await asyncio.wait(self._calls, timeout=RESPONSE_TIMEOUT)
            for task in self._calls:
                report_outage(asyncio.CancelledError)  # That crash is caused by the end of the test.
                task.cancel()
            await asyncio.gather(*self._calls, return_exceptions=True)

        self._closing = borrowed
        has_callers = bool(self._calls or self._registry.actors or self._registry.entities)
        if has_callers and self._paused_loop() is not None:  # The task of a call may not have been created yet.
            self.wait(asyncio.run_coroutine_threadsafe(finish(), borrowed.loop))

    def _may_borrow(self) -> bool:
        registry = self._registry
        if not self._share_loop or self._has_used_own_loop:
            return False
        if django_connections() is not None:  # Its ORM needs the test's thread.
            return False
        if registry.hooks.around_run and registry.actors:  # The app restarts when the loop of its hooks closes.
            return False
        return registry.hooks.loop == "asyncio" or any(job.loop == "asyncio" for job in registry.jobs.values())

    def take(self) -> asyncio.AbstractEventLoop | None:
        """For the app, return the borrowed loop if it can run a task now, or else None for the block's own."""
        self._is_needed.set()
        return self._take()

    def _take(self) -> asyncio.AbstractEventLoop | None:
        if (borrowed := self.borrowed) is None:
            self._has_used_own_loop = True
            return None
        if borrowed is self._closing or not self._responds(borrowed):
            return None
        return None if borrowed is self._closing else borrowed.loop  # It may have responded only in order to close.

    def take_for_wait(self) -> asyncio.AbstractEventLoop | None:
        """Like `take`, for a caller that then calls `wait`, and so can also use a paused loop."""
        return self._paused_loop() or self._take()

    def _paused_loop(self) -> asyncio.AbstractEventLoop | None:
        """Return the borrowed loop if it is paused, or running only for the `wait` of another thread."""
        if (borrowed := self.borrowed) is None or borrowed.loop.is_closed() or _is_current(borrowed.loop):
            return None
        return borrowed.loop if runner_of(borrowed.loop).can_run(borrowed.loop) else None

    def _responds(self, running: RunningLoop) -> bool:
        if _is_current(running.loop):
            return can_nest(running.loop)
        # A paused loop responds as soon as a thread waits.
        if running.loop.is_closed() or (_is_occupied(running.thread) and self._paused_loop() is None):
            return False
        if not self._response.is_set():  # It has not answered the last time either.
            return False
        response = threading.Event()
        with suppress(RuntimeError):  # It has just been closed.
            running.loop.call_soon_threadsafe(response.set)
        if not response.wait(RESPONSE_TIMEOUT):
            self._response = response
        return response.is_set()

    @contextmanager
    def own_loop(self) -> Generator[asyncio.Runner | None]:
        """Yield the block's own loop for a job, or None if another job has it."""
        is_free = self._own_in_use.acquire(blocking=False)
        try:
            yield self._own if is_free else None
        finally:
            if is_free:
                self._own_in_use.release()

    # -- waiting

    @property
    def is_on_borrowed_loop(self) -> bool:
        return (borrowed := self.borrowed) is not None and _is_current(borrowed.loop)

    @property
    def is_nested(self) -> bool:
        """Whether the caller is a task of the borrowed loop that runs inside a `wait`."""
        if (borrowed := self.borrowed) is None or not _is_current(borrowed.loop):
            return False
        return self._nested_waits > 0 or runner_of(borrowed.loop).is_running

    def wait[T](self, future: futures.Future[T]) -> T:
        """Block for a result that may need the borrowed loop. On that loop, or if it is paused, run it meanwhile."""
        return self.submit_and_wait(lambda: future)

    def submit_and_wait[T](self, submit: Callable[[], futures.Future[T]]) -> T:
        """Like `wait`, for work that `submit` begins. A paused loop runs it in one thread until `HANDOVER_AFTER`."""
        borrowed = self.borrowed
        if borrowed is not None and _is_current(borrowed.loop) and can_nest(borrowed.loop):
            future = submit()
            self._nested_waits += 1
            try:
                run_nested(borrowed.loop, future)
            finally:
                self._nested_waits -= 1
        elif (loop := self._paused_loop()) is not None:
            future = runner_of(loop).run_until(loop, submit)
        else:
            future = submit()
        return future.result()

    def wait_for_start[T](self, started: futures.Future[T]) -> T:
        """Like `wait`, but run the loop only once the app needs it. Each task that uses the app would nest a wait."""
        started.add_done_callback(lambda _: self._is_needed.set())
        self._is_needed.wait()
        return self.wait(started)

    def start_wait[T](self, future: futures.Future[T]) -> futures.Future[T]:
        """Like `wait`, for a task of another loop. Return the future that it must await."""
        if self.borrowed is not None and self._paused_loop() is not None and _is_occupied(self.borrowed.thread):
            return self.threads.submit(self.wait, future)
        return future


def explain_other_loop(error: BaseException) -> None:
    """Add the remedy to the error of a job or hook that has used a connection of another event loop."""
    texts = [error_text(each) for each in related_errors(error) if isinstance(each, RuntimeError)]
    if any(sign in text for text in texts for sign in _OTHER_LOOP):
        error.add_note(
            "This code used an object of another asyncio event loop, such as a pooled connection. If only jobs use it, "
            "and the tests do not run the app's lifespan, put them all in one app.testing(share_loop=False) block. "
            "Otherwise, run all jobs and requests of a block within one `with TestClient(api):` that has the app's "
            "lifespan, or within `async with app.open():`. Or give the SQLAlchemy engine poolclass=NullPool in tests."
        )


def _running_loop() -> RunningLoop | None:
    try:
        return None if trio.lowlevel.in_trio_task() else RunningLoop(asyncio.get_running_loop(), threading.get_ident())
    except RuntimeError:
        return None


def _is_current(loop: asyncio.AbstractEventLoop) -> bool:
    return (running := _running_loop()) is not None and running.loop is loop


def _loop_of_test_client() -> RunningLoop | None:
    if (portal := open_portal()) is None:
        return None
    try:
        return cast("RunningLoop | None", portal.call(_running_loop))
    except RuntimeError:  # A portal refuses calls from its own thread.
        return _running_loop()


def _is_occupied(thread: int) -> bool:
    """Return whether a thread cannot run its loop now, because it is the caller or is inside a `TestClient` call.

    An async test that uses the synchronous client blocks its own loop (`test_a_blocked_loop_is_not_given_a_job`).
    Reading that thread's stack saves waiting `RESPONSE_TIMEOUT` to find out.
    """
    if thread == threading.get_ident():
        return True
    top = sys._current_frames().get(thread)  # pyright: ignore[reportPrivateUsage]
    modules = [] if top is None else [module_of(frame) for frame, _ in walk_stack(top)]
    return ("anyio.from_thread", "starlette.testclient") in pairwise(modules)  # innermost first
