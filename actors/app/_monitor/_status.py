"""Count, find, retry, discard, cancel and pause an app's jobs in its store, and say why a job waits.

The dashboard and `tenure jobs` are both built on this. It needs no running app.
"""

from __future__ import annotations

from collections import defaultdict, deque
from contextlib import suppress
from math import inf
from typing import TYPE_CHECKING, Final, final

import attrs

from actors.app._channels._adapter import ChannelCounts, ChannelJobs as ChannelJobs
from actors.app._cron._ticks import MAX_LATENESS, first_open_tick, read_records, zone_name
from actors.app._info import JobView as JobView, Reason, attempts_of, shown_arguments, stored_id
from actors.app._queues import needs_table
from actors.app._registry._definition import CRON_PREFIX, DEFAULT_CAPACITY, ENTITY_PREFIX
from leases._jobs._control import JOB_STATES, START, UNFINISHED_STATES, Position
from leases._jobs._protocol import ignore_step, open_job_store
from leases._jobs._values import AttemptRecord, State, StoredJob
from lifecycle._metrics._histogram import Durations
from lifecycle._util._struct import replace
from transport.wire._values import MASK

if TYPE_CHECKING:
    from collections.abc import Callable, Container, Mapping, Sequence

    from actors.app._cron._ticks import TickRecord
    from actors.app._registry._definition import ArgumentCodec, JobDefinition
    from leases._jobs._control import JobControl, JobDetails, JobState, QueueOverview
    from leases._jobs._protocol import JobStore, OnStep
    from leases._jobs._values import QueueRecord

    from ._metrics import JobMetrics

_PAGE: Final = 200

CANCEL_STEP: Final = 500


@attrs.frozen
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
    age: float | None = None
    """The most seconds for which a job that is waiting or running has been due."""
    finished: int = 0
    """A counter of the jobs that have ended, for their rate."""
    workers: int = 0
    """The processes that serve it."""
    schedule: ScheduleStatus | None = None
    tick_overdue: float | None = None
    """For a schedule, the seconds since a tick that no process has enqueued, or 0."""
    states: dict[JobState, int] = attrs.field(factory=lambda: dict.fromkeys(JOB_STATES, 0))
    """The stored jobs by state. In a channel, the whole backlog is waiting."""
    wait: float | None = None
    """The most seconds for which a waiting job has been due."""
    is_paused: bool = False
    queue: QueueOverview | None = attrs.field(default=None, repr=False)
    has_channel: bool = False

    @property
    def backlog(self) -> int:
        """The unfinished jobs that are not running."""
        return self.states["waiting"] + self.states["scheduled"] + self.states["retrying"]

    @property
    def running(self) -> int:
        """The jobs that are claimed. Those of a dead process count until another process rescues them."""
        return self.states["running"]

    @property
    def failed(self) -> int:
        return self.states["failed"]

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
        """Whether it has unfinished jobs that no process serves."""
        return self.backlog + self.running > 0 and not self.workers


