"""The short scenarios for the application as an `App`. The longest come first, because they start in this order."""

from functools import partial

import trio

from tests.acceptance._driver import ACCOUNTS
from tests.acceptance._events import ASYNC_JOB, CONCURRENCY, DEF_JOB, LIMITED_JOB, SMALL_CAPACITY, SMALL_JOB, Claimed
from tests.acceptance._scenario import scenarios_of

SCENARIOS = []
scenario = scenarios_of("app", SCENARIOS)

WEB = ("host", "web")
WORKER = (*WEB, "worker")
KEYS = ("user:1", "user:2", "user:3")
OUTAGE = 25
"""Seconds. It is longer than the time after which a silent worker counts as dead."""


def _ordinary_work(driver):
    """Return one of each kind of short work. Some fail once, and some transfers enqueue a job in their turn."""
    transfer = partial(driver.message, "transfer", driver.random.choice(ACCOUNTS))
    return [
        driver.job(ASYNC_JOB),
        driver.job(ASYNC_JOB, "await", 0.2, size=8000, to=DEF_JOB),
        driver.job(ASYNC_JOB, "raise", times=1),
        driver.job(DEF_JOB, "block", 0.2),
        driver.job(DEF_JOB, "raise", times=1),
        transfer(enqueues=ASYNC_JOB, request_id=True),
        transfer(enqueues=DEF_JOB),
        transfer("raise", enqueues=ASYNC_JOB),
        driver.message("remind", "timer", after=1.0),
    ]


def ordinary_app_work(driver):
    """Return a short piece of work."""
    return driver.random.choice(_ordinary_work(driver))


def _work_with_options(driver):
    """Return one of each kind of short job with options. There are few keys, so that the jobs compete for them."""
    lock, unique = driver.random.choice(KEYS), driver.random.choice(KEYS)
    return [
        driver.job(ASYNC_JOB, "await", 0.3, lock=lock, priority=1),
        driver.job(DEF_JOB, "block", 0.3, lock=lock),
        driver.job(LIMITED_JOB, "await", 0.3, lock=lock),
        driver.job(ASYNC_JOB, "raise", times=1, lock=lock),
        driver.job(DEF_JOB, "snooze", times=2, lock=lock),
        driver.job(ASYNC_JOB, lock=lock, after=1.0),
        driver.job(ASYNC_JOB, "await", 0.3, lock=lock, unique=unique),
        driver.job(ASYNC_JOB, "await", 0.3, unique=unique),
        driver.job(ASYNC_JOB, unique=unique, after=3.0),
        driver.job(LIMITED_JOB, "await", 2),
        driver.job(LIMITED_JOB, "await", 2, unique=unique),
        driver.job(DEF_JOB, batch=4, lock=lock),
        driver.job(ASYNC_JOB, batch=4),
    ]


def work_with_options(driver):
    """Return a short job with options."""
    return driver.random.choice(_work_with_options(driver))


def _traffic(driver):
    return driver.traffic(partial(ordinary_app_work, driver))


async def _next_tick(driver):
    """Wait for the cron schedule to run, and return the name of the process that ran it."""
    known = len(driver.history.ticks())
    await driver.require(lambda: len(driver.history.ticks()) > known, "a cron tick")
    return driver.history.ticks()[-1].process.name


async def _outlive(driver, kind, store):
    """Some jobs end during an outage, and others run until a rescue would have been due. Two have failed before."""
    driver.configure(is_app=True)
    for _ in range(2):
        await driver.start(*WORKER)
    await driver.call(*(driver.job(each, "give up") for each in (ASYNC_JOB, DEF_JOB)))
    await driver.settle()
    async with driver.traffic(partial(ordinary_app_work, driver), rate=1):
        for seconds in 2 * OUTAGE + 10, 10:
            for name in driver.running("worker"):
                jobs = driver.job(ASYNC_JOB, "await", seconds), driver.job(DEF_JOB, "block", seconds)
                await driver.started(*await driver.call(*jobs, via=name))
        await driver.inject(kind, OUTAGE, store=store)


@scenario("postgresql", processes=2)
async def app_database_restart(driver):
    await _outlive(driver, "restart", "postgresql")


@scenario("postgresql", processes=2, has_pooler=True)
async def app_database_restart_behind_pgbouncer(driver):
    await _outlive(driver, "restart", "postgresql")


@scenario("postgresql", processes=2)
async def app_read_only_database(driver):
    await _outlive(driver, "read only", "postgresql")


@scenario("sqlite", processes=2)
async def app_locked_file(driver):
    await _outlive(driver, "failed commits", "sqlite")


async def _compete(driver):
    """Call each kind of job with options from all processes at once."""
    calls = {name: _work_with_options(driver) for name in driver.running("worker")}
    async with trio.open_nursery() as nursery:
        for name, works in calls.items():
            nursery.start_soon(partial(driver.call, *works, via=name))


async def _hold_keys_and_places(driver, seconds):
    """Start jobs that hold a lock key and places under the limit, and let others wait. Return the key's process."""
    holder, *_ = await driver.call(driver.job(ASYNC_JOB, "await", seconds, lock="held"))
    await driver.call(*(driver.job(LIMITED_JOB, "await", seconds) for _ in range(4)))
    await driver.started(holder)
    await driver.call(driver.job(DEF_JOB, lock="held", batch=3), driver.job(DEF_JOB, unique="held", after=seconds + 8))
    return driver.history.executions_of[holder.id][0].process.name


