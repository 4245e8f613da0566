"""Job state transitions, waiting clients and timeouts. This is the sans-I/O base of `TubeStore`."""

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
"""Seconds before a reservation expires at which a waiting client gets `DEADLINE_SOON`."""

NEGLIGIBLE_DELAY: Final = 0.05
"""Seconds that a reply may wait for the log without restarting the time to run."""

SLACK: Final = 64
"""Stale entries tolerated in a heap, beyond its live size, before it is rebuilt."""


class JobQueues:
    """The queues of one slot. Each job is in exactly one queue, reserved by one client, or offered to one client."""

    def __init__(self, now: float) -> None:
        self.now: float = now
        self.jobs: dict[int, Job] = {}
        self.agenda: TimerHeap = TimerHeap()
        self.served: list[tuple[ClientState, Job | None]] = []
        """Waiting clients to notify, each with its reserved job, or None for `DEADLINE_SOON`."""
        self.offered: list[ClientState] = []
        """Waiting clients to notify of an offer."""
        self.timeouts: int = 0
        self._burials: int = 0

    def advance(self, now: float) -> None:
        """Advance the clock to `now`, expiring delays, pauses and reservations."""
        self.now = now
        while (thing := self.agenda.pop(now)) is not None:
            if isinstance(thing, Tube):
                self._look_at_tube(thing)
            else:
                self._look_at_guest(thing)

    # ---------------------------------------------------------------- peeking

    def first_ready(self, tube: Tube) -> Job | None:
        """Return the tube's next ready or offered job, or None."""
        places = [rank(self.jobs[number]) for number in tube.offers]
        if self._clean(tube):
            places.append(tube.ready[0])
        return self.jobs[min(places) & ID_MASK] if places else None

    def first_delayed(self, tube: Tube) -> Job | None:
        """Return the delayed job that is due first, or None."""
        delayed = tube.delayed
        while delayed:
            due, number = delayed[0]
            job = self.jobs.get(number)
            if job is not None and job.state == "delayed" and job.due == due:
                return job
            heappop(delayed)
        return None

    def first_buried(self, tube: Tube) -> Job | None:
        """Return the longest-buried job, or None."""
        return self.jobs[next(iter(tube.buried))] if tube.buried else None

    # ---------------------------------------------------------------- queues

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
        """Remove an unreserved job from its queue or offer."""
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
        """Remove a job that was requested by ID. A client that was offered it resumes waiting."""
        guest = job.tube.offers.get(job.id)
        self._take_out(job)
        if guest is not None:
            self.stand(guest, guest.number)

    def _take_next(self, tube: Tube) -> Job:
        """Pop the next ready job. The top of the heap must not be stale."""
        job = self.jobs[heappop(tube.ready) & ID_MASK]
        if job.priority < URGENT:
            tube.urgent -= 1
        return job

    def _clean(self, tube: Tube) -> bool:
        """Drop stale entries from the top of the ready heap, and return whether a job remains."""
        ready = tube.ready
        while tube.stale and ready and not self._is_ready(ready[0]):
            heappop(ready)
            tube.stale -= 1
        return bool(ready)

    def _is_ready(self, place: int) -> bool:
        job = self.jobs.get(place & ID_MASK)
        return job is not None and job.state == "ready" and job.priority == place >> ID_BITS

    def _best(self, guest: ClientState) -> Tube | None:
        """Return the watched, unpaused tube with the best job at the top of its heap, or None."""
        best: Tube | None = None
        least = 0
        for tube in guest.watched:
            if not tube.ready or tube.is_paused or (tube.stale and not self._clean(tube)):
                continue
            place = tube.ready[0]
            if best is None or place < least:
                best, least = tube, place
        return best

    # ---------------------------------------------------------------- reservations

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
        """Return the time at which the client's next reservation expires, or infinity."""
        deadlines = guest.deadlines
        while deadlines:
            due, number = deadlines[0]
            job = guest.reserved.get(number)
            if job is not None and job.due == due:
                return due
            heappop(deadlines)
        return inf

    # ---------------------------------------------------------------- waiting clients

    def is_deadline_soon(self, guest: ClientState) -> bool:
        """Return whether one of the client's reservations expires within `SAFETY_MARGIN`."""
        return self._soonest(guest) - SAFETY_MARGIN <= self.now

    def wait(self, guest: ClientState) -> None:
        """Queue a client for which no job is ready. It later appears in `served` or `offered`."""
        guest.is_waiting = True
        for tube in guest.watched:
            tube.waiting[guest] = None
        if guest.reserved:
            self.agenda.arm(guest, self._soonest(guest) - SAFETY_MARGIN)

    def stand(self, guest: ClientState, number: int) -> None:
        """Queue a client that waits on several owners, or offer it a ready job.

        `number` (above 0) identifies the wait.
        """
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
        """Deliver ready jobs to waiting clients after a pause."""
        while tube.waiting and self._clean(tube):
            self._serve(next(iter(tube.waiting)), self._take_next(tube))

    # ---------------------------------------------------------------- timers

    def _resume(self, tube: Tube) -> None:
        tube.is_paused = False
        tube.pause = 0
        self._serve_waiting(tube)

    def _requeue(self, job: Job) -> None:
        """Requeue a job whose worker timed out or disconnected."""
        self._make_ready(job)

    def reply_sent(self, guest: ClientState, prepared_at: float) -> None:
        """Start the time to run of the jobs in a reply that was counted in `guest.unsent` and is now being sent."""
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
