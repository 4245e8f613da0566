"""The sans-I/O job store of one owner.

States and ordering follow beanstalkd 1.13. A client gets the job with the lowest priority value, then the lowest ID,
across all its watched tubes. A requeued job therefore regains its original position.
"""

from typing import Literal, Protocol, final

lazy from actors.tubes._datadir._ids import IdSequences
lazy from actors.tubes._limits import JobMemory

from ._job import ID_MASK, Job, rank
from ._job_queues import JobQueues
from ._pauses import Pauses
from ._saved_job import SavedJob, restored
from ._tube import ClientState, Tube


class Journal(Protocol):
    """A synchronous recorder of job changes, called after each change. Writes and fsyncs happen later."""

    def admits(self, size: int) -> bool:
        """Return whether there is space for a new job with `size` bytes of tube name and body.

        A size of 0 asks about a state change. Space for deletions is always available.
        """
        ...

    def put(self, job: Job) -> None:
        """Record a new job."""
        ...

    def change(self, job: Job) -> None:
        """Record a change of state or priority."""
        ...

    def delete(self, job: Job) -> None:
        """Record a deletion."""
        ...


@final
class TubeStore(JobQueues):
    """The tubes, jobs and clients of one owner.

    Before an operation, set `now` or call `advance`, with seconds on a monotonic clock. Afterward, notify the clients
    in `served` and `offered` and clear both lists. If the journal has no space for a change, the method changes nothing
    and returns None.
    """

    def __init__(
        self,
        numbers: IdSequences,
        journal: Journal | None = None,
        *,
        now: float = 0.0,
        memory: JobMemory | None = None,
        max_reserves: int | None = None,
        pauses: Pauses | None = None,
    ) -> None:
        super().__init__(now)
        self.tubes: dict[bytes, Tube] = {}
        self.total_jobs: int = 0
        self._numbers = numbers
        self._journal = journal
        self._memory = memory
        self._max_reserves = max_reserves
        self._pauses = Pauses() if pauses is None else pauses
        self.poisoned: list[Job] = []
        """Jobs buried for reaching `max_reserves`. The caller reports them and clears the list."""
        self.late: float = 0.0
        """Seconds that the current commands waited for the server to start. Counts toward the delay of a put."""

    # -- tubes

    def get_or_create(self, name: bytes) -> Tube:
        """Return the named tube, creating it if necessary."""
        tube = self.tubes.get(name)
        if tube is None:
            tube = self.tubes[name] = Tube(name, self._numbers.tube())
            if name in self._pauses.active:  # paused under the previous owner
                tube.pause, tube.resumes = self._pauses.active[name]
                tube.is_paused = True
                self.timers.arm(tube, tube.resumes)
        return tube

    def use(self, client: ClientState, name: bytes | None) -> None:
        """Set the client's used tube. None means that it uses no tube of this slot."""
        old, client.used = client.used, None if name is None else self.get_or_create(name)
        if client.used is not None:
            client.used.users.add(client)
        if old is not None and old is not client.used:
            old.users.discard(client)
            self._drop_if_unused(old)

    def watch(self, client: ClientState, name: bytes) -> None:
        """Add a tube to the client's watch list."""
        tube = self.get_or_create(name)
        tube.watchers.add(client)
        client.watched[tube] = None

    def ignore(self, client: ClientState, name: bytes) -> None:
        """Remove a tube from the client's watch list, without affecting its reservations."""
        tube = self.tubes.get(name)
        if tube is not None and tube in client.watched:
            del client.watched[tube]
            tube.watchers.discard(client)
            self._drop_if_unused(tube)

    def leave(self, client: ClientState) -> None:
        """Remove a disconnected client and requeue its reserved jobs."""
        self.remove_waiter(client)
        jobs, client.reserved = list(client.reserved.values()), {}
        client.deadlines.clear()
        client.armed = -1.0  # invalidates its timer entries
        for job in jobs:
            job.tube.reserved -= 1
            self._requeue(job)
        self.use(client, None)
        for tube in list(client.watched):
            self.ignore(client, tube.name)

    def pause(self, tube: Tube, seconds: int) -> None:
        """Suspend delivery from a tube for `seconds`; 0 resumes it."""
        tube.pauses += 1
        tube.pause = seconds
        tube.is_paused = seconds > 0
        tube.resumes = self.now + seconds
        if seconds:
            self.timers.arm(tube, tube.resumes)
            self._pauses.add(tube.name, seconds, tube.resumes)
        else:
            self._resume(tube)

    def drop_unused_pauses(self) -> None:
        """Forget the previous owner's pauses of tubes that no longer exist."""
        for name in self._pauses.active.keys() - self.tubes.keys():
            self._pauses.remove(name)

    def _resume(self, tube: Tube) -> None:
        self._pauses.remove(tube.name)
        super()._resume(tube)

    def _drop_if_unused(self, tube: Tube) -> None:
        if not tube.is_wanted:
            del self.tubes[tube.name]
            tube.armed = -1.0
            if tube.is_paused:
                self._pauses.remove(tube.name)

    # -- adding and deleting jobs

    def put(self, tube: Tube, priority: int, delay: int, ttr: int, body: bytes) -> Job | None:
        """Add a job, or return None if log space, IDs or memory have run out."""
        journal = self._journal
        if journal is not None and not (journal.admits(len(tube.name) + len(body)) and self._numbers.has(1)):
            return None
        if self._memory is not None:
            if not self._memory.admits(body):
                return None
            self._memory.add(body)
        number = self._numbers.job()
        job = Job(number, tube, priority, delay, ttr or 1, body, self.now)
        self.jobs.add(job)
        self.total_jobs += 1
        tube.total += 1
        tube.jobs += 1
        if delay:
            job.state = "delayed"
            job.due = self.now + max(0.0, delay - self.late)
        if journal is not None:
            journal.put(job)
        if delay:
            self._delay(job)
        else:
            self._make_ready(job)
        return job

    def delete(self, client: ClientState, number: int) -> bool:
        """Delete a job. Return False if it is missing or reserved by another client."""
        job = client.reserved.pop(number, None)
        if job is not None:
            job.tube.reserved -= 1
        else:
            job = self.jobs.get(number)
            if job is None or job.state == "reserved":
                return False
            self._dequeue_and_rewait(job)
        self.jobs.remove(number)
        if self._memory is not None:
            self._memory.remove(job.body)
        if self._journal is not None:
            self._journal.delete(job)
        tube = job.tube
        tube.jobs -= 1
        tube.deletes += 1
        if not tube.jobs:
            self._drop_if_unused(tube)
        return True

    def restore(self, saved: list[SavedJob]) -> None:
        """Move the jobs out of `saved` without counting them as new. Buried jobs must be in burial order."""
        # Each job reuses the memory of a freed snapshot. Freeing them all afterward would leave it resident.
        saved.reverse()
        while saved:
            kept = saved.pop()
            tube = self.get_or_create(kept.tube)
            tube.jobs += 1
            job = restored(kept, tube)
            self.jobs.add(job)
            if kept.state == "buried":
                self._burials = max(self._burials, int(kept.due) - 1)  # keep the journal's burial number
                self._bury(job)
            elif kept.state == "delayed" and kept.due > self.now:
                self._delay(job)
            else:
                self._make_ready(job)
        if self._memory is not None:
            self._memory.reset(len(self.jobs), sum(len(job.body) for job in self.jobs.values()))

    # -- reserving

    def reserve(self, client: ClientState) -> Job | None:
        """Reserve the best job of the client's watched tubes, or return None if none is ready."""
        tube = self._best(client)
        if tube is None:
            return None
        job = self._pop_ready(tube)
        self._assign(job, client)
        return job

    def reserve_nowait(self, client: ClientState) -> Job | None:
        """Reserve for a client that will not wait, and may therefore take an offered job. See `best`."""
        job_rank = self.best(client, nowait=True)
        return None if job_rank is None else self.claim(client, job_rank)

    def reserve_job(self, client: ClientState, number: int) -> Job | Literal[False] | None:
        """Reserve a job by ID. Return False if it is missing or reserved, or None if the log is full."""
        job = self.jobs.get(number)
        if job is None or job.state == "reserved":
            return False
        is_moved = job.state in ("delayed", "buried")  # must be logged, so that it recovers as ready
        if is_moved and not self._admits_change():
            return None
        self._dequeue_and_rewait(job)
        self._assign(job, client)
        if self._journal is not None and is_moved:
            self._journal.change(job)
        return job

    def remove_waiter(self, client: ClientState) -> bool:
        """Cancel a client's wait and requeue any job offered to it. Return whether it was still waiting."""
        was_waiting = client.is_waiting
        self._stop_waiting(client)
        client.number = 0
        job = client.offer
        if job is not None:
            self._dequeue(job)
            self._make_ready(job)
            return True
        return was_waiting

    # -- reserving across owners

    def best(self, client: ClientState, *, nowait: bool = False) -> int | None:
        """Return the rank of the best job for the client, or None.

        With `nowait`, fall back to jobs offered to other clients: an offer may be declined, so the tube must not be
        reported as empty.
        """
        tube = self._best(client)
        if tube is not None:
            return tube.ready.head[0]
        if not nowait:
            return None
        tubes = (tube for tube in client.watched if tube.offers and not tube.is_paused)
        return min((rank(self.jobs[number]) for tube in tubes for number in tube.offers), default=None)

    def claim(self, client: ClientState, job_rank: int) -> Job | None:
        """Reserve the job with a rank from `best` or from an offer. Return None if it is no longer available."""
        job = self.jobs.get(job_rank & ID_MASK)
        if job is not None and job.state == "offered" and rank(job) == job_rank:
            if job is client.offer:
                self._dequeue(job)
            else:
                self._dequeue_and_rewait(job)
        else:
            tube = self._best(client)
            if tube is None or tube.ready.head[0] != job_rank:
                return None
            job = self._pop_ready(tube)
        client.number = 0
        self._assign(job, client)
        return job

    # -- operations on reserved jobs

    def release(self, client: ClientState, number: int, priority: int, delay: int) -> bool | None:
        """Requeue a job. Return False unless the client has reserved it, or None if the log is full."""
        job = client.reserved.get(number)
        if job is None:
            return False
        if not self._admits_change():
            return None
        self._unreserve(client, job)
        job.priority = priority
        job.delay = delay
        job.releases += 1
        if self._bury_if_poison(job):
            return True
        job.state = "ready"
        if delay:
            job.state = "delayed"
            job.due = self.now + delay
        if self._journal is not None:
            self._journal.change(job)
        if delay:
            self._delay(job)
        else:
            self._make_ready(job)
        return True

    def bury(self, client: ClientState, number: int, priority: int) -> bool | None:
        """Bury a job. Return False unless the client has reserved it, or None if the log is full."""
        job = client.reserved.get(number)
        if job is None:
            return False
        if not self._admits_change():
            return None
        self._unreserve(client, job)
        job.priority = priority
        job.buries += 1
        self._bury(job)
        if self._journal is not None:
            self._journal.change(job)
        return True

    def _requeue(self, job: Job) -> None:
        if not self._bury_if_poison(job):
            self._make_ready(job)

    def _bury_if_poison(self, job: Job) -> bool:
        """Bury a returned job that has used up `max_reserves`, unless the log is full."""
        # The counters never reset, so each burial raises the threshold: a kicked job gets a full set of attempts.
        limit = self._max_reserves
        if limit is None or job.reserves < limit * (job.buries + 1) or not self._admits_change():
            return False
        job.buries += 1
        self._bury(job)
        if self._journal is not None:
            self._journal.change(job)
        self.poisoned.append(job)
        return True

    def touch(self, client: ClientState, number: int) -> bool:
        """Restart a job's time to run. Return False unless the client has reserved it."""
        job = client.reserved.get(number)
        if job is None:
            return False
        self._set_deadline(job, client)
        return True

    # -- kicking

    def kick(self, tube: Tube, bound: int, *, buried: bool | None = None) -> int | None:
        """Kick up to `bound` buried jobs, or delayed jobs if none are buried. `buried` overrides that choice.

        Return the count, or None if the log has no space for even one.
        """
        kicked = 0
        is_buried = bool(tube.buried) if buried is None else buried
        while kicked < bound:
            job = self.first_buried(tube) if is_buried else self.first_delayed(tube)
            if job is None:
                break
            if not self._kick(job):
                return kicked or None
            kicked += 1
        return kicked

    def kick_job(self, number: int) -> bool | None:
        """Make a job ready. Return False unless it is buried or delayed, or None if the log is full."""
        job = self.jobs.get(number)
        if job is None or job.state not in ("buried", "delayed"):
            return False
        return self._kick(job) or None

    def _kick(self, job: Job) -> bool:
        if not self._admits_change():
            return False
        self._dequeue(job)
        job.kicks += 1
        job.state = "ready"
        if self._journal is not None:
            self._journal.change(job)
        self._make_ready(job)
        return True

    def _admits_change(self) -> bool:
        return self._journal is None or self._journal.admits(0)
