"""Count an app's jobs in its store, queue by queue.

The dashboard and `tenure jobs` are both built on this. It needs no running app.
"""

from collections import defaultdict
from collections.abc import Callable, Container, Mapping
from math import inf
from typing import final

import attrs

from actors._jobs.attempt._last_run import RunRecord, read_runs
from actors._jobs.attempt._pause_reports import PauseReports, read_pauses
from actors._jobs.cron._ticks import (
    MAX_LATENESS,
    TickRecord,
    first_open_tick,
    missed_tick,
    read_records,
    tick_id,
    zone_name,
)
from actors._jobs.etcd._names import channel_ids
from actors._jobs.etcd._values import ChannelCounts
from actors._jobs.registry._definition import CRON_PREFIX, ENTITY_PREFIX, JobDefinition
from actors._jobs.table._control import JOB_STATES, START, JobState, QueueOverview
from actors._jobs.table._open import open_job_store
from lifecycle._metrics._histogram import Durations
lazy from actors._jobs._store import AppStore
lazy from actors._jobs.etcd._adapter import ChannelJobs
lazy from actors._jobs.table._protocol import JobStore
lazy from actors._jobs.table._values import QueueRecord

lazy from ._browser import JobBrowser
lazy from ._metrics import JobMetrics


@attrs.frozen
class ScheduleStatus:
    """A cron schedule. Times are seconds since the epoch."""

    expression: str
    zone: str
    last_tick: float | None
    """The last tick that was enqueued. It may never have run."""
    next_run: float | None
    last_run: float | None = None
    """The start of the latest attempt."""
    last_outcome: str | None = None
    """That attempt's `RunRecord.outcome`."""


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
    """Whether an operator has paused it."""
    in_outage: tuple[str, ...] = ()
    """The live processes that report that `pause_on` has paused it."""
    candidates: int = 0
    """The live processes that can run it. Unlike `workers`, this counts all those of a schedule."""
    rate_limit: str | None = None
    """As this version of the app spells it. The store does not have it."""
    start_gap: float = 0.0
    """The mean seconds between starts under `rate_limit`, or 0."""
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

    It reads the job table itself, after `channels`, which has the jobs on etcd and those that no process has
    moved into the table yet. Callers get a `JobStatus` from `jobs` or `named`.
    """

    def __init__(self, store: AppStore, definitions: Mapping[str, JobDefinition]) -> None:
        self.stores, self.channel_engine = store
        self.name = self.stores.cluster
        self._store, self._clock = self.stores.control, self.stores.clock
        self._definitions = definitions
        self._created_at = self._clock.now()
        self._table: JobStore | None = None
        self._channels: ChannelJobs | None = None
        self.can_have_table: bool = store.channel_engine is None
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
        return JobMetrics(self)

    async def table(self, *, create: bool = False) -> JobStore | None:
        """Return the job table, or None if the store has none."""
        if self._table is None:  # An app can create the tables at any time.
            self._table = await open_job_store(self._store, self.name, create=create)
        return self._table

    async def channels(self) -> ChannelJobs | None:
        """Return the jobs in channels, or None if the app has never had a channel in this store."""
        if self._channels is None and await channel_ids(self.stores):
            self._channels = ChannelJobs(self.stores)
        return self._channels

    async def revision(self) -> int:
        """Return the store's revision. The position of a later dead letter begins with a higher one."""
        return (await self._store.range(f"apps/{self.name}/", limit=1, keys_only=True)).revision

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

    async def pauses(self) -> PauseReports:
        """Return what the processes report about `pause_on`. If no job has that option, this reads nothing."""
        if any(job.pause_on for job in self._definitions.values()):
            return await read_pauses(self._store, self.name)
        return PauseReports(self.name, frozenset())

    async def jobs(self) -> list[JobStatus]:
        """Return the app's jobs, and other queues of it that are in use, by name.

        The number of calls is constant, except that each real channel takes about ten, and a missed tick or a running
        schedule one.
        """
        definitions = self._definitions.values()
        in_channels = await self.channels()
        channels = (
            await in_channels.counts({job.channel: job.concurrency for job in definitions}) if in_channels else {}
        )
        records = await read_records(self._store, self.name, [job.name for job in definitions if job.cron is not None])
        table = await self.table()
        rows = {each.name: each for each in await table.queues()} if table else {}
        queues = {each.name: each for each in await table.control.overview(None, with_counts=True)} if table else {}
        pauses = await self.pauses()
        runs = await read_runs(self._store, self.name) if self.has_schedules else {}
        found, names = list[JobStatus](), {*channels, *rows, *(job.channel for job in definitions)}
        for name in names:
            status = self._without_counts(name, names, records.get(self.name_of(name)))
            if status.has_missed_tick and table and (cron := self._definitions[status.name].cron):
                tick = missed_tick(cron, records.get(status.name), self._clock.now())
                if tick is not None and await table.control.find(tick_id(status.name, tick), prefix=0):
                    status = attrs.evolve(status, tick_overdue=0.0)  # An operator has enqueued it.
            status = _with_counts(status, channels.get(name), rows.get(name), queues.get(name), pauses)
            status = await _with_last_run(status, runs.get(status.name), table)
            if self.definition(name) or status.backlog or status.running or status.failed or status.workers:
                found.append(status)
        return sorted(found, key=lambda each: each.name)

    def _without_counts(self, channel: str, channels: Container[str], record: TickRecord | None) -> JobStatus:
        if (job := self.definition(channel)) is None:
            name = channel.removeprefix(CRON_PREFIX)
            name = channel if name in self._definitions or name in channels else name
            return JobStatus(name=name, channel=channel, is_defined=channel.startswith(ENTITY_PREFIX))
        if (cron := job.cron) is None:
            limit, gap = job.rate_limit, job.start_gap
            return JobStatus(name=job.name, channel=channel, is_defined=True, rate_limit=limit, start_gap=gap)
        now, last_tick = self._clock.now(), None if record is None else record.last_tick
        next_run = None if (upcoming := cron.after(now)) == inf else upcoming
        schedule = ScheduleStatus(cron.expression, zone_name(cron.zone), last_tick, next_run)
        overdue = max(0.0, now - first_open_tick(cron, record, self._created_at, now))
        return JobStatus(name=job.name, channel=channel, is_defined=True, schedule=schedule, tick_overdue=overdue)


async def _with_last_run(status: JobStatus, record: RunRecord | None, table: JobStore | None) -> JobStatus:
    """Return `status` with a schedule's attempt that is running, or else with the last one that was recorded."""
    if status.schedule is None:
        return status
    began, outcome = (None, None) if record is None else (record.started_at, record.outcome)
    if outcome == "running" and not status.running:  # Its process could not record the end.
        outcome = "interrupted"
    if status.running and table and (rows := await table.control.newest(status.channel, "running", 1, START, 0)):
        began, outcome = rows[0].started_at, "running"
    return attrs.evolve(status, schedule=attrs.evolve(status.schedule, last_run=began, last_outcome=outcome))


def _with_counts(
    status: JobStatus,
    channel: ChannelCounts | None,
    rows: QueueRecord | None,
    queue: QueueOverview | None,
    pauses: PauseReports,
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
        in_outage=pauses.among(status.channel, workers),
        candidates=len(workers),
        queue=queue,
        has_channel=channel is not None,
    )


def _longest(*times: float | None) -> float | None:
    return max((max(0.0, each) for each in times if each is not None), default=None)
