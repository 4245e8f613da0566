"""The calls that inspect and control single jobs, and their values. Sans-I/O.

A `JobStore` and a `BlockingStore` share one implementation for each database. The coroutines of a blocking store never
suspend, so `run_blocking` drives them without an event loop.
"""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from itertools import starmap
from math import inf, nextafter
from operator import methodcaller
from typing import Final, Literal, NamedTuple, Protocol, cast, get_args

from lifecycle._util._struct import Struct, replace

from ._values import AttemptRecord, State, StoredJob, WorkerRecord

_start: Final = methodcaller("send", None)

JobState = Literal["waiting", "scheduled", "retrying", "running", "succeeded", "failed", "cancelled"]
"""The state of a stored job; see `JobInfo.state`."""
JOB_STATES: Final[tuple[JobState, ...]] = get_args(JobState)
UNFINISHED_STATES: Final = JOB_STATES[:4]
STATES_WITH_WORKER: Final = ("running", "succeeded")
"""The states in which the last attempt of a job has not failed, so that it is not among the stored attempts."""

type Action = Literal["retry", "discard", "cancel"]

WHOLE: Final = 2**31 - 1
"""The `prefix` that reads all arguments."""

RECENT: Final = 60.0
"""The seconds that `QueueOverview.recent_failures` covers."""
DURATION_SAMPLE: Final = 1000
"""The mean duration covers this many of the jobs that keep their results."""

DELAYED, RETRYING, DECLINED = range(3)
DELAY_CAUSE: Final = (
    f"(CASE WHEN result IS NOT NULL THEN {DECLINED} WHEN failures + crashes > 0 THEN {RETRYING} ELSE {DELAYED} END)"
)
"""Why a job is `SCHEDULED`, in the SQL of both databases. Each has an index on this expression."""

_DUE: Final = (State.SCHEDULED, State.READY, State.SUSPECT, State.INCOMING, State.BLOCKED)
_STATE_NAMES: Final[dict[State, JobState]] = {
    one: "waiting" if one in _DUE else cast("JobState", one.name.lower()) for one in State
}
SELECTIONS: Final[dict[JobState | None, tuple[tuple[State, ...], tuple[int, ...]]]] = {
    "waiting": (_DUE, (DECLINED,)),
    "scheduled": ((), (DELAYED,)),
    "retrying": ((), (RETRYING,)),
    "running": ((State.RUNNING,), ()),
    "succeeded": ((State.SUCCEEDED,), ()),
    "failed": ((State.FAILED,), ()),
    "cancelled": ((State.CANCELLED,), ()),
    None: ((*_DUE, State.RUNNING, State.FAILED, State.SUCCEEDED, State.CANCELLED), (DELAYED, RETRYING, DECLINED)),
}
"""The stored states of a listing, in which `SCHEDULED` means due, and the causes of the jobs that are not due."""


class Position(NamedTuple):
    """A job's place in a listing. `time` is `at`, or the time of the enqueue while `at` is in the future."""

    time: float
    at: float
    id: str

    def limit_for_at(self) -> tuple[float, str]:
        """Return the `at` and `id` below which a job that is sorted by `at` comes later in the listing."""
        return (self.time, self.id) if self.at <= self.time else (nextafter(self.time, inf), "")

    def text(self) -> str:
        """Return it as a value for a URL."""
        return f"{self.time!r}_{self.at!r}_{self.id}"

    @staticmethod
    def parse(text: str) -> Position:
        """Reverse `text`. An empty string is the start. Raises `ValueError`."""
        if not text:
            return START
        time, at, id = text.split("_", 2)
        if not (id.isprintable() and abs(float(time)) + abs(float(at)) < inf):
            raise ValueError(text)
        return Position(float(time), float(at), id)


START: Final = Position(inf, inf, "")
OLDEST: Final = Position(-1e300, -1e300, "")


