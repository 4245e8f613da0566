"""The short scenarios for workers. The longest come first, because they start in this order."""

from functools import partial

import trio

from tests.acceptance._events import CHANNELS, TUBE
from tests.acceptance._scenario import scenarios_of

IDLE_CHANNELS = 200

SCENARIOS = []
scenario = scenarios_of("workers", SCENARIOS)


@scenario("sqlite", processes=3)
async def long_job_after_a_crash(driver):
    await driver.start("tubes", "web")
    worker = await driver.start("worker")
    jobs = await driver.call(*(driver.job("images", "await", 20) for _ in range(2)))
    await driver.started(*jobs)
    await driver.kill(worker)
    await driver.start("worker")
    await driver.require(lambda: driver.starts(*jobs) > 2, "a redelivery")
    await driver.call(*(driver.job("images") for _ in range(5)))


@scenario("sqlite", processes=3)
async def jobs_that_block_briefly(driver):
    """Together they take longer than the channel's lease."""
    await driver.start("tubes", "web")
    jobs = await driver.call(*(driver.job("images", "block", 1.9, times=1) for _ in range(62)))
    await driver.start("worker")
    await driver.require(lambda: driver.starts(*jobs) >= 38, "the jobs")
    # Without another worker to take over, a late acknowledgment can still arrive before the lease is removed.
    await driver.start("worker", is_fixed=True)


@scenario("sqlite", "cluster", "postgresql", processes=3)
async def new_jobs_after_a_crash(driver):
    await driver.start("tubes", "web")
    victim, _ = await driver.start("worker"), await driver.start("worker")
    while len({each.process for each in driver.history.executions}) < 2:
        await driver.started(*await driver.call(driver.job("images")))
    await driver.settle()
    await driver.kill(victim)
    await trio.sleep(20)
    for _ in range(10):
        await driver.call(driver.job("images"))


@scenario("sqlite", processes=3)
async def killed_worker(driver):
    await driver.start("tubes", "web")
    worker = await driver.start("worker")
    await driver.started(*await driver.call(driver.job("reports", "await", 5), driver.job(TUBE, "await", 5)))
    await driver.kill(worker)
    await driver.start("worker")


@scenario("sqlite", processes=5)
async def job_that_kills_its_process(driver):
    driver.configure(channel_settings={"ttl": 6, "max_deliveries": 3})  # By default, this would take 15 minutes.
    await driver.start("tubes", "web")
    await driver.call(driver.job("images", "kill", 8), driver.job("reports", "await", 20))
    await driver.start("worker")


@scenario("sqlite", processes=1)
async def short_lived_producers(driver):
    """Each new job has its own producer, and about ten are waiting at any time."""
    await driver.start("tubes", "web", "worker")
    await driver.started(*await driver.call(driver.job("reports", "await", 5)))
    jobs = []
    for _ in range(3):
        jobs.extend(await driver.call(driver.job("reports")))
    for _ in range(110):
        await driver.require(lambda: len(jobs) - driver.starts(*jobs) < 14, "a job to start")
        jobs.extend(driver.submit(driver.job("reports", "await", 0.4, new_producer=True)))


@scenario("sqlite", processes=2)
async def full_channel(driver):
    await driver.start("tubes", "web", channel_settings={"capacity": 4})
    driver.submit(*(driver.job("images") for _ in range(5)))
    await trio.sleep(60)
    await driver.start("worker")


@scenario("sqlite", processes=1)
async def idle_channels(driver):
    await driver.start("tubes", "web", "worker", idle_channels=IDLE_CHANNELS)
    while (await driver.audit("web")).served_channels < IDLE_CHANNELS + len(CHANNELS):  # noqa: ASYNC110
        await trio.sleep(10)
    await driver.measure_idle_cpu(15)


