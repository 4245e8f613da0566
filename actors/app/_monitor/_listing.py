"""Find, list, cancel and pause an app's jobs for `tenure jobs` and the dashboard, and say why a job waits."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final, final

from actors.app._info import JobView as JobView, Reason, attempts_of, shown_arguments, stored_id
from actors.app._queues import needs_table
from actors.app._registry._definition import DEFAULT_CAPACITY
from leases._jobs._control import START, UNFINISHED_STATES, Position
from leases._jobs._values import State
from transport.wire._values import MASK

if TYPE_CHECKING:
    from collections.abc import Sequence

    from actors.app._registry._definition import JobDefinition
    from leases._jobs._control import JobControl, JobDetails, JobState, QueueOverview

    from ._status import JobMonitor, JobStatus

CANCEL_STEP: Final = 500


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
