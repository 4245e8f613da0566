"""The mixture of job options: requests that draw all options together, while workers come and go.

There are few keys and rows, so that requests compete for them. A seed determines the requests, but not their timing.
"""

import time
from itertools import count
from math import ceil
from random import Random

import attrs
import trio

from tests.acceptance._events import ASYNC_JOB, DEF_JOB, LIMITED_JOB, ROWS, Request, Step, Work
from tests.acceptance._scenario import scenarios_of

SCENARIOS = []
scenario = scenarios_of("app", SCENARIOS)

SECONDS = 14
"""The length of the short form."""
JOBS = (ASYNC_JOB, DEF_JOB, LIMITED_JOB)
LOCKS = ("user:1", "user:2", "user:3", "user:4")
UNIQUE_KEYS = ("index:1", "index:2", "index:3")
LONG_TRANSACTION = 7.0
"""Seconds. It is longer than the store's timeout, and far longer than an enqueue may take."""


class Requests:
    """Draws requests. Each public method returns one kind."""

    def __init__(self, random, name, has_database):
        self.random, self._name, self._has_database = random, name, has_database
        self._numbers = count(1)

    def _id(self, kind):
        return f"{kind}-{self._name}{next(self._numbers)}"

    def _job(self, **fixed):
        """Return a job with each option drawn independently, except for those in `fixed`."""
        choice = self.random.choice
        target = fixed.pop("target", None) or choice(JOBS)
        work = "block" if target == DEF_JOB else "await"
        behaviors = [{}] * 10 + [{"action": work, "seconds": each} for each in (0.05, 0.1, 0.3)] * 2
        behaviors += [{"action": "raise", "times": 1}, {"action": "snooze", "times": 1}, {"action": "give up"}]
        dues = [{}] * 8 + [{"after": 0.3}, {"after": 0.5, "uses_delay": True}, {"after": 2.5, "uses_delay": True}]
        fields = {
            **choice(behaviors),
            **choice([*dues, {"at": _whole_second(choice([1, 2]))}]),
            "priority": choice([0, 0, 0, 1, -1]),
            "lock": choice(("",) * 8 + LOCKS),
            "unique": choice(("",) * 3 + UNIQUE_KEYS),
            "row": choice([0] * 12 + [*range(1, ROWS + 1)]) if self._has_database else 0,
        }
        return Work(self._id(target), "job", target, **fields | fixed)

    def _plain_job(self, target, **fields):
        return Work(self._id(target), "job", target, **fields)

    def _request(self, *steps):
        return Request(self._id("request"), steps)

    def _transaction(self, *steps):
        """Without a database, the same enqueues take effect one by one."""
        if not self._has_database:
            return self._request(*(each for each in steps if each.kind in ("enqueue", "sleep")))
        id = self._id("transaction")
        return Request(id, _with_fields(steps, transaction=id), True)

    def _any_enqueue(self):
        return _enqueue(*(self._job() for _ in range(self.random.choice([1, 1, 1, 3]))))

    def enqueue(self):
        return self._request(self._any_enqueue())

    def cancel(self):
        """Cancel a job that is probably scheduled, waiting or running. With a unique key, it can be another's."""
        job = self._job()
        if job.action == "await":
            job = attrs.evolve(job, seconds=1.5)
        return self._request(_enqueue(job), _sleep(self.random.choice([0, 0.05, 0.3])), Step("cancel"))

    def transaction(self):
        """Enqueue and update in any order. Rows are updated in ascending order, so that only Tenure can deadlock."""
        random, target = self.random, self.random.choice(JOBS[:2])
        steps = [_enqueue(self._job(target=target, unique=key)) for key in random.sample(UNIQUE_KEYS, 2)]
        steps += [self._any_enqueue(), *(_sleep(random.choice([0.02, 0.1, 0.3])) for _ in range(2))]
        random.shuffle(steps)
        place = 0
        for row in sorted(random.sample(range(1, ROWS + 1), random.choice([0, 1, 1, 2]))):
            steps.insert(place := random.randint(place, len(steps)), Step("update", row=row))
            place += 1
        if random.random() < 0.4:
            first, last = sorted(random.sample(range(len(steps) + 1), 2))
            undone = [work for each in steps[first:last] for work in each.works if work.unique]
            again = [_enqueue(self._job(target=each.target, unique=each.unique)) for each in undone[:1]]
            ending = random.choice([[], [Step("rollback to savepoint"), *again]])
            steps[first:last] = [Step("savepoint"), *steps[first:last], *ending]
        return self._transaction(*steps, *[Step("rollback")] * (random.random() < 0.2))

    def hot_key(self):
        """Repeat the same keys. These transactions overlap without a gap, so one always holds the waiting jobs."""
        jobs = (self._plain_job(each, unique="hot", after=1.0, uses_delay=True) for each in JOBS[:2])
        return self._transaction(*map(_enqueue, jobs), _sleep(0.9))

    def same_time(self):
        """Enqueue jobs with one lock key and one `at`, one by one and then as a batch."""
        fields = {"lock": self.random.choice(LOCKS), "at": _whole_second(1)}
        jobs = [self._plain_job(self.random.choice(JOBS), priority=n % 3, **fields) for n in range(8)]
        return self.random.choice([self._request, self._transaction])(*map(_enqueue, jobs[:5]), _enqueue(*jobs[5:]))

    def pause(self):
        """Pause a job, and enqueue one key twice while its call must wait."""
        target = self.random.choice(JOBS)
        first, second = (_enqueue(self._plain_job(target, unique="paused")) for _ in range(2))
        steps = first, _sleep(0.3), second, _sleep(self.random.uniform(1, 2))
        return self._request(Step("pause", target=target), *steps, Step("resume", target=target))

    def backlog(self):
        """Enqueue more limited jobs than may run."""
        jobs = (self._plain_job(LIMITED_JOB, action="await", seconds=0.7, priority=1) for _ in range(6))
        return self._request(_enqueue(*jobs))

    def long_transaction(self, key):
        """Add a key of one job, repeat that of `waiting_job`, and stay open."""
        ending = [Step("rollback")] * (self.random.random() < 0.3)
        jobs = self._job(target=DEF_JOB, unique=key), self._job(target=ASYNC_JOB, unique=key), self._job(unique="")
        return self._transaction(*map(_enqueue, jobs), _sleep(LONG_TRANSACTION), *ending)

    def waiting_job(self, key):
        """Enqueue a job that becomes due while a long transaction holds it, and perhaps cancel it then."""
        job = self._job(target=ASYNC_JOB, unique=key, after=1.5, uses_delay=True, at=0.0)
        cancel = _sleep(self.random.choice([1, 3])), Step("cancel")
        return self._request(_enqueue(job), *cancel * (self.random.random() < 0.5))

    def duplicate(self, key):
        """Repeat the key that a long transaction has added."""
        step = _enqueue(self._job(target=DEF_JOB, unique=key))
        return self.random.choice([self._request, self._request, self._transaction])(step)

    def _django_block(self, *steps):
        hook = self.random.choice([Step("commit hook", seconds=0.6), Step("failing hook")])
        ending = [Step("rollback")] * (self.random.random() < 0.3)
        id = self._id("block")
        return Request(id, _with_fields((hook, *steps, *ending), block=id), is_django_block=True)

    def held_jobs(self, lock):
        """Return a block that holds jobs with a lock key, and requests that enqueue later ones while it is open."""

        def enqueue(count=1):
            return _enqueue(*(self._plain_job(self.random.choice(JOBS[:2]), lock=lock) for _ in range(count)))

        held = self._django_block(enqueue(self.random.choice([1, 3])), _sleep(0.3), enqueue())
        return held, self._request(_sleep(0.2), enqueue()), self._django_block(_sleep(0.4), enqueue())

    def held_duplicates(self, key):
        """Return a request for a unique job, and a block that repeats its key while it waits."""
        jobs = [self._plain_job(DEF_JOB, unique=key, after=3.0, uses_delay=True) for _ in range(6)]
        return self._request(_enqueue(jobs[0])), self._django_block(*map(_enqueue, jobs[1:]))

    def opposite_orders(self):
        """Return two transactions that add the same two keys, and have no row in common."""
        keys = [self._id("key") for _ in range(2)]
        steps = ([_enqueue(self._job(target=ASYNC_JOB, unique=key)) for key in order] for order in (keys, keys[::-1]))
        return [self._transaction(first, _sleep(0.4), second) for first, second in steps]


