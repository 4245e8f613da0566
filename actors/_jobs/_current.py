"""The running attempt, as its own code and its log records see it."""

import logging
from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from datetime import datetime
from functools import cache, wraps
from inspect import iscoroutine
from typing import Any, Final

import attrs


@attrs.frozen
class JobAttempt:
    """The job that is running, as returned by `current_job`."""

    id: str
    """The id that `enqueue` returned, or that of a cron tick. It never changes, so use it as an idempotency key."""

    name: str

    attempt: int
    """1 plus the number of failures since the job was enqueued or an operator retried it.

    A run that a shutdown or a single crash cut short is not a failure."""

    scheduled_at: datetime
    """The time of the cron tick, or that of `enqueue` plus the delay, in UTC."""

    is_last: bool = attrs.field(default=False, kw_only=True, eq=False)
    """Whether the job has no retries left, so that a failure of this attempt is permanent. Comparisons ignore it."""

    is_cancelled: bool = attrs.field(default=False, init=False, eq=False, repr=False)
    """Becomes true when a `def` job should end early: at its `timeout`, after `Job.cancel`, at the shutdown deadline,
    or when another process has taken it over. A thread cannot be interrupted, so check this in long loops, and raise
    an exception."""

    def cancel_(self) -> None:
        """Set `is_cancelled`."""
        object.__setattr__(self, "is_cancelled", True)


CURRENT: Final[ContextVar[JobAttempt | None]] = ContextVar("tenure_job", default=None)


def current_job() -> JobAttempt:
    """Return the job that the caller is part of. Raises `RuntimeError` outside a job.

    Each log record that a job creates has the attributes `job`, `job_id` and `attempt`. If your own `extra` or record
    factory sets one of them, your value takes precedence. Tenure adds them by wrapping `logging.Logger.makeRecord` when
    you register a job.

    Example::

        app = App("shop", "embedded:")
        send, receive = trio.open_memory_channel(1)

        @app.job
        async def charge(order: int) -> None:
            await send.send(current_job())  # Pass its id to the payment provider as an idempotency key.

        async with app.open():
            job_id = await charge.enqueue(42)
            job = await receive.receive()
            assert (job.id, job.name, job.attempt) == (job_id, "charge", 1)
    """
    if (attempt := CURRENT.get()) is None:
        raise RuntimeError("current_job() must be called in a function that is decorated with @app.job or @app.cron")
    return attempt


def call_as(attempt: JobAttempt, function: Callable[[], Any]) -> Any:
    """Call a job's function so that it, and the coroutine that it may return, see `attempt`."""
    with CURRENT.set(attempt):
        result = function()
    return _await_as(attempt, result) if iscoroutine(result) else result


async def _await_as(attempt: JobAttempt, coroutine: Awaitable[Any]) -> Any:
    outer = CURRENT.get()
    CURRENT.set(attempt)
    try:
        return await coroutine
    finally:
        if CURRENT.get() is attempt:  # An abandoned coroutine is closed in another context.
            CURRENT.set(outer)


@cache
def add_log_fields() -> None:
    """From now on, give each log record that a job creates the attributes `job`, `job_id` and `attempt`.

    A value from the application's `extra` or record factory takes precedence. This wraps `Logger.makeRecord`.

    A record factory would run before `extra` is applied, so `extra={"job": ...}` would raise `KeyError`. A filter on a
    logger would miss the records of its children, and handlers can be added at any time.
    """
    make_record = logging.Logger.makeRecord

    @wraps(make_record)
    def with_fields(*args: Any, **kwargs: Any) -> logging.LogRecord:
        record = make_record(*args, **kwargs)
        if (job := CURRENT.get()) is not None:
            fields = vars(record)
            fields.setdefault("job", job.name)
            fields.setdefault("job_id", job.id)
            fields.setdefault("attempt", job.attempt)
        return record

    setattr(logging.Logger, "makeRecord", with_fields)  # noqa: B010 (type checkers refuse the assignment)