@scenario("sqlite", processes=3)
async def jobs_that_hang_at_shutdown(driver):
    await driver.start("tubes", "web")
    await driver.start("worker")
    await driver.started(*await driver.call(driver.job("images", "hang"), driver.job(TUBE, "hang")))
    await driver.replace("worker", is_fixed=True)


@scenario("cluster", processes=3)
async def worker_store_faults(driver):
    await driver.start("tubes", "web")
    first, second = await driver.start("worker"), await driver.start("worker")
    async with driver.traffic(driver.ordinary_job, rate=2):
        await driver.inject("crash", 5, store="etcd")
        await trio.sleep(12)
        await driver.inject("crash", 2, store="redis")
        await driver.inject("reset", 1, first, "etcd")
        await driver.inject("lost reply", 1, second, "etcd")
        await trio.sleep(12)


@scenario("postgresql", processes=3)
async def worker_database_faults(driver):
    await driver.start("tubes", "web")
    first, second = await driver.start("worker"), await driver.start("worker")
    async with driver.traffic(driver.ordinary_job, rate=2):
        await driver.inject("crash", 3, store="postgresql")
        await trio.sleep(12)
        await driver.inject("reset", 1, first, "postgresql")
        await driver.inject("lost reply", 1, second, "postgresql")
        await driver.inject("failover", 1, store="postgresql")
        await trio.sleep(12)


@scenario("sqlite", processes=8)
async def worker_deploy(driver):
    await driver.start("tubes")
    await driver.start("web")
    await driver.start("worker")
    await driver.start("worker")
    async with driver.traffic(driver.ordinary_job):
        await driver.script(driver.job("images"), driver.job(TUBE))
        await driver.deploy(release=2)


@scenario("postgresql", processes=3)
async def worker_scale_out(driver):
    await driver.start("tubes", "web", "worker")
    await driver.call(*(driver.job(queue, "await", 1) for queue in ["images"] * 60 + [TUBE] * 30))
    await driver.start("worker")
    await driver.start("worker")


@scenario("sqlite", processes=3)
async def deploy_changes_max_deliveries(driver):
    await driver.start("tubes", "web")
    old = await driver.start("worker")
    new = await driver.start("worker", restart=False, channel_settings={"max_deliveries": 2})
    if not await driver.wait(lambda: driver.has_exited(new), 40):
        await driver.stop(old)
        await driver.call(driver.job("images", "raise"))
    await driver.call(driver.job("images"))


@scenario("sqlite", processes=3)
async def plain_def_handlers(driver):
    await driver.start("tubes", "web")
    await driver.start("worker", plain_def=True)
    jobs = await driver.call(driver.job("images"), driver.job(TUBE, "block", 1))
    await driver.settle(unless=lambda: all(driver.starts(each) > 1 for each in jobs))
    await driver.replace("worker")


@scenario("sqlite", processes=4)
async def channel_job_that_exits(driver):
    await _job_that_exits(driver, "reports")


@scenario("sqlite", processes=3)
async def tube_job_that_exits(driver):
    await _job_that_exits(driver, TUBE)


async def _job_that_exits(driver, queue):
    driver.configure(channel_settings={"max_deliveries": 1})
    await driver.start("tubes", "web")
    await driver.call(driver.job(queue, "exit"))
    for _ in range(2):
        worker = await driver.start("worker", restart=False)
        await driver.settle(unless=partial(driver.has_exited, worker))
        if not driver.has_exited(worker):
            return
    await driver.start("worker", is_fixed=True)


@scenario("sqlite", processes=1)
async def jobs_that_always_fail(driver):
    await driver.start("tubes", "web", "worker", channel_settings={"max_deliveries": 3})
    await driver.call(*(driver.job(queue, action) for queue in ("images", TUBE) for action in ("raise", "return")))


@scenario("sqlite", processes=1)
async def job_that_blocks_for_long(driver):
    await driver.start("tubes", "web", "worker")
    await driver.call(driver.job("images", "block", 7))
