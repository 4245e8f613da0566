"""A model of the jobs that clients have observed, which detects contradictions."""

from collections import Counter
from collections.abc import Callable, Generator, Mapping
from contextlib import contextmanager
from itertools import count
from random import Random
from typing import Any

import attrs
import trio

from actors.tubes import TubeJob
from tests.soak._ledger import Ledger

SIZES = (0, 10, 100, 1000, 10_000)


@attrs.define(eq=False)
class Reservation:
    """A client's reservation. It lasts at least until its deadline, unless the connection ends."""

    client: object
    asked: int
    """The logical times of the request and the reply; see `JobHistory.moment`."""
    told: int
    until: float


@attrs.define(eq=False)
class Job:
    """A job that a client has sent."""

    body: bytes
    tube: str
    ttr: int
    priorities: set[int]
    """Its possible priorities. There are several after a lost reply."""
    id: int = 0
    """0 until a reply reveals the id."""
    is_refused: bool = False
    gone: int = 0
    """The logical time from which it is known to be deleted."""
    deletes: int = 0
    """The number of confirmed deletes."""
    deleting: int = 0
    """The number of delete requests that were not refused."""
    is_buried: bool | None = False
    """None if unknown."""
    hands: list[Reservation] = attrs.field(factory=list[Reservation])

    @property
    def is_living(self) -> bool:
        """Whether the job must exist."""
        return bool(self.id) and not self.gone and not self.deleting


