"""The worker's side of an attempt in a child process: send it, enforce its timeout, and judge how it ended."""

from __future__ import annotations

import os
from contextlib import suppress
from functools import partial
from math import inf
from typing import TYPE_CHECKING, Final, NamedTuple, TypeVar, cast, final

import trio

from actors._workers._handler import JobHandler, timeout_error
from actors.app._attempt._attempts import MAX_PASS_DELAY, MIN_PASS_DELAY, Runner
from actors.app._retry import Retry
from lifecycle._util._background import running
from lifecycle._util._environment import wall_time
from lifecycle._util._fresh_context import fresh_context

from . import _child
from ._errors import copy_error, describe_exit
from ._pool import NoChild

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from actors._workers._process import Attempt
    from actors.app._attempt._attempts import Call
    from actors.app._registry._definition import JobDefinition

    from ._pool import ChildPool, ChildProcess

J = TypeVar("J")

KILL_AFTER: Final = 5.0
"""Seconds from the `TimeoutError` to SIGKILL."""

REPORT_TIMEOUT: Final = 30.0
"""Seconds for another child to start and to show a death to the hooks."""

RELOAD_AFTER: Final = 30.0
"""Seconds after which a child whose code cannot take a job is replaced, because the code may have changed again."""

STOP_DELAY: Final = 10.0
"""Seconds by which the shutdown may follow the signal that its children got too, as a web server closes first."""


class ChildCall(NamedTuple):
    """What the child passes to `prepare`."""

    id: str
    failures: int
    scheduled_at: float
    arguments: dict[str, bytes]
    headers: str


def child_runner(pool: ChildPool) -> Runner:
    """Return the runner of the jobs with `process=True`."""
    return Runner(prepare_for_child, partial(ChildHandler[object], pool=pool), is_in_child=True)


def prepare_for_child(
    _job: JobDefinition, id: str, failures: int, scheduled_at: float, read: Callable[[J], Mapping[str, bytes]],
    stored: J, headers: str = "", _keep: object = None,
) -> Call:  # fmt: skip
    """Take the place of `prepare` for a `ChildHandler`. It runs none of the application's code."""
    try:
        return cast("Call", ChildCall(id, failures, scheduled_at, dict(read(stored)), headers))
    except Exception as error:
        return error


class _Interrupted(Exception):
    """The attempt has no result, because the app is stopping."""


