"""A reference model of the job store: one collection of jobs, searched for every query.

It is slow, but short enough to check against the protocol specification. It predicts the replies of `CommandExecutor`
and the notifications to waiting clients.
"""

from collections.abc import Iterator
from math import inf
from typing import Literal

import attrs

Name = str
"""A client name."""
Told = tuple[Name, int | None]
"""A served client and its job ID, or None for DEADLINE_SOON."""


@attrs.define(eq=False)
class Job:
    id: int
    tube: bytes
    priority: int
    delay: int
    ttr: int
    body: bytes
    created: float
    state: Literal["ready", "offered", "reserved", "delayed", "buried"] = "ready"
    due: float = 0.0
    guest: Name = ""
    """The client that has reserved or been offered the job."""
    taken: int = 0
    """The number of the reservation."""
    buried: int = 0
    """The number of its burial."""
    reserves: int = 0
    timeouts: int = 0
    releases: int = 0
    buries: int = 0
    kicks: int = 0

    @property
    def place(self) -> tuple[int, int]:
        return self.priority, self.id


@attrs.define(eq=False)
class Tube:
    pause: int = 0
    resumes: float = 0.0
    total: int = 0
    deletes: int = 0
    pauses: int = 0


@attrs.define(eq=False)
class Client:
    used: bytes | None
    watched: list[bytes]
    is_elsewhere: bool = False


