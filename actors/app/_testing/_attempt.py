"""Run one attempt of a claimed job, with its time limit and its cancellation.

A `def` job always runs in the caller's thread. An async one runs in the app if that is running, and otherwise on the
loop that `AsyncioLoops` chooses, or in a Trio run of its own. If that is not possible, it starts the app.
"""

import asyncio
import signal
import threading
from collections.abc import Awaitable, Callable
from contextlib import ExitStack, suppress
from functools import partial
from inspect import isawaitable
from random import Random
from types import FrameType
from typing import Final, final

import trio
lazy from asgiref.sync import async_to_sync

from actors._jobs._framework import Framework
from actors._jobs._retry import is_retry
from actors._jobs.attempt._attempts import (
    announcement_for,
    flag_cancelled,
    job_handler,
    prepare,
    stored_call,
)
from actors._jobs.attempt._django_connections import django_connections
from actors._jobs.attempt._outcome import decide, may_be_outage, settlement_of
from actors._jobs.children._interruption import Interruption
from actors._jobs.table._values import ClaimedJob, Failure, Settlement
from actors._workers._handler import JobHandler, timeout_error
from actors._workers._outage import MAX_INTERVAL
from actors._workers._process import Attempt
from lifecycle._util._fresh_context import fresh_context
lazy from actors._jobs.registry._definition import JobDefinition

from ._asyncio_loops import explain_other_loop
from ._loop_control import is_on_event_loop
lazy from ._apps import BlockApps

_INTERRUPT: Final = signal.SIGURG
"""Test runners use SIGALRM, and this one is ignored by default."""


