"""The worker of one job: a channel worker that decodes the arguments and calls the function."""

from contextlib import suppress
from typing import ClassVar, Final, final

import trio

from actors._jobs.attempt._attempts import Call, Runner, StoredCall, flag_cancelled, leave_for_another, still_running
from actors._jobs.attempt._worker import AttemptWorker, worker_died
from actors._jobs.registry._origin import Origins, OtherFunction
from actors.mq import ChannelClient, ChannelNotFound, Message
from actors.mq._job_queues._conversion import ID_HEADER, ORIGIN_HEADER, TIME_HEADER, TRACE_HEADER
from actors.mq._worker import ChannelWorker
from lifecycle._util._background import running
from transport.wire._values import UnknownFields
lazy from actors._jobs.registry._definition import JobDefinition
lazy from actors._store_retry import StoreRetry
lazy from actors._workers._base import WorkerRun
lazy from actors._workers._process import Attempt

from ._queues import arguments_in, channel_options

REPORT_AFTER: Final = 0.5
"""Seconds after which a job that has not ended is written to the store as running, for operators."""


@final
class JobWorker(AttemptWorker[Message], ChannelWorker):
    """Serves one job of one running app."""

    _logs_standby: ClassVar[bool] = False  # All processes but one stand by for a schedule.
    _receives_crashed: ClassVar[bool] = True

    def __init__(self, client: ChannelClient, job: JobDefinition, runner: Runner) -> None:
        options = channel_options(client.stores, job.channel, job.capacity)
        options["max_deliveries"] = job.retries + 1
        super().__init__(
            client,
            job.channel,
            job.function,
            concurrency=job.concurrency,
            backoff=job.backoff,
            pause_on=job.pause_on,
            **options,
        )
        self._job, self._stores = job, client.stores
        self._origins = Origins(job.name, job.origin)
        self._running: dict[Message, Call] = {}
        self._failures: dict[Message, int] = {}
        """The earlier failures of each message in flight. A settlement changes its own count."""
        self._runner, self._handler = runner, runner.handler(job, self._running.__getitem__)
        self._has_started = trio.Event()

    def _label(self, job: Message) -> str:
        return f"job {self._job.name} {_id_of(job)}"

    def _stored(self, job: Message) -> StoredCall:
        arguments: dict[str, bytes] | Exception
        try:
            arguments = arguments_in(job.payload)
        except Exception as error:
            arguments = error
        headers = str(job.headers.get(TRACE_HEADER, ""))
        return StoredCall(_id_of(job), self._failures.get(job, 0), _scheduled_time(job), arguments, headers)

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

    async def _process(self, run: WorkerRun, message: Message, key: str, attempt: Attempt) -> None:
        at, self._failures[message] = _scheduled_time(message), message.failures_
        try:
            if message.is_crashed_:
                await self._fail_after_crashes(message)
                return
            try:
                self._origins.check(str(message.headers.get(ORIGIN_HEADER, "")))
                self._running[message] = self._runner.prepare(self._job, self._stored(message), attempt)
            except (UnknownFields, OtherFunction) as error:
                delay = leave_for_another(run, self._label(message), error, self._client.stores.clock.now() - at)
                if message.is_in_flight:
                    message.pass_on_(delay)
                return
            self._has_started.set()
            await super()._process(run, message, key, attempt)
        finally:
            self._running.pop(message, None)
            del self._failures[message]

    async def _fail_after_crashes(self, message: Message) -> None:
        self._failures[message] -= 1  # They include the last attempt.
        if message.is_in_flight:
            await message.nack()
            if await message.feed.flush():  # A hook may be what kills the process, so the failure is written first.
                await self._give_up(message, worker_died(self._job, message.failures_))

    async def _handle(self, run: WorkerRun, job: Message, attempt: Attempt) -> None:
        try:
            await super()._handle(run, job, attempt)
        finally:
            if attempt.state == "running":
                flag_cancelled(self._running[job])
                if attempt.is_overdue and job.is_in_flight:  # Otherwise it would come first after every restart.
                    delay = self._backoff.delay(job.deliveries, run.context.system.random)
                    await job.nack(delay, error=still_running(self._job))  # noqa: ASYNC102 (not a checkpoint)
                    if job.is_dead_letter_:
                        await self._give_up(job, still_running(self._job), is_at_deadline=True)  # noqa: ASYNC102

    async def _settle(self, run: WorkerRun, message: Message, attempt: Attempt) -> None:
        if (error := attempt.error) is None:
            await super()._settle(run, message, attempt)
            return
        try:
            await self._conclude(run, message, attempt, is_wanted=message.is_in_flight)
        finally:
            outcome = self._decide(run, message, attempt)
            delay = self._delay(run, message, attempt, outcome)
            if is_lost := not message.is_in_flight:
                self._remember(run, message, attempt)
            elif outcome in ("retrying", "failed"):  # The channel has the same limit on failures.
                await message.nack(delay, error=error)  # noqa: ASYNC102 (not a checkpoint)
            elif delay:
                message.pass_on_(delay)
            else:
                message.put_back()
            self._report(run, message, attempt, outcome, delay, is_lost=is_lost)


def _id_of(message: Message) -> str:
    return str(message.headers.get(ID_HEADER) or message.id)


def _scheduled_time(message: Message) -> float:
    at = message.headers.get(TIME_HEADER)
    return at if isinstance(at, float) else message.put_at
