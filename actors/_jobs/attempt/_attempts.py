"""One attempt at a job, whichever store it came from: decode the arguments, and call the function and hooks."""

import time
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import partial
from inspect import isawaitable
from typing import Any, Final, NamedTuple

import attrs
import msgspec

from actors._jobs._current import CURRENT, JobAttempt, call_as
from actors._jobs._info import utc_time
from actors._jobs.registry._definition import JobDefinition
from actors._workers._handler import JobHandler
from actors._workers._process import Attempt
from lifecycle import leaves
from lifecycle._util._error_observers import report_caught
from lifecycle._util._event_loop import ASYNCIO_ON_TRIO
from lifecycle._util._text import error_text
from transport.wire._values import UnknownFields
lazy from actors._jobs.registry._origin import OtherFunction
lazy from actors._jobs.table._values import ClaimedJob
lazy from actors._workers._base import WorkerRun

from ._django_connections import call_with_connections
from ._hooked_call import HookedCall
from ._outcome import Outcome, decide, follows_signal, is_shutdown_error, may_be_outage
from ._stop_signals import check_handlers, last_stop_signal, program_signalled_at
lazy from ._asyncio_jobs import AsyncioHandler, await_on_asyncio

type Call = Callable[[], object] | Exception
"""The function with its arguments, or the reason that they are unreadable, which the attempt then raises."""

MIN_PASS_DELAY: Final = 0.2
MAX_PASS_DELAY: Final = 30.0
"""Seconds that a job waits after a worker could not take it. The delay is a tenth of its age, within these limits."""

_WRONG_LOOP: Final = {
    "trio": (
        ASYNCIO_ON_TRIO,
        "awaited asyncio code, but it runs on Trio. Pass loop='asyncio' to App() or to its decorator.",
    ),
    "asyncio": (
        ("must be called from async context", "Task got bad yield"),
        "awaited Trio code, but it runs on asyncio. Pass loop='trio' to its decorator.",
    ),
}
"""By the job's loop: parts of the errors that the other library's code causes there, and the advice."""

_decode: Final = msgspec.msgpack.Decoder(dict[str, bytes]).decode


class StoredCall(NamedTuple):
    """A call as its store has it. `arguments` is the exception if they cannot be read."""

    id: str
    failures: int
    scheduled_at: float
    arguments: Mapping[str, bytes] | Exception
    headers: str


class Announcement(NamedTuple):
    """A failure that its attempt has not shown to the hooks, or not announced to the web framework as final."""

    call: StoredCall
    error: BaseException
    to_hooks: bool
    to_framework: bool
    is_final: bool

    def make(self, job: JobDefinition) -> None:
        """Raise the error in place of the job's function, in this thread. Nothing can change the outcome."""
        call, error, traceback = self.call, self.error, self.error.__traceback__

        def fail() -> None:
            try:
                raise error
            finally:
                if self.to_framework and job.on_failure is not None and not isinstance(call.arguments, Exception):
                    with suppress(Exception):
                        args, kwargs = job.arguments.decode(call.arguments)
                        job.on_failure(*args, **kwargs)

        attempt = attrs.evolve(describe(job, call), is_last=self.is_final)
        function = HookedCall(job, attempt, call.headers, fail, Attempt()).call if self.to_hooks else fail
        try:
            call_with_connections(job.name, partial(call_as, attempt, function))
        except BaseException as raised:  # noqa: ASYNC103 (nothing is awaited)
            if raised is not error:  # A hook may replace the error on purpose.
                report_caught(raised, f"a hook of job {job.name} {attempt.id}", excuse="possibly handled")
        BaseException.with_traceback(error, traceback)


def announcement_for(job: JobDefinition, call: StoredCall, attempt: Attempt, outcome: Outcome) -> Announcement | None:
    """Return what is left to announce about an attempt."""
    to_hooks, is_final = job.hooks.wrap_attempts and not attempt.is_shown, outcome == "failed"
    to_framework = is_final and job.on_failure is not None and not attempt.is_announced
    if attempt.error is None or outcome not in ("retrying", "failed") or not (to_hooks or to_framework):
        return None
    return Announcement(call, attempt.error, to_hooks, to_framework, is_final)


class Runner(NamedTuple):
    """Where a job's attempts run: `prepare` and `job_handler`, or their substitutes for a child process."""

    prepare: Callable[[JobDefinition, StoredCall, Attempt], Call]
    handler: Callable[[JobDefinition, Callable[[Any], Call]], JobHandler[Any]]
    is_in_child: bool = False
    announce: Callable[[JobDefinition, Announcement], Awaitable[bool]] | None = None
    """Makes an announcement in a child process, or returns False."""


