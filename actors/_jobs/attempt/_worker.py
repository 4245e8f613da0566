"""What the workers of both engines do between the end of an attempt and its settlement.

Invariants:
- A failure that uses an attempt has passed the hooks, and a final one has reached the web framework, once each.
- A failure that has been announced as final stays final.

Design: the attempt itself announces what it can, so that the hooks see the original exception in its context. It
records that in its `Attempt`, and the worker announces the rest, such as a death.
"""

import logging
import time
from abc import abstractmethod
from collections.abc import AsyncGenerator
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from functools import partial
from math import inf
from typing import Final, Never

import trio

from actors._jobs._current import CURRENT, JobAttempt, call_as
from actors._jobs._result_waits import is_awaited_around
from actors._jobs._retry import is_retry
from actors._model.core._internals import core_of
from actors._workers._base import REFUSED_DELAY, QueueWorkerBase, WorkerRun
from actors._workers._process import Attempt
from lifecycle._util._background import running
from lifecycle._util._error_observers import report_caught
from lifecycle._util._exceptions import clear_locals
from lifecycle._util._logs import get_logger
from lifecycle._util._text import MAX_DESCRIPTION, describe_error
lazy from actors._jobs.registry._definition import JobDefinition
lazy from actors._model.core._context import ActorContext
lazy from actors._model.core._system_core import SystemCore
lazy from actors._store_context import StoreContext

from ._attempts import Announcement, Runner, StoredCall, announcement_for, describe
from ._hooked_call import HOOKED
from ._last_run import RunRecorder
from ._outcome import Outcome, decide, delay_after, follows_signal, is_shutdown_error, may_be_outage
from ._pause_reports import report_pauses
from ._stop_signals import STOP_WINDOW, last_stop_signal, program_signalled_at

FINAL: Final = "final, kept as a failed job"

# All in seconds.
ANNOUNCE_TIMEOUT: Final = 30.0
LAST_ANNOUNCE_TIMEOUT: Final = 0.2
"""At the shutdown deadline, the rest of the time is for writing the results."""
POLL_INTERVAL: Final = 0.05

_log: Final = get_logger("tenure.app")
_is_enabled: Final = _log.logger.isEnabledFor
_failure_log: Final = get_logger("tenure.actors")


