"""Run an asyncio loop that belongs to a test while the test is not running it."""

import asyncio
import threading
from collections.abc import Callable
from concurrent import futures
from contextlib import suppress
from typing import Any, Final, final
from weakref import WeakKeyDictionary

import trio

from actors.aio._guest import host_loop

HANDOVER_AFTER: Final = 2.0
"""Seconds for which a thread keeps running a paused loop for the result of another thread."""


@final
class PausedLoopRunner:
    """Runs a loop that is neither running nor closed, for any number of threads that wait for results.

    A loop is paused after an async fixture has returned, and a synchronous test then calls the app
    (`test_jobs_keep_their_engine_after_an_async_fixture_has_returned`).

    The first thread runs it for the others too, because a query of SQLAlchemy must end in the thread where it began.
    Another one's result may depend on what that thread does next, though, so a helper thread takes over in the end
    (`test_a_job_of_another_thread_can_wait_for_the_test_after_an_async_fixture`).
    """

    def __init__(self) -> None:
        self._threads = futures.ThreadPoolExecutor(1, "tenure-testing")
        self._awaited: list[futures.Future[Any]] = []
        self._changed = threading.Condition()

    @property
    def is_running(self) -> bool:
        return bool(self._awaited)

    def can_run(self, loop: asyncio.AbstractEventLoop) -> bool:
        with self._changed:
            return self.is_running or not loop.is_running()

    def run_until[T](
        self, loop: asyncio.AbstractEventLoop, submit: Callable[[], futures.Future[T]]
    ) -> futures.Future[T]:
        """Call `submit`, keep `loop` running until its future is done, and return that. The last caller pauses `loop`.

        `submit` is called under the lock. Otherwise another thread could begin the work, find nobody waiting for it,
        and leave the rest to this one (`test_a_job_stays_in_one_thread_if_its_caller_is_slow_to_wait`).
        """
        with self._changed:
            future = submit()
            self._awaited.append(future)
            if len(self._awaited) > 1:
                future.add_done_callback(self._notify)
                self._changed.wait_for(lambda: future.done() and not self._is_ending())
                return future
        if host_loop() is loop and not _is_in_task_or_callback():
            # This thread is in a Trio run, but only as the guest of `loop`. That run pauses in any other thread. A
            # session fixture that holds the app's lifespan needs this
            # (`test_a_lifespan_ends_after_its_paused_loop_has_run_a_job`).
            self._run(loop)
        else:
            call_outside_loop(lambda: self._run(loop), self._threads)
        return future

    def _is_ending(self) -> bool:
        return self.is_running and all(each.done() for each in self._awaited)

    def _notify(self, _: object = None) -> None:
        with self._changed:
            self._changed.notify_all()

    def _run(self, loop: asyncio.AbstractEventLoop) -> None:
        timeout = None
        try:
            while loop.run_until_complete(_completes(self._awaited[0], timeout)):
                with self._changed:
                    del self._awaited[0]
                    if not self._awaited:
                        return
                timeout = HANDOVER_AFTER
        except BaseException:
            self._awaited.clear()  # After Ctrl-C, leaving the block needs the loop again.
            raise
        finally:
            self._notify()
        self._threads.submit(self._run, loop)


_RUNNERS: Final = WeakKeyDictionary[asyncio.AbstractEventLoop, PausedLoopRunner]()


def runner_of(loop: asyncio.AbstractEventLoop) -> PausedLoopRunner:
    """Return the runner for the pauses of `loop`, which the blocks of all apps share."""
    return _RUNNERS.get(loop) or _RUNNERS.setdefault(loop, PausedLoopRunner())


async def _completes(future: futures.Future[Any], within: float | None) -> bool:
    """Wait for `future`, whatever its outcome, and return whether it is done."""
    done = futures.Future[None]()
    future.add_done_callback(lambda _: done.set_result(None))
    await asyncio.wait([asyncio.wrap_future(done)], timeout=within)
    return future.done()


def call_outside_loop(function: Callable[[], object], threads: futures.Executor) -> None:
    """Call a function that runs a loop: in this thread, unless that is running another one."""
    if is_on_event_loop():
        threads.submit(function).result()
    else:
        function()


def is_on_event_loop() -> bool:
    return trio.lowlevel.in_trio_run() or _is_in_task_or_callback()


def _is_in_task_or_callback() -> bool:
    try:
        return trio.lowlevel.in_trio_task() or asyncio.get_running_loop().is_running()
    except RuntimeError:
        return False


def hide_task(task: asyncio.Task[None]) -> None:
    """Remove a task from `asyncio.all_tasks`, if this version of asyncio allows that.

    A fixture that cancels leftover tasks needs this (`test_a_fixture_that_ends_all_tasks_does_not_see_a_hook`).
    """
    if (unregister := getattr(asyncio, "_unregister_task", None)) is not None:
        unregister(task)


def can_nest(loop: asyncio.AbstractEventLoop) -> bool:
    """Return whether `run_nested` works on this loop. It does not on uvloop."""
    return hasattr(loop, "_run_once") and hasattr(loop, "_ready") and hasattr(asyncio, "_leave_task")


def run_nested(loop: Any, future: futures.Future[Any]) -> None:
    """Run iterations of `loop` from one of its callbacks, until `future` is done.

    An async test calls the blocking `JobTester.run`, whose job needs that same loop (`test_an_async_test`). asyncio
    refuses to run a task while another one is current, so the test's task is taken off the loop meanwhile.
    """
    private: Any = asyncio
    task, queued = asyncio.current_task(), len(loop._ready)

    def wake(_: object = None) -> None:
        with suppress(RuntimeError):  # The wait was interrupted, and the loop has been closed since.
            loop.call_soon_threadsafe(lambda: None)

    future.add_done_callback(wake)
    if task is not None:
        private._leave_task(loop, task)
    try:
        while not future.done():
            loop._run_once()
    finally:
        if task is not None:
            private._enter_task(loop, task)
        for _ in range(queued):  # The outer iteration has counted its callbacks, and still takes that many.
            wake()
