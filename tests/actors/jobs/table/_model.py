"""The rules of the job table in plain Python, and random operations that compare a store with them.

Time passes only when the rows are aged, by `AGE` at a time. Delays lie between its multiples, so the real time that a
run takes never decides whether a job is due. A survey follows each operation that may leave a job `INCOMING`.

Copies have no keys, and no job with a key is held: the contract leaves open when such a job gets or loses its key.
"""

from collections import Counter
from dataclasses import dataclass, replace
from itertools import count
from math import inf
from operator import attrgetter
from random import Random

from msgspec.structs import astuple, replace as replace_fields

from actors._jobs.table._values import (
    ISOLATE_AFTER,
    MAX_ATTEMPT_RECORDS,
    MAX_SUSPECT_DELAY,
    AttemptRecord,
    Failure,
    Inserted,
    QueueDeclaration,
    Settlement,
    State,
)

from ._table import new, stored

AGE = 1000
QUEUES = {"plain": (12, None), "limited": (8, 2), "small": (3, None), "paced": (6, 3)}
"""The capacity and `max_running` of each."""
GAPS = ({"paced": 600}, {"paced": 1500}, {})
"""The rate limits of the three workers. Like delays, they lie between the multiples of `AGE`."""
UNFINISHED = State.SCHEDULED, State.READY, State.SUSPECT, State.BLOCKED, State.RUNNING


@dataclass
class Job:
    id: str
    queue: str
    state: State
    at: tuple[int, int]
    """The time, and a serial number for equal times."""
    priority: int = 0
    failures: int = 0
    crashes: int = 0
    attempts: int = 0
    runs: int = 0
    owner: int | None = None
    token: int | None = None
    """If it is held. `state` is then its real state."""
    failed_before: tuple[int, int] | None = None
    lock_key: str = ""
    unique_key: str = ""
    holds: bool = False
    started_at: int = 0

    def return_to_place(self):
        self.state, self.owner = self.due_state(), None

    def due_state(self):
        if self.lock_key and not self.holds:
            return State.BLOCKED
        return State.SUSPECT if self.crashes >= ISOLATE_AFTER else State.READY

    def record_attempt(self):
        self.attempts = min(self.attempts + 1, MAX_ATTEMPT_RECORDS)