class JobSummary(Struct, gc=False):
    """The fields of a job that `JobInfo` needs. SQLite reads them faster than all those of `JobDetails`.

    Its listing passes them by position, and those that a range of an index shares come first.
    """

    state: JobState
    is_delayed: bool
    """Whether it is not yet due."""
    priority: int
    id: str
    at: float
    enqueued_at: float
    scheduled_at: float
    secret: str
    arguments: bytes
    failed_attempts: tuple[AttemptRecord, ...] | None
    """None if there are none."""
    worker: str = ""
    """This and `started_at` matter only in the `STATES_WITH_WORKER`."""
    started_at: float | None = None

    @property
    def position(self) -> Position:
        return Position(*self.position_tuple())

    def position_tuple(self) -> tuple[float, float, str]:
        """Return `position` as a plain tuple, which is much faster to create."""
        return self.enqueued_at if self.is_delayed else self.at, self.at, self.id

    def attempts(self) -> tuple[AttemptRecord, ...]:
        """Return the failed attempts, and the one that is running or has succeeded."""
        failed = self.failed_attempts or ()
        if self.state not in STATES_WITH_WORKER:
            return failed
        ended_at = None if self.state == "running" else self.at
        return *failed, AttemptRecord(worker=self.worker, started_at=self.started_at, ended_at=ended_at)


class JobDetails(Struct, frozen=True, kw_only=True):
    """A job as operators see it at the time `now`."""

    job: StoredJob
    now: float
    worker: str
    """The worker that is running it, or on which it has succeeded."""
    started_at: float | None
    """The time of its last claim."""
    is_cancelled: bool
    result: bytes
    """As in its last `Settlement`. Listings omit that of a succeeded job."""
    holder: str
    """The id of another job that holds its lock key."""
    expires_at: float | None = None
    """When it expires, if it was cancelled or keeps its result."""
    runs: int = 0
    """Its claims. While this and its state stay the same, so do its attempts."""
    size: int = 0
    """The bytes of its arguments, of which `job` may have only the first."""

    @property
    def is_delayed(self) -> bool:
        return self.job.at > self.now and self.job.state == State.SCHEDULED

    @property
    def position(self) -> Position:
        return Position(self.job.enqueued_at if self.is_delayed else self.job.at, self.job.at, self.job.id)

    @property
    def state(self) -> JobState:
        if self.is_delayed and not self.result:
            return "retrying" if self.job.failures or self.job.crashes else "scheduled"
        return _STATE_NAMES[self.job.state]

    def summary(self) -> JobSummary:
        job = self.job
        return JobSummary(
            id=job.id,
            state=self.state,
            is_delayed=self.is_delayed,
            at=job.at,
            enqueued_at=job.enqueued_at,
            scheduled_at=job.scheduled_at,
            priority=job.priority,
            secret=job.secret,
            arguments=job.arguments,
            worker=self.worker,
            started_at=self.started_at,
            failed_attempts=job.attempts or None,
        )


class Release(NamedTuple):
    """A job with the `delay`, which counts from its insert, or else the `due` time that it should have."""

    id: str
    queue: str
    delay: float | None
    """None deletes the job."""
    due: float | None


class QueueOverview(Struct, frozen=True, kw_only=True):
    """What decides whether a queue's jobs can start. The fields with defaults are its counts."""

    name: str
    is_paused: bool
    max_running: int | None
    running: int
    workers: tuple[WorkerRecord, ...]
    overdue: int = 0
    """The `SCHEDULED` jobs that are waiting: they are due, or a worker has declined them."""
    retrying: int = 0
    succeeded: int = 0
    cancelled: int = 0
    wait: float | None = None
    """Seconds for which the first of its waiting jobs has been due."""
    recent_failures: int = 0
    """The failed jobs that have failed within `RECENT` seconds."""
    mean_duration: float | None = None
    """The mean seconds from claim to result of the succeeded jobs that are still stored."""


