"""Find, retry, discard, cancel and pause single jobs of an app, run a schedule now, and say why a job waits."""

from collections.abc import Sequence
from math import floor
from typing import Literal, NamedTuple, final

import attrs

from actors._jobs._info import stored_id
from actors._jobs._queues import HOLD_TIME, JobRequest, is_held, needs_table
from actors._jobs.cron._ticks import missed_tick, read_record, tick_id
from actors._jobs.etcd._values import LettersInUse
from actors._jobs.registry._definition import DEFAULT_CAPACITY, JobDefinition
from actors._jobs.table._control import WHOLE, Action, JobControl, JobDetails, JobState, QueueOverview
from actors._jobs.table._values import NewJob, QueueDeclaration, State
lazy from actors._jobs.attempt._pause_reports import PauseReports

from ._selection import STATES_FOR, JobSelection
from ._view import JobView, Reason
lazy from ._status import JobMonitor, JobStatus


class Changed(NamedTuple):
    """The job to which an action has applied, and what it was before."""

    id: str
    state: JobState | Literal["schedule", "unfinished"]
    """A cancellation does not read the job, so it reports "unfinished"."""
    is_missed_tick: bool = False


class NotChanged(Exception):
    """An action does not apply to a job. `state` is None if the job is unknown, and "failed" if it may apply later."""

    def __init__(self, state: JobState | None, reason: str) -> None:
        super().__init__(reason)
        self.state = state


