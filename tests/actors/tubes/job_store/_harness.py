"""A harness for job store tests, with an in-memory journal."""

import attrs

from actors.tubes._job_store._executor import CommandExecutor
from actors.tubes._job_store._job import Job
from actors.tubes._job_store._saved_job import SavedJob, in_order, save
from actors.tubes._job_store._store import TubeStore
from actors.tubes._job_store._tube import ClientState
from tests.actors.tubes._invariants import check
from transport._beanstalk import CommandParser


class FakeIdSequences:
    """Consecutive job IDs and tube numbers from 1."""

    def __init__(self) -> None:
        self.jobs = 0
        self.tubes = 0

    def job(self) -> int:
        self.jobs += 1
        return self.jobs

    def tube(self) -> int:
        self.tubes += 1
        return self.tubes

    def has(self, number: int) -> bool:
        return True


@attrs.define(eq=False)
class MemoryJournal:
    """A journal that keeps the last recorded state of each job."""

    is_full: bool = False
    jobs: dict[int, SavedJob] = attrs.Factory(dict)

    def admits(self, size: int) -> bool:
        return not self.is_full

    def put(self, job: Job) -> None:
        assert not self.is_full
        assert job.id not in self.jobs
        self.jobs[job.id] = save(job)

    def change(self, job: Job) -> None:
        assert not self.is_full
        assert job.id in self.jobs
        self.jobs[job.id] = save(job)

    def delete(self, job: Job) -> None:
        del self.jobs[job.id]


class StoreHarness:
    """A store with the `default` tube, its executor and named clients. Invariants are checked after each step."""

    def __init__(self, journal: MemoryJournal | None = None) -> None:
        self.numbers = FakeIdSequences()
        self.journal = journal
        self.guests: dict[str, ClientState] = {}
        self.open(0.0)

    def open(self, now: float) -> None:
        """Rebuild the store from the journal."""
        self.store = TubeStore(self.numbers, self.journal, now=now)
        self.store.get_or_create(b"default").is_permanent = True
        self.executor = CommandExecutor(self.store)
        self.guests.clear()
        if self.journal is not None:
            self.store.restore(in_order(self.journal.jobs.values()))
        self.check()

    def check(self) -> None:
        check(self.store, self.guests.values())

    def arrive(self, *names: str) -> None:
        for name in names:
            guest = self.guests[name] = ClientState(name)
            self.store.use(guest, b"default")
            self.store.watch(guest, b"default")
        self.check()

    def leave(self, name: str) -> None:
        self.store.leave(self.guests.pop(name))
        self.check()

    def say(self, name: str, line: bytes, body: bytes | None = None) -> bytes | None:
        """Execute one command and return its reply, or None if it blocks."""
        data = line + b"\r\n" if body is None else b"%b %d\r\n%b\r\n" % (line, len(body), body)
        (command,) = CommandParser().receive(data)
        guest = self.guests[name]
        replies = self.executor.execute(guest, [command])
        self.check()
        assert len(replies) == (0 if guest.is_waiting else 1)
        return replies[0] if replies else None

    def pass_time(self, seconds: float) -> None:
        """Advance the clock, firing each timer at its exact time."""
        store = self.store
        end = store.now + seconds
        while store.timers.next <= end:
            store.advance(max(store.now, store.timers.next))
            self.check()
        store.advance(end)
        self.check()

    def told(self) -> list[tuple[str, int | None]]:
        """Return the clients served since the last call, each with its job, or None for DEADLINE_SOON."""
        told = [(guest.key, None if job is None else job.id) for guest, job in self.store.served]
        self.store.served.clear()
        return told

    def offered(self) -> list[str]:
        """Return the clients that received an offer since the last call."""
        offered = [guest.key for guest in self.store.offered]
        self.store.offered.clear()
        return offered