@final
class ChildHandler(JobHandler[J]):
    """Makes the calls from `prepare_for_child`."""

    def __init__(self, job: JobDefinition, call_of: Callable[[J], Call], pool: ChildPool) -> None:
        super().__init__(job.function, job.timeout)
        self.name = job.name
        self._call_of = call_of
        self._pool = pool
        self._hooks = job.hooks
        self._timers: dict[Attempt, _Timer] = {}

    def interrupt(self, attempt: Attempt) -> bool:
        if (timer := self._timers.get(attempt)) is not None:
            timer.expire()
        return timer is not None

    async def run(self, attempt: Attempt, job: J, warn: Callable[[str, str], None]) -> None:
        """Record the result in `attempt`. After a cancellation, the child is dead."""
        call = cast("ChildCall | Exception", self._call_of(job))
        try:
            if isinstance(call, Exception):
                _record(attempt, call)
            while attempt.state != "done":  # A child that has died while idle costs no attempt.
                await self._run_in(await self._pool.acquire(), attempt, cast("ChildCall", call), warn)
        except (NoChild, _Interrupted) as error:
            if not self._pool.system.stopping.is_set():
                warn("no child", f"could not run, so the job returns to its queue: {error}")
                _record(attempt, _postponement(cast("ChildCall", call)))

    async def _run_in(
        self, child: ChildProcess, attempt: Attempt, call: ChildCall, warn: Callable[[str, str], None]
    ) -> None:
        pool, timer = self._pool, _Timer(child, self._timeout)
        pool.count_attempt(child)
        outcome: _child.Outcome | None
        self._timers[attempt] = timer
        attempt.stack = lambda: (f"in child process {child.worker.process.pid}",)
        try:
            outcome = await timer.call(self.name, self._timeout, *call)
        except trio.BrokenResourceError as error:
            status = await child.worker.kill_and_wait()  # noqa: ASYNC120 (shielded)
            if child.was_killed_by_pool and not timer.has_killed and error.__cause__ is None:
                raise _Interrupted("its child process was stopped.") from None
            if child.worker.began or timer.has_killed:
                _record(attempt, death := self._death(timer, status, error.__cause__))
                if self._hooks.around_attempt or self._hooks.tracing.tracer() is not None:
                    await self._show_to_hooks(death, call)  # noqa: ASYNC120 (the error is recorded)
            return
        except BaseException:
            await child.worker.kill_and_wait()  # noqa: ASYNC102 (shielded)
            raise
        finally:
            del self._timers[attempt]
        is_outdated = outcome is not None and outcome.lacks and trio.current_time() > child.started_at + RELOAD_AFTER
        # An exception from a signal handler can leave any state behind, and programs that are still running.
        (pool.retire if timer.has_expired or is_outdated else pool.release)(child)
        if outcome is None or outcome.result:
            attempt.result = b"" if outcome is None else outcome.result
            _record(attempt, None)
        elif outcome.error is None:
            text = f"could not run, because the code on disk lacks {outcome.lacks}. It waits for a process that has it."
            warn("other code", text)
            _record(attempt, _postponement(call))
        else:
            if outcome.was_told_to_stop and not timer.has_expired:  # The signal has also reached the job's programs.
                with trio.move_on_after(STOP_DELAY):
                    await pool.system.stopping.wait()
                    raise _Interrupted
            _record(attempt, copy_error(outcome.error))
        if timer.has_expired:
            try:
                await child.ended.wait()
            finally:
                await child.worker.kill_and_wait()  # noqa: ASYNC102 (shielded)

    async def _show_to_hooks(self, death: Exception, call: ChildCall) -> None:
        """Let the hooks and the tracer report a death. They run in a child, because they may have caused it."""
        with trio.move_on_after(REPORT_TIMEOUT), suppress(NoChild, trio.BrokenResourceError):
            child = await self._pool.acquire()
            try:
                await child.call(_child.show_death, self.name, death, *call[:3], call.headers)
            except BaseException:
                await child.worker.kill_and_wait()  # noqa: ASYNC102 (shielded)
                raise
            self._pool.release(child)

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

    def __init__(self, child: ChildProcess, timeout: float | None) -> None:
        self.has_expired = self.has_killed = self.is_early = False
        self._child = child
        self._limit = trio.CancelScope(relative_deadline=inf if timeout is None else timeout)

    def expire(self) -> None:
        """End the attempt now, as the time limit would."""
        self.is_early = self.is_early or not self.has_expired
        self._limit.cancel()

    async def call(self, *args: object) -> _child.Outcome | None:
        """Run the attempt. Raises `trio.BrokenResourceError` if the child is lost."""
        async with running(self._enforce):
            return cast("_child.Outcome | None", await self._child.call(_child.attempt, *args))

    async def _enforce(self) -> None:
        worker = self._child.worker
        with self._limit:
            await trio.sleep_forever()
        self.has_expired = True
        if worker.alive:
            with suppress(ProcessLookupError, PermissionError):
                os.kill(worker.process.pid, _child.TIMEOUT_SIGNAL)
        await trio.sleep(KILL_AFTER)
        self.has_killed = True
        worker.kill()


def _record(attempt: Attempt, error: BaseException | None) -> None:
    attempt.state, attempt.error, attempt.variables = "done", error, None if error is None else fresh_context()


def _postponement(call: ChildCall) -> Retry:
    return Retry(min(MAX_PASS_DELAY, max(MIN_PASS_DELAY, (wall_time() - call.scheduled_at) / 10)), counts=False)
