"""The rules of every job store. `tests/actors/jobs/table` checks each store against them.

Every call is one transaction, unless it says that it works in steps. Every call can be cancelled, raises the errors of
a coordination store, and is safe to repeat after `OutcomeUnknown`. A store sees only the rows of one app.

Lock keys: Of an app's jobs with one key, at most one *holds* it, and only that one can be claimed. The due job with the
lowest `at` gets a free key, whatever its queue and priority; the other due ones are `BLOCKED`. A job holds its key from
then until it has succeeded, failed or been deleted: through retries, returns and rescues. A delayed job that has not
been due holds nothing, and a failed job that is retried goes to the end. No key stays free while a job waits for it,
whatever overlaps or is interrupted. The cost of a call does not grow with the number of blocked jobs. Blocked jobs
count as waiting, and toward the capacity. A holder that becomes `HELD` keeps its key until it is dropped.
A job that waits for a commit keeps the key from the jobs behind its place; see `_commit_waits`.

Order: Jobs with one `NewJob.due` are in the order of their inserts. A job that becomes due goes behind the due jobs
with its lock key, also if the clock has stepped back since those.

Unique keys: A job has its key until a claim. If it returns without having started, it gets the key back. A job that a
worker has declined may never run, so it then stands only for calls with the same arguments and module.

Limits: No claim and no `join` brings a queue's `RUNNING` jobs, suspects included, above its `max_running`, or above the
worker's own limit. Heartbeats keep `max_running` at the limit of the live worker that has joined last. A job has
its place until it is settled, returned, rescued or deleted. Workers then get a hint if a job is waiting for that place,
even if the worker that freed it claims no more. A queue at its limit causes no hints and no shorter `Survey.wait`.

Rates: A worker's *gap* for a queue is the time that each claim uses up, and the queue's *pace* is the time up to which
claims have used the clock. An exchange first brings the pace to between `now - gap - PACE_SLACK` and `now`. Each claim
then adds the gap, and may not take the pace past `now`. So N + 1 claims span at least `N * gap - PACE_SLACK`. Only a
claim stores the pace, or a call that finds it ahead of a clock that has stepped back. The limit itself is not stored,
and a worker without a gap ignores the pace.
A `Settlement.refund` moves the pace back, unless later claims have taken it past the time of the refunded one.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Protocol

lazy from ._control import JobControl, JobDetails
lazy from ._ends import EndMessage
lazy from ._values import (
    Beat,
    ClaimedJob,
    Cleanup,
    HeldJob,
    Inserted,
    NewJob,
    QueueDeclaration,
    QueueRecord,
    RateWait,
    Settlement,
    State,
    StoredJob,
    Survey,
    WorkerDeclaration,
)


class JobStore(Protocol):
    """The job table of one app."""

    @property
    def control(self) -> JobControl:
        """The calls that inspect and control single jobs."""
        ...

    def report_ends_to(self, add: Callable[[EndMessage], None]) -> None:
        """Connect a table in memory to its entity store. `add` runs at each commit that ends a job, in its thread."""
        ...

    def admit_in_memory(self, jobs: Sequence[NewJob]) -> None:
        """Do at once for a table in memory what a database's `admit` does in the commit of its entities.

        That is like `insert`, but ignores the capacity, because a refusal would fail the turns of unrelated entities.
        """
        ...

    async def announce_admitted(self, hints: Collection[str | None]) -> None:
        """Give workers hints, as in `WorkerSession.listen`, for jobs that another call has made due. Never raises."""
        ...

    # -- producers and workers

    async def declare(self, queues: Sequence[QueueDeclaration]) -> None:
        """Create the queues that are missing, and update those that are served. It writes nothing if none differs."""
        ...

    async def insert(self, jobs: Sequence[NewJob]) -> Collection[str]:
        """Store jobs durably and in order, and return the ids of those that were refused because their queue is full.

        A job whose id exists counts as stored, whatever its state and however full its queue is. A missing queue is
        created. The stored capacity applies; see `COUNT_EVERY`. Workers get a hint. It works in up to two steps, and
        raises `OutcomeUnknown` if it fails after having stored a job.
        """
        ...

    async def insert_all(self, jobs: Sequence[NewJob]) -> Inserted:
        """Like `insert`, but store all jobs or none, in one transaction, and apply their unique keys.

        If a job of the same queue has the unique key, which may be an earlier one of `jobs`, nothing is stored or
        changed for this one, and it needs no room. That job is durable when the call returns, and was unclaimed at some
        time during the call. Concurrent calls neither deadlock nor fail each other, whatever the order of their keys.
        A key that an application's open transaction has added does not count. After a refusal, calls for that queue
        write nothing until it has room.
        """
        ...

    def worker(self, worker: WorkerDeclaration) -> AbstractAsyncContextManager[WorkerSession]:
        """Hold what a worker needs for an `async with` block. Neither entering nor leaving it changes a row."""
        ...

    async def clean_up(self) -> Cleanup:
        """Delete a bounded number of the finished jobs that are too old, and of the oldest beyond `max_failed`."""
        ...

    # -- operators

    async def queues(self, name: str | None = None) -> list[QueueRecord]:
        """Return all queues by name, or only that one. The number of calls does not depend on their number."""
        ...

    async def apps(self) -> list[str]:
        """Return the sorted names of all apps that have a queue in this database. It alone sees other apps."""
        ...

    async def queue_ids(self) -> dict[str, int]:
        """Return the id of each queue. This counts nothing."""
        ...

    async def configure(
        self, queue: str, *, capacity: int | None = None, max_failed: int | None = None, settings: str | None = None
    ) -> bool:
        """Change the settings that are not None. Return whether the queue exists."""
        ...

    async def get(self, queue: str, id: str) -> StoredJob | None:
        """Return the job with this id, or else a failed one with this `message_id`."""
        ...

    async def queue_of_failed(self, id: str) -> str | None:
        """Return the queue of the failed job with this id or `message_id`."""
        ...

    async def page(self, queue: str, state: State, limit: int, after: StoredJob | None = None) -> list[StoredJob]:
        """Return the next jobs in an unfinished state in the order of their claims, or failed ones oldest first.

        `after` need not exist any more. A page also ends with the job that brings it to `MAX_PAGE_BYTES`.
        """
        ...

    async def retry(self, queue: str) -> int:
        """Make all failed jobs ready that fit the capacity, in steps. Return their number.

        Each gets priority 0 and no failures or crashes, and keeps its `attempts`. A job that fails during the call is
        not retried again. Workers get a hint.
        """
        ...

    async def discard(self, queue: str, *, failed: bool, id: str | None = None) -> int:
        """Delete one failed job, or in steps all that are failed or all that are unfinished. Return their number."""
        ...

    async def delete(self, queue: str) -> bool:
        """Delete a queue and, in steps, its unfinished, held and failed jobs. Return whether it existed.

        The queue's row stays while it has a `max_running` and a worker that `queues` would list. An insert would
        otherwise create it again without the limit.
        """
        ...

    # -- transfers

    async def now(self) -> float:
        """Return the time by the store's clock."""
        ...

    async def restore(self, jobs: Sequence[StoredJob], capacity: int) -> int:
        """Store copies of jobs, ignoring capacities, and return how many were new. Workers get a hint.

        A missing queue is created with `capacity`. A job whose id exists is skipped. One that is not `FAILED` becomes
        `SCHEDULED`, `READY` or `SUSPECT` according to its `at` and `crashes`.
        """
        ...

    async def restore_finished(self, jobs: Sequence[JobDetails]) -> None:
        """Store copies of succeeded and cancelled jobs, whose queues exist. A job whose id exists is skipped."""
        ...

    async def hold(self, jobs: Sequence[StoredJob], capacity: int, source: str, token: int) -> None:
        """Like `restore`, but as `HELD` rows of `source`, which no worker claims.

        If the id exists as a held row of this source with a lower token, that is replaced. If it exists as a failed job
        or a held failed job and this copy is unfinished, this copy replaces it, and `drop_held` makes it failed again.
        """
        ...

    async def hold_stored(self, queue: str, limit: int, source: str, token: int) -> list[StoredJob]:
        """Make a page of a queue's unfinished or failed jobs `HELD`, and return them as they were, in order.

        It holds nothing while a worker that `queues` would list is running one of them.
        """
        ...

    async def held(self, source: str | None = None) -> list[HeldJob]:
        """Return the held jobs of one source, or of all."""
        ...

    async def release_held(self, ids: Collection[str], token: int | None = None) -> None:
        """Give those of the jobs that are held, with `token` if that is given, their real state. Workers get a hint."""
        ...

    async def drop_held(self, source: str, below: int, ids: Collection[str] | None = None) -> None:
        """Delete the held jobs of `source` whose token is less than `below`, or only those among `ids`."""
        ...