@final
class JobMonitor:
    """The operator's view of an app. All methods raise store errors, and are safe to cancel and to repeat.

    It reads the job table itself, after `channels`, which has the jobs on etcd and those of release 0.2.0 that no
    process has moved yet. Methods that take a `JobStatus` get it from `jobs` or `named`.
    """

    def __init__(self, channels: ChannelJobs, definitions: Mapping[str, JobDefinition]) -> None:
        self.name = channels.stores.cluster
        self._channels = channels
        self._store, self._clock = channels.stores.control, channels.stores.clock
        self._definitions = definitions
        self._created_at = self._clock.now()
        self._table: JobStore | None = None
        self.can_have_table: bool = hasattr(self._store, "open_jobs_")
        self.durations: dict[str, Durations] = defaultdict(Durations)
        """Those of this process's attempts, by job name."""
        self.stacks: dict[str, Callable[[str], tuple[str, ...]]] = {}
        """By job name, a function that returns the stack of a call that runs in this process, given its id."""
        self.has_jobs = bool(definitions)
        self.has_schedules = any(job.cron is not None for job in definitions.values())

    def browser(self) -> JobBrowser:
        """Return the view of single jobs. The dashboard is a lower layer, so it cannot import that class."""
        return JobBrowser(self)

    def metrics(self) -> JobMetrics:
        """Return a new collector of the app's metrics."""
        from ._metrics import JobMetrics

        return JobMetrics(self)

    async def table(self, *, create: bool = False) -> JobStore | None:
        """Return the job table, or None if the store has none."""
        if self._table is None:  # An app can create the tables at any time.
            self._table = await open_job_store(self._store, self.name, create=create)
        return self._table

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
        definitions = self._definitions.values()
        channels = await self._channels.counts({job.channel: job.concurrency for job in definitions})
        records = await read_records(self._store, self.name, [job.name for job in definitions if job.cron is not None])
        table = await self.table()
        rows = {each.name: each for each in await table.queues()} if table else {}
        queues = {each.name: each for each in await table.control.overview(None, with_counts=True)} if table else {}
        found, names = list[JobStatus](), {*channels, *rows, *(job.channel for job in definitions)}
        for name in names:
            status = self._without_counts(name, names, records.get(self.name_of(name)))
            status = _with_counts(status, channels.get(name), rows.get(name), queues.get(name))
            if self.definition(name) or status.backlog or status.running or status.failed or status.workers:
                found.append(status)
        return sorted(found, key=lambda each: each.name)

    async def failed(self, job: JobStatus, *, limit: int = 100, after: JobView | None = None) -> list[JobView]:
        """Return a page of failed jobs, oldest first. Only an empty page means that there are no more."""
        last = after.source if after is not None and isinstance(after.source, StoredJob) else None
        found, is_last = list[JobView](), True
        if last is None:
            found, is_last = await self._channels.failed(job.channel, job.name, self._codec(job), limit, after)
        if is_last and (table := await self.table()) is not None:
            rows = await table.page(job.channel, State.FAILED, limit - len(found), last)
            found += [self._failed_job(job, row) for row in rows]
        return found

    async def newest_failed(self, job: JobStatus, limit: int, id: str | None = None) -> list[JobView]:
        """Return the last failed jobs, or those with this id, newest first. It reads all of a real channel's."""
        if id is None and (table := await self.table()) is not None:
            rows = await table.control.newest(job.channel, "failed", limit, START)
            if len(rows) == limit:
                return [self._failed_job(job, each.job) for each in rows]
        found, last = deque[JobView](maxlen=limit), None
        while page := await self.failed(job, limit=_PAGE, after=last):
            found.extendleft(each for each in page if id in (None, each.id))
            last = page[-1]
        return [*found]

    async def retry(self, job: JobStatus, id: str | None = None, on_step: OnStep = ignore_step) -> int:
        """Enqueue one failed job again, or all that fit, and return their number. It is 0 for an unknown `id`.

        Raises `ConsumerPresent` while another process reads the dead letters of a real channel of this name.
        """
        table = await self.table()
        count = await self._channels.change(job.channel, id, table, retry=True)
        if table and (id is None or (await self._is_failed_row(job, id) and await table.control.has_room(job.channel))):
            count += await table.retry(job.channel, id, on_step)
        return count

    async def discard(self, job: JobStatus, id: str | None = None, on_step: OnStep = ignore_step) -> int:
        """Delete one failed job or all, and return their number. Otherwise like `retry`."""
        table = await self.table()
        count = await self._channels.change(job.channel, id, table, retry=False)
        if table and (id is None or await self._is_failed_row(job, id)):
            count += await table.discard(job.channel, failed=True, id=id, on_step=on_step)
        return count

    async def candidates(self, jobs: Sequence[JobStatus], id: str | None) -> list[JobStatus]:
        """Return those of `jobs` that can have a failed job with this id, or any. It takes at most one call."""
        failing = [job for job in jobs if job.failed]
        if id is None or len(failing) < 2:
            return failing
        if id.isprintable() and (table := await self.table()) and (queue := await table.queue_of_failed(id)):
            return [job for job in failing if job.channel == queue]
        return [job for job in failing if job.has_channel]

    async def has_failed(self, job: JobStatus, id: str | None = None) -> bool:
        """Return whether there is a failed job with this id, or any."""
        if id is None:
            return bool(await self.failed(job, limit=1))
        return bool(await self._channels.letter_ids(job.channel, id)) or await self._is_failed_row(job, id)

    def why_not_retried(self, job: JobStatus) -> str:
        """Return the reason that failed jobs remain after `retry`."""
        advice = "Repeat this when workers have made room, or raise its capacity"
        return f"its queue is full{', or a record is corrupt' if job.has_channel else ''}. {advice}"

    async def _is_failed_row(self, job: JobStatus, id: str) -> bool:
        table = await self.table() if id.isprintable() else None  # PostgreSQL cannot compare a NUL.
        row = None if table is None else await table.get(job.channel, id)
        return row is not None and row.state == State.FAILED

    def _codec(self, job: JobStatus) -> ArgumentCodec | None:
        return None if (definition := self.definition(job.channel)) is None else definition.arguments

    def _failed_job(self, job: JobStatus, row: StoredJob) -> JobView:
        last = row.attempts[-1] if row.attempts else AttemptRecord()
        return JobView(
            id=row.id,
            name=job.name,
            state="failed",
            arguments=shown_arguments(row, self._codec(job)),
            enqueued_at=row.enqueued_at,
            attempts=(replace(last, error=last.error or row.failure_reason),),
            failures=row.failed_deliveries,
            time=row.at,
            source=replace(row, arguments=b"", attempts=()),
        )

    def _without_counts(self, channel: str, channels: Container[str], record: TickRecord | None) -> JobStatus:
        if (job := self.definition(channel)) is None:
            name = channel.removeprefix(CRON_PREFIX)
            name = channel if name in self._definitions or name in channels else name
            return JobStatus(name=name, channel=channel, is_defined=channel.startswith(ENTITY_PREFIX))
        if (cron := job.cron) is None:
            return JobStatus(name=job.name, channel=channel, is_defined=True)
        now, last_run = self._clock.now(), None if record is None else record.last_tick
        next_run = None if (upcoming := cron.after(now)) == inf else upcoming
        schedule = ScheduleStatus(cron.expression, zone_name(cron.zone), last_run, next_run)
        overdue = max(0.0, now - first_open_tick(cron, record, self._created_at, now))
        return JobStatus(name=job.name, channel=channel, is_defined=True, schedule=schedule, tick_overdue=overdue)


