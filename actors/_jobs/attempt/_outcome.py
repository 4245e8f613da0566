"""What becomes of a job whose attempt has ended. Both engines, child processes and `JobTester` ask `decide`."""

from random import Random
from typing import Final, Literal

from actors._jobs._queues import EnqueueFailed
from actors._jobs._retry import Retry, is_snooze, retry_delay
from actors._jobs.table._values import ClaimedJob, Failure, Settlement
from actors._model.stopping._refusals import is_refusal_by_shutdown
from actors._workers._failures import is_listed, is_permanent
from lifecycle import leaves
from lifecycle._util._text import MAX_DESCRIPTION, describe_error, printable, printable_lines
from lifecycle._util._tracebacks import application_line, with_traceback_text, without_callers
lazy from actors._jobs.registry._definition import JobDefinition
lazy from actors._workers._process import Attempt

from ._stop_signals import STOP_WINDOW

type Outcome = Literal["succeeded", "cancelled", "snoozed", "interrupted", "retrying", "failed"]
"""Only the last two use an attempt. A job that was "interrupted" by a stop returns to its queue."""

MAX_TRACEBACK: Final = 8000
"""Characters that are stored for each failed attempt."""


def decide(
    job: JobDefinition,
    failures: int,
    error: BaseException | None,
    *,
    is_cancelled: bool = False,
    is_cut_short: bool = False,
    is_excused: bool = False,
) -> Outcome:
    """Return the outcome of an attempt that follows `failures` others.

    `is_cut_short` blames a stop for `error`, and `is_excused` an outage.
    """
    if error is None:
        return "succeeded"
    if is_cancelled:
        return "cancelled"
    if is_excused or is_snooze(error):
        return "snoozed"
    if is_permanent(error):
        return "failed"
    if is_cut_short:
        return "interrupted"
    return "failed" if failures >= job.retries else "retrying"


def may_be_outage(job: JobDefinition, error: BaseException) -> bool:
    """Return whether the job's `pause_on` applies to `error`. A `Retry` has its own rules, whatever is listed."""
    return is_listed(error, job.pause_on) and not any(isinstance(one, Retry) for one in leaves(error))


def follows_signal(job: JobDefinition, attempt: Attempt, signalled_at: float, now: float) -> bool:
    """Return whether an attempt that has failed `now` did so just after a stop signal, and within its timeout."""
    is_in_time = job.timeout is None or now < attempt.started_at + job.timeout
    return is_in_time and signalled_at >= max(attempt.started_at, now - STOP_WINDOW)


def is_shutdown_error(error: BaseException) -> bool:
    """Return whether a shutdown can cause `error`. Near its deadline, entities and actors stop before the last jobs."""
    return all(is_refusal_by_shutdown(one) or isinstance(one, EnqueueFailed) for one in leaves(error))


def delay_after(outcome: Outcome, job: JobDefinition, failures: int, attempt: Attempt, random: Random) -> float:
    """Return the seconds from an attempt that has raised until the next."""
    assert attempt.error is not None
    if outcome in ("cancelled", "failed"):
        return 0.0
    if attempt.snooze is not None:
        return attempt.snooze
    return retry_delay(attempt.error, 0.0 if outcome == "interrupted" else job.backoff.delay(failures + 1, random))


def settlement_of(
    outcome: Outcome, job: JobDefinition, row: ClaimedJob, attempt: Attempt, random: Random
) -> Settlement:
    """Return how the job table records an outcome. It turns that of a cancelled job into the cancellation."""
    if (error := attempt.error) is None:
        return Settlement(row.id, row.runs, "succeeded", 0.0, None, attempt.result, job.keep_result)
    delay = delay_after(outcome, job, row.failures, attempt, random)
    failure = None if outcome in ("snoozed", "interrupted") else failure_of(error)
    if outcome in ("cancelled", "failed"):
        return Settlement(row.id, row.runs, "failed", failure=failure)
    return Settlement(row.id, row.runs, "waiting", delay, failure, printable(attempt.note).encode())


def failure_of(error: BaseException) -> Failure:
    """Return the stored form of an attempt's error."""
    cls = type(error)
    return Failure(
        error_type=printable(f"{cls.__module__}.{cls.__qualname__}"),
        error=describe_error(error, MAX_DESCRIPTION),
        location=application_line(error) or "",
        traceback=printable_lines(without_callers(with_traceback_text(error)[1]), MAX_TRACEBACK),
    )
