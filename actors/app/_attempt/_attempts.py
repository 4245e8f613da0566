"""One attempt at a job, whichever store it came from: decode the arguments, call the function, and judge the result."""

from __future__ import annotations

from functools import partial
from inspect import isawaitable
from typing import TYPE_CHECKING, Any, Final, NamedTuple, TypeAlias, TypeVar

import msgspec

from actors import ActorStopped, SystemStopped
from actors._workers._failures import is_permanent
from actors._workers._handler import JobHandler
from actors.app._current import CURRENT, JobAttempt, call_as
from actors.app._info import utc_time
from actors.app._queues import EnqueueFailed
from actors.app._retry import is_snooze, retry_delay
from actors.mq import PayloadDamaged
from leases._jobs._values import Failure, Settlement
from lifecycle import leaves
from lifecycle._util._exceptions import clear_locals
from lifecycle._util._logs import get_logger
from lifecycle._util._text import MAX_DESCRIPTION, describe_error, error_text, printable, printable_lines
from lifecycle._util._tracebacks import application_line, with_traceback_text, without_callers
from transport.wire._values import UnknownFields

from ._django_connections import call_with_connections
from ._hooked_call import HOOKED, HookedCall

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping
    from random import Random

    from actors._workers._base import WorkerRun
    from actors._workers._process import Attempt
    from actors.app._registry._definition import JobDefinition
    from actors.app._registry._origin import OtherFunction
    from leases._jobs._values import ClaimedJob

J = TypeVar("J")

Call: TypeAlias = "Callable[[], object] | Exception"
"""The function with its arguments, or the reason that they are unreadable, which the attempt then raises."""

FINAL: Final = "final, kept as a failed job"

MIN_PASS_DELAY: Final = 0.2
MAX_PASS_DELAY: Final = 30.0
"""Seconds that a job waits after a worker could not take it. The delay is a tenth of its age, within these limits."""

_SHUTDOWN_ERRORS: Final = (ActorStopped, SystemStopped, EnqueueFailed)

_log: Final = get_logger("tenure.app")

_WRONG_LOOP: Final = {
    "trio": (
        ("no running event loop", "no current event loop", "unrecognized yield message", "used inside a task"),
        "awaited asyncio code, but it runs on Trio. Pass loop='asyncio' to App() or to its decorator.",
    ),
    "asyncio": (
        ("must be called from async context", "Task got bad yield"),
        "awaited Trio code, but it runs on asyncio. Pass loop='trio' to its decorator.",
    ),
}
"""By the job's loop: parts of the errors that the other library's code causes there, and the advice."""

MAX_TRACEBACK: Final = 8000
"""Characters that are stored for each failed attempt."""

_decode: Final = msgspec.msgpack.Decoder(dict[str, bytes]).decode


class Runner(NamedTuple):
    """Where a job's attempts run: `prepare` and `job_handler`, or their substitutes for a child process."""

    prepare: Callable[..., Call]
    handler: Callable[[JobDefinition, Callable[[Any], Call]], JobHandler[Any]]
    is_in_child: bool = False


def prepare(
    job: JobDefinition, id: str, failures: int, scheduled_at: float, read: Callable[[J], Mapping[str, bytes]],
    stored: J, headers: str = "", keep: Callable[[bytes], None] | None = None,
) -> Call:  # fmt: skip
    """Return the call of an attempt, with its hooks and span. `headers` are those that were stored with the job.

    `keep` receives the result of a job that keeps it. Raises `UnknownFields` if this version cannot take the job.
    """
    is_hooked = job.hooks.around_attempt or job.hooks.tracing.tracer() is not None
    function: Callable[[], object]
    try:
        args, kwargs = job.arguments.decode(read(stored))
        function = partial(job.function, *args, **kwargs)
        if job.result is not None and keep is not None:
            function = partial(job.result.call, function, keep)
    except UnknownFields:
        raise
    except Exception as error:
        if not is_hooked:
            return error
        function = partial(_raise, error)
    attempt = describe(job, id, failures, scheduled_at)
    call = _call_in_own_context if job.is_async and job.loop == "trio" else call_as
    return partial(call, attempt, HookedCall(job, attempt, headers, function) if is_hooked else function)


def _call_in_own_context(attempt: JobAttempt, function: Callable[[], object]) -> object:
    """A cheaper `call_as`, for a coroutine that is awaited in this context, which ends with the attempt."""
    CURRENT.set(attempt)
    return function()


def describe(job: JobDefinition, id: str, failures: int, scheduled_at: float) -> JobAttempt:
    """Return what `current_job` returns during an attempt."""
    return JobAttempt(id, job.name, failures + 1, utc_time(scheduled_at), is_last=failures >= job.retries)


def flag_cancelled(call: Call) -> None:
    """Tell the function that a call from `prepare` is running that it should end."""
    if isinstance(call, partial):
        call.args[0].cancel_()


def _raise(error: Exception) -> None:
    raise error


