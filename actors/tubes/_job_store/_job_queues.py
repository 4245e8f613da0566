"""The index of jobs, their state transitions, waiting clients and timeouts: the sans-I/O base of `TubeStore`."""

from collections.abc import Iterator, Mapping
from heapq import heapify, heappop, heappush
from itertools import chain, count, takewhile
from math import inf
from typing import Final, final

from ._job import ID_BITS, ID_MASK, URGENT, Job, rank
from ._tube import ClientState, Tube

SHARDS: Final = 61
"""A prime, so that the IDs of one shard still differ in their low bits, by which a dict hashes them."""

RUN: Final = 1024
"""Consecutive IDs that share a shard. Otherwise all shards would be resized within the same batch of puts."""

SAFETY_MARGIN: Final = 1.0
"""Seconds before a reservation expires at which a waiting client gets `DEADLINE_SOON`."""

NEGLIGIBLE_DELAY: Final = 0.05
"""Seconds that a reply may wait for the log without restarting the time to run."""

SLACK: Final = 64
"""Stale entries tolerated in a client's deadline heap, beyond its live size, before it is rebuilt."""


MIN_REBUILD_SIZE: Final = 64


@final
class JobTable(Mapping[int, Job]):
    """Jobs by ID, in no particular order.

    A dict is rebuilt in one step after enough insertions, even at a constant size. Sharding keeps that pause short.
    """

    __slots__ = ("_shards",)

    def __init__(self) -> None:
        self._shards: list[dict[int, Job]] = [{} for _ in range(SHARDS)]

    def __getitem__(self, number: int) -> Job:
        return self._shards[number // RUN % SHARDS][number]

    def __iter__(self) -> Iterator[int]:
        return chain.from_iterable(self._shards)

    def __len__(self) -> int:
        return sum(map(len, self._shards))

    def get(self, number: int, default: None = None, /) -> Job | None:  # type: ignore[override]
        """Return a job or None. The inherited method is slow for deleted jobs, which compaction mostly looks up."""
        return self._shards[number // RUN % SHARDS].get(number)

    def add(self, job: Job) -> None:
        """Insert a job."""
        self._shards[job.id // RUN % SHARDS][job.id] = job

    def remove(self, number: int) -> None:
        """Remove a job that is in the table."""
        del self._shards[number // RUN % SHARDS][number]


@final
class TimerHeap:
    """A heap of tubes and clients by wake-up time. An entry is stale unless its time equals the object's `armed`."""

    __slots__ = ("_entries", "_limit", "_numbers", "next")

    def __init__(self) -> None:
        self.next: float = inf
        """A lower bound on the next wake-up time."""
        self._entries: list[tuple[float, int, Tube | ClientState]] = []
        self._numbers = count()  # tie-breaker: tubes and clients are not comparable
        self._limit = MIN_REBUILD_SIZE

    def arm(self, target: Tube | ClientState, when: float) -> None:
        """Schedule a wake-up at `when`, unless an earlier one is already scheduled."""
        if when >= target.armed:
            return
        target.armed = when
        entries = self._entries
        heappush(entries, (when, next(self._numbers), target))
        if when < self.next:
            self.next = when
        if len(entries) > self._limit:
            self._entries = [entry for entry in entries if entry[2].armed == entry[0]]
            heapify(self._entries)
            self._limit = max(MIN_REBUILD_SIZE, 2 * len(self._entries))

    def pop(self, now: float) -> Tube | ClientState | None:
        """Disarm and return a tube or client that is due by `now`, or return None."""
        entries = self._entries
        while entries and entries[0][0] <= now:
            when, _, target = heappop(entries)
            if target.armed == when:
                target.armed = inf
                return target
        self.next = entries[0][0] if entries else inf
        return None


class JobQueues:
    """The queues of one slot. Each job is in exactly one queue, reserved by one client, or offered to one client."""

    def __init__(self, now: float) -> None:
        self.now: float = now
        self.jobs: JobTable = JobTable()
        self.timers: TimerHeap = TimerHeap()
        self.served: list[tuple[ClientState, Job | None]] = []
        """Waiting clients to notify, each with its reserved job, or None for `DEADLINE_SOON`."""
        self.offered: list[ClientState] = []
        """Waiting clients to notify of an offer."""
        self.grace_ends: float = -inf
        """The time before which no reservation expires, because its `touch` or `delete` may still be unread."""
        self.timeouts: int = 0
        self._burials: int = 0

    def advance(self, now: float) -> None:
        """Advance the clock to `now`, expiring delays, pauses and reservations."""
        self.now = now
        while (target := self.timers.pop(now)) is not None:
            if isinstance(target, Tube):
                self._on_tube_timer(target)
            else:
                self._on_client_timer(target)

    # -- peeking

    def first_ready(self, tube: Tube) -> Job | None:
        """Return the tube's next ready or offered job, or None."""
        ranks = [rank(self.jobs[number]) for number in tube.offers]
        ranks += tube.ready.head[:1]
        return self.jobs[min(ranks) & ID_MASK] if ranks else None

    def first_delayed(self, tube: Tube) -> Job | None:
        """Return the delayed job that is due first, or None."""
        head = tube.delayed.head
        return self.jobs[head[0][1]] if head else None

    def first_buried(self, tube: Tube) -> Job | None:
        """Return the longest-buried job, or None."""
        return self.jobs[next(iter(tube.buried))] if tube.buried else None

    # -- queues

    def _make_ready(self, job: Job) -> None:
        tube = job.tube
        if tube.waiting and not tube.is_paused:
            self._serve(next(iter(tube.waiting)), job)
            return
        job.state = "ready"
        tube.ready.add(job.priority << ID_BITS | job.id)
        if job.priority < URGENT:
            tube.urgent += 1

    def _delay(self, job: Job) -> None:
        tube = job.tube
        job.state = "delayed"
        tube.delayed.add((job.due, job.id))
        self.timers.arm(tube, job.due)

    def _bury(self, job: Job) -> None:
        job.state = "buried"
        self._burials += 1
        job.due = self._burials
        job.tube.buried[job.id] = None

    def _dequeue(self, job: Job) -> None:
        """Remove an unreserved job from its queue or offer."""
        tube = job.tube
        match job.state:
            case "ready":
                tube.ready.remove(rank(job))
            case "delayed":
                tube.delayed.remove((job.due, job.id))
            case "buried":
                del tube.buried[job.id]
            case _:
                tube.offers.pop(job.id).offer = None
        if job.state in ("ready", "offered") and job.priority < URGENT:
            tube.urgent -= 1

    def _dequeue_and_rewait(self, job: Job) -> None:
        """Remove a job that was requested by ID. A client that was offered it resumes waiting."""
        client = job.tube.offers.get(job.id)
        self._dequeue(job)
        if client is not None:
            self.add_waiter(client, client.number)

    def _pop_ready(self, tube: Tube) -> Job:
        """Pop the next ready job, which must exist."""
        job = self.jobs[tube.ready.pop() & ID_MASK]
        if job.priority < URGENT:
            tube.urgent -= 1
        return job

    def _best(self, client: ClientState) -> Tube | None:
        """Return the watched, unpaused tube with the best ready job, or None."""
        best: Tube | None = None
        least = 0
        for tube in client.watched:
            head = tube.ready.head
            if head and not tube.is_paused and (best is None or head[0] < least):
                best, least = tube, head[0]
        return best

    # -- reservations

    def _assign(self, job: Job, client: ClientState) -> None:
        job.state = "reserved"
        job.reserves += 1
        job.tube.reserved += 1
        client.reserved[job.id] = job
        self._set_deadline(job, client)

    def _set_deadline(self, job: Job, client: ClientState) -> None:
        due = job.due = self.now + job.ttr
        deadlines = client.deadlines
        heappush(deadlines, (due, job.id))
        if len(deadlines) > 2 * len(client.reserved) + SLACK:
            client.reserved = dict(client.reserved)  # compact it: iteration also visits deleted entries
            client.deadlines = [(held.due, held.id) for held in client.reserved.values()]
            heapify(client.deadlines)
        if due < client.armed:
            self.timers.arm(client, due)

    def _unreserve(self, client: ClientState, job: Job) -> None:
        del client.reserved[job.id]
        job.tube.reserved -= 1

    def _next_expiry(self, client: ClientState) -> float:
        """Return the time at which the client's next reservation expires, or infinity."""
        deadlines = client.deadlines
        while deadlines:
            due, number = deadlines[0]
            job = client.reserved.get(number)
            if job is not None and job.due == due:
                return due
            heappop(deadlines)
        return inf

    # -- waiting clients

    def is_deadline_soon(self, client: ClientState) -> bool:
        """Return whether one of the client's reservations expires within `SAFETY_MARGIN`."""
        return self._next_expiry(client) - SAFETY_MARGIN <= self.now

    def wait(self, client: ClientState) -> None:
        """Queue a client for which no job is ready. It later appears in `served` or `offered`."""
        client.is_waiting = True
        for tube in client.watched:
            tube.waiting[client] = None
        if client.reserved:
            self.timers.arm(client, self._next_expiry(client) - SAFETY_MARGIN)

    def add_waiter(self, client: ClientState, number: int) -> None:
        """Queue a client that waits on several owners, or offer it a ready job.

        `number` (above 0) identifies the wait.
        """
        client.number = number
        tube = self._best(client)
        if tube is None:
            self.wait(client)
        else:
            self._offer(self._pop_ready(tube), client)

    def _stop_waiting(self, client: ClientState) -> None:
        if client.is_waiting:
            client.is_waiting = False
            for tube in client.watched:
                tube.waiting.pop(client, None)

    def _serve(self, client: ClientState, job: Job) -> None:
        self._stop_waiting(client)
        if client.number:
            self._offer(job, client)
        else:
            self._assign(job, client)
            self.served.append((client, job))

    def _offer(self, job: Job, client: ClientState) -> None:
        job.state = "offered"
        job.tube.offers[job.id] = client
        if job.priority < URGENT:
            job.tube.urgent += 1
        client.offer = job
        self.offered.append(client)

    def _serve_waiting(self, tube: Tube) -> None:
        """Deliver ready jobs to waiting clients after a pause."""
        while tube.waiting and tube.ready.size:
            self._serve(next(iter(tube.waiting)), self._pop_ready(tube))

    # -- timers

    def _resume(self, tube: Tube) -> None:
        tube.is_paused = False
        tube.pause = 0
        self._serve_waiting(tube)

    def _requeue(self, job: Job) -> None:
        """Requeue a job whose worker timed out or disconnected."""
        self._make_ready(job)

    def reply_sent(self, client: ClientState, prepared_at: float) -> None:
        """Start the time to run of the jobs in a reply that was counted in `client.unsent` and is now being sent."""
        client.unsent -= 1
        if self.now - prepared_at > NEGLIGIBLE_DELAY:
            for job in list(
                takewhile(lambda job: job.due >= prepared_at + job.ttr, reversed(client.reserved.values()))
            ):
                self._set_deadline(job, client)
        self.timers.arm(client, self._next_expiry(client) - (SAFETY_MARGIN if client.is_waiting else 0.0))

    def _on_tube_timer(self, tube: Tube) -> None:
        if tube.is_paused and tube.resumes <= self.now:
            self._resume(tube)
        while (job := self.first_delayed(tube)) is not None and job.due <= self.now:
            tube.delayed.pop()
            self._make_ready(job)
        if job is not None:
            self.timers.arm(tube, job.due)
        if tube.is_paused:
            self.timers.arm(tube, tube.resumes)

    def _on_client_timer(self, client: ClientState) -> None:
        if client.unsent:
            return  # `reply_sent` arms the timer again
        is_deadline_soon = self.is_deadline_soon(client)
        may_expire = self.now >= self.grace_ends
        while (due := self._next_expiry(client)) <= self.now and may_expire:
            job = client.reserved[heappop(client.deadlines)[1]]
            self._unreserve(client, job)
            job.timeouts += 1
            self.timeouts += 1
            self._requeue(job)
        if client.is_waiting:
            if is_deadline_soon:
                self._stop_waiting(client)
                self.served.append((client, None))
            else:
                due -= SAFETY_MARGIN
        if client.reserved:
            self.timers.arm(client, due if due > self.now else self.grace_ends)
