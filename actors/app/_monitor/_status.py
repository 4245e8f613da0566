"""Read the state of an app's jobs and schedules from its store, and retry or discard failed jobs.

The dashboard and `tenure jobs` are both built on this. It needs no running app.
"""

from __future__ import annotations

from collections import defaultdict, deque
from contextlib import suppress
from math import inf
from typing import TYPE_CHECKING, Final, final

import attrs

from actors.app._cron._ticks import MAX_LATENESS, first_open_tick, read_records, zone_name
from actors.app._info import shown_argument
from actors.app._registry._definition import CRON_PREFIX, ENTITY_PREFIX
from actors.mq import ChannelNotFound, NoMessage
from actors.mq._jobs._admin import letters_of_job, purge, redrive
from actors.mq._jobs._conversion import ID_HEADER, QUEUE_ID_BASE, failed_message
from actors.mq._payload._codec import SECRET_HEADER
from leases._jobs._control import JOB_STATES, START
from leases._jobs._protocol import ignore_step, open_job_store
from leases._jobs._values import StoredJob
from lifecycle._metrics._histogram import Durations

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from actors.app._cron._ticks import TickRecord
    from actors.app._registry._definition import ArgumentCodec, JobDefinition
    from actors.mq import ChannelClient, ChannelSnapshot, FailedMessage
    from leases._jobs._control import JobControl, JobState, QueueOverview
    from leases._jobs._protocol import OnStep

    from ._listing import JobBrowser
    from ._metrics import JobMetrics