async def _survive(driver, fault):
    """Run jobs with options before, during and after `fault`, which takes the name of a process that holds a key."""
    driver.configure(is_app=True)
    for _ in range(2):
        await driver.start(*WORKER)
    await driver.call(driver.job(ASYNC_JOB, "snooze", times=12))  # more often than it has retries
    await _compete(driver)
    await driver.settle()
    async with driver.traffic(partial(work_with_options, driver), rate=1):
        await fault(await _hold_keys_and_places(driver, 6))
        await driver.call(driver.job(DEF_JOB, unique="held"))
        await _compete(driver)


@scenario("sqlite", "postgresql", processes=3)
async def app_options_with_a_kill(driver):
    """The victim holds a lock key, and is in the middle of `enqueue_many`."""

    async def kill(victim):
        await driver.start(*WORKER)
        batches = driver.submit(*(driver.job(ASYNC_JOB, batch=10) for _ in range(8)), via=victim)
        while batches[-1].id not in driver.history.calls_of:  # noqa: ASYNC110 (other processes write the history)
            await trio.sleep(0.002)
        await trio.sleep(driver.random.uniform(0, 0.01))
        await driver.kill(victim)

    await _survive(driver, kill)


@scenario("postgresql", processes=2)
async def app_options_with_a_database_crash(driver):
    await _survive(driver, lambda _: driver.inject("crash", 3, store="postgresql"))


@scenario("sqlite", "postgresql", processes=3)
async def app_rate_limit(driver):
    """A backlog with retries and snoozes waits for a rate limit, while the worker that has the starts fails."""

    async def busiest_worker():
        """Wait for a second's worth of starts, and return the process that had the last."""
        known = driver.starts(*jobs)
        await driver.require(lambda: driver.starts(*jobs) >= min(known + 14, len(jobs)), "further starts")
        return [each for each in driver.history.executions if each.work.target == LIMITED_JOB][-1].process.name

    driver.configure(is_app=True, global_concurrency=None, starts_per_second=14)
    for _ in range(3):
        await driver.start(*WORKER)
    stores = driver.platform.stores
    await stores.record_claims()
    behaviors = [{}] * 8 + [{"action": "raise", "times": 1}, {"action": "snooze", "times": 1}]
    jobs = await driver.call(*(driver.job(LIMITED_JOB, **each) for each in behaviors * 14))
    await driver.inject("pause", 2, await busiest_worker())
    await driver.kill(await busiest_worker())
    if "postgresql" in stores.servers:
        for fault in "crash", "failover":
            await busiest_worker()
            await driver.inject(fault, 1, store="postgresql")
    await driver.settle()
    driver.record(Claimed, await stores.recorded_claims())


@scenario("sqlite", "postgresql", processes=2)
async def killed_app(driver):
    """The victim runs the cron schedule and a job."""
    driver.configure(is_app=True)
    victim = await driver.start(*WORKER)
    await _next_tick(driver)
    await driver.call(*_ordinary_work(driver))
    await driver.started(*await driver.call(driver.job(ASYNC_JOB, "hang")))
    await driver.start(*WORKER, is_fixed=True)
    async with _traffic(driver):
        await driver.kill(victim)
    await _next_tick(driver)


@scenario("sqlite", "postgresql", processes=3)
async def app_deploy(driver):
    """Two rolling deploys under traffic, the first during long jobs. A failed job must outlast them."""
    driver.configure(is_app=True)
    await driver.start(*WORKER)
    await _next_tick(driver)
    await driver.call(driver.job(ASYNC_JOB, "give up"))
    await driver.settle()
    await driver.started(*await driver.call(driver.job(ASYNC_JOB, "await", 5), driver.job(DEF_JOB, "block", 5)))
    async with _traffic(driver):
        for _ in range(2):
            await driver.deploy(release=2)
            await _next_tick(driver)


@scenario("sqlite", "postgresql", processes=2)
async def urgent_jobs(driver):
    """They are enqueued behind a backlog, by a process whose own slots are all taken."""
    driver.configure(is_app=True)
    slots, stuck = CONCURRENCY[ASYNC_JOB], await driver.start(*WORKER)
    await driver.started(*await driver.call(*(driver.job(ASYNC_JOB, "await", 20) for _ in range(slots))))
    await driver.start(*WORKER)
    await driver.call(*(driver.job(ASYNC_JOB, "await", 4) for _ in range(5 * slots)))
    await driver.call(*(driver.job(ASYNC_JOB, "await", 4, priority=each) for each in [1, 2, -1] * 3), via=stuck)


@scenario("sqlite", "postgresql", processes=2)
async def blocked_job_types(driver):
    """One type has a backlog of slow jobs. Another is unserved and full, so callers wait, and turns exceed it."""
    driver.configure(is_app=True)
    await driver.start(*WORKER, unserved=(SMALL_JOB,))
    await driver.call(*(driver.job(DEF_JOB, "block", 6) for _ in range(3 * CONCURRENCY[DEF_JOB])))
    await driver.call(*(driver.job(SMALL_JOB) for _ in range(SMALL_CAPACITY)))
    await driver.call(*(driver.message("transfer", each, enqueues=SMALL_JOB) for each in ACCOUNTS[:2]))
    driver.submit(driver.job(SMALL_JOB))
    await driver.call(*(driver.message("transfer", each, enqueues=ASYNC_JOB) for each in ACCOUNTS))
    async with _traffic(driver):
        await trio.sleep(8)
    await driver.start(*WORKER)


@scenario("sqlite", "postgresql", processes=2)
async def app_jobs(driver):
    """The jobs wait in the store until there is a worker."""
    driver.configure(is_app=True)
    await driver.start(*WEB)
    await driver.call(*_ordinary_work(driver), *(driver.job(each, "give up") for each in (ASYNC_JOB, DEF_JOB)))
    await driver.start(*WORKER)
    await driver.call(*_ordinary_work(driver))
    await _next_tick(driver)