def _with_counts(
    status: JobStatus, channel: ChannelCounts | None, rows: QueueRecord | None, queue: QueueOverview | None
) -> JobStatus:
    """Return `status` with the sums of the job's channel and of its queue in the table."""
    messages, states = channel or ChannelCounts(), status.states.copy()
    states["waiting"], states["running"], states["failed"] = messages.waiting, messages.running, messages.failed
    age, finished, workers = messages.oldest, messages.finished, [*messages.workers]
    wait = age if messages.waiting else None
    if rows is not None and queue is not None:
        # `queue` was read later, so it only divides the scheduled jobs of `rows`. That way no job counts twice.
        overdue = min(queue.overdue, rows.scheduled)
        retrying = min(queue.retrying, rows.scheduled - overdue)
        states["waiting"] += rows.waiting + overdue
        states["scheduled"], states["retrying"] = rows.scheduled - overdue - retrying, retrying
        states["running"] += rows.running
        states["failed"] += rows.failed
        states["succeeded"], states["cancelled"] = queue.succeeded, queue.cancelled
        age, wait, finished = _longest(age, rows.oldest), _longest(wait, queue.wait), finished + rows.finished
        names = [each.name for each in rows.workers]
        workers = [*names, *(name for name in workers if name not in names)]
    return attrs.evolve(
        status,
        states=states,
        age=age,
        wait=wait if workers else _longest(wait, age),  # The jobs of a dead process wait too, and must raise alerts.
        finished=finished,
        workers=min(1, len(workers)) if status.channel.startswith(CRON_PREFIX) else len(workers),
        is_paused=queue is not None and queue.is_paused,
        queue=queue,
        has_channel=channel is not None,
    )


def _longest(*times: float | None) -> float | None:
    return max((max(0.0, each) for each in times if each is not None), default=None)


