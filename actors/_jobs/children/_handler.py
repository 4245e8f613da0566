"""The worker's side of an attempt in a child process: send it, enforce its timeout, and record how it ended."""

import os
import socket
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from math import inf
from typing import Any, Final, cast, final

import trio

from actors._jobs._retry import Retry
from actors._jobs.attempt._attempts import MAX_PASS_DELAY, MIN_PASS_DELAY, Announcement, Call, Runner, StoredCall
from actors._jobs.attempt._stop_signals import check_handlers
from actors._jobs.attempt._worker import ANNOUNCE_TIMEOUT
from actors._workers._handler import JobHandler, timeout_error
from lifecycle._process._pool import NoWorker
from lifecycle._util._environment import wall_time
from lifecycle._util._fresh_context import fresh_context
lazy from actors._jobs.registry._definition import JobDefinition
lazy from actors._workers._process import Attempt

from . import _child
from ._errors import copy_error, describe_exit
lazy from ._pool import ChildPool, JobProcess

KILL_AFTER: Final = 5.0
"""Seconds from the `TimeoutError` to SIGKILL."""

RELOAD_AFTER: Final = 30.0
"""Seconds after which a child whose code cannot take a job is replaced, because the code may have changed again."""


def child_runner(pool: ChildPool) -> Runner:
    """Return the runner of the jobs with `process=True`."""
    return Runner(prepare_for_child, partial(ChildHandler[object], pool=pool), True, partial(_announce, pool))


def prepare_for_child(_job: JobDefinition, stored: StoredCall, _record: Attempt) -> Call:
    """Take the place of `prepare` for a `ChildHandler`. It runs none of the application's code."""
    return cast("Call", stored)


async def _announce(pool: ChildPool, job: JobDefinition, announcement: Announcement) -> bool:
    """Announce a death in another child, because the hooks may have caused it. Return False if there is none."""
    if type(announcement.error) not in (ChildProcessError, TimeoutError, RuntimeError):
        return False
    try:
        with trio.fail_after(ANNOUNCE_TIMEOUT / 2):
            child = await pool.acquire()
    except NoWorker, trio.TooSlowError:
        return False
    has_job, child.began = job.name in child.contents.jobs, False
    try:
        if has_job:
            await child.call(_child.announce, job.name, announcement)
    except BaseException as error:  # noqa: ASYNC103
        await child.kill_and_wait()  # noqa: ASYNC102 (shielded)
        if not isinstance(error, trio.BrokenResourceError):
            raise
    else:
        pool.release(child)
    return child.began


class _Interrupted(Exception):
    """The attempt has no result, because the app is stopping."""


