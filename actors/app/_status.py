"""Read the state of an app's jobs and schedules from its store, and retry or discard failed jobs.

The dashboard and `tenure jobs` are both built on this. It needs no running app.
"""

from __future__ import annotations

from contextlib import suppress
from math import inf
from typing import TYPE_CHECKING, final

import attrs

from actors.mq import ChannelNotFound, NoMessage
from actors.mq._jobs._admin import letters_of_job
from actors.mq._jobs._conversion import ID_HEADER, QUEUE_ID_BASE
from actors.mq._payload._codec import SECRET_HEADER
from transport.wire._values import MASK, shown_value

from ._definition import CRON_PREFIX
from ._ticks import read_records, zone_name

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from actors.mq import ChannelClient, ChannelSnapshot, FailedMessage

    from ._definition import ArgumentCodec, JobDefinition
    from ._ticks import TickRecord


@attrs.frozen(kw_only=True)
class ScheduleStatus:
    """A cron schedule. Times are seconds since the epoch."""

    expression: str
    zone: str
    last_run: float | None
    """The last tick that was enqueued."""
    next_run: float | None


@attrs.frozen(kw_only=True)
class JobStatus:
    """The queue of one job, over all processes."""

    name: str
    channel: str
    is_defined: bool
    """False if the store has its queue, but this version of the app lacks the job."""
    backlog: int = 0
    """The unfinished jobs that are not running, including delayed ones and those that wait for a retry."""
    age: float | None = None
    """Seconds since the oldest unfinished job was enqueued. In the job table, one that is not due does not count."""
    running: int = 0
    failed: int = 0
    workers: int = 0
    """The processes that serve it."""
    schedule: ScheduleStatus | None = None
    snapshot: ChannelSnapshot | None = attrs.field(default=None, repr=False)

    @property
    def is_unserved(self) -> bool:
        """Whether it has a backlog that no process serves."""
        return self.backlog > 0 and not self.workers


@attrs.frozen(kw_only=True)
class FailedJob:
    """A job that has used up its attempts."""

    id: str
    arguments: dict[str, object]
    """The arguments that the caller passed, by parameter name, as plain data with secrets masked."""
    error: str
    location: str = ""
    """The application's line that raised the error, as `FILE:LINE in FUNCTION`, or empty if unknown."""
    attempts: int
    enqueued_at: float | None
    letter: FailedMessage = attrs.field(repr=False)