@final
class JobBrowser:
    """The single jobs behind a `JobMonitor`. No call counts jobs, except on etcd.

    Methods raise store errors, and `InvalidSetting` on etcd, where only failed jobs can be found.
    """

    def __init__(self, monitor: JobMonitor) -> None:
        self._monitor = monitor

    async def _control(self, feature: str, *, create: bool = False) -> JobControl | None:
        """Return None if no process has created the tables yet."""
        if not self._monitor.can_have_table:
            raise needs_table(feature)
        table = await self._monitor.table(create=create)
        return None if table is None else table.control

    async def find(self, id: str) -> JobView | None:
        """Return the job with this id."""
        id = stored_id(id)
        if not self._monitor.can_have_table:
            for job in await self._monitor.jobs():
                if job.failed and (found := await self._monitor.newest_failed(job, 1, id)):
                    return found[0]
            return None
        control = await self._control("Finding a job")
        details = await control.find(id) if control is not None and id.isprintable() else None
        return None if control is None or details is None else (await self._views(control, [details]))[0]

    async def summaries(self, ids: Sequence[str]) -> list[JobView]:
        """Return those of these jobs that exist, in order and without their arguments."""
        if (control := await self._control("Finding a job")) is None:
            return []
        found = [await control.find(id, with_arguments=False) for id in ids]
        return await self._views(control, [each for each in found if each is not None])

    async def newest(
        self, job: JobStatus | None, state: JobState | None, limit: int, after: Position = START
    ) -> list[JobView]:
        """Return a page of one queue or all, in one state or all. Only an empty page means that there are no more."""
        if state == "failed" and not self._monitor.can_have_table:
            jobs = [each for each in await self._monitor.jobs() if each.failed] if job is None else [job]
            views = [each for one in jobs for each in await self._monitor.newest_failed(one, limit)]
            return views[:limit] if after == START else []
        if (control := await self._control("Listing jobs that have not failed")) is None:
            return []
        return await self._views(control, await control.newest(job.channel if job else None, state, limit, after))

    async def cancel(self, job: JobStatus, id: str) -> bool:
        """Cancel one job, and return whether it was unfinished."""
        control = await self._control("Cancelling a job")
        return control is not None and id.isprintable() and await control.cancel(job.channel, [id]) > 0

    async def cancel_step(self, job: JobStatus, state: JobState, after: Position) -> tuple[int, Position | None]:
        """Cancel the next jobs in a state, newest first. Return their number and where to continue, if anywhere."""
        control = await self._control("Cancelling jobs")
        if control is None or not (page := await control.newest(job.channel, state, CANCEL_STEP, after)):
            return 0, None
        return await control.cancel(job.channel, [each.job.id for each in page]), page[-1].position

    async def set_paused(self, job: JobStatus, *, is_paused: bool) -> None:
        """Pause or resume a queue."""
        control, definition = await self._control("Pausing a job", create=True), self._monitor.definition(job.channel)
        assert control is not None
        capacity = DEFAULT_CAPACITY if definition is None else definition.capacity
        await control.set_paused(job.channel, capacity, is_paused=is_paused)

    async def _views(self, control: JobControl, rows: Sequence[JobDetails]) -> list[JobView]:
        names = {each.job.queue for each in rows if each.state in ("waiting", "running")}
        found = await control.overview(min(names) if len(names) == 1 else None, with_counts=False) if names else []
        queues = {each.name: each for each in found}
        return [self._view(each, queues.get(each.job.queue)) for each in rows]

    def _view(self, details: JobDetails, queue: QueueOverview | None) -> JobView:
        row, state, definition = details.job, details.state, self._monitor.definition(details.job.queue)
        codec = None if definition is None else definition.arguments
        time = details.started_at if state == "running" else row.at
        return JobView(
            id=row.id,
            name=self._monitor.name_of(row.queue),
            state=state,
            arguments=shown_arguments(row, codec),
            enqueued_at=row.enqueued_at,
            attempts=attempts_of(details),
            failures=row.failures,
            time=row.scheduled_at if state == "waiting" and details.result else time,
            scheduled_at=row.scheduled_at,
            priority=row.priority,
            is_cancelling=details.is_cancelled and state in UNFINISHED_STATES,
            result=(_shown_result(details.result, definition),) if state == "succeeded" and details.result else None,
            lock_key=row.lock_key,
            unique_key=row.unique_key,
            holder=details.holder,
            reason=None if queue is None else _reason(details, queue, definition),
            position=details.position,
        )


def _shown_result(data: bytes, job: JobDefinition | None) -> object:
    """Without the return type, it is unknown whether the whole result is a secret."""
    with suppress(ValueError):
        return MASK if job is None or job.result is None else job.result.codec.show(data)
    return MASK


def _reason(details: JobDetails, queue: QueueOverview, job: JobDefinition | None) -> Reason | None:
    processes = len(queue.workers)
    if details.state == "running" and all(each.name != details.worker for each in queue.workers):
        return Reason("no_worker", "Its process has stopped responding. Another process of the app will take it over.")
    if details.state != "waiting":
        return None
    if queue.is_paused:
        return Reason("paused", "The job is paused.")
    if not processes:
        return Reason("not_served", "No process serves this job.")
    if details.holder:
        return Reason("lock", f"It is behind job {details.holder}, which has its lock key.")
    if details.result:
        text = "It was enqueued for newer or other code than its workers run."
        return Reason("newer_code", text, details.result.decode(errors="replace"))
    if queue.max_running is not None and queue.running >= queue.max_running:
        limit = "a schedule" if job is not None and job.cron is not None else "global_concurrency"
        return Reason("limit", f"The job is at its limit: {limit} allows {queue.max_running:,} at a time.")
    if job is not None and queue.running >= job.concurrency * processes:
        where = "its only process" if processes == 1 else f"each of its {processes:,} processes"
        return Reason("limit", f"The job is at its limit: concurrency allows {job.concurrency:,} at a time in {where}.")
    if details.job.state == State.SUSPECT:
        return Reason("isolation", "It was running in two crashes, and each process runs one such job at a time.")
    threads = ", or its processes are at their limit of threads" if job is None or not job.is_async else ""
    return Reason("queued", f"It is about to start after the jobs before it{threads}.")