class JobHistory:
    """The history of requests and replies, which reports contradictions to the ledger.

    All clients share a logical clock: an operation that completed before another began must take effect first.
    """

    def __init__(self, ledger: Ledger, may_refuse: Callable[[], bool]) -> None:
        self.ledger = ledger
        self.jobs: dict[bytes, Job] = {}
        self.by_id: dict[int, Job] = {}
        self.living = 0
        """An estimate, used to throttle producers."""
        self.may_refuse = may_refuse
        """Whether the disk is full or was recently."""
        self._moments = count(1)
        self._kicking: Counter[str] = Counter()
        self._kicks: Counter[str] = Counter()

    def moment(self) -> int:
        """Advance and return the logical clock."""
        return next(self._moments)

    def violation(self, what: str, job: Job | None = None) -> None:
        self.ledger.violation(what, None if job is None else job.body[:20])

    def note(self, text: str, job: Job) -> None:
        self.ledger.note(text, job.body[:20])

    def count(self, what: str, number: int = 1) -> None:
        self.ledger.counts[what] += number

    # -- putting

    def new(self, tube: str, ttr: int, priority: int, dice: Random) -> Job:
        """Create a job with a unique body."""
        mark = b"%d." % len(self.jobs)
        job = Job(mark + dice.randbytes(dice.choice(SIZES)), tube, ttr, {priority})
        self.jobs[job.body] = job
        return job

    def was_put(self, job: Job, number: int) -> None:
        self.count("jobs: put")
        self.living += 1
        self.note(f"is put as {number} into {job.tube}", job)
        self._is(job, number)

    def was_refused(self, job: Job, word: str) -> None:
        job.is_refused = True
        self.count(f"jobs: refused, {word}")
        if not self.may_refuse():
            self.violation(f"a job was refused with {word} although the disk has space", job)

    def _is(self, job: Job, number: int) -> None:
        other = self.by_id.setdefault(number, job)
        if other is not job:
            self.violation(f"the id {number} was given twice, for {other.body[:20]!r} and {job.body[:20]!r}", job)
        if job.id not in (0, number):
            self.violation(f"one job has two ids, {job.id} and {number}", job)
        job.id = number

    # -- observations

    def sees(self, found: TubeJob, asked: int) -> Job | None:
        """Record that a reply contained a job."""
        job = self.jobs.get(found.body)
        if job is None:
            self.violation(f"job {found.id} has the body {found.body[:40]!r}, which was never put")
            return None
        self._is(job, found.id)
        if job.is_refused:
            self.violation(f"job {found.id} exists although its put was refused", job)
        if job.gone and asked > job.gone:
            self.violation(f"job {found.id} reappeared after its deletion", job)
        return job

    def misses(self, job: Job) -> None:
        """Record a not-found reply for a job that existed before the request."""
        if job.is_living:
            self.violation(f"job {job.id} is missing but was never deleted", job)
        self._ends(job)

    def _ends(self, job: Job) -> None:
        if not job.gone:
            self.living -= 1
            job.gone = self.moment()

    # -- reservations

    def hands(self, found: TubeJob, client: object, asked: int, since: float) -> Job | None:
        """Record a reservation, with the logical and clock times of its request."""
        job = self.sees(found, asked)
        if job is not None:
            job.is_buried = False
            job.hands.append(Reservation(client, asked, self.moment(), since + job.ttr))
            self.count("jobs: reserved")
            self.note(f"{client} has it", job)
        return job

    def reservation_used(self, job: Job, client: object, asked: int) -> bool:
        """Record a successful command that requires the reservation.

        Return whether no client has reserved the job since.
        """
        mine = self._hand(job, client)
        for other in job.hands:
            if other.client is not client and other.asked > mine.told and other.told < asked:
                self.violation(f"job {job.id} accepted a command from {client} while reserved by {other.client}", job)
        return job.hands[-1] is mine

    def touched(self, job: Job, client: object, asked: int, since: float) -> None:
        self.reservation_used(job, client, asked)
        self._hand(job, client).until = since + job.ttr

    @staticmethod
    def _hand(job: Job, client: object) -> Reservation:
        """Return the client's latest reservation."""
        return next(hand for hand in reversed(job.hands) if hand.client is client)

    def reservation_lost(self, job: Job, client: object) -> None:
        """Record a not-found reply to the holder, which is valid only after its time to run."""
        mine = self._hand(job, client)
        self.count("jobs: taken back in time")
        self.note(f"{client} has it no more", job)
        if trio.current_time() < mine.until:
            self.violation(f"job {job.id} was taken from {client}, {mine.until - trio.current_time():.2f} s early", job)

    def deleted(self, job: Job, client: object) -> None:
        """Record a deletion. Any client may delete an unreserved job; `reservation_lost` detects the other case."""
        self.count("jobs: deleted")
        self.note(f"{client} has deleted it", job)
        job.deletes += 1
        if job.deletes > 1:
            self.violation(f"job {job.id} was deleted {job.deletes} times", job)
        self._ends(job)

    # -- kicking

    @contextmanager
    def kicking(self, tube: str) -> Generator[None]:
        """Mark a kick in progress, which makes the state of the tube's buried jobs unknown."""
        self._kicks[tube] += 1
        self._kicking[tube] += 1
        for job in self.by_id.values():
            if job.tube == tube and job.is_buried:
                job.is_buried = None
        try:
            yield
        finally:
            self._kicking[tube] -= 1

    def burying(self, job: Job) -> int:
        """Record a bury request, and return the token for `buried`."""
        job.is_buried = None
        return self._kicks[job.tube]

    def buried(self, job: Job, kicks: int) -> None:
        if kicks == self._kicks[job.tube] and not self._kicking[job.tube]:
            job.is_buried = True

    # -- final comparison

    def compare(self, found: Mapping[int, tuple[TubeJob, Mapping[str, Any]]], when: str) -> None:
        """Check that an idle server holds exactly the expected jobs, in the expected states."""
        now = self.moment()
        seen: set[int] = set()
        for number, (one, figures) in found.items():
            job = self.sees(one, now)
            if job is None:
                continue
            seen.add(number)
            job.deleting = 0
            is_right = {
                "pri": figures["pri"] in job.priorities,
                "tube": figures["tube"] == job.tube,
                "ttr": figures["ttr"] == job.ttr,
                "state": job.is_buried in (None, figures["state"] == "buried") and figures["state"] != "reserved",
            }
            if violation := [name for name, right in is_right.items() if not right]:
                told = ", ".join(f"{name} {figures[name]}" for name in violation)
                self.violation(f"{when}, job {number} has {told}, and should have {job.priorities}, {job}"[:400], job)
            job.priorities = {figures["pri"]}
            job.is_buried = figures["state"] == "buried"
        for job in self.jobs.values():
            if job.id not in seen and not job.is_refused:
                if job.is_living:
                    self.violation(f"{when}, job {job.id} is missing but was never deleted", job)
                if job.id:
                    self._ends(job)
                else:
                    job.gone = job.gone or now  # its put had an unknown outcome