class Model:
    def __init__(self):
        self.jobs = {}
        self.epochs = {}
        self.gaps = {}
        self.paces = {}
        self.now = 0
        self._serial = count()

    def at(self, delay=0):
        return self.now + delay, next(self._serial)

    def select(self, queue, *states):
        jobs = [job for job in self.jobs.values() if job.queue == queue and job.state in states and job.token is None]
        return sorted(jobs, key=lambda job: (0 if job.state == State.FAILED else -job.priority, job.at))

    def running_on(self, worker):
        return [job for _, job in sorted(self.jobs.items()) if job.state == State.RUNNING and job.owner == worker]

    def room(self, queue):
        return max(QUEUES[queue][0] - len(self.select(queue, *UNFINISHED)), 0)

    def insert(self, jobs):
        refused = []
        for job in jobs:
            if job.id not in self.jobs and not self.room(job.queue):
                refused.append(job.id)
            elif job.id not in self.jobs:
                row = Job(job.id, job.queue, State.SCHEDULED, self.at(job.delay), job.priority)
                row.lock_key, row.unique_key = job.lock_key, job.unique_key
                row.state = row.state if job.delay else row.due_state()
                self.jobs[job.id] = row
        return refused

    def insert_all(self, jobs):
        """Return the acceptable results."""
        before, found, full = dict(self.jobs), [], set()
        for job in jobs:
            keys = {(each.queue, each.unique_key): each.id for each in self.jobs.values() if each.unique_key}
            found.append(job.id if job.id in self.jobs else keys.get((job.queue, job.unique_key), job.id))
            if found[-1] == job.id and self.insert([job]):
                full.add(job.queue)
        if full:
            self.jobs = before
        return [Inserted([], queue) for queue in full] or [Inserted(found)]

    def pass_keys(self):
        taken = {job.lock_key for job in self.jobs.values() if job.holds}
        for job in sorted(self.jobs.values(), key=lambda job: job.at):
            if job.state == State.BLOCKED and job.lock_key not in taken:
                taken.add(job.lock_key)
                job.holds = True
                job.state = job.due_state()

    def places(self, queue):
        return max((QUEUES[queue][1] or 1000) - len(self.select(queue, State.RUNNING)), 0)

    def claim_of(self, worker, id, runs):
        job = self.jobs.get(id)
        return job if job and (job.owner, job.runs) == (worker, runs) else None

    def join(self, worker, epoch, claims, lost):
        """The store chooses which jobs do not fit a limit, so those that it reports as `lost` come last."""
        if epoch >= self.epochs.get(worker, 0):
            self.epochs[worker] = epoch
            for job in self.running_on(worker):
                if claims.get(job.id) != job.runs:
                    job.return_to_place()
            for claim in sorted(claims.items(), key=lambda claim: claim[0] in lost):
                if (job := self.claim_of(worker, *claim)) and job.state != State.RUNNING and self.places(job.queue):
                    job.state, job.crashes, job.attempts = State.RUNNING, job.crashes - 1, job.attempts - 1
        return sorted(claims.keys() - {job.id for job in self.running_on(worker) if job.runs == claims.get(job.id)})

    def exchange(self, worker, epoch, settlements, wanted, suspect):
        if self.epochs.get(worker) != epoch:
            return None
        for settlement in settlements:
            if (job := self.claim_of(worker, settlement.id, settlement.runs)) and job.state == State.RUNNING:
                self._settle(job, settlement)
        self.pass_keys()
        claims = [(queue, State.READY, most) for queue, most in wanted] + [(suspect, State.SUSPECT, 1)] * bool(suspect)
        claimed = []
        for queue, state, most in claims:
            gap = self.gaps[worker].get(queue)
            if gap is not None:  # Idle time saves up no starts, so a gap this long allows at most one.
                most = int(self.paces.get(queue, -inf) + gap <= self.now)
            for job in self.select(queue, state)[: min(most, self.places(queue))]:
                job.started_at = self.now
                if gap is not None:
                    self.paces[queue] = self.now
                job.state, job.owner, job.runs, job.unique_key = State.RUNNING, worker, job.runs + 1, ""
                claimed.append((job.id, job.queue, job.runs, job.failures, job.crashes))
        return claimed

    def _settle(self, job, settlement):
        job.return_to_place()
        if settlement.refund and self.paces.get(job.queue, inf) <= job.started_at:
            self.paces[job.queue] -= settlement.refund
        if settlement.failure:
            job.failures += 1
            job.record_attempt()
        if settlement.outcome == "crashed":
            job.crashes += 1
            job.record_attempt()
            job.state, job.at = State.SCHEDULED if settlement.delay else job.due_state(), self.at(settlement.delay)
        elif settlement.outcome != "waiting":
            job.state, job.at, job.holds = State[settlement.outcome.upper()], self.at(), False
        elif settlement.delay:
            job.state, job.at = State.SCHEDULED, self.at(settlement.delay)

    def rescue(self, worker):
        self.epochs.pop(worker, None)
        jobs = self.running_on(worker)
        for job in jobs:
            job.state, job.crashes = State.READY, job.crashes + 1
            job.record_attempt()
            if job.crashes >= ISOLATE_AFTER:
                delay = min(2 ** (job.crashes - ISOLATE_AFTER), MAX_SUSPECT_DELAY)
                job.state, job.at = State.SCHEDULED, self.at(delay)
        return len(jobs)

    def leave(self, worker):
        self.epochs.pop(worker, None)
        for job in self.running_on(worker):
            job.return_to_place()

    def promote(self):
        for job in self.jobs.values():
            if job.state == State.SCHEDULED and job.at[0] <= self.now:
                job.state = job.due_state()

    def retry(self, jobs):
        for job in jobs:
            job.at, job.priority, job.failures, job.crashes = self.at(), 0, 0, 0
            job.state = job.due_state()
        return len(jobs)

    def discard(self, jobs):
        return len([self.jobs.pop(job.id) for job in jobs])

    def hold(self, copy, token):
        old = self.jobs.get(copy.id)
        if old is None:
            self.jobs[copy.id] = replace(copy, token=token)
        elif old.token is not None and old.token < token:
            self.jobs[copy.id] = replace(copy, token=token, runs=old.runs, failed_before=old.failed_before)
        elif old.state == State.FAILED and copy.state != State.FAILED:
            self.jobs[copy.id] = replace(copy, token=token, runs=old.runs, failed_before=old.at)

    def drop_held(self, below):
        for job in [job for job in self.jobs.values() if job.token is not None and job.token < below]:
            if job.failed_before is None:
                del self.jobs[job.id]
            else:
                job.state, job.at, job.token, job.failed_before = State.FAILED, job.failed_before, None, None