class JobControl(Protocol):
    """The rules of `actors._jobs.table._protocol` apply. `HELD` jobs and expired ones do not exist for these calls."""

    async def find(self, id: str, *, prefix: int = WHOLE) -> JobDetails | None:
        """Return the job with this id. It reads only the first `prefix` bytes of the arguments."""
        ...

    async def newest(
        self, queue: str | None, state: JobState | None, limit: int, after: Position, prefix: int = WHOLE
    ) -> list[JobDetails]:
        """Return the next jobs of one queue or all, in one state or all, by descending `Position`.

        A page also ends with the job that brings it to `MAX_PAGE_BYTES`. Any other page with fewer than `limit` jobs is
        the last. Its cost does not grow with the number of jobs, except that it can read all succeeded ones that keep
        no result, which `clean_up` limits.
        """
        ...

    async def summaries(self, queue: str, state: JobState | None, limit: int, after: Position) -> list[JobSummary]:
        """Like `newest`, with only what an application can see."""
        ...

    async def oldest_failed(self, queue: str, limit: int, after: Position, prefix: int = WHOLE) -> list[JobDetails]:
        """Like `newest`, for a queue's failed jobs by ascending `Position`. The first page is after `OLDEST`."""
        ...

    async def change(self, action: Action, queue: str, jobs: Sequence[JobDetails]) -> int:
        """Apply an action to those of a queue's jobs that are still as they were read, and return their number.

        "cancel" is as in `cancel`. "discard" deletes failed jobs. "retry" is as in `retry` for failed jobs, and makes
        delayed ones due now, with their priority and their failures. A job that has only become due counts as unchanged
        for "cancel". Workers get a hint.
        """
        ...

    async def cancel(self, queue: str, ids: Sequence[str]) -> int:
        """Cancel those of a queue's jobs that are unfinished, in steps, and return their number.

        A job that is not running becomes `CANCELLED`, and frees its keys. A running one gets a flag. Unless it
        succeeds, it then becomes `CANCELLED` when its claim ends, whatever ends that.
        """
        ...

    async def release(self, jobs: Sequence[Release]) -> None:
        """Give jobs that were inserted with a longer delay their own, in order, as if they were inserted now.

        One that has a lock key and waits for a commit gets that time even if it has passed; see `_commit_waits`.
        It skips those that are due, have run, or are being changed. Workers get a hint. A crash can undo it.
        """
        ...

    async def renew(self, ids: Sequence[str]) -> dict[str, float]:
        """Let scheduled jobs wait for a commit for another `COMMIT_WAIT` seconds; see `_commit_waits`.

        It skips those that have run, are being changed, or are not due within that time. Returns the `due` time with
        which to release each of the others, because their delays no longer count from their insert.
        """
        ...

    async def retry(self, queue: str, id: str) -> bool:
        """Like `JobStore.retry`, for the one job that `JobStore.get` finds, whatever the capacity.

        Returns whether there was such a failed job.
        """
        ...

    async def has_room(self, queue: str) -> bool:
        """Return whether a queue is below its capacity. For a large capacity, this is as inexact as an insert."""
        ...

    async def set_paused(self, queue: str, capacity: int, *, is_paused: bool) -> None:
        """Stop or allow the claims of a queue. A missing one is created with `capacity`. Workers get a hint."""
        ...

    async def overview(self, queue: str | None, *, with_counts: bool) -> list[QueueOverview]:
        """Return one queue or all, by name. Only `with_counts` does the cost depend on the number of jobs."""
        ...


def add_totals[T](
    queues: dict[T, QueueOverview], overdue: Iterable[tuple[T, int, float]], succeeded: Iterable[tuple[T, int, float]]
) -> list[QueueOverview]:
    """Add what is counted for all queues at once: due jobs with their longest wait, and successes with their mean."""
    for key, count, wait in overdue:
        if (queue := queues.get(key)) is not None:
            queues[key] = replace(queue, overdue=queue.overdue + count, wait=max(wait, queue.wait or 0.0))
    for key, count, mean in succeeded:
        if (queue := queues.get(key)) is not None:
            total, seconds = queue.succeeded + count, queue.succeeded * (queue.mean_duration or 0.0) + count * mean
            queues[key] = replace(queue, succeeded=total, mean_duration=seconds / total)
    return [*queues.values()]


def run_blocking[T](function: Callable[..., Awaitable[T]], /, *args: object) -> T:
    """Return the result of an async function that never suspends."""
    try:
        # No bytecode runs between the call and its start, where a signal handler could leave it unawaited.
        next(map(_start, starmap(function, (args,))))
    except StopIteration as end:
        return cast("T", end.value)
    raise AssertionError("a blocking call has suspended")
