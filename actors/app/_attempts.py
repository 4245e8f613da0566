"""One attempt at a job, whichever store it came from: decode the arguments, call the function, and judge the result."""

from __future__ import annotations

from datetime import UTC, datetime
from functools import partial
from inspect import isawaitable
from typing import TYPE_CHECKING, Any, Final, TypeAlias, TypeVar

from actors import ActorStopped, SystemStopped, aio
from actors._workers._handler import JobHandler
from lifecycle import leaves
from lifecycle._util._callables import wraps_async
from lifecycle._util._text import MAX_DESCRIPTION, describe_error, error_text
from transport.wire._values import UnknownFields

from ._job import JobAttempt, call_as
from ._queues import EnqueueFailed

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping

    from actors._workers._base import WorkerRun

    from ._definition import JobDefinition

J = TypeVar("J")

Call: TypeAlias = "Callable[[], object] | Exception"
"""The function with its arguments, or the reason that they are unreadable, which the attempt then raises."""

FINAL: Final = "final, kept as a failed job"

MIN_PASS_DELAY: Final = 0.2
MAX_PASS_DELAY: Final = 30.0
"""Seconds that a job waits after a worker could not take it. The delay is a tenth of its age, within these limits."""

_SHUTDOWN_ERRORS: Final = (ActorStopped, SystemStopped, EnqueueFailed)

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


def prepare(
    job: JobDefinition, id: str, failures: int, scheduled_at: float, read: Callable[[J], Mapping[str, bytes]], stored: J
) -> Call:
    """Return the call of an attempt. Raises `UnknownFields` if this version of the function cannot take it."""
    try:
        args, kwargs = job.arguments.decode(read(stored))
        attempt = JobAttempt(id, job.name, failures + 1, datetime.fromtimestamp(scheduled_at, UTC))
    except UnknownFields:
        raise
    except Exception as error:
        return error
    return partial(call_as, attempt, partial(job.function, *args, **kwargs))


def job_handler(job: JobDefinition, call_of: Callable[[J], Call]) -> JobHandler[J]:
    """Return the handler that makes the calls from `prepare`."""

    def call(stored: J) -> object:
        if isinstance(prepared := call_of(stored), Exception):
            raise prepared
        result = prepared()
        return _await(job, result) if isawaitable(result) else result

    async def call_async(stored: J) -> None:
        if isawaitable(result := call(stored)):
            await result

    handler = JobHandler[J](call_async if wraps_async(job.function) else call, job.timeout)
    handler.name = job.name
    handler.never_rerun_on_loop()
    return handler


async def _await(job: JobDefinition, coroutine: Awaitable[Any]) -> None:
    try:
        await (aio.call_asyncio(coroutine) if job.loop == "asyncio" else coroutine)
    except Exception as error:
        signs, advice = _WRONG_LOOP[job.loop]
        texts = [error_text(one) for one in leaves(error) if type(one) in (RuntimeError, TypeError)]
        if any(sign in text for text in texts for sign in signs):
            raise RuntimeError(f"Job {job.name} {advice}") from error
        raise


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


def leave_for_another(run: WorkerRun, label: str, error: UnknownFields, age: float) -> float:
    """Warn that a job needs other code, and return the seconds that it should wait."""
    text = (
        "Leaving %s for a process with other code, because it was enqueued with %s, which this version lacks. If "
        "that was removed deliberately, add it back with a default until such jobs have run."
    )
    run.warnings.warning("unknown arguments", text, label, ", ".join(map(repr, error.paths)))
    return min(MAX_PASS_DELAY, max(MIN_PASS_DELAY, age / 10))