@final
class ChildHandler[J](JobHandler[J]):
    """Makes the calls from `prepare_for_child`."""

    def __init__(self, job: JobDefinition, call_of: Callable[[J], Call], pool: ChildPool) -> None:
        super().__init__(job.function, job.timeout)
        self.name = job.name
        self._call_of = call_of
        self._pool = pool
        self._timers: dict[Attempt, _Timer] = {}

    def interrupt(self, attempt: Attempt) -> bool:
        if (timer := self._timers.get(attempt)) is not None:
            timer.expire()
        return timer is not None

    async def run(self, attempt: Attempt, job: J, warn: Callable[[str, str], None]) -> None:
        """Record the result in `attempt`. After a cancellation, the child is dead."""
        call = cast("StoredCall", self._call_of(job))
        try:
            if isinstance(call.arguments, Exception):
                _record(attempt, call.arguments)
            while attempt.state != "done":  # A child that has died while idle costs no attempt.
                with self.awaiting_child():
                    child = await self._pool.acquire()
                await self._run_in(child, attempt, call, warn)
        except (NoWorker, _Interrupted) as error:
            if not self._pool.system.stopping.is_set():
                warn("no child", f"could not run, so the job returns to its queue: {error}")
                _record(attempt, _postponement(call))

    async def _run_in(
        self, child: JobProcess, attempt: Attempt, call: StoredCall, warn: Callable[[str, str], None]
    ) -> None:
        pool, timer = self._pool, _Timer(child, self._timeout)
        reply: _child.Reply | None
        self._timers[attempt], attempt.started_at = timer, time.monotonic()
        attempt.stack = lambda: (f"in child process {child.process.pid}",)
        check_handlers(attempt.started_at)
        try:
            if lacks := pool.lacks(child, self.name):
                reply = _child.Reply(lacks=lacks)
            else:
                pool.count_attempt(child)
                reply = await timer.call(self.name, self._timeout, call, child.new_log_settings(), attempt.is_awaited)
        except trio.BrokenResourceError as error:
            status = await child.kill_and_wait()  # noqa: ASYNC120 (shielded)
            if child.was_killed_by_pool and not timer.has_killed and error.__cause__ is None:
                raise _Interrupted("its child process was stopped.") from None
            if child.began or timer.has_killed:
                if not timer.has_killed:  # A `ChildProcessError` is an `OSError`, but a death is no outage.
                    attempt.is_listed = False
                _record(attempt, self._death(timer, status, error.__cause__))
                await timer.wait_for_logs()  # noqa: ASYNC120 (the error is recorded)
            return
        except BaseException:
            await child.kill_and_wait()  # noqa: ASYNC102 (shielded)
            raise
        finally:
            del self._timers[attempt]
        is_outdated = reply is not None and reply.lacks and trio.current_time() > child.started_at + RELOAD_AFTER
        # An exception from a signal handler can leave any state behind, and programs that are still running.
        (pool.retire if timer.has_expired or is_outdated else pool.release)(child)
        if reply is None or reply.result:
            attempt.result = b"" if reply is None else reply.result
            _record(attempt, None)
        elif reply.error is None:
            text = f"could not run, because the code on disk lacks {reply.lacks}. It waits for a process that has it."
            warn("other code", text)
            attempt.note = f"The code on the disk of worker {socket.gethostname()}:{os.getpid()} lacks {reply.lacks}."
            _record(attempt, _postponement(call))
        else:
            attempt.signalled_at, attempt.is_shown, attempt.is_announced = reply[3:]
            attempt.is_listed = reply.error.is_listed
            _record(attempt, copy_error(reply.error))
        if timer.has_expired:
            try:
                await child.ended.wait()
            finally:
                await child.kill_and_wait()  # noqa: ASYNC102 (shielded)
        await timer.wait_for_logs()

    def _death(self, timer: _Timer, status: int | None, cause: BaseException | None) -> Exception:
        error: Exception
        if timer.has_killed:
            text = f"{self.name} was cancelled" if timer.is_early else timeout_error(self.name, self._timeout)
            error = TimeoutError(f"{text}, and its process was killed {KILL_AFTER:g} s later")
        else:
            event = describe_exit(status) if cause is None else "could not report its result"
            error = ChildProcessError(f"The process of job {self.name} {event}")
        error.__cause__ = cause
        return error


@final
class _Timer:
    """The time limit of one attempt."""

    def __init__(self, child: JobProcess, timeout: float | None) -> None:
        self.has_expired = self.has_killed = self.is_early = False
        self._child = child
        self._deadline, self._expired_at = trio.current_time() + (inf if timeout is None else timeout), inf
        self._limit = trio.CancelScope(deadline=self._deadline)

    def expire(self) -> None:
        """End the attempt now, as the time limit would."""
        self.is_early = self.is_early or not self.has_expired
        self._limit.cancel()

    async def call(self, *args: object) -> Any:
        """Return the result of `_child.attempt`. Raises `trio.BrokenResourceError` if the child is lost."""
        child = self._child
        child.submit_call(_child.attempt, *args)
        with self._limit:
            return await child.result()
        self.has_expired, self._expired_at = True, trio.current_time()
        if child.process.alive:
            with suppress(ProcessLookupError, PermissionError):
                os.kill(child.process.pid, _child.CANCEL_SIGNAL if self.is_early else _child.TIMEOUT_SIGNAL)
        with trio.move_on_after(KILL_AFTER):
            return await child.result()
        self.has_killed = True
        child.process.kill()
        return await child.result()

    async def wait_for_logs(self) -> None:
        """Wait until the attempt's log records have been handled, as those of a thread are, but keep the time limit."""
        await self._child.logs.drain(min(self._deadline, self._expired_at) + KILL_AFTER)


def _record(attempt: Attempt, error: BaseException | None) -> None:
    attempt.state, attempt.error, attempt.variables = "done", error, None if error is None else fresh_context()
    attempt.failed_at = time.monotonic()


def _postponement(call: StoredCall) -> Retry:
    return Retry(min(MAX_PASS_DELAY, max(MIN_PASS_DELAY, (wall_time() - call.scheduled_at) / 10)), counts=False)
