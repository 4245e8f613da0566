"""`Job`, a function that can also be enqueued, and `current_job`, which describes its running attempt."""

from __future__ import annotations

from contextvars import ContextVar
from datetime import UTC, datetime, timedelta
from functools import partial, update_wrapper
from inspect import iscoroutine
from typing import TYPE_CHECKING, Any, Final, Generic, ParamSpec, TypeVar, final

import attrs
import msgspec
import trio

from actors._core._current import current_cell
from actors._errors import InvalidSetting, SystemStopped
from lifecycle._util._durations import to_seconds
from lifecycle._util._environment import id_random, wall_time
from lifecycle._util._validation import is_integer, is_number

from ._queues import JobRequest

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from ._app import App
    from ._definition import JobDefinition


P = ParamSpec("P")
R_co = TypeVar("R_co", covariant=True)

MAX_DELAY: Final = 100 * 365 * 86_400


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
    """Whether the job has no retries left, so that it fails for good if this attempt fails. Comparisons ignore it."""


CURRENT: Final[ContextVar[JobAttempt | None]] = ContextVar("tenure_job", default=None)


def current_job() -> JobAttempt:
    """Return the job that the caller is part of. Raises `RuntimeError` outside a job.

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
    token = CURRENT.set(attempt)
    try:
        result = function()
    finally:
        CURRENT.reset(token)
    return _await_as(attempt, result) if iscoroutine(result) else result


async def _await_as(attempt: JobAttempt, coroutine: Awaitable[Any]) -> Any:
    outer = CURRENT.get()
    CURRENT.set(attempt)
    try:
        return await coroutine
    finally:
        if CURRENT.get() is attempt:  # An abandoned coroutine is closed in another context.
            CURRENT.set(outer)


@final
class Job(Generic[P, R_co]):
    """A function that `App.job` or `App.cron` has registered.

    Calling it runs the function here and now, with no retries or timeout. `enqueue` stores the call for a worker.

    Example::

        app = App("shop", "embedded:")

        @app.job
        def total(price: int, quantity: int) -> int:
            return price * quantity

        assert total(5, 3) == 15  # runs here
        async with app.open():
            first = await total.enqueue(5, 3)  # runs in a worker, which discards the result
            second = await total.options(delay=60).enqueue(5, quantity=4)
            assert first != second  # the ids of the two jobs
    """

    def __init__(self, app: App, definition: JobDefinition, delay: float = 0.0, priority: int = 0, /) -> None:
        update_wrapper(self, definition.function, updated=())
        self._app = app
        self._definition = definition
        self._delay = delay
        self._priority = priority

    def __repr__(self) -> str:
        return f"<Job {self.name} of app {self._app.name}>"

    @property
    def name(self) -> str:
        """The name under which its calls are stored."""
        return self._definition.name

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> R_co:
        """Run the function. Unless another job calls it, `current_job` describes a first attempt with a new id."""
        now = datetime.fromtimestamp(wall_time(), UTC)
        attempt = CURRENT.get() or JobAttempt(_new_id(), self.name, 1, now, is_last=True)
        result: R_co = call_as(attempt, partial(self._definition.function, *args, **kwargs))
        return result

    def options(self, *, delay: float | timedelta | None = None, priority: int | None = None) -> Job[P, R_co]:
        """Return a copy for enqueueing with other options, as in `job.options(delay=60).enqueue(...)`.

        Args:
            delay: Seconds until the job may start (default 0).
            priority: From -1000 to 1000 (default 0). Among the waiting calls of this job, the highest starts first.

        Raises `InvalidSetting`.
        """
        seconds = self._delay if delay is None else to_seconds(delay)
        if not is_number(seconds, 0, MAX_DELAY):
            raise InvalidSetting(f"delay must be a timedelta or seconds, from 0 to 100 years (got {delay!r})")
        if priority is not None and not is_integer(priority, -1000, 1000):
            raise InvalidSetting(f"priority must be an integer from -1000 to 1000 (got {priority!r})")
        return Job(self._app, self._definition, float(seconds), self._priority if priority is None else priority)

    async def enqueue(self, /, *args: P.args, **kwargs: P.kwargs) -> str:
        """Store a call of the function, and return the job's id once it is durable. Await it on Trio or asyncio.

        If the app is not running in this process, it works like `enqueue_sync`. A cancelled call may have stored the
        job.

        Raises:
            EnqueueFailed: The store was unavailable or the queue was full for 30 s, or the store refused the job.
            TypeError: The arguments do not match the parameters or their annotations.
            RuntimeError: The caller is an entity's handler, which must use `Entity.enqueue`.
        """
        request = self._direct_request(args, kwargs, "enqueue")
        if (running := self._app.running_()) is not None:
            try:
                await running.bridge.call(partial(running.queues.enqueue, request))
            except SystemStopped as error:
                raise request.failure("the app has stopped", may_be_stored=True) from error
        elif trio.lowlevel.in_trio_task():
            await trio.to_thread.run_sync(self._app.enqueue_without_running_, request, abandon_on_cancel=True)
        else:
            import asyncio

            await asyncio.to_thread(self._app.enqueue_without_running_, request)
        return request.id

    def enqueue_sync(self, /, *args: P.args, **kwargs: P.kwargs) -> str:
        """Like `enqueue`, but block. Call it from `def` endpoints and jobs, Django, Flask or a script, in any thread.

        If the app is not running in this process, it connects on demand and serves no jobs. On SQLite and PostgreSQL,
        that needs no thread, and also works under gevent, after a fork, at exit and in signal handlers.

        Also raises `RuntimeError` in the thread that runs the app, which it would block.
        """
        request = self._direct_request(args, kwargs, "enqueue_sync")
        if (running := self._app.running_()) is None:
            self._app.enqueue_without_running_(request)
        elif running.bridge.is_own_thread:
            raise RuntimeError(
                f"{self.name}.enqueue_sync() would block the app's event loop. Use `await {self.name}.enqueue(...)`."
            )
        else:
            try:
                running.bridge.call_blocking(partial(running.queues.enqueue, request))
            except SystemStopped as error:
                raise request.failure("the app has stopped", may_be_stored=True) from error
        return request.id

    @property
    def outbox_(self) -> str:
        """The name of its app's outbox."""
        return self._app.registry_.outbox

    def for_outbox_(self, args: tuple[Any, ...], kwargs: dict[str, Any], now: float) -> tuple[str, bytes, bytes]:
        """Return a new job's id, and its key and data in the outbox."""
        request = self._request(args, kwargs)
        request.at = now + request.delay
        return request.id, request.channel.encode(), msgspec.msgpack.encode(request)

    def _direct_request(self, args: tuple[Any, ...], kwargs: dict[str, Any], method: str) -> JobRequest:
        if current_cell() is not None:
            from actors.entities._entities import is_in_turn

            if is_in_turn():
                raise RuntimeError(
                    f"{self.name}.{method}() is not part of an entity's turn, which can roll back or run again. Use "
                    f"`self.enqueue({self.name}, ...)`, which commits with the turn."
                )
        return self._request(args, kwargs)

    def _request(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> JobRequest:
        job = self._definition
        arguments, secret = job.arguments.encode(args, kwargs), job.arguments.secret or msgspec.UNSET
        return JobRequest(
            channel=job.channel,
            id=_new_id(),
            arguments=arguments,
            priority=self._priority,
            delay=self._delay,
            secret=secret,
        )


def _new_id() -> str:
    """Return 24 hexadecimal digits. They begin with the time, so that inserts touch few pages of the index."""
    return f"{int(wall_time() * 1000) & (2**44 - 1):011x}{id_random().getrandbits(52):013x}"