@final
class ManualAttempt:
    """`run` is for one thread, and `cancel` for any."""

    def __init__(self, job: JobDefinition, row: ClaimedJob, apps: BlockApps) -> None:
        self.row: ClaimedJob = row
        self._job = job
        self._apps = apps
        self._record = Attempt(is_awaited=bool(row.entity))
        self._is_cancelled = self._was_interrupted = False
        self._interrupt: Callable[[], object] = lambda: None

    def cancel(self) -> None:
        """Interrupt the job as a worker does after `Job.cancel`."""
        if not self._is_cancelled:
            self._is_cancelled = True
            with suppress(RuntimeError):  # Its event loop has ended.
                self._interrupt()

    def _on_cancel(self, call: Callable[[], object], interrupt: Callable[[], object]) -> None:
        def flag_and_interrupt() -> None:
            flag_cancelled(call)
            interrupt()

        self._interrupt = flag_and_interrupt
        if self._is_cancelled:
            flag_and_interrupt()

    def run(self, random: Random) -> tuple[Settlement, BaseException | None]:
        """Return what to record, and the error unless it ends in a cancellation, a snooze or a granted `Retry`."""
        job, row, record = self._job, self.row, self._record
        stored = stored_call(row)
        try:
            call = prepare(job, stored, record)
            if isinstance(call, Exception):
                raise call
            fresh_context().run(self._call, call)
        except BaseException as error:  # noqa: ASYNC103 (nothing is awaited)
            record.error = error
        if self._was_interrupted:
            return Settlement(row.id, row.runs, "failed", failure=Failure(error="The attempt was cancelled")), None
        if is_excused := record.error is not None and may_be_outage(job, record.error):
            record.snooze = MAX_INTERVAL
        outcome = decide(job, row.failures, record.error, is_cancelled=self._is_cancelled, is_excused=is_excused)
        announcement = announcement_for(job, stored, record, outcome)
        if announcement is not None and not isinstance(record.error, KeyboardInterrupt):
            fresh_context().run(announcement.make, job)
        settlement, failure = settlement_of(outcome, job, row, record, random), record.error
        if (
            isinstance(failure, Exception)
            and outcome != "failed"
            and (outcome in ("cancelled", "snoozed") or is_retry(failure))
        ):
            failure = None
        return settlement, failure

    def _call(self, call: Callable[[], object]) -> None:
        if self._job.is_async:
            self._await(call)
        elif isawaitable(result := self._call_in_thread(call)):
            self._await(lambda: result)

    # -- `def` jobs

    def _call_in_thread(self, call: Callable[[], object]) -> object:
        """A job with `process=True` is interrupted as in a child process, but only the main thread gets signals."""
        job, is_overdue, interruptions = self._job, threading.Event(), list[Interruption]()
        has_signal = job.process and threading.current_thread() is threading.main_thread()
        is_running = False

        def interrupt() -> None:
            if has_signal and is_running:
                signal.pthread_kill(threading.main_thread().ident or 0, _INTERRUPT)

        def on_signal(_number: int, frame: FrameType | None) -> None:
            if is_running and not interruptions and (self._is_cancelled or is_overdue.is_set()):
                interruptions.append(Interruption(self._interruption_error(), _packages_of(job)))
                interruptions[0].raise_in(frame, attempt.__code__)

        def time_out() -> None:
            is_overdue.set()
            flag_cancelled(call)
            interrupt()

        def attempt() -> object:
            nonlocal is_running
            try:
                is_running = True
                self._on_cancel(call, interrupt)
                return call()
            finally:
                is_running = False

        with ExitStack() as stack:
            if has_signal:
                stack.callback(signal.signal, _INTERRUPT, signal.signal(_INTERRUPT, on_signal))
            if job.timeout is not None:
                (timer := threading.Timer(min(job.timeout, threading.TIMEOUT_MAX), time_out)).start()
                stack.callback(timer.join)
                stack.callback(timer.cancel)
            try:
                result = attempt()
            except BaseException as error:
                if interruptions and (unwrapped := interruptions[0].unwrap(error)) is not error:
                    raise unwrapped from None  # noqa: ASYNC104
                raise
        if job.process and not has_signal and is_overdue.is_set():
            raise timeout_error(job.name, job.timeout)
        return result

    def _interruption_error(self) -> TimeoutError:
        if not self._is_cancelled:
            return timeout_error(self._job.name, self._job.timeout)
        vars(error := TimeoutError(f"{self._job.name} was cancelled"))["is_cancellation_"] = True
        return error

    # -- async jobs

    def _await(self, call: Callable[[], object]) -> None:
        if (error := self._await_on_some_loop(call)) is not None:
            explain_other_loop(error)
            raise error

    def _await_on_some_loop(self, call: Callable[[], object]) -> BaseException | None:
        apps, loops, on_trio = self._apps, self._apps.loops, partial(self._await_on_trio, call)
        if self._job.loop == "asyncio" and not apps.is_opened_by_test():
            loops.choose()
            if apps.running() is None and (borrowed := loops.take_for_wait()) is not None:
                attempt = self._await_on_asyncio(call)
                return loops.submit_and_wait(partial(asyncio.run_coroutine_threadsafe, attempt, borrowed))
        if apps.running() is None and not is_on_event_loop():
            if self._job.loop == "trio":
                return trio.run(on_trio)
            if django_connections() is not None:  # This brings the queries of the async ORM back to the test's thread.
                return async_to_sync(self._await_on_asyncio)(call)
            with loops.own_loop() as runner:
                if runner is not None:  # Otherwise another job has it, and may be waiting for this one.
                    return runner.run(self._await_on_asyncio(call), context=fresh_context())
        return apps.start().bridge.call_blocking(on_trio)

    async def _await_on_trio(self, call: Callable[[], object]) -> BaseException | None:
        """Await an attempt as a worker does, and return its error."""
        handler: JobHandler[None] = job_handler(self._job, lambda _: call, on_loop=True)
        record, token = Attempt(), trio.lowlevel.current_trio_token()
        with trio.CancelScope() as scope:
            self._on_cancel(call, lambda: token.run_sync_soon(scope.cancel))
            await handler.run(record, None, lambda _cause, _text: None)
        self._was_interrupted = scope.cancelled_caught and record.error is None
        return record.error

    async def _await_on_asyncio(self, call: Callable[[], Awaitable[object] | object]) -> BaseException | None:
        job, loop, task = self._job, asyncio.get_running_loop(), asyncio.current_task()
        assert task is not None
        limit = asyncio.timeout(job.timeout)
        try:
            async with limit:
                self._on_cancel(call, lambda: loop.call_soon_threadsafe(task.cancel))
                if isawaitable(result := call()):
                    await result
        except TimeoutError as error:
            return timeout_error(job.name, job.timeout) if limit.expired() else error
        except asyncio.CancelledError:  # noqa: ASYNC103 (this cancellation ends here)
            if not self._is_cancelled:
                raise
            self._was_interrupted = True
        except BaseException as error:  # noqa: ASYNC103 (the caller raises it; here SystemExit would stop the loop)
            return error  # noqa: ASYNC104
        return None


def _packages_of(job: JobDefinition) -> set[str]:
    return {str(getattr(job.function, "__module__", "")).partition(".")[0], *Framework.job_packages}