_PAGE: Final = 200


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
    """The most seconds for which a job that is waiting or running has been due."""
    running: int = 0
    failed: int = 0
    workers: int = 0
    """The processes that serve it."""
    schedule: ScheduleStatus | None = None
    tick_overdue: float | None = None
    """For a schedule, the seconds since a tick that no process has enqueued, or 0."""
    states: dict[JobState, int] = attrs.field(factory=lambda: dict.fromkeys(JOB_STATES, 0))
    """The stored jobs by state. On etcd, the whole backlog is waiting."""
    wait: float | None = None
    """The most seconds for which a waiting job has been due."""
    is_paused: bool = False
    queue: QueueOverview | None = attrs.field(default=None, repr=False)
    snapshot: ChannelSnapshot | None = attrs.field(default=None, repr=False)

    @property
    def has_rows(self) -> bool:
        """Whether it has a queue in the job table, whose jobs can be listed."""
        return self.queue is not None

    @property
    def is_requests(self) -> bool:
        """Whether its jobs are the requests to an entity type, which every process of the app serves."""
        return self.channel.startswith(ENTITY_PREFIX)

    @property
    def has_missed_tick(self) -> bool:
        """Whether it is a schedule that no process has advanced for longer than a failover takes."""
        return (self.tick_overdue or 0.0) > MAX_LATENESS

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
    failed_at: float | None = None
    traceback: str = ""
    """The last two are known only in the job table."""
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
        self._created_at = client.stores.clock.now()
        self._control: JobControl | None = None
        self.can_have_table: bool = hasattr(client.stores.control, "open_jobs_")
        self.durations: dict[str, Durations] = defaultdict(Durations)
        """Those of this process's attempts, by job name."""
        self.stacks: dict[str, Callable[[str], tuple[str, ...]]] = {}
        """By job name, a function that returns the stack of a call that runs in this process, given its id."""
        self.has_jobs = bool(definitions)
        self.has_schedules = any(job.cron is not None for job in definitions.values())

    def browser(self) -> JobBrowser:
        """Return the view of single jobs. The dashboard is a lower layer, so it cannot import that class."""
        from ._listing import JobBrowser

        return JobBrowser(self)

    def metrics(self) -> JobMetrics:
        """Return a new collector of the app's metrics."""
        from ._metrics import JobMetrics

        return JobMetrics(self)

    async def control(self, *, create: bool = False) -> JobControl | None:
        """Return the calls of the job table, or None if the store has none."""
        if self._control is None:  # An app can create the tables at any time.
            table = await open_job_store(self._client.stores.control, self.name, create=create)
            self._control = None if table is None else table.control
        return self._control

    def definition(self, channel: str) -> JobDefinition | None:
        """Return the job of a queue, if this version of the app has it."""
        job = self._definitions.get(channel.removeprefix(CRON_PREFIX))
        return job if job is not None and job.channel == channel else None

    def name_of(self, channel: str) -> str:
        """Return the name under which a queue is shown. Only a defined schedule drops its prefix."""
        return channel if (job := self.definition(channel)) is None else job.name

    async def named(self, name: str) -> JobStatus | None:
        """Return a job by its name or channel. If this version defines it, this reads nothing and has no counts."""
        if (job := self._definitions.get(name)) is not None:
            return JobStatus(name=name, channel=job.channel, is_defined=True)
        return next((each for each in await self.jobs() if name in (each.name, each.channel)), None)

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
        control = await self.control()
        queues = {} if control is None else {each.name: each for each in await control.overview(None, with_counts=True)}
        for job in definitions:
            record = records.get(job.name)
            status = JobStatus(
                name=job.name,
                channel=job.channel,
                is_defined=True,
                schedule=self._schedule(job, record),
                tick_overdue=self._tick_overdue(job, record),
            )
            found.append(
                _with_counts(status, snapshots.pop(job.channel, None), queues.get(job.channel), job.concurrency)
            )
        for channel, snapshot in snapshots.items():
            if snapshot.messages or snapshot.dead_letters.messages or snapshot.consumers:
                name = channel.removeprefix(CRON_PREFIX)
                name = channel if name in self._definitions or name in snapshots else name
                status = JobStatus(name=name, channel=channel, is_defined=channel.startswith(ENTITY_PREFIX))
                found.append(_with_counts(status, snapshot, queues.get(channel)))
        return sorted(found, key=lambda each: each.name)

    async def failed(self, job: JobStatus, *, limit: int = 100, after: FailedJob | None = None) -> list[FailedJob]:
        """Return a page of failed jobs, oldest first. Only an empty page means that there are no more."""
        try:
            letters = await self._client.dead_letters(job.channel, limit=limit, after=after.letter if after else None)
        except ChannelNotFound:
            return []
        return [self._failed_job(job, letter) for letter in letters]

    async def newest_failed(self, job: JobStatus, limit: int, id: str | None = None) -> list[FailedJob]:
        """Return the last failed jobs, or those with this id, newest first. It reads all of a real channel's."""
        if id is None and (control := await self.control()) is not None:
            rows = await control.newest(job.channel, "failed", limit, START)
            if len(rows) == limit:
                return [self._failed_job(job, failed_message(each.job)) for each in rows]
        found, last = deque[FailedJob](maxlen=limit), None
        while page := await self.failed(job, limit=_PAGE, after=last):
            found.extendleft(each for each in page if id in (None, each.id))
            last = page[-1]
        return [*found]

    async def retry(self, job: JobStatus, id: str | None = None, on_step: OnStep = ignore_step) -> int:
        """Enqueue one failed job again, or all that fit, and return their number. It is 0 for an unknown `id`.

        Raises `ConsumerPresent` while another process reads the dead letters of a real channel of this name.
        """
        count, stores = 0, self._client.stores
        for letter in await self._letter_ids(job, id):
            with suppress(ChannelNotFound, NoMessage):
                if (queue := await stores.directory.queue(job.channel)) is None:
                    count += await self._client.redrive(job.channel, id=letter)
                else:
                    count += await redrive(stores, queue, letter, on_step)
        return count

    async def discard(self, job: JobStatus, id: str | None = None, on_step: OnStep = ignore_step) -> int:
        """Delete one failed job or all, and return their number. Otherwise like `retry`."""
        count, stores = 0, self._client.stores
        for letter in await self._letter_ids(job, id):
            with suppress(ChannelNotFound, NoMessage):
                if (queue := await stores.directory.queue(job.channel)) is None:
                    count += await self._client.purge(job.channel, dead_letters=True, id=letter)
                else:
                    count += await purge(stores, queue, dead_letters=True, letter_id=letter, on_step=on_step)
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

    def _failed_job(self, job: JobStatus, letter: FailedMessage) -> FailedJob:
        definition = self.definition(job.channel)
        return _failed_job(letter, None if definition is None else definition.arguments)

    def _tick_overdue(self, job: JobDefinition, record: TickRecord | None) -> float | None:
        if job.cron is None:
            return None
        now = self._client.stores.clock.now()
        return max(0.0, now - first_open_tick(job.cron, record, self._created_at, now))

    def _schedule(self, job: JobDefinition, record: TickRecord | None) -> ScheduleStatus | None:
        if job.cron is None:
            return None
        last_run = None if record is None else record.last_tick
        upcoming = job.cron.after(self._client.stores.clock.now())
        next_run = None if upcoming == inf else upcoming
        return ScheduleStatus(
            expression=job.cron.expression, zone=zone_name(job.cron.zone), last_run=last_run, next_run=next_run
        )