class Run:
    """Applies each operation to a table and to the model. Workers also make the calls that they must not make."""

    WEIGHTS = (
        *(("insert", 5), ("insert_all", 4), ("exchange", 14), ("join", 4), ("rescue", 2), ("leave", 1), ("age", 1)),
        *(("retry", 1), ("discard", 1), ("hold", 3), ("end_transfer", 3), ("hold_stored", 1)),
    )

    def __init__(self, table, seed):
        self.table, self.jobs, self.model, self.random = table, table.jobs, Model(), Random(seed)
        self.workers = []
        self.claims = {}
        """What each worker believes that it runs."""
        self.past_claims = []
        self.queue_of = {}

    async def run(self, steps):
        await self.jobs.declare([QueueDeclaration(name, *limits, True) for name, limits in QUEUES.items()])
        for gaps in GAPS:
            self.workers.append(worker := await self.table.worker(tuple(QUEUES), gaps=gaps))
            self.model.gaps[worker.id] = gaps
            self.model.epochs[worker.id], self.claims[worker] = worker.epoch, {}
        names, weights = zip(*self.WEIGHTS, strict=True)
        for step, name in enumerate(self.random.choices(names, weights, k=steps)):
            try:
                await getattr(self, name)(self.random.choice(self.workers), self.random.choice([*QUEUES]))
                if name in ("insert", "insert_all", "retry", "discard"):
                    await self.workers[0].session.survey()
                self.model.pass_keys()
                if step % 5 == 0 or step == steps - 1:
                    await self.compare()
            except AssertionError as error:
                error.add_note(f"at step {step}, {name}")
                raise

    async def compare(self):
        records = {record.name: record for record in await self.jobs.queues()}
        for queue, record in records.items():
            counts = Counter()
            for state in *UNFINISHED, State.FAILED:
                page, expected = await self.jobs.page(queue, state, 10_000), self.model.select(queue, state)
                found = [(job.id, job.priority, job.failures, job.crashes, len(job.attempts)) for job in page]
                same(found, [(job.id, job.priority, job.failures, job.crashes, job.attempts) for job in expected])
                keys = attrgetter("lock_key", "unique_key", "holds")
                same([*map(keys, page)], [*map(keys, expected)])
                counts[State.READY if state in (State.SUSPECT, State.BLOCKED) else state] += len(expected)
            same([record.scheduled, record.waiting, record.running, record.failed], [*counts.values()])
        expected = {job.id: (job.state, job.token) for job in self.model.jobs.values() if job.token is not None}
        same({each.job.id: (each.job.state, each.token) for each in await self.jobs.held()}, expected)

    def chance(self, probability):
        return self.random.random() < probability

    def some_id(self, queue, repeats):
        """Return an id and its queue. New ids are not in the order of their creation."""
        if self.queue_of and self.chance(repeats):
            return self.random.choice([*self.queue_of.items()][-20:])
        id = f"{self.random.getrandbits(48):012x}"
        self.queue_of[id] = queue
        return id, queue

    def new_job(self, queue, unique_keys=("",)):
        choice = self.random.choice
        keys = {"lock_key": choice(["", "", "k", "l"]), "unique_key": choice(unique_keys)}
        id, queue = self.some_id(queue, 0.15)
        return new(id, queue, priority=choice([0, 0, 1, -1]), delay=choice([0, 0, 0, 1500]), **keys)

    async def insert(self, _, queue):
        jobs = [self.new_job(queue) for _ in range(self.random.choice([1, 1, 2, 4]))]
        same(sorted(await self.jobs.insert(jobs)), sorted(self.model.insert(jobs)))

    async def insert_all(self, _, __):
        queues = self.random.choices([*QUEUES], k=self.random.choice([1, 1, 2, 4]))
        jobs = [*{job.id: job for job in (self.new_job(queue, ("", "u", "v")) for queue in queues)}.values()]
        if any(job.id in self.model.jobs for job in jobs):  # A real repeat has the keys of the first call.
            jobs = [job._replace(unique_key="") for job in jobs]
        found, expected = await self.jobs.insert_all(jobs), self.model.insert_all(jobs)
        same(found, found if found in expected else expected[0])

    async def exchange(self, worker, queue):
        claims = [claim for claim in self.claims[worker].items() if self.chance(0.4)]
        if self.past_claims and self.chance(0.3):
            claims = [*dict([self.random.choice(self.past_claims[-10:]), *claims]).items()]
        endings = [("succeeded",), ("failed", 0, Failure()), ("waiting",), ("waiting", 1500, Failure())]
        endings += [("succeeded",), ("crashed", self.random.choice([0, 1500]))]
        settlements = [self.with_refund(worker, Settlement(*claim, *self.random.choice(endings))) for claim in claims]
        wanted = [
            (name, self.random.randint(1, 3)) for name in self.random.sample([*QUEUES], self.random.randint(0, 2))
        ]
        call = worker.epoch - self.chance(0.1), settlements, wanted, queue if self.chance(0.5) else None
        claimed = await worker.session.exchange(*call)
        same(claimed and [astuple(job)[:5] for job in claimed], self.model.exchange(worker.id, *call))
        if claimed is not None:
            self.past_claims += [(job.id, job.runs) for job in claimed]
            if not self.chance(0.1):  # Otherwise the reply is lost.
                kept = {id: runs for id, runs in self.claims[worker].items() if (id, runs) not in claims}
                self.claims[worker] = kept | {job.id: job.runs for job in claimed}

    def with_refund(self, worker, settlement):
        """A job that returns to its queue without a failure gives its start back."""
        gap = self.model.gaps[worker.id].get(self.queue_of[settlement.id], 0)
        is_returned = settlement.outcome == "waiting" and not settlement.failure
        return replace_fields(settlement, refund=gap) if is_returned else settlement

    async def join(self, worker, _):
        is_late = self.chance(0.2)
        worker.epoch += not is_late
        call = (worker.epoch - 1, dict(self.past_claims[-3:])) if is_late else (worker.epoch, self.claims[worker])
        lost = sorted(await worker.session.join(*call))
        same(lost, self.model.join(worker.id, *call, lost))
        if not is_late:
            self.claims[worker] = {id: runs for id, runs in self.claims[worker].items() if id not in lost}

    async def rescue(self, worker, queue):
        rescuer = self.random.choice([other for other in self.workers if other is not worker])
        await self.table.set_health(self.workers)
        expected = self.model.rescue(worker.id) if rescuer.id in self.model.epochs else 0
        same(await self.table.rescue(rescuer, worker), expected)
        await self.age(rescuer, queue)  # A suspect's delay could otherwise end in real time.
        if self.chance(0.5):  # It has crashed and been replaced. Otherwise it was paused.
            self.claims[worker] = {}

    async def leave(self, worker, _):
        await worker.session.leave({})
        self.model.leave(worker.id)

    async def age(self, worker, _):
        await self.table.age(AGE)
        await self.table.shift_paces(-AGE)
        self.model.now += AGE
        for job in self.model.jobs.values():
            if job.failed_before is not None:  # The table does not age the failed job inside a held one.
                job.failed_before = job.failed_before[0] + AGE, job.failed_before[1]
        self.model.promote()
        self.model.pass_keys()
        survey = await worker.session.survey()
        for found, state in (survey.ready, State.READY), (survey.suspect, State.SUSPECT):
            same(set(found), {queue for queue in QUEUES if self.model.select(queue, state)})

    async def retry(self, _, queue):
        failed = self.model.select(queue, State.FAILED)
        if failed and self.chance(0.5):
            job = self.random.choice(failed)
            same(await self.jobs.control.retry(queue, job.id), self.model.retry([job]))
        else:
            same(await self.jobs.retry(queue), self.model.retry(failed[: self.model.room(queue)]))

    async def discard(self, _, queue):
        is_failed = self.chance(0.7)
        jobs = self.model.select(queue, *([State.FAILED] if is_failed else UNFINISHED))
        same(await self.jobs.discard(queue, failed=is_failed), self.model.discard(jobs))

    async def copy(self, queue):
        """Return a copy of a job for the model and for the store. Only its state and time differ from an original."""
        id, queue = self.some_id(queue, 0.5)
        state, offset = self.random.choice([(State.FAILED, -250), (State.READY, -250), (State.SCHEDULED, 1250)])
        old = self.model.jobs.get(id) or Job(id, queue, state, (0, 0), crashes=self.random.choice([0, 1, 2]))
        job = Job(id, queue, state, self.model.at(offset), old.priority, old.failures, old.crashes, old.attempts)
        job.state = job.due_state() if state == State.READY else state
        at = await self.jobs.now() + offset + job.at[1] / 1e5
        fields = {"priority": job.priority, "failures": job.failures, "crashes": job.crashes}
        return job, stored(id, at, state, queue, attempts=(AttemptRecord(),) * job.attempts, **fields)

    async def hold(self, _, queue):
        (job, row), token = await self.copy(queue), self.random.randint(1, 3)
        if job.id in self.model.jobs and self.model.jobs[job.id].lock_key:
            return
        await self.jobs.hold([row], 1, "source", token)
        self.model.hold(job, token)

    async def hold_stored(self, _, queue):
        if any(job.lock_key or job.unique_key for job in self.model.select(queue, *UNFINISHED, State.FAILED)):
            return
        found, are_dead = [], self.chance(0.5)
        await self.table.set_health(self.workers, silent_for=are_dead * 2 * self.table.ttl(self.workers[0]))
        while page := await self.jobs.hold_stored(queue, 3, "source", 2):
            found += page
        await self.table.set_health(self.workers)
        is_refused = not are_dead and self.model.select(queue, State.RUNNING)
        jobs = [] if is_refused else self.model.select(queue, *UNFINISHED, State.FAILED)
        same({job.id: job.state for job in found}, {job.id: job.state for job in jobs})
        for job in jobs:
            job.state, job.owner, job.token = job.due_state() if job.state == State.RUNNING else job.state, None, 2

    async def end_transfer(self, _, __):
        token = self.random.randint(1, 3)
        if self.chance(0.4):
            await self.jobs.drop_held("source", token)
            self.model.drop_held(token)
            return
        await self.jobs.release_held([*self.model.jobs], token)
        for job in self.model.jobs.values():
            if job.token == token:
                job.token = job.failed_before = None


def same(found, expected):
    assert found == expected, f"the store has\n{found}\nbut the model has\n{expected}"
