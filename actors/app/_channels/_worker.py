"""The worker of one job: a channel worker that decodes the arguments and calls the function."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, ClassVar, Final, cast, final

import trio

from actors.app._attempt._attempts import (
    FINAL,
    cut_short,
    describe,
    flag_cancelled,
    leave_for_another,
    note_job,
    report_retry,
    still_running,
)
from actors.app._current import call_as
from actors.app._registry._origin import Origins, OtherFunction
from actors.app._retry import is_retry, is_snooze, retry_delay
from actors.mq import ChannelNotFound, PayloadDamaged
from actors.mq._jobs._conversion import ID_HEADER, ORIGIN_HEADER, TIME_HEADER, TRACE_HEADER
from actors.mq._worker import ChannelWorker
from lifecycle._util._background import running
from transport.wire._values import UnknownFields

from ._queues import channel_options

if TYPE_CHECKING:
    from actors._store_retry import StoreRetry
    from actors._workers._base import WorkerRun
    from actors._workers._process import Attempt
    from actors.app._attempt._attempts import Call, Runner
    from actors.app._registry._definition import JobDefinition
    from actors.mq import ChannelClient, Message

REPORT_AFTER: Final = 0.5
"""Seconds after which a job that has not ended is written to the store as running, for operators."""


@final
class JobWorker(ChannelWorker):
    """Serves one job of one running app."""

    _logs_standby: ClassVar[bool] = False  # All processes but one stand by for a schedule.

    def __init__(self, client: ChannelClient, job: JobDefinition, runner: Runner) -> None:
        options = channel_options(client, job.channel, job.capacity)
        options["max_deliveries"] = job.retries + 1
        super().__init__(client, job.channel, job.function, concurrency=job.concurrency, backoff=job.backoff, **options)
        self._job = job
        self._origins = Origins(job.name, job.origin)
        self._running: dict[Message, Call] = {}
        self._prepare, self._handler = runner.prepare, runner.handler(job, self._running.__getitem__)
        self._has_started = trio.Event()

    def _label(self, job: Message) -> str:
        return f"job {self._job.name} {_id_of(job)}"

    def _warn(self, run: WorkerRun, job: Message, cause: str, text: str) -> None:
        described = describe(self._job, _id_of(job), job.failures_, _scheduled_time(job))
        call_as(described, partial(super()._warn, run, job, cause, text))  # for the fields of the log record

    def _describe_attempt(self, message: Message, outcome: str) -> str:
        outcome = FINAL if message.is_dead_letter_ else outcome
        return f"attempt {message.failures_ + (not message.is_settled_)} of {self._job.retries + 1}; {outcome}"

    def _retry_delay(self, run: WorkerRun, message: Message, error: BaseException) -> float:
        return retry_delay(error, super()._retry_delay(run, message, error))

    def _report_failure(self, run: WorkerRun, job: Message, attempt: Attempt, outcome: str) -> None:
        if attempt.error is not None and is_retry(attempt.error) and not job.is_dead_letter_:
            report_retry(attempt, self._label(job), outcome)
        else:
            super()._report_failure(run, job, attempt, outcome)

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
        at, headers = _scheduled_time(message), str(message.headers.get(TRACE_HEADER, ""))
        try:
            self._origins.check(str(message.headers.get(ORIGIN_HEADER, "")))
            self._running[message] = self._prepare(
                self._job, _id_of(message), message.failures_, at, _arguments_of, message, headers
            )
        except (UnknownFields, OtherFunction) as error:
            delay = leave_for_another(run, self._label(message), error, self._client.stores.clock.now() - at)
            if message.is_in_flight:
                message.pass_on_(delay)
            return
        self._has_started.set()
        try:
            await super()._process(run, message, key)
        finally:
            del self._running[message]

    async def _handle(self, run: WorkerRun, job: Message, attempt: Attempt) -> None:
        try:
            await super()._handle(run, job, attempt)
        finally:
            if attempt.state == "running":
                flag_cancelled(self._running[job])
                if attempt.is_overdue and job.is_in_flight:  # Otherwise it would come first after every restart.
                    delay = self._backoff.delay(job.deliveries, run.context.system.random)
                    await job.nack(delay, error=still_running(self._job))  # noqa: ASYNC102 (not a checkpoint)

    async def _settle(self, run: WorkerRun, message: Message, attempt: Attempt) -> None:
        if (error := attempt.error) is not None:
            note_job(attempt, describe(self._job, _id_of(message), message.failures_, _scheduled_time(message)))
        if (text := cut_short(run, error)) is not None and message.is_in_flight:
            self._warn(run, message, "interrupted", text)
            message.put_back()
        elif error is not None and is_snooze(error) and message.is_in_flight:
            number, delay = message.failures_ + 1, self._retry_delay(run, message, error)
            message.pass_on_(delay)
            text = f"attempt {number} of {self._job.retries + 1}; retrying in {delay:.1f} s"
            report_retry(attempt, self._label(message), text)
        else:
            await super()._settle(run, message, attempt)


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