def prepare(job: JobDefinition, stored: StoredCall, record: Attempt) -> Call:
    """Return the call of an attempt, with its hooks and span.

    `record` receives the result of a job that keeps it, or that `is_awaited`. Raises `UnknownFields` if this version
    cannot take the job.
    """
    is_hooked, record.started_at = job.hooks.wrap_attempts, time.monotonic()
    check_handlers(record.started_at)
    function: Callable[[], object]
    try:
        if isinstance(stored.arguments, Exception):
            raise stored.arguments
        args, kwargs = job.arguments.decode(stored.arguments)
        function = partial(job.function, *args, **kwargs)
        if job.result is not None:
            function = partial(job.result.call, function, partial(setattr, record, "result"))
        elif record.is_awaited and job.unkept_result is not None:
            function = partial(job.unkept_result.observe, function, partial(setattr, record, "result"))
        if job.on_failure is not None:
            announce = partial(job.on_failure, *args, **kwargs)
            function = partial(_call_or_announce, job, stored.failures, record, function, announce)
    except UnknownFields:
        raise
    except Exception as error:
        if not is_hooked:
            return error
        function = partial(_raise, error)
    attempt = describe(job, stored)
    call = _call_in_own_context if job.is_async and job.loop == "trio" else call_as
    return partial(call, attempt, HookedCall(job, attempt, stored.headers, function, record) if is_hooked else function)


def _call_or_announce(
    job: JobDefinition, failures: int, record: Attempt, function: Callable[[], object], announce: Callable[[], object]
) -> object:
    """Announce a failure that is certain to be final. Only the worker knows of a stop or an outage."""
    try:
        return function()
    except BaseException as error:
        signalled_at = max(last_stop_signal(), program_signalled_at(error))
        may_return = is_shutdown_error(error) or follows_signal(job, record, signalled_at, time.monotonic())
        may_return = may_return or isinstance(error, KeyboardInterrupt)
        if decide(job, failures, error, is_cut_short=may_return, is_excused=may_be_outage(job, error)) == "failed":
            record.is_announced = True
            with suppress(Exception):
                announce()
        raise


def _call_in_own_context(attempt: JobAttempt, function: Callable[[], object]) -> object:
    """A cheaper `call_as`, for a coroutine that is awaited in this context, which ends with the attempt."""
    CURRENT.set(attempt)
    return function()


def describe(job: JobDefinition, stored: StoredCall) -> JobAttempt:
    """Return what `current_job` returns during an attempt."""
    id, failures, scheduled_at, _, _ = stored
    return JobAttempt(id, job.name, failures + 1, utc_time(scheduled_at), is_last=failures >= job.retries)


def flag_cancelled(call: Call) -> None:
    """Tell the function that a call from `prepare` is running that it should end."""
    if isinstance(call, partial):
        call.args[0].cancel_()


def _raise(error: Exception) -> None:
    raise error


def job_handler[J](job: JobDefinition, call_of: Callable[[J], Call], *, on_loop: bool = False) -> JobHandler[J]:
    """Return the handler that makes the calls from `prepare`. With `on_loop`, even a `def` job gets no thread."""
    on_loop = on_loop or job.is_async
    handler_type, await_elsewhere = JobHandler[J], None
    if job.loop == "asyncio":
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


def still_running(job: JobDefinition) -> TimeoutError:
    """Return the error of an attempt whose overdue thread was abandoned."""
    return TimeoutError(f"{job.name} had exceeded timeout={job.timeout:g} s, and was still running at shutdown")


def other_code_note(error: UnknownFields | OtherFunction, worker: str) -> str:
    """Return what operators see while a job that `worker` has declined waits for other code."""
    if isinstance(error, UnknownFields):
        return f"Worker {worker} lacks {', '.join(map(repr, error.paths))}."
    return f"It is for the function in {error.origin!r}, and worker {worker} has the one in {error.own!r}."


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


def stored_call(row: ClaimedJob) -> StoredCall:
    """Return the call in a row of the job table."""
    arguments: Mapping[str, bytes] | Exception
    try:
        arguments = _decode(row.arguments)
    except msgspec.MsgspecError as error:
        arguments = ValueError(
            f"Cannot read the stored arguments: it is not a job; only enqueue() may write to a job's queue ({error})"
        )
    except Exception as error:
        arguments = error
    return StoredCall(row.id, row.failures, row.scheduled_at, arguments, row.headers)
