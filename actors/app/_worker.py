"""The worker of one job: a channel worker that decodes the arguments and calls the function."""

from __future__ import annotations

from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from inspect import isawaitable
from typing import TYPE_CHECKING, Any, ClassVar, Final, cast, final

import trio

from actors import ActorStopped, SystemStopped, aio
from actors.mq import ChannelNotFound, PayloadDamaged
from actors.mq._worker import ChannelWorker
from lifecycle import leaves
from lifecycle._util._background import running
from lifecycle._util._callables import wraps_async
from lifecycle._util._text import MAX_DESCRIPTION, describe_error, error_text
from transport.wire._values import UnknownFields

from ._job import JobAttempt, call_as
from ._queues import ID_HEADER, TIME_HEADER, EnqueueFailed, channel_options

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from actors._workers._base import WorkerRun
    from actors._workers._process import Attempt
    from actors.mq import ChannelClient, Message
    from actors.mq._channel._retry import StoreRetry

    from ._definition import JobDefinition

REPORT_AFTER: Final = 0.5
"""Seconds after which a job that has not ended is written to the store as running, for operators."""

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


@final
class JobWorker(ChannelWorker):
    """Serves one job of one running app."""

    _logs_standby: ClassVar[bool] = False  # All processes but one stand by for a schedule.

    def __init__(self, client: ChannelClient, job: JobDefinition) -> None:
        options = channel_options(client, job.channel, job.capacity)
        options["max_deliveries"] = job.retries + 1
        handler = self._call_async if wraps_async(job.function) else self._call
        super().__init__(
            client,
            job.channel,
            handler,
            concurrency=job.concurrency,
            backoff=job.backoff,
            timeout=job.timeout,
            **options,
        )
        self._handler.name = job.name
        self._handler.never_rerun_on_loop()
        self._job = job
        self._running: dict[Message, Callable[[], object] | Exception] = {}
        self._has_started = trio.Event()

    def _label(self, job: Message) -> str:
        return f"job {self._job.name} {_id_of(job)}"

    def _describe_attempt(self, message: Message, outcome: str) -> str:
        outcome = "final, kept as a failed job" if message.is_dead_letter_ else outcome
        return f"attempt {message.failures_ + (not message.is_settled_)} of {self._job.retries + 1}; {outcome}"

    async def _consume(self, run: WorkerRun, retry: StoreRetry) -> None:
        with run.until_stopping(), suppress(ChannelNotFound):
            settings = (await self._client.channel(self._channel)).settings
            if settings is not None and settings.capacity != self._job.capacity:
                await self._client.configure(self._channel, capacity=self._job.capacity)
        async with running(self._report_running):
            await super()._consume(run, retry)

    async def _report_running(self) -> None:
        while True:
            await self._has_started.wait()
            await trio.sleep(REPORT_AFTER)
            self._has_started = trio.Event()
            for feed in dict.fromkeys(message.feed for message in self._running if message.is_in_flight):
                feed.backlog.report_progress()
                feed.settled()

    async def _process(self, run: WorkerRun, message: Message, key: str) -> None:
        try:
            args, kwargs = self._job.arguments.decode(_arguments_of(message))
            self._running[message] = partial(self._job.function, *args, **kwargs)
        except UnknownFields as error:
            self._leave_for_another(run, message, error.paths)
            return
        except Exception as error:
            self._running[message] = error  # The handler raises it, so that it counts as a failed attempt.
        self._has_started.set()
        try:
            await super()._process(run, message, key)
        finally:
            del self._running[message]

    async def _settle(self, run: WorkerRun, message: Message, attempt: Attempt) -> None:
        # Near the deadline, the entities and the producers stop before the last jobs do. That is no job's own failure.
        is_cut_short = attempt.error is not None and all(
            isinstance(one, _SHUTDOWN_ERRORS) for one in leaves(attempt.error)
        )
        if is_cut_short and run.context.system.stopping.is_set() and message.is_in_flight:
            assert attempt.error is not None
            cause = describe_error(attempt.error, MAX_DESCRIPTION)
            text = f"was cut short by the shutdown, so the job returns to its queue. Cause: {cause}"
            self._warn(run, message, "interrupted", text)
            message.put_back()
        else:
            await super()._settle(run, message, attempt)

    def _leave_for_another(self, run: WorkerRun, message: Message, unknown: list[str]) -> None:
        text = (
            "Leaving %s for a process with other code, because it was enqueued with %s, which this version lacks. If "
            "that was removed deliberately, add it back with a default until such jobs have run."
        )
        run.warnings.warning("unknown arguments", text, self._label(message), ", ".join(map(repr, unknown)))
        age = self._client.stores.clock.now() - _scheduled_time(message)
        if message.is_in_flight:
            message.pass_on_(min(MAX_PASS_DELAY, max(MIN_PASS_DELAY, age / 10)))

    def _call(self, message: Message) -> object:
        job, call = self._job, self._running[message]
        if isinstance(call, Exception):
            raise call
        scheduled_at = datetime.fromtimestamp(_scheduled_time(message), UTC)
        attempt = JobAttempt(_id_of(message), job.name, message.failures_ + 1, scheduled_at)
        result = call_as(attempt, call)
        return self._await(result) if isawaitable(result) else result

    async def _call_async(self, message: Message) -> None:
        if isawaitable(result := self._call(message)):
            await result

    async def _await(self, coroutine: Awaitable[Any]) -> None:
        try:
            await (aio.call_asyncio(coroutine) if self._job.loop == "asyncio" else coroutine)
        except Exception as error:
            signs, advice = _WRONG_LOOP[self._job.loop]
            texts = [error_text(one) for one in leaves(error) if type(one) in (RuntimeError, TypeError)]
            if any(sign in text for text in texts for sign in signs):
                raise RuntimeError(f"Job {self._job.name} {advice}") from error
            raise


def _id_of(message: Message) -> str:
    return str(message.headers.get(ID_HEADER) or message.id)


def _scheduled_time(message: Message) -> float:
    at = message.headers.get(TIME_HEADER)
    return at if isinstance(at, float) else message.put_at


def _arguments_of(message: Message) -> dict[str, bytes]:
    fields: Any = message.payload
    if not isinstance(message.payload, dict) or not {*map(type, fields.values())} <= {bytes}:
        raise PayloadDamaged("it is not a job; only enqueue() may write to a job's channel")
    return cast("dict[str, bytes]", fields)