def job_handler(job: JobDefinition, call_of: Callable[[J], Call], *, on_loop: bool = False) -> JobHandler[J]:
    """Return the handler that makes the calls from `prepare`. With `on_loop`, even a `def` job gets no thread."""
    on_loop = on_loop or job.is_async
    handler_type, await_elsewhere = JobHandler[J], None
    if job.loop == "asyncio":
        from ._asyncio_jobs import AsyncioHandler, await_on_asyncio

        handler_type, await_elsewhere = AsyncioHandler[J], await_on_asyncio

    def call(stored: J) -> object:
        if isinstance(prepared := call_of(stored), Exception):
            raise prepared
        result = prepared() if on_loop else call_with_connections(job.name, prepared)
        return _await(job, result, await_elsewhere) if isawaitable(result) else result

    handler = handler_type(call, job.timeout)
    handler.name = job.name
    handler.on_overdue = lambda stored: flag_cancelled(call_of(stored))
    handler.declare(is_async=on_loop)
    return handler


async def _await(
    job: JobDefinition, coroutine: Awaitable[Any], elsewhere: Callable[[str, Awaitable[Any]], Awaitable[None]] | None
) -> None:
    try:
        await (coroutine if elsewhere is None else elsewhere(job.name, coroutine))
    except Exception as error:
        signs, advice = _WRONG_LOOP[job.loop]
        texts = [error_text(one) for one in leaves(error) if type(one) in (RuntimeError, TypeError)]
        if any(sign in text for text in texts for sign in signs):
            raise RuntimeError(f"Job {job.name} {advice}") from error
        raise


def note_job(attempt: Attempt, described: JobAttempt) -> None:
    """Make the report of a failed attempt a log record of its job."""
    assert attempt.variables is not None
    call = attempt.variables.get(HOOKED)
    attempt.variables = (attempt.variables if call is None or call.variables is None else call.variables).copy()
    attempt.variables.run(CURRENT.set, described)


def report_retry(attempt: Attempt, label: str, outcome: str) -> None:
    """Log an attempt that has raised `Retry` and will get it. That is no error, so it has no traceback."""
    error, variables = attempt.error, attempt.variables
    assert error is not None
    assert variables is not None
    if is_snooze(error):
        variables.run(_log.debug, "Snoozing %s (%s).", label, outcome)
    else:
        cause = "" if error.__cause__ is None else f" Cause: {describe_error(error.__cause__, MAX_DESCRIPTION)}"
        variables.run(_log.info, "Retry requested by %s (%s).%s", label, outcome, cause)
    clear_locals(error)


def cut_short(run: WorkerRun, error: BaseException | None) -> str | None:
    """Return the rest of a warning if the shutdown caused `error`, which is then no failure of the job.

    Near the deadline, the entities and other actors stop before the last jobs do.
    """
    if error is None or not run.context.system.stopping.is_set():
        return None
    if not all(isinstance(one, _SHUTDOWN_ERRORS) for one in leaves(error)):
        return None
    cause = describe_error(error, MAX_DESCRIPTION)
    return f"was cut short by the shutdown, so the job returns to its queue. Cause: {cause}"


def still_running(job: JobDefinition) -> TimeoutError:
    """Return the error of an attempt whose overdue thread was abandoned."""
    return TimeoutError(f"{job.name} had exceeded timeout={job.timeout:g} s, and was still running at shutdown")


def other_code_note(error: UnknownFields | OtherFunction) -> str:
    """Return what operators see while a job waits for other code."""
    if isinstance(error, UnknownFields):
        return f"The last worker lacks {', '.join(map(repr, error.paths))}."
    return f"It is for the function in {error.origin!r}, and the last worker has the one in {error.own!r}."


def leave_for_another(run: WorkerRun, label: str, error: UnknownFields | OtherFunction, age: float) -> float:
    """Warn that a job needs other code, and return the seconds that it should wait."""
    if isinstance(error, UnknownFields):
        text = (
            "Leaving %s for a process with other code, because it was enqueued with %s, which this version lacks. If "
            "that was removed deliberately, add it back with a default until such jobs have run."
        )
        run.warnings.warning("unknown arguments", text, label, ", ".join(map(repr, error.paths)))
    else:
        text = (
            "Leaving %s for a process that imports %r, which has its own job of this name, instead of running the "
            "one in %r. Pass another name= for one of them. If the function has moved, restart with the new code."
        )
        run.warnings.warning("other function", text, label, error.origin, error.own)
    # The jitter keeps the same process from being the first to look each time.
    return min(MAX_PASS_DELAY, max(MIN_PASS_DELAY, age / 10)) * run.context.system.random.uniform(0.75, 1.0)


def arguments_of(data: bytes) -> dict[str, bytes]:
    """Return the arguments in a job's row. Raises `PayloadDamaged`."""
    try:
        return _decode(data)
    except msgspec.MsgspecError as error:
        raise PayloadDamaged(f"it is not a job; only enqueue() may write to a job's queue ({error})") from None


def failure_of(error: BaseException) -> Failure:
    cls = type(error)
    return Failure(
        error_type=printable(f"{cls.__module__}.{cls.__qualname__}"),
        error=describe_error(error, MAX_DESCRIPTION),
        location=application_line(error) or "",
        traceback=printable_lines(without_callers(with_traceback_text(error)[1]), MAX_TRACEBACK),
    )


def settlement_after(error: BaseException, definition: JobDefinition, job: ClaimedJob, random: Random) -> Settlement:
    """Return whether a job whose attempt has raised `error` fails permanently, or else when it runs again."""
    failure = None if is_snooze(error) else failure_of(error)
    if failure is not None and (job.failures >= definition.retries or is_permanent(error)):
        return Settlement(job.id, job.runs, "failed", failure=failure)
    delay = retry_delay(error, definition.backoff.delay(job.failures + 1, random))
    return Settlement(job.id, job.runs, "waiting", delay, failure)
