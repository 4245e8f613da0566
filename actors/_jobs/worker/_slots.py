"""Decide how many jobs of each queue a process claims. Sans-I/O.

A process claims only for free slots, so that any other process can take the rest. It claims ahead only for jobs that
average under a millisecond. Priority applies within a queue, and queues take turns.
"""

import heapq
from collections import deque
from collections.abc import Callable, Iterable
from math import inf
from typing import Final, final

import attrs
lazy import trio

lazy from actors._jobs.attempt._attempts import Call
lazy from actors._jobs.registry._definition import JobDefinition
lazy from actors._jobs.table._values import ClaimedJob, Failure
lazy from actors._workers._outage import Outage
lazy from actors._workers._process import Attempt

DEFAULT_THREADS: Final = 16

MAX_QUEUES: Final = 32
"""The most queues in one exchange, each of which needs a statement."""

FAST_JOB: Final = 0.001
AHEAD_TIME: Final = 0.01
MAX_AHEAD: Final = 256
"""A queue whose jobs average under `FAST_JOB` seconds claims `AHEAD_TIME` seconds of work beyond its free slots."""


@final
class Claim:
    """A job that this process has claimed."""

    __slots__ = ("attempt", "call", "cancellation", "job", "scope", "slots")

    call: Call

    def __init__(self, job: ClaimedJob, slots: Slots) -> None:
        self.job: ClaimedJob = job
        self.slots: Slots = slots
        self.attempt: Attempt | None = None
        self.scope: trio.CancelScope | None = None
        """The scope of the task that has taken it."""
        self.cancellation: Failure | None = None
        """Once the job has been cancelled, the record of an attempt that ends without an error of its own."""


@final
class Slots:
    """This process's share of one queue."""

    def __init__(self, job: JobDefinition) -> None:
        self.queue: str = job.channel
        self.concurrency: int = job.concurrency
        self.has_shared_limit: bool = job.max_running is not None
        self.gap: float = job.start_gap
        """The mean seconds between starts under its rate limit, or 0."""
        self.waits_for_rate: bool = False
        """Whether it waits for a start that its rate limit allows. Until then, it ignores hints."""
        self.awaiting_child: int = 0
        """With a rate limit, the claims that wait for a child process. More of them would all start together."""
        self.may_pause: bool = bool(job.pause_on)
        self.outage: Outage | None = None
        """That of its worker, with `pause_on`."""
        self.is_paused: bool = False
        self.waits_for_probe: bool = False
        """Both are as of the last `follow_outage`."""
        self.is_awaited: bool = job.is_request
        self.runs_in_thread: bool = not job.is_async
        self.is_limited: bool = self.runs_in_thread and job.cron is None
        """Whether its attempts count toward `threads`."""
        self.start: Callable[[], None] | None = None
        """Starts a task that fills one slot until `waiting` is empty. None while the worker takes no jobs."""
        self.cancel: Callable[[Claim], None] = lambda _: None
        """Ends a claim whose job has been cancelled."""
        self.used: int = 0
        self.waiting: deque[Claim] = deque()
        """The claims that no task has taken."""
        self.declined_at: float = -inf
        """When a job was last left for a process with other code."""
        self._duration = inf

    @property
    def free(self) -> int:
        """The slots that new claims may fill."""
        is_closed = self.start is None or self.waits_for_rate or self.awaiting_child > 0
        free = 0 if is_closed or self.waiting else self.concurrency - self.used
        return min(free, 0 if self.waits_for_probe else 1) if self.is_paused else free

    def follow_outage(self, now: float) -> float:
        """Apply the state of `pause_on` to `free` and `ahead`. Return when it allows the next claim, or else inf."""
        self.is_paused = self.outage is not None and self.outage.is_paused
        take_at = -inf if self.outage is None else self.outage.take_at
        self.waits_for_probe = now < take_at
        return take_at if self.waits_for_probe else inf

    @property
    def ahead(self) -> int:
        """The jobs to claim beyond the free slots."""
        if self._duration >= FAST_JOB or self.has_shared_limit or self.gap or self.is_paused:
            return 0
        return int(AHEAD_TIME / max(self._duration, AHEAD_TIME / MAX_AHEAD))

    @property
    def workers_for_rate(self) -> float:
        """How many workers like this one it takes to use every start of its rate limit, or inf before any attempt."""
        return self._duration / (self.concurrency * self.gap)

    def measured(self, seconds: float) -> None:
        """Record the duration of an attempt."""
        self._duration = seconds if self._duration == inf else 0.9 * self._duration + 0.1 * seconds

    def stop_claiming_ahead(self) -> None:
        """Claim only for free slots until another attempt has been fast."""
        self._duration = inf


@attrs.define
class Threads:
    """The limit on a process's `def` attempts. A queue with none running may exceed `limit`, up to `ceiling`."""

    limit: int
    ceiling: int
    used: int = 0
    spare: int = 0
    """How many of `limit` are only for a queue with none running, so that a job with a rate limit finds one."""

    @classmethod
    def of(cls, setting: int | None, queues: Iterable[Slots]) -> Threads:
        """Return the limit for the value of `threads`. Only the default one can be exceeded."""
        if setting is not None:
            return cls(setting, setting)
        limit = max([DEFAULT_THREADS, *(each.concurrency for each in queues if each.is_limited)])
        return cls(limit, 2 * limit)


def allot(queues: Iterable[Slots], threads: Threads) -> dict[Slots, int]:
    """Return the slots that each queue may fill now. `queues` lists first the one that has waited longest for its turn.

    Each free thread goes to the queue that has the fewest, so long jobs cannot collect them all.
    """
    granted: dict[Slots, int] = {}
    limited: list[tuple[int, int, Slots]] = []
    for slots in queues:
        if (free := slots.free) <= 0:
            continue
        if slots.is_limited:
            limited.append((slots.used, len(limited), slots))
        elif len(granted) < MAX_QUEUES:
            granted[slots] = free
    limited, used = heapq.nsmallest(MAX_QUEUES, limited), threads.used
    while limited and used < (threads.limit - threads.spare if limited[0][0] else threads.ceiling):
        count, turn, slots = heapq.heappop(limited)
        granted[slots], used = granted.get(slots, 0) + 1, used + 1
        if count + 1 < slots.concurrency and not slots.is_paused:
            heapq.heappush(limited, (count + 1, turn, slots))
    return granted
