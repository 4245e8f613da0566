"""A job that is about to be enqueued, and the retry policy and errors of its insert on every route and store."""

import json
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Sequence
from random import Random
from typing import Final, final

import attrs
import msgspec

from actors._errors import ActorError, InvalidSetting
from actors._jobs.table._commit_waits import COMMIT_WAIT, may_wait_for_commit
from actors._jobs.table._values import Inserted, NewJob
from actors._supervision._backoff import Backoff
from leases import CoordinationStore, InstantStore, LeasesError, OutcomeUnknown, StoreClosed, StoreUrlInvalid
from lifecycle._util._error_classes import exported_from
from lifecycle._util._redact import redact
from lifecycle._util._struct import Struct
lazy from actors._jobs.table._control import JobDetails
lazy from actors._store_context import StoreContext

from .registry._definition import CRON_PREFIX, JobDefinition, Registry

ENQUEUE_TIMEOUT: Final = 30.0
ENQUEUE_BACKOFF: Final = Backoff(0.01, max=0.5, jitter=0.2)
"""The delays between the tries of an insert, after an error and while its queue is full."""
HOLD_TIME: Final = COMMIT_WAIT
"""The delay in seconds of a job that waits for a transaction; see `client/_holds.py`.

It is below `ENQUEUE_TIMEOUT`, so that a queue that is full of the jobs of a crashed process fails no enqueue.
"""

_encode: Final = msgspec.msgpack.Encoder().encode


@exported_from("actors.app")
@attrs.define(eq=False)
class EnqueueFailed(ActorError):
    """The store did not confirm a job named `job`, because of `problem`.

    If `may_be_stored` is false, the job will not run, and it is safe to enqueue it again. Otherwise it may still run,
    with this `id`.
    """

    job: str
    id: str
    may_be_stored: bool
    problem: str

    def __str__(self) -> str:
        outcome = (
            f"The job may be stored, with id {self.id}, so enqueueing it again can run it twice."
            if self.may_be_stored
            else "The job was not stored, so it is safe to enqueue it again."
        )
        return f"Cannot enqueue {self.job}: {self.problem.rstrip('.')}. {outcome}"


class JobRequest(Struct, kw_only=True):
    """A job that is not in its queue yet. In MessagePack, it is also the format of a job in an outbox."""

    format: int = 1
    channel: str
    id: str
    arguments: dict[str, bytes]
    priority: int = 0
    delay: float = 0.0
    at: float | None = None
    """Its scheduled time, including the delay. None means that the delay counts from the time it is stored."""
    secret: str | msgspec.UnsetType = msgspec.UNSET
    """The parameters whose arguments may hold secrets, with commas."""
    module: str | msgspec.UnsetType = msgspec.UNSET
    """Where its function is defined."""
    headers: dict[str, str] | msgspec.UnsetType = msgspec.UNSET
    """The trace context of its enqueue."""
    lock: str | msgspec.UnsetType = msgspec.UNSET
    unique: str | msgspec.UnsetType = msgspec.UNSET
    entity: str | msgspec.UnsetType = msgspec.UNSET
    due: float | msgspec.UnsetType = msgspec.UNSET
    """As in `NewJob`. Channels use `delay` and `at` instead."""
    held_for: float | msgspec.UnsetType = msgspec.UNSET
    """The delay to store instead of its own, while it waits for a transaction."""

    def failure(self, problem: str, *, may_be_stored: bool = False) -> EnqueueFailed:
        """Return the error for its caller."""
        return EnqueueFailed(self.channel.removeprefix(CRON_PREFIX), self.id, may_be_stored, problem)

    def delay_left(self, now: float) -> float:
        """Return the seconds until it is due. Only a delayed job waits for `at`, which may be from a faster clock."""
        return max(0.0, self.at - now) if self.delay and self.at is not None else self.delay

    def row(self, registry: Registry, now: float) -> NewJob:
        """Return it as a row of the job table."""
        due = None if self.due is msgspec.UNSET else self.due
        return NewJob(  # Keywords would double the cost of this call, which a batch makes for each job.
            self.id,
            self.channel,
            _encode(self.arguments),
            registry.capacity(self.channel),
            self.priority,
            (self.held_for or self.delay_left(now)) if due is None else 0.0,
            self.at,
            self.secret or "",
            self.module or "",
            json.dumps(self.headers) if self.headers else "",
            self.lock or "",
            self.unique or "",
            self.entity or "",
            due,
        )


def is_held(details: JobDetails) -> bool:
    """Return whether a row waits for a transaction: it is delayed by `HOLD_TIME`, but was meant for another time."""
    return details.state == "scheduled" and may_wait_for_commit(details.job)