def _with_counts(
    status: JobStatus, snapshot: ChannelSnapshot | None, queue: QueueOverview | None, concurrency: float = inf
) -> JobStatus:
    if snapshot is None:
        return status
    # A worker whose slots are all busy also holds the next jobs.
    rows = snapshot.in_hand - sum(sub.in_hand for sub in snapshot.subs)
    running = sum(min(sub.in_hand, concurrency) for sub in snapshot.subs)
    running = int(min(running + min(rows, concurrency * max(1, len(snapshot.consumers))), snapshot.messages))
    status = attrs.evolve(
        status,
        backlog=snapshot.messages - running,
        age=snapshot.oldest,
        running=running,
        failed=snapshot.dead_letters.messages,
        workers=len(snapshot.consumers),
        snapshot=snapshot,
    )
    if queue is None:
        states = status.states.copy()
        states["waiting"], states["running"], states["failed"] = status.backlog, running, status.failed
        return attrs.evolve(status, states=states, wait=status.age if status.backlog else None)
    # The two were read at different times, so a difference can be negative.
    retrying = min(queue.retrying, snapshot.messages)
    scheduled = max(0, queue.scheduled - queue.overdue - retrying)
    running = queue.running + int(sum(min(sub.in_hand, concurrency) for sub in snapshot.subs))
    counts = max(0, snapshot.messages - scheduled - retrying - running), scheduled, retrying, running
    # The jobs of a dead worker wait too, and so do the messages of a real channel.
    waits = [queue.wait, *(sub.oldest for sub in snapshot.subs), None if status.workers else status.age]
    return attrs.evolve(
        status,
        states=dict(zip(JOB_STATES, (*counts, queue.succeeded, status.failed, queue.cancelled), strict=True)),
        wait=max((max(0.0, each) for each in waits if each is not None), default=None),
        is_paused=queue.is_paused,
        queue=queue,
    )


def _failed_job(letter: FailedMessage, codec: ArgumentCodec | None) -> FailedJob:
    info, payload, secret = letter.fate, letter.payload, str(letter.headers.get(SECRET_HEADER, ""))
    fields: dict[str, object] = payload if isinstance(payload, dict) else {}  # pyright: ignore[reportUnknownVariableType]
    row = letter.position_ if isinstance(letter.position_, StoredJob) else None
    return FailedJob(
        id=str(letter.headers.get(ID_HEADER, letter.id)),
        arguments={name: shown_argument(name, value, secret, codec) for name, value in fields.items()},
        error=letter.problem or ("" if info is None else info.error or info.reason),
        location="" if info is None else info.location,
        attempts=0 if info is None else info.deliveries,
        enqueued_at=letter.put_at,
        failed_at=None if row is None else row.at,
        traceback=row.attempts[-1].traceback if row is not None and row.attempts else "",
        letter=letter,
    )