@final
class JobBrowser:
    """The single jobs behind a `JobMonitor`. No call counts jobs, except on etcd.

    Methods raise store errors, and `InvalidSetting` on etcd, where only failed jobs can be found. They are safe to
    cancel and to repeat.
    """

    states_for = STATES_FOR
    """The states in which each action applies."""

    def __init__(self, monitor: JobMonitor) -> None:
        self.monitor = monitor

    async def control(self, feature: str, *, create: bool = False) -> JobControl | None:
        """Return None if no process has created the tables yet."""
        if not self.monitor.can_have_table:
            raise needs_table(feature)
        table = await self.monitor.table(create=create)
        return None if table is None else table.control

    def select(
        self, job: JobStatus | None, state: JobState | None, texts: Sequence[str] = (), after: str = ""
    ) -> JobSelection:
        """Return a selection, which continues from its `after` if that is given. Raises `ValueError`."""
        return JobSelection(self, job, state, texts, after)

    # -- reading

    async def find(self, id: str, prefix: int = WHOLE) -> JobView | None:
        """Return the job with this id, and read only the first `prefix` bytes of its arguments."""
        id = stored_id(id)
        if not self.monitor.can_have_table:
            channels = await self.monitor.channels()
            for job in await self.monitor.jobs():
                if job.failed and channels and (letters := await channels.letters_with_id(job.channel, id)):
                    return JobView.of_letter(letters[-1], job.name, self.monitor.definition(job.channel))
            return None
        details = await self._row(id, prefix)
        return None if details is None else (await self.views([details]))[0]

    async def summaries(self, ids: Sequence[str]) -> list[JobView]:
        """Return those of these jobs that exist, in order, without reading their arguments."""
        return await self.views([row for id in ids if (row := await self._row(id, 0)) is not None])

    async def _row(self, id: str, prefix: int) -> JobDetails | None:
        table = await self.monitor.table() if id.isprintable() else None  # PostgreSQL cannot compare a NUL.
        return None if table is None else await table.control.find(id, prefix=prefix)

    def view(self, row: JobDetails) -> JobView:
        """Describe a row, without the reason that it waits."""
        return JobView.of_row(row, self.monitor.name_of(row.job.queue), self.monitor.definition(row.job.queue))

    async def views(self, rows: Sequence[JobDetails]) -> list[JobView]:
        """Describe rows, with the reasons that they wait."""
        names = {each.job.queue for each in rows if each.state in ("waiting", "running")}
        table, only = await self.monitor.table(), min(names) if len(names) == 1 else None
        found = await table.control.overview(only, with_counts=False) if names and table else []
        queues, views = {each.name: each for each in found}, list[JobView]()
        pauses = await self.monitor.pauses() if queues else None
        for row in rows:
            view, queue = self.view(row), queues.get(row.job.queue)
            if queue is not None and pauses is not None:
                view = attrs.evolve(view, reason=_reason(row, queue, view.definition, pauses))
            views.append(view)
        return views

    async def candidates(self, id: str) -> list[JobStatus]:
        """Return the queues that can have a job with this id, or a failed one with this message id."""
        if (row := await self._row(id, 0)) is not None:
            return [*filter(None, [await self.monitor.named(self.monitor.name_of(row.job.queue))])]
        failing = [job for job in await self.monitor.jobs() if job.failed]
        if id.isprintable() and (table := await self.monitor.table()) and (queue := await table.queue_of_failed(id)):
            return [job for job in failing if job.channel == queue]
        return [job for job in failing if job.has_channel]

    # -- changing

    async def change(self, action: Action, job: JobStatus, id: str) -> Changed:
        """Apply an action to the job `id` of a queue. Raises `NotChanged`.

        A retry makes a scheduled or retrying job due now. With a schedule's name as `id`, it enqueues one run.
        """
        definition, id = self.monitor.definition(job.channel), stored_id(id)
        if action == "retry" and definition is not None and definition.cron is not None and id == job.name:
            return await self._run_schedule(definition)
        if action == "cancel":
            control = await self.control("Cancelling a job")
            if control is not None and id.isprintable() and await control.cancel(job.channel, [id]):
                return Changed(id, "unfinished")
        table, row = await self.monitor.table(), await self._row(id, 0)
        row = row if row is not None and row.job.queue == job.channel else None
        if action != "cancel" and await self._change_failed(action, job, id):
            return Changed(id, "failed")
        if table is None or row is None:
            raise NotChanged(None, "it is unknown")
        if action == "retry" and is_held(row):
            raise NotChanged("failed", f"job {id} is waiting for its transaction, and is due within {HOLD_TIME:g} s")
        if action == "retry" and row.is_delayed and await table.control.change(action, job.channel, [row]):
            return Changed(id, row.state)
        state = (await self._row(id, 0) or row).state
        raise NotChanged(None if state == "failed" else state, f"its state is {state}")

    async def _change_failed(self, action: Action, job: JobStatus, id: str) -> bool:
        """A job that an import was moving can be both in the channel and in the table."""
        channels, table, queue = await self.monitor.channels(), await self.monitor.table(), job.channel
        letters = await channels.letters_with_id(queue, id) if channels else []
        try:
            count, is_full = await channels.change(queue, letters, retry=action == "retry") if channels else (0, False)
        except LettersInUse:
            raise NotChanged("failed", self.busy(job)) from None
        if table and id.isprintable() and action == "discard":
            count += await table.discard(queue, failed=True, id=id)
        elif table and id.isprintable() and (row := await table.get(queue, id)) and row.state == State.FAILED:
            is_full = not await table.control.has_room(queue)
            count += not is_full and await table.control.retry(queue, id)
        if is_full and not count:
            raise NotChanged("failed", self.full(job, has_channel=bool(letters)))
        return count > 0

    def full(self, job: JobStatus, *, has_channel: bool) -> str:
        """Return why failed jobs remain after a retry."""
        cause = f"its queue is full{', or a record is corrupt' if has_channel else ''}"
        advice = "Repeat this when workers have made room, or raise its capacity"
        return f"failed jobs of {job.name} remain: {cause}. {advice}"

    def busy(self, job: JobStatus) -> str:
        """Return the message for `LettersInUse`."""
        return f"another operator is retrying or discarding failed jobs of {job.name}; try again soon"

    async def _run_schedule(self, job: JobDefinition) -> Changed:
        """Enqueue the tick that was missed, whose id keeps a later catch-up from repeating it, or else the present."""
        assert job.cron is not None
        stores, table = self.monitor.stores, await self.monitor.table(create=True)
        now = stores.clock.now()
        tick = missed_tick(job.cron, await read_record(stores.control, self.monitor.name, job.name), now)
        is_missed = tick is not None and table is not None and not await self._row(tick_id(job.name, tick), 0)
        tick = tick if tick is not None and is_missed else floor(now)
        request = JobRequest(channel=job.channel, id=tick_id(job.name, tick), arguments={}, at=tick)
        if (engine := self.monitor.channel_engine) is not None:
            await engine.put(request, job.capacity)
            return Changed(request.id, "schedule")
        assert table is not None
        await table.declare([QueueDeclaration(job.channel, job.capacity, job.max_running, is_served=False)])
        if await table.insert([NewJob(request.id, job.channel, b"\x80", job.capacity, scheduled_at=tick)]):
            raise NotChanged("failed", f"the queue of {job.name} is full")
        return Changed(request.id, "schedule", is_missed)

    async def set_paused(self, job: JobStatus, *, is_paused: bool) -> None:
        """Pause or resume a queue."""
        control, definition = await self.control("Pausing a job", create=True), self.monitor.definition(job.channel)
        assert control is not None
        capacity = DEFAULT_CAPACITY if definition is None else definition.capacity
        await control.set_paused(job.channel, capacity, is_paused=is_paused)


def _reason(
    details: JobDetails, queue: QueueOverview, job: JobDefinition | None, pauses: PauseReports
) -> Reason | None:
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
    if len(pauses.among(queue.name, (each.name for each in queue.workers))) == processes:
        return Reason("outage", "pause_on has paused the job in every process, until one of its calls succeeds.")
    if queue.max_running is not None and queue.running >= queue.max_running:
        limit = "a schedule" if job is not None and job.cron is not None else "global_concurrency"
        return Reason("limit", f"The job is at its limit: {limit} allows {queue.max_running:,} at a time.")
    if job is not None and queue.running >= job.concurrency * processes:
        where = "its only process" if processes == 1 else f"each of its {processes:,} processes"
        return Reason("limit", f"The job is at its limit: concurrency allows {job.concurrency:,} at a time in {where}.")
    if details.job.state == State.SUSPECT:
        return Reason("isolation", "It was running in two crashes, and each process runs one such job at a time.")
    threads = ", or its processes are at their limit of threads" if job is None or not job.is_async else ""
    if job is not None and job.rate_limit is not None:
        return Reason("limit", f"It waits for a start: rate_limit allows {job.rate_limit} over all processes{threads}.")
    return Reason("queued", f"It is about to start after the jobs before it{threads}.")