@final
class EnqueueRetry:
    """The retry policy for storing `requests` together in the store `url`, and what the tries have shown. Sans-I/O."""

    __slots__ = ("_queue", "_registry", "_requests", "_tries", "_url", "error", "is_full", "may_be_stored")

    def __init__(self, requests: Sequence[JobRequest], registry: Registry, url: str) -> None:
        self._requests = requests
        self._registry = registry
        self._url = url
        self._queue = "its queue"
        self._tries = 0
        self.may_be_stored: bool = False
        self.is_full: bool = False
        self.error: LeasesError | None = None

    async def run(
        self, insert: Callable[[], Awaitable[Inserted]], wait: Callable[[float], Awaitable[None]], random: Random
    ) -> list[str]:
        """Repeat `insert` until it has stored the jobs, and return their ids. Raises like `refused` and `failed`.

        `wait` gets the seconds until the next try. The caller sets the time limit, by raising there or by cancelling.
        """
        while True:
            doubt, self.may_be_stored = self.may_be_stored, True  # A cancelled call leaves its outcome unknown.
            try:
                inserted = await insert()
            except LeasesError as error:
                self.may_be_stored = doubt
                self.failed(error)
            else:
                if not inserted.full_queue:
                    return inserted.ids
                self.may_be_stored = doubt
                self.refused(inserted.full_queue)
            await wait(self.next_delay(random))

    def next_delay(self, random: Random) -> float:
        """Return the seconds until the next try."""
        self._tries += 1
        return ENQUEUE_BACKOFF.delay(self._tries, random)

    def refused(self, queue: str) -> None:
        """Record that `queue` lacks room for its jobs. Raises `ValueError` if it will never have enough."""
        name, capacity = queue.removeprefix(CRON_PREFIX), self._registry.capacity(queue)
        count = len({each.unique or each.id for each in self._requests if each.channel == queue})
        if count > capacity:
            raise ValueError(
                f"Cannot enqueue {count:,} calls of {name} at once, because its capacity is {capacity:,}. Split them "
                "into several batches, or raise its capacity=."
            )
        self.is_full, self.error = True, None
        self._queue = "its queue" if len(self._requests) == 1 else f"the queue of {name}"

    def failed(self, error: LeasesError) -> None:
        """Record an error of the store. Raises `EnqueueFailed` or `StoreUrlInvalid` unless another try can succeed."""
        if isinstance(error, StoreUrlInvalid):
            raise error
        self.error = error
        self.may_be_stored |= isinstance(error, OutcomeUnknown)
        if error.is_permanent_:
            problem = "the app has stopped" if isinstance(error, StoreClosed) else str(error)
            raise self._requests[0].failure(problem, may_be_stored=self.may_be_stored) from error

    def full(self) -> EnqueueFailed:
        """Return the error for a caller that cannot wait for room."""
        return self._requests[0].failure(f"{self._queue} is full. Run the waiting jobs, or raise its capacity=")

    def timed_out(self) -> EnqueueFailed:
        """Return the error for a caller that has waited for `ENQUEUE_TIMEOUT`."""
        if self.error is not None:
            problem = f"the store was unavailable for {ENQUEUE_TIMEOUT:g} s ({self.error})"
        elif self.is_full:
            problem = f"{self._queue} was full for {ENQUEUE_TIMEOUT:g} s. Start more workers, or raise its capacity="
        else:
            problem = f"the store {redact(self._url, brief=True)} did not accept it within {ENQUEUE_TIMEOUT:g} s"
        return self._requests[0].failure(problem, may_be_stored=self.may_be_stored)


def needs_table(feature: str, otherwise: str = "") -> InvalidSetting:
    """Return the error for a feature that etcd lacks. `otherwise` continues the advice."""
    advice = f"Use a postgresql:// or sqlite: store{otherwise}."
    return InvalidSetting(f"{feature} needs the job table, which etcd does not have. {advice}")


def refusal_on_etcd(request: JobRequest) -> InvalidSetting:
    """Return the error for a job that has a key, or else for the batch that it begins."""
    if request.unique or request.lock:
        return needs_table(f"{'unique' if request.unique else 'lock'}= of job {request.channel}")
    return needs_table("enqueue_many()", ", or enqueue the jobs one at a time")


def failover_time(store: CoordinationStore) -> int:
    """Return the TTL of an app's leases, which leaves time to take over a dead process's work within 30 s.

    An in-memory store has no other process, and frequent renewals would slow down tests that skip days.
    """
    return 86_400 if isinstance(store, InstantStore) else 20


class JobQueues(ABC):
    """The queues of a running app."""

    def __init__(self, stores: StoreContext) -> None:
        self.stores: StoreContext = stores

    @abstractmethod
    async def enqueue(self, request: JobRequest, within: float = ENQUEUE_TIMEOUT) -> None:
        """Store a job, or give up after `within` seconds. Raises `EnqueueFailed`."""

    @abstractmethod
    async def enqueue_all(self, requests: Sequence[JobRequest]) -> list[str]:
        """Store all jobs or none, and return their ids, as `JobStore.insert_all` does. Raises `EnqueueFailed`."""

    @abstractmethod
    async def unfinished(self, job: JobDefinition) -> tuple[int, float | None]:
        """Return the number of a schedule's unfinished runs, and the most seconds for which one has been due."""

    async def is_paused(self, job: JobDefinition) -> bool:
        """Return whether an operator has paused a job, which needs the job table."""
        return False