class WorkerSession(Protocol):
    """The calls of one worker process.

    `join`, `exchange` and `leave` never overlap each other. The others run beside them, each in one task.
    """

    beat_interval: float
    """The most seconds between heartbeats."""

    @property
    def rate_waits(self) -> Mapping[str, RateWait]:
        """The queues whose rate limit the last `exchange` has found or left used up. No hint says when a wait ends."""
        ...

    async def join(self, epoch: int, claims: Mapping[str, int]) -> Collection[str]:
        """Create the worker's row or raise its epoch, and make the table agree with `claims`, which maps ids to `runs`.

        It waits for an earlier `exchange` that may still be running, and fences one that has not begun. The worker's
        running jobs that are not in `claims` return to their places. Those in `claims` that were rescued and not
        claimed since are running again, and that crash is no longer counted, as far as `max_running` leaves room.
        Returns the ids in `claims` that are not the worker's. A call whose epoch is lower than the stored one changes
        nothing.
        """
        ...

    async def exchange(
        self, epoch: int, settlements: Sequence[Settlement], wanted: Sequence[tuple[str, int]], suspect: str | None
    ) -> list[ClaimedJob] | None:
        """Settle claims, then claim up to the `wanted` number of each queue, and one `SUSPECT` of the queue `suspect`.

        A settlement applies only if the worker owns the job and `runs` matches. Workers get a hint if it leaves a job
        waiting. The claims of a queue are its `READY` jobs of the highest priority, and then the lowest `at`, in that
        order. They respect its `max_running`, and a paused queue has none. A claim clears the unique key.

        A settlement that frees a lock key passes it on before the claims. Workers get a hint for the next holder, and
        this session's `listen` gets it even where hints are lost. When a place under `max_running` becomes free, some
        worker with a free slot learns of it through a hint or its next survey.

        Returns None, and changes nothing, if the worker's row is gone or has another epoch, or if the store may have
        lost commits since its last `join`.
        """
        ...

    async def survey(self) -> Survey:
        """Make up to 1,000 due jobs `READY` or `SUSPECT`, and find the queues that have such jobs.

        It writes nothing if no job is due. A store that can see the death of a worker rescues its jobs here.
        """
        ...

    async def cancelled(self, ids: Sequence[str]) -> Collection[str]:
        """Return those of the worker's jobs that were cancelled. A store that never polls gives a hint for each."""
        ...

    async def listen(self, on_hint: Callable[[str | None], None], claim_any: Callable[[], None] | None = None) -> None:
        """Until cancelled, report a queue that may have a new `READY` job, or None to ask for a survey. Never raises.

        Hints can be lost, because `Survey.wait` covers that.

        If a job is likely but its queue is unknown, a store may call `claim_any` to ask for an `exchange` or a survey.
        The next exchange then skips the empty queues of `wanted` cheaply, and gives hints for all other work.
        """
        ...

    async def beat(self, finished: Mapping[str, int], *, had_error: bool) -> Beat:
        """Record that the worker is alive, add to the queues' `finished`, and rescue the jobs of dead workers.

        A worker has been healthy since the latest of: its row's creation, a beat that `had_error`, a beat after a gap
        of over two intervals, and the server's start. It rescues only if it has been healthy for `WORKER_TTL`, and only
        from workers whose last beat is that old.

        A rescue deletes the dead worker's row, and counts and records a crash of each of its jobs. It leaves their
        owner and `runs` for `join`. Each returns to its place, except that from `ISOLATE_AFTER` crashes it is scheduled
        after a delay that doubles from 1 s to `MAX_SUSPECT_DELAY`. Workers get a hint.
        """
        ...

    async def leave(self, finished: Mapping[str, int]) -> None:
        """Return the worker's running jobs to their places, uncounted, and delete its row. Workers get a hint."""
        ...