def _enqueue(first, *others):
    if not others:
        return Step("enqueue", (first,))
    members = [first, *(attrs.evolve(each, id=f"{first.id}+{n}") for n, each in enumerate(others, 1))]
    return Step("enqueue", tuple(attrs.evolve(each, batch=len(members)) for each in members))


def _with_fields(steps, **fields):
    """Return the steps with `fields` set in each of their jobs."""
    return tuple(attrs.evolve(each, works=tuple(attrs.evolve(job, **fields) for job in each.works)) for each in steps)


def _sleep(seconds):
    return Step("sleep", seconds=seconds)


def _whole_second(ahead):
    """Return a whole second of UTC that is at least `ahead` seconds away, on the clock of the history."""
    return ceil(time.time() + ahead) - time.time() + time.monotonic()


class _Mixture:
    """Each activity repeats until the deadline, and has its own random numbers so that it does not shift the others."""

    def __init__(self, driver, producers, seconds):
        self._driver, self._producers = driver, producers
        self._deadline = trio.current_time() + seconds

    async def run(self):
        activities = self._traffic, self._hot_key, self._long_transactions, self._pauses, self._workers, self._holds
        async with trio.open_nursery() as nursery:
            for name, activity in zip("abcdef", activities, strict=True):
                random = Random(self._driver.random.random())
                nursery.start_soon(activity, Requests(random, name, self._driver.config.has_database))
        await self._driver.completed()

    def _has_time(self, seconds=0):
        return trio.current_time() + seconds < self._deadline

    def _send(self, draw, *requests):
        for each in requests:
            self._driver.request(each, draw.random.choice(self._producers))
        return requests

    async def _traffic(self, draw):
        kinds = [draw.enqueue] * 6 + [draw.transaction] * 6 + [draw.cancel] * 3 + [draw.same_time]
        self._send(draw, draw.same_time(), *draw.opposite_orders())
        while self._has_time(2):
            self._send(draw, draw.random.choice(kinds)())
            await trio.sleep(draw.random.uniform(0, 0.4))

    async def _hot_key(self, draw):
        while self._has_time(1):
            self._send(draw, draw.hot_key())
            await trio.sleep(0.3)

    async def _long_transactions(self, draw):
        for key in (f"import:{number}" for number in count()):
            await trio.sleep(draw.random.uniform(0, 3))
            if not self._has_time(LONG_TRANSACTION):
                return
            self._send(draw, draw.waiting_job(key))
            await trio.sleep(0.3)
            requests = self._send(draw, draw.long_transaction(key))
            await trio.sleep(0.5)
            self._send(draw, *(draw.duplicate(key) for _ in range(8)))
            await self._driver.completed(*requests)

    async def _holds(self, draw):
        for number in count():
            if not self._has_time(5):
                return
            await self._driver.completed(*self._send(draw, *draw.held_jobs(f"access:{number % 2}")))
            for request in draw.held_duplicates(f"digest:{number}"):
                await self._driver.completed(*self._send(draw, request))
            await trio.sleep(draw.random.uniform(0, 1))

    async def _pauses(self, draw):
        while self._has_time(6):
            await trio.sleep(draw.random.uniform(0, 4))
            await self._driver.completed(*self._send(draw, draw.pause()))
            await trio.sleep(2)

    async def _workers(self, draw):
        """Let a worker with another limit come and go, and then test the limit of those that remain."""
        driver, random = self._driver, draw.random
        while self._has_time(8):
            await trio.sleep(random.uniform(0, 1))
            canary = await driver.start("worker", global_concurrency=random.choice([None, None, 1, 6]))
            self._send(draw, draw.backlog())
            await trio.sleep(random.uniform(0.5, 2))
            # On PostgreSQL, the rescue of a dead worker's jobs takes longer than the short form.
            may_kill = not driver.config.has_database or self._has_time(60)
            await (driver.kill if may_kill and random.random() < 0.5 else driver.stop)(canary)
            for seconds in 2, 4:  # A lower limit lasts until the next heartbeat.
                await trio.sleep(seconds)
                self._send(draw, draw.backlog())


async def mix_options(driver, seconds):
    """Run the mixture on two workers that also serve the requests."""
    driver.configure(is_app=True, has_database=driver.platform.deployment == "postgresql")
    producers = [await driver.start("web", "worker") for _ in range(2)]
    await _Mixture(driver, producers, seconds).run()


@scenario("sqlite", "postgresql", processes=3)
async def option_mixture(driver):
    await mix_options(driver, SECONDS)