@attrs.define(eq=False)
class Model:
    now: float = 0.0
    is_full: bool = False
    """Whether the log has space only for deletions."""
    jobs: list[Job] = attrs.Factory(list)
    tubes: dict[bytes, Tube] = attrs.Factory(dict)
    guests: dict[Name, Client] = attrs.Factory(dict)
    waiting: list[Name] = attrs.Factory(list)
    """In FIFO order."""
    told: list[Told] = attrs.Factory(list)
    offered: list[Name] = attrs.Factory(list)
    last_id: int = 0
    reservations: int = 0
    burials: int = 0

    # -- queries

    def job(self, number: int) -> Job | None:
        return next((job for job in self.jobs if job.id == number), None)

    def held(self, guest: Name, number: int) -> Job | None:
        job = self.job(number)
        return job if job is not None and job.state == "reserved" and job.guest == guest else None

    def offer(self, guest: Name) -> Job | None:
        return next((job for job in self.jobs if job.state == "offered" and job.guest == guest), None)

    def of(self, tube: bytes | None, *states: str) -> list[Job]:
        return [job for job in self.jobs if job.tube == tube and job.state in states]

    def best(self, guest: Name) -> Job | None:
        """Return the job with the lowest priority value, then ID, in the watched tubes that are not paused."""
        tubes = {tube for tube in self.guests[guest].watched if not self.tubes[tube].pause}
        jobs = [job for job in self.jobs if job.state == "ready" and job.tube in tubes]
        return min(jobs, key=lambda job: job.place, default=None)

    def best_offered(self, guest: Name) -> Job | None:
        """Like `best`, for jobs that are offered but unclaimed."""
        tubes = {tube for tube in self.guests[guest].watched if not self.tubes[tube].pause}
        jobs = [job for job in self.jobs if job.state == "offered" and job.tube in tubes]
        return min(jobs, key=lambda job: job.place, default=None)

    def soonest(self, guest: Name) -> float:
        return min((job.due for job in self.jobs if job.state == "reserved" and job.guest == guest), default=inf)

    # -- time

    def events(self) -> Iterator[tuple[float, str, object]]:
        """Return all pending timer events."""
        for name, tube in self.tubes.items():
            if tube.pause:
                yield tube.resumes, "resume", name
        for job in self.jobs:
            if job.state in ("delayed", "reserved"):
                yield job.due, job.state, job
        for guest in self.waiting:
            if self.soonest(guest) < inf:
                yield self.soonest(guest) - 1, "soon", guest

    def pass_time(self, now: float) -> None:
        """Fire due events in order."""
        while due := [event for event in self.events() if event[0] <= now]:
            self.now, what, which = min(due, key=lambda event: event[0])
            if isinstance(which, Job):
                if what == "reserved":
                    which.timeouts += 1
                self.make_ready(which)
            elif isinstance(which, str):
                self.waiting.remove(which)
                self.told.append((which, None))
            else:
                assert isinstance(which, bytes)
                self.resume(which)
        self.now = now

    def resume(self, tube: bytes) -> None:
        self.tubes[tube].pause = 0
        for job in sorted(self.of(tube, "ready"), key=lambda job: job.place):
            self.make_ready(job)

    def restart(self, now: float) -> None:
        """Drop all clients and reservations."""
        self.guests.clear()
        self.waiting.clear()
        self.pass_time(now)
        for job in self.jobs:
            if job.state in ("reserved", "offered"):
                job.state, job.guest = "ready", ""
        self.tubes = {name: Tube() for name in (b"default", *(job.tube for job in self.jobs))}

    # -- job assignment

    def make_ready(self, job: Job) -> None:
        """Requeue the job, or give it to the tube's first waiter."""
        job.state, job.guest = "ready", ""
        if self.tubes[job.tube].pause:
            return
        for guest in self.waiting:
            if job.tube in self.guests[guest].watched:
                self.waiting.remove(guest)
                if self.guests[guest].is_elsewhere:
                    self.keep_for(guest, job)
                else:
                    self.hand(guest, job)
                    self.told.append((guest, job.id))
                return

    def hand(self, guest: Name, job: Job) -> bytes:
        job.state, job.guest, job.due = "reserved", guest, self.now + job.ttr
        job.reserves += 1
        self.reservations += 1
        job.taken = self.reservations
        return shown(b"RESERVED", job)

    def keep_for(self, guest: Name, job: Job) -> None:
        job.state, job.guest = "offered", guest
        self.offered.append(guest)

    def drop_unwanted(self) -> None:
        wanted = {job.tube for job in self.jobs} | {b"default"}
        for guest in self.guests.values():
            wanted.update(guest.watched, [guest.used] if guest.used else [])
        self.tubes = {name: tube for name, tube in self.tubes.items() if name in wanted}

    # -- clients

    def arrive(self, guest: Name) -> None:
        self.tubes.setdefault(b"default", Tube())
        self.guests[guest] = Client(b"default", [b"default"])

    def leave(self, guest: Name) -> None:
        self.remove_waiter(guest)
        held = [job for job in self.jobs if job.state == "reserved" and job.guest == guest]
        for job in sorted(held, key=lambda job: job.taken):  # oldest reservation first
            self.make_ready(job)
        del self.guests[guest]
        self.drop_unwanted()

    def add_waiter(self, guest: Name) -> None:
        self.guests[guest].is_elsewhere = True
        job = self.best(guest)
        if job is None:
            self.waiting.append(guest)
        else:
            self.keep_for(guest, job)

    def remove_waiter(self, guest: Name) -> None:
        self.guests[guest].is_elsewhere = False
        if guest in self.waiting:
            self.waiting.remove(guest)
        job = self.offer(guest)
        if job is not None:
            self.make_ready(job)

    def claim(self, guest: Name, place: tuple[int, int]) -> Job | None:
        job = self.job(place[1])
        if job is not None and job.state == "offered" and job.place == place and job.guest != guest:
            self.take_over(guest, job)
            self.remove_waiter(guest)
            return job
        job = self.offer(guest)
        if job is None or job.place != place:
            job = self.best(guest)
            if job is None or job.place != place:
                return None
        self.hand(guest, job)
        self.remove_waiter(guest)  # decline any other offer
        return job

    def take_away(self, job: Job) -> None:
        """Remove a job. A client that was offered it resumes waiting."""
        loser, was_offered = job.guest, job.state == "offered"
        job.state, job.guest = "reserved", ""
        if was_offered:
            self.add_waiter(loser)

    def take_over(self, guest: Name, job: Job) -> bytes:
        self.take_away(job)
        return self.hand(guest, job)

    # -- commands

    def put(self, guest: Name, priority: int, delay: int, ttr: int, body: bytes) -> bytes:
        if self.is_full:
            return b"OUT_OF_MEMORY\r\n"
        tube = self.guests[guest].used
        assert tube is not None
        self.last_id += 1
        self.tubes[tube].total += 1
        job = Job(self.last_id, tube, priority, delay, max(1, ttr), body, self.now)
        self.jobs.append(job)
        self.put_back(job, delay)
        return b"INSERTED %d\r\n" % job.id

    def put_back(self, job: Job, delay: int) -> None:
        if delay:
            job.state, job.guest, job.due = "delayed", "", self.now + delay
        else:
            self.make_ready(job)

    def reserve(self, guest: Name, timeout: int | None) -> bytes | None:
        job = self.best(guest)
        if job is not None:
            return self.hand(guest, job)
        if self.soonest(guest) - 1 <= self.now:
            return b"DEADLINE_SOON\r\n"
        if timeout == 0:
            job = self.best_offered(guest)
            return b"TIMED_OUT\r\n" if job is None else self.take_over(guest, job)
        self.waiting.append(guest)
        return None

    def reserve_job(self, guest: Name, number: int) -> bytes:
        job = self.job(number)
        if job is None or job.state == "reserved":
            return b"NOT_FOUND\r\n"
        if self.is_full and job.state in ("buried", "delayed"):  # the state change must be logged
            return b"OUT_OF_MEMORY\r\n"
        self.take_away(job)
        return self.hand(guest, job)

    def delete(self, guest: Name, number: int) -> bytes:
        job = self.job(number)
        if job is None or (job.state == "reserved" and job.guest != guest):
            return b"NOT_FOUND\r\n"
        self.take_away(job)
        self.jobs.remove(job)
        self.tubes[job.tube].deletes += 1
        self.drop_unwanted()
        return b"DELETED\r\n"

    def release(self, guest: Name, number: int, priority: int, delay: int) -> bytes:
        job = self.held(guest, number)
        if job is None:
            return b"NOT_FOUND\r\n"
        if self.is_full:
            return b"OUT_OF_MEMORY\r\n"
        job.priority, job.delay = priority, delay
        job.releases += 1
        self.put_back(job, delay)
        return b"RELEASED\r\n"

    def bury(self, guest: Name, number: int, priority: int) -> bytes:
        job = self.held(guest, number)
        if job is None:
            return b"NOT_FOUND\r\n"
        if self.is_full:
            return b"OUT_OF_MEMORY\r\n"
        self.burials += 1
        job.priority, job.state, job.guest, job.buried = priority, "buried", "", self.burials
        job.buries += 1
        return b"BURIED\r\n"

    def touch(self, guest: Name, number: int) -> bytes:
        job = self.held(guest, number)
        if job is None:
            return b"NOT_FOUND\r\n"
        job.due = self.now + job.ttr
        return b"TOUCHED\r\n"

    def kick(self, guest: Name, bound: int) -> bytes:
        tube = self.guests[guest].used
        buried = sorted(self.of(tube, "buried"), key=lambda job: job.buried)
        jobs = buried or sorted(self.of(tube, "delayed"), key=lambda job: (job.due, job.id))
        if jobs and bound and self.is_full:
            return b"OUT_OF_MEMORY\r\n"
        for job in jobs[:bound]:
            job.kicks += 1
            self.make_ready(job)
        return b"KICKED %d\r\n" % len(jobs[:bound])

    def kick_job(self, guest: Name, number: int) -> bytes:
        job = self.job(number)
        if job is None or job.state not in ("buried", "delayed"):
            return b"NOT_FOUND\r\n"
        if self.is_full:
            return b"OUT_OF_MEMORY\r\n"
        job.kicks += 1
        self.make_ready(job)
        return b"KICKED\r\n"

    def peek(self, guest: Name, number: int) -> bytes:
        return found([job for job in self.jobs if job.id == number])

    def peek_first(self, guest: Name, state: str) -> bytes:
        tube = self.guests[guest].used
        match state:
            case "ready":
                return found(sorted(self.of(tube, "ready", "offered"), key=lambda job: job.place))
            case "delayed":
                return found(sorted(self.of(tube, "delayed"), key=lambda job: (job.due, job.id)))
            case _:
                return found(sorted(self.of(tube, "buried"), key=lambda job: job.buried))

    def use(self, guest: Name, tube: bytes) -> bytes:
        self.tubes.setdefault(tube, Tube())
        self.guests[guest].used = tube
        self.drop_unwanted()
        return b"USING %b\r\n" % tube

    def watch(self, guest: Name, tube: bytes) -> bytes:
        self.tubes.setdefault(tube, Tube())
        watched = self.guests[guest].watched
        if tube not in watched:
            watched.append(tube)
        return b"WATCHING %d\r\n" % len(watched)

    def ignore(self, guest: Name, tube: bytes) -> bytes:
        watched = self.guests[guest].watched
        if tube in watched:
            watched.remove(tube)
            self.drop_unwanted()
        return b"WATCHING %d\r\n" % len(watched)

    def pause(self, guest: Name, name: bytes, seconds: int) -> bytes:
        tube = self.tubes.get(name)
        if tube is None:
            return b"NOT_FOUND\r\n"
        tube.pauses += 1
        tube.pause, tube.resumes = seconds, self.now + seconds
        if not seconds:
            self.resume(name)
        return b"PAUSED\r\n"

    def stats_job(self, guest: Name, number: int) -> bytes:
        job = self.job(number)
        if job is None:
            return b"NOT_FOUND\r\n"
        left = int(job.due - self.now) if job.state in ("reserved", "delayed") else 0
        state = "ready" if job.state == "offered" else job.state
        return document(
            f"id: {job.id}", f'tube: "{job.tube.decode()}"', f"state: {state}", f"pri: {job.priority}",
            f"age: {int(self.now - job.created)}", f"delay: {job.delay}", f"ttr: {job.ttr}", f"time-left: {left}",
            "file: 0", f"reserves: {job.reserves}", f"timeouts: {job.timeouts}", f"releases: {job.releases}",
            f"buries: {job.buries}", f"kicks: {job.kicks}",
        )  # fmt: skip

    def stats_tube(self, guest: Name, name: bytes) -> bytes:
        tube = self.tubes.get(name)
        if tube is None:
            return b"NOT_FOUND\r\n"
        ready = self.of(name, "ready", "offered")
        watchers = [guest for guest in self.guests if name in self.guests[guest].watched]
        return document(
            f'name: "{name.decode()}"', f"current-jobs-urgent: {sum(job.priority < 1024 for job in ready)}",
            f"current-jobs-ready: {len(ready)}", f"current-jobs-reserved: {len(self.of(name, 'reserved'))}",
            f"current-jobs-delayed: {len(self.of(name, 'delayed'))}",
            f"current-jobs-buried: {len(self.of(name, 'buried'))}", f"total-jobs: {tube.total}",
            f"current-using: {sum(guest.used == name for guest in self.guests.values())}",
            f"current-watching: {len(watchers)}", f"current-waiting: {len(set(watchers) & set(self.waiting))}",
            f"cmd-delete: {tube.deletes}", f"cmd-pause-tube: {tube.pauses}", f"pause: {tube.pause}",
            f"pause-time-left: {int(tube.resumes - self.now) if tube.pause else 0}",
        )  # fmt: skip


def shown(word: bytes, job: Job) -> bytes:
    return b"%b %d %d\r\n%b\r\n" % (word, job.id, len(job.body), job.body)


def found(jobs: list[Job]) -> bytes:
    return shown(b"FOUND", jobs[0]) if jobs else b"NOT_FOUND\r\n"


def document(*lines: str) -> bytes:
    body = "".join(f"{line}\n" for line in ("---", *lines)).encode()
    return b"OK %d\r\n%b\r\n" % (len(body), body)