@final
class JobMonitor:
    """The operator's view of an app. All methods raise store errors, and are safe to cancel and to repeat.

    The cluster of `client` must be the app's name. Methods that take a `JobStatus` get it from `jobs`.
    """

    def __init__(self, client: ChannelClient, definitions: Mapping[str, JobDefinition]) -> None:
        self.name = client.stores.cluster
        self._client = client
        self._definitions = definitions
        self.has_schedules = any(job.cron is not None for job in definitions.values())

    async def jobs(self) -> list[JobStatus]:
        """Return the app's jobs, and other queues of it that are in use, by name.

        The number of calls is constant, except that each real channel takes about ten.
        """
        stores, definitions = self._client.stores, self._definitions.values()
        await stores.directory.queue_ids()  # `channels` would omit a table that it cannot read.
        snapshots = {each.name: each for each in await self._client.channels() if each.name is not None}
        found: list[JobStatus] = []
        records = await read_records(
            stores.control, self.name, [job.name for job in definitions if job.cron is not None]
        )
        for job in definitions:
            schedule = self._schedule(job, records.get(job.name))
            status = JobStatus(name=job.name, channel=job.channel, is_defined=True, schedule=schedule)
            found.append(_with_counts(status, snapshots.pop(job.channel, None), job.concurrency))
        for channel, snapshot in snapshots.items():
            if snapshot.messages or snapshot.dead_letters.messages or snapshot.consumers:
                name = channel.removeprefix(CRON_PREFIX)
                name = channel if name in self._definitions or name in snapshots else name
                found.append(_with_counts(JobStatus(name=name, channel=channel, is_defined=False), snapshot))
        return sorted(found, key=lambda each: each.name)

    async def failed(self, job: JobStatus, *, limit: int = 100, after: FailedJob | None = None) -> list[FailedJob]:
        """Return a page of failed jobs, oldest first. Only an empty page means that there are no more."""
        try:
            letters = await self._client.dead_letters(job.channel, limit=limit, after=after.letter if after else None)
        except ChannelNotFound:
            return []
        definition = self._definitions.get(job.name) if job.is_defined else None
        return [_failed_job(letter, None if definition is None else definition.arguments) for letter in letters]

    async def retry(self, job: JobStatus, id: str | None = None) -> int:
        """Enqueue one failed job again, or all that fit, and return their number. It is 0 for an unknown `id`.

        Raises `ConsumerPresent` while another process reads the dead letters of a real channel of this name.
        """
        count = 0
        for letter in await self._letter_ids(job, id):
            with suppress(ChannelNotFound, NoMessage):
                count += await self._client.redrive(job.channel, id=letter)
        return count

    async def discard(self, job: JobStatus, id: str | None = None) -> int:
        """Delete one failed job or all, and return their number. Otherwise like `retry`."""
        count = 0
        for letter in await self._letter_ids(job, id):
            with suppress(ChannelNotFound, NoMessage):
                count += await self._client.purge(job.channel, dead_letters=True, id=letter)
        return count

    async def candidates(self, jobs: Sequence[JobStatus], id: str | None) -> list[JobStatus]:
        """Return those of `jobs` that can have a failed job with this id, or any. It takes at most one call."""
        failing = [job for job in jobs if job.failed]
        if id is None or len(failing) < 2:
            return failing
        if (queue := await self._client.stores.directory.queue_of_failed(id)) is not None:
            return [job for job in failing if job.channel == queue]
        return [job for job in failing if job.snapshot is not None and job.snapshot.id < QUEUE_ID_BASE]

    async def has_failed(self, job: JobStatus, id: str | None = None) -> bool:
        """Return whether there is a failed job with this id, or any."""
        return bool(await (self.failed(job, limit=1) if id is None else self._letter_ids(job, id)))

    def why_not_retried(self, job: JobStatus) -> str:
        """Return the reason that failed jobs remain after `retry`."""
        is_channel = job.snapshot is not None and job.snapshot.id < QUEUE_ID_BASE
        return "its queue is full" + (", or a record is corrupt" if is_channel else "")

    async def _letter_ids(self, job: JobStatus, id: str | None) -> Sequence[str | None]:
        """Return the ids of a job's dead letters. None stands for all."""
        return [None] if id is None else await letters_of_job(self._client.stores, job.channel, id)

    def _schedule(self, job: JobDefinition, record: TickRecord | None) -> ScheduleStatus | None:
        if job.cron is None:
            return None
        last_run = None if record is None else record.last_tick
        upcoming = job.cron.after(self._client.stores.clock.now())
        next_run = None if upcoming == inf else upcoming
        return ScheduleStatus(
            expression=job.cron.expression, zone=zone_name(job.cron.zone), last_run=last_run, next_run=next_run
        )


def _with_counts(status: JobStatus, snapshot: ChannelSnapshot | None, concurrency: float = inf) -> JobStatus:
    if snapshot is None:
        return status
    # A worker whose slots are all busy also holds the next jobs.
    rows = snapshot.in_hand - sum(sub.in_hand for sub in snapshot.subs)
    running = sum(min(sub.in_hand, concurrency) for sub in snapshot.subs)
    running = int(min(running + min(rows, concurrency * max(1, len(snapshot.consumers))), snapshot.messages))
    return attrs.evolve(
        status,
        backlog=snapshot.messages - running,
        age=snapshot.oldest,
        running=running,
        failed=snapshot.dead_letters.messages,
        workers=len(snapshot.consumers),
        snapshot=snapshot,
    )


def _failed_job(letter: FailedMessage, codec: ArgumentCodec | None) -> FailedJob:
    info, payload, secret = letter.fate, letter.payload, str(letter.headers.get(SECRET_HEADER, ""))
    fields: dict[str, object] = payload if isinstance(payload, dict) else {}  # pyright: ignore[reportUnknownVariableType]
    return FailedJob(
        id=str(letter.headers.get(ID_HEADER, letter.id)),
        arguments={name: _shown(name, value, secret, codec) for name, value in fields.items()},
        error=letter.problem or ("" if info is None else info.error or info.reason),
        location="" if info is None else info.location,
        attempts=0 if info is None else info.deliveries,
        enqueued_at=letter.put_at,
        letter=letter,
    )


def _shown(name: str, value: object, secret: str, codec: ArgumentCodec | None) -> object:
    """Mask the secrets that the job's writer or this version declares, or the whole value if their place is unknown."""
    was_secret, is_secret = name in secret.split(","), codec is not None and name in codec.secret.split(",")
    if isinstance(value, bytes) and (is_secret or not was_secret):
        with suppress(ValueError):
            return shown_value(value) if codec is None else codec.show(name, value)
    return MASK if was_secret or is_secret else value