class AttemptWorker[J](QueueWorkerBase[J]):
    """The worker of one job of an app. Its subclass sets `_job`, `_runner` and `_stores`."""

    _job: JobDefinition
    _runner: Runner
    _stores: StoreContext
    _recorder: RunRecorder | None = None
    """Only a schedule has one."""

    @asynccontextmanager
    async def _new_run(self, context: ActorContext[Never], start_gap: float = 0.0) -> AsyncGenerator[WorkerRun]:
        async with super()._new_run(context, start_gap) as run, AsyncExitStack() as stack:
            if self._job.cron is not None:
                self._recorder = RunRecorder(self._stores, self._job.name)
                await stack.enter_async_context(self._recorder.writing())
            if run.pause is not None:
                report = partial(report_pauses, self._stores, self._job.channel, run.pause)
                await stack.enter_async_context(running(report))
            yield run

    @abstractmethod
    def _stored(self, job: J) -> StoredCall:
        """Return what the store has about a call."""

    def _identity(self, job: J) -> str:
        return self._stored(job).id

    def _described(self, job: J) -> JobAttempt:
        return describe(self._job, self._stored(job))

    def _warn(self, run: WorkerRun, job: J, cause: str, text: str) -> None:
        call_as(self._described(job), partial(super()._warn, run, job, cause, text))  # for the fields of the log record

    def _is_cancelled(self, job: J) -> bool:
        """Return whether `Job.cancel` has reached a job."""
        return False

    def _is_listed(self, attempt: Attempt) -> bool:
        assert attempt.error is not None
        return may_be_outage(self._job, attempt.error) if attempt.is_listed is None else attempt.is_listed

    def _began(self) -> None:
        if self._recorder is not None:
            self._recorder.began()

    def _ended(self, job: J, attempt: Attempt) -> None:
        super()._ended(job, attempt)
        if attempt.state != "done":
            self._log_attempt(job, attempt, "cancelled" if self._is_cancelled(job) else "interrupted")
        elif attempt.error is None:  # Otherwise `_report` gets the outcome.
            self._log_attempt(job, attempt, "succeeded")

    def _log_attempt(self, job: J, attempt: Attempt, outcome: Outcome) -> None:
        """Log the one line that every attempt has. Its arguments may be secret."""
        if self._recorder is not None:
            self._recorder.ended(outcome, attempt.duration)
        if _is_enabled(logging.DEBUG):
            call, text = self._stored(job), "Job %s %s, attempt %d: %s after %.3f s"
            values = _shown_name(self._job, call), call.id, call.failures + 1, outcome, attempt.duration
            call_as(self._described(job), partial(_log.debug, text, *values))

    def _decide(self, run: WorkerRun, job: J, attempt: Attempt, *, is_cancelled: bool = False) -> Outcome:
        """Return the outcome of an attempt that has raised. Call `_conclude` first."""
        error, core = attempt.error, core_of(run.context.system)
        is_stopping = _takes_no_more_jobs(core) or (
            core.nesting_.is_outer_stopping and not is_awaited_around(self._stored(job).id, core)
        )
        assert error is not None
        signalled_at = last_stop_signal()
        if is_stopping or signalled_at >= attempt.started_at:  # Otherwise a signal was meant only for its program.
            signalled_at = max(signalled_at, attempt.signalled_at)
        is_cut_short = not attempt.is_announced and (
            follows_signal(self._job, attempt, signalled_at, attempt.failed_at)
            or (is_stopping and (is_shutdown_error(error) or trio.current_effective_deadline() == -inf))
        )
        failures, is_excused = self._stored(job).failures, attempt.snooze is not None
        return decide(
            self._job, failures, error, is_cancelled=is_cancelled, is_cut_short=is_cut_short, is_excused=is_excused
        )

    def _delay(self, run: WorkerRun, job: J, attempt: Attempt, outcome: Outcome) -> float:
        """Return the seconds from an attempt that has raised until the next."""
        assert attempt.error is not None
        core = core_of(run.context.system)
        delay = delay_after(outcome, self._job, self._stored(job).failures, attempt, run.context.system.random)
        # The app still works for the backlog of the system around it, so it would take the call again at once.
        is_refused_again = core.nesting_.is_outer_stopping and not _takes_no_more_jobs(core)
        if outcome == "interrupted" and is_refused_again and is_shutdown_error(attempt.error):
            return max(delay, REFUSED_DELAY)
        return delay

    async def _conclude(self, run: WorkerRun, job: J, attempt: Attempt, *, is_wanted: bool) -> None:
        """Announce the failure of an attempt, unless its job was cancelled or lost, which `is_wanted` denies."""
        assert attempt.error is not None
        attempt.signalled_at = max(attempt.signalled_at, program_signalled_at(attempt.error))
        attempt.failed_at = min(attempt.failed_at, time.monotonic())
        if not self._is_cancelled(job):
            self._apply_pause_on(run, job, attempt)
        if not is_wanted or attempt.snooze is not None:
            return
        is_signalled = follows_signal(self._job, attempt, attempt.signalled_at, attempt.failed_at)
        if decide(self._job, 0, attempt.error, is_cut_short=is_signalled) == "interrupted":
            with trio.move_on_after(STOP_WINDOW):  # The signal can reach a program before this process.
                while self._decide(run, job, attempt) != "interrupted":  # noqa: ASYNC110
                    await trio.sleep(POLL_INTERVAL)
        outcome = self._decide(run, job, attempt)
        if (announcement := announcement_for(self._job, self._stored(job), attempt, outcome)) is not None:
            await self._announce(announcement, ANNOUNCE_TIMEOUT)
            attempt.is_shown, attempt.is_announced = True, announcement.is_final

    async def _give_up(self, job: J, error: Exception, *, is_at_deadline: bool = False) -> None:
        """Log and announce the final failure of a job whose last attempt never ended."""
        if self._recorder is not None:
            self._recorder.ended("failed", 0.0)
        text = "Job %s %s is now a failed job: %s"
        described = self._described(job)
        call_as(described, partial(_failure_log.error, text, self._job.name, described.id, error))
        if (
            announcement := announcement_for(self._job, self._stored(job), Attempt("done", error), "failed")
        ) is not None:
            with trio.CancelScope(shield=is_at_deadline):
                await self._announce(announcement, LAST_ANNOUNCE_TIMEOUT if is_at_deadline else ANNOUNCE_TIMEOUT)

    async def _announce(self, announcement: Announcement, seconds: float) -> None:
        with trio.move_on_after(seconds):
            if self._runner.announce is None or not await self._runner.announce(self._job, announcement):
                make = partial(announcement.make, self._job)
                with suppress(RuntimeError):  # There is no thread for it. The failure is still logged and stored.
                    await trio.to_thread.run_sync(make, limiter=trio.CapacityLimiter(1), abandon_on_cancel=True)

    def _report(
        self, run: WorkerRun, job: J, attempt: Attempt, outcome: Outcome, delay: float, *, is_lost: bool
    ) -> None:
        """Log an attempt that has raised, as a record of its job."""
        error, variables, described = attempt.error, attempt.variables, self._described(job)
        assert error is not None
        assert variables is not None
        if (call := variables.get(HOOKED)) is not None and call.variables is not None:
            variables = call.variables
        attempt.variables = variables = variables.copy()
        variables.run(CURRENT.set, described)
        self._log_attempt(job, attempt, outcome)
        if outcome == "failed":
            self._forget_errors(run, job)
        result = (
            "this process had lost it" if is_lost else FINAL if outcome == "failed" else f"retrying in {delay:.1f} s"
        )
        text, label = f"attempt {described.attempt} of {self._job.retries + 1}; {result}", self._label(job)
        if outcome in ("cancelled", "interrupted"):
            report_caught(error, label, run.context.cell_.system, excuse="possibly handled")
        if outcome == "cancelled":
            self._log_cancellation(job)
        elif outcome == "interrupted":
            text = "was cut short by the shutdown, so the job returns to its queue. Cause:"
            self._warn(run, job, "interrupted", f"{text} {describe_error(error, MAX_DESCRIPTION)}")
        elif outcome != "snoozed" and result != FINAL and is_retry(error):  # That is no error, so it has no traceback.
            cause = "" if error.__cause__ is None else f" Cause: {describe_error(error.__cause__, MAX_DESCRIPTION)}"
            variables.run(_log.info, "Retry requested by %s (%s).%s", label, text, cause)
        elif outcome != "snoozed":
            self._report_failure(run, job, attempt, text)
        clear_locals(error)

    def _log_cancellation(self, job: J) -> None:
        described = self._described(job)
        call_as(described, partial(_log.info, "Job %s %s was cancelled.", self._job.name, described.id))


def _takes_no_more_jobs(system: SystemCore) -> bool:
    return system.stopping.is_set() or system.nesting_.is_host_stopping


def _shown_name(job: JobDefinition, call: StoredCall) -> str:
    """Return the path of a web framework's task, or else the job's name."""
    unwrap = getattr(job.function, "shown_call_", None)
    if unwrap is not None and not isinstance(call.arguments, Exception):
        small = {name: data for name, data in call.arguments.items() if len(data) < MAX_DESCRIPTION}
        with suppress(ValueError):
            return unwrap({name: job.arguments.show(name, data) for name, data in small.items()})[0] or job.name
    return job.name


def worker_died(job: JobDefinition, crashes: int) -> Exception:
    """Return the error of a job that has been given up because it kills its workers."""
    return RuntimeError(f"The process of job {job.name} died during {crashes} attempts, the last in isolation")
