"""Where the jobs of an owner are: in which queue, in whose hands, offered to whom; and what time changes in that.

`TubeStore` is what owners use. Plain: no I/O.
"""

from __future__ import annotations

from heapq import heapify, heappop, heappush
from itertools import takewhile
from math import inf
from typing import TYPE_CHECKING, Final

from ._job import ID_BITS, ID_MASK, URGENT, rank
from ._timers import TimerHeap
from ._tube import ClientState, Tube

if TYPE_CHECKING:
    from ._job import Job

SAFETY_MARGIN: Final = 1.0
"""A guest who waits is told so many seconds before a job of its own is taken back."""

NEGLIGIBLE_DELAY: Final = 0.05
"""Seconds that a reply may wait for the log without restarting the time to run."""

SLACK: Final = 64
"""Entries out of date that a heap may have before it is made anew."""


class JobQueues:
    """Every job has one place. Here it is moved from one to the next, and those are served who wait for it."""

    def __init__(self, now: float) -> None:
        self.now: float = now
        self.jobs: dict[int, Job] = {}
        self.agenda: TimerHeap = TimerHeap()
        self.served: list[tuple[ClientState, Job | None]] = []
        """Who waited, and was given a job; or none, because one of its own is about to be taken back."""
        self.offered: list[ClientState] = []
        """Who waits elsewhere too, and can have a job here."""
        self.timeouts: int = 0
        self._burials: int = 0

    def advance(self, now: float) -> None:
        """Do all that is due by `now`: delays, pauses and the time of workers end."""
        self.now = now
        while (thing := self.agenda.pop(now)) is not None:
            if isinstance(thing, Tube):
                self._look_at_tube(thing)
            else:
                self._look_at_guest(thing)

    # ---------------------------------------------------------------- the first of a tube

    def first_ready(self, tube: Tube) -> Job | None:
        """The next job of a tube."""
        places = [rank(self.jobs[number]) for number in tube.offers]
        if self._clean(tube):
            places.append(tube.ready[0])
        return self.jobs[min(places) & ID_MASK] if places else None

    def first_delayed(self, tube: Tube) -> Job | None:
        """The delayed job that is ready first."""
        delayed = tube.delayed
        while delayed:
            due, number = delayed[0]
            job = self.jobs.get(number)
            if job is not None and job.state == "delayed" and job.due == due:
                return job
            heappop(delayed)
        return None

    def first_buried(self, tube: Tube) -> Job | None:
        """The job that was buried first."""
        return self.jobs[next(iter(tube.buried))] if tube.buried else None

    # ---------------------------------------------------------------- places

    def _make_ready(self, job: Job) -> None:
        tube = job.tube
        if tube.waiting and not tube.is_paused:
            self._serve(next(iter(tube.waiting)), job)
            return
        job.state = "ready"
        heappush(tube.ready, job.priority << ID_BITS | job.id)
        if job.priority < URGENT:
            tube.urgent += 1

    def _put_off(self, job: Job) -> None:
        tube = job.tube
        job.state = "delayed"
        tube.delays += 1
        heappush(tube.delayed, (job.due, job.id))
        if len(tube.delayed) > 2 * tube.delays + SLACK:
            tube.delayed = [entry for entry in set(tube.delayed) if self._is_delayed(entry)]
            heapify(tube.delayed)
        self.agenda.arm(tube, job.due)

    def _is_delayed(self, entry: tuple[float, int]) -> bool:
        job = self.jobs.get(entry[1])
        return job is not None and job.state == "delayed" and job.due == entry[0]

    def _bury(self, job: Job) -> None:
        job.state = "buried"
        self._burials += 1
        job.due = self._burials
        job.tube.buried[job.id] = None

    def _take_out(self, job: Job) -> None:
        """Take a job that nobody holds out of its place."""
        tube = job.tube
        match job.state:
            case "ready":
                tube.stale += 1
                if tube.stale > SLACK + len(tube.ready) // 2:
                    tube.ready = [place for place in set(tube.ready) if self._is_ready(place) and place != rank(job)]
                    heapify(tube.ready)
                    tube.stale = 0
            case "delayed":
                tube.delays -= 1
            case "buried":
                del tube.buried[job.id]
            case _:
                tube.offers.pop(job.id).offer = None
        if job.state in ("ready", "offered") and job.priority < URGENT:
            tube.urgent -= 1

    def _take_away(self, job: Job) -> None:
        """Take out a job that a client has named. Whoever was offered it goes on waiting."""
        guest = job.tube.offers.get(job.id)
        self._take_out(job)
        if guest is not None:
            self.stand(guest, guest.number)

    def _take_next(self, tube: Tube) -> Job:
        """Take out the first of the ready jobs."""
        job = self.jobs[heappop(tube.ready) & ID_MASK]
        if job.priority < URGENT:
            tube.urgent -= 1
        return job

    def _clean(self, tube: Tube) -> bool:
        """Whether any job is in the heap of the ready ones. If so, the first entry stands for one."""
        ready = tube.ready
        while tube.stale and ready and not self._is_ready(ready[0]):
            heappop(ready)
            tube.stale -= 1
        return bool(ready)

    def _is_ready(self, place: int) -> bool:
        job = self.jobs.get(place & ID_MASK)
        return job is not None and job.state == "ready" and job.priority == place >> ID_BITS

    def _best(self, guest: ClientState) -> Tube | None:
        """The watched tube that has the next job, as the first entry of its heap."""
        best: Tube | None = None
        least = 0
        for tube in guest.watched:
            if not tube.ready or tube.is_paused or (tube.stale and not self._clean(tube)):
                continue
            place = tube.ready[0]
            if best is None or place < least:
                best, least = tube, place
        return best

    # ---------------------------------------------------------------- hands

    def _hand(self, job: Job, guest: ClientState) -> None:
        job.state = "reserved"
        job.reserves += 1
        job.tube.reserved += 1
        guest.reserved[job.id] = job
        self._set_deadline(job, guest)

    def _set_deadline(self, job: Job, guest: ClientState) -> None:
        due = job.due = self.now + job.ttr
        deadlines = guest.deadlines
        heappush(deadlines, (due, job.id))
        if len(deadlines) > 2 * len(guest.reserved) + SLACK:
            guest.reserved = dict(guest.reserved)  # compact it: iteration also visits deleted entries
            guest.deadlines = [(held.due, held.id) for held in guest.reserved.values()]
            heapify(guest.deadlines)
        if due < guest.armed:
            self.agenda.arm(guest, due)

    def _take_from(self, guest: ClientState, job: Job) -> None:
        del guest.reserved[job.id]
        job.tube.reserved -= 1

    def _soonest(self, guest: ClientState) -> float:
        """When the next job of a guest is taken back."""
        deadlines = guest.deadlines
        while deadlines:
            due, number = deadlines[0]
            job = guest.reserved.get(number)
            if job is not None and job.due == due:
                return due
            heappop(deadlines)
        return inf

    # ---------------------------------------------------------------- who waits

    def is_deadline_soon(self, guest: ClientState) -> bool:
        """Whether a job that the guest holds is about to be taken back."""
        return self._soonest(guest) - SAFETY_MARGIN <= self.now

    def wait(self, guest: ClientState) -> None:
        """Let a guest for whom nothing is ready wait: it will be in `served`, or, if it is elsewhere too, in
        `offered`."""
        guest.is_waiting = True
        for tube in guest.watched:
            tube.waiting[guest] = None
        if guest.reserved:
            self.agenda.arm(guest, self._soonest(guest) - SAFETY_MARGIN)

    def stand(self, guest: ClientState, number: int) -> None:
        """Let a guest wait here and elsewhere; the number, above 0, is that of the wait. What is ready now is offered
        at once."""
        guest.number = number
        tube = self._best(guest)
        if tube is None:
            self.wait(guest)
        else:
            self._offer(self._take_next(tube), guest)

    def _stop_waiting(self, guest: ClientState) -> None:
        if guest.is_waiting:
            guest.is_waiting = False
            for tube in guest.watched:
                tube.waiting.pop(guest, None)

    def _serve(self, guest: ClientState, job: Job) -> None:
        self._stop_waiting(guest)
        if guest.number:
            self._offer(job, guest)
        else:
            self._hand(job, guest)
            self.served.append((guest, job))

    def _offer(self, job: Job, guest: ClientState) -> None:
        job.state = "offered"
        job.tube.offers[job.id] = guest
        if job.priority < URGENT:
            job.tube.urgent += 1
        guest.offer = job
        self.offered.append(guest)

    def _serve_waiting(self, tube: Tube) -> None:
        """Jobs that were kept back can be had again."""
        while tube.waiting and self._clean(tube):
            self._serve(next(iter(tube.waiting)), self._take_next(tube))

    # ---------------------------------------------------------------- time

    def _resume(self, tube: Tube) -> None:
        tube.is_paused = False
        tube.pause = 0
        self._serve_waiting(tube)

    def _requeue(self, job: Job) -> None:
        """Take back a job whose worker timed out or disconnected."""
        self._make_ready(job)

    def reply_sent(self, guest: ClientState, prepared_at: float) -> None:
        """A reply counted in `guest.unsent` is sent now: start the time to run of the jobs that it delivers."""
        guest.unsent -= 1
        if self.now - prepared_at > NEGLIGIBLE_DELAY:
            for job in list(takewhile(lambda job: job.due >= prepared_at + job.ttr, reversed(guest.reserved.values()))):
                self._set_deadline(job, guest)
        self.agenda.arm(guest, self._soonest(guest) - (SAFETY_MARGIN if guest.is_waiting else 0.0))

    def _look_at_tube(self, tube: Tube) -> None:
        if tube.is_paused and tube.resumes <= self.now:
            self._resume(tube)
        while (job := self.first_delayed(tube)) is not None and job.due <= self.now:
            heappop(tube.delayed)
            tube.delays -= 1
            self._make_ready(job)
        if job is not None:
            self.agenda.arm(tube, job.due)
        if tube.is_paused:
            self.agenda.arm(tube, tube.resumes)

    def _look_at_guest(self, guest: ClientState) -> None:
        if guest.unsent:
            return  # `reply_sent` arms the timer again
        is_soon = self.is_deadline_soon(guest)
        while (due := self._soonest(guest)) <= self.now:
            job = guest.reserved[heappop(guest.deadlines)[1]]
            self._take_from(guest, job)
            job.timeouts += 1
            self.timeouts += 1
            self._requeue(job)
        if guest.is_waiting:
            if is_soon:
                self._stop_waiting(guest)
                self.served.append((guest, None))
            else:
                due -= SAFETY_MARGIN
        if guest.reserved:
            self.agenda.arm(guest, due)
