"""The long form: each operation and fault alone under traffic, and then seeded mixtures."""

from __future__ import annotations

from functools import partial

import trio

from tests.acceptance._driver import ACCOUNTS
from tests.acceptance._events import TUBE
from tests.acceptance._scenario import SERVERS, Scenario

ROLES = {"workers": "worker", "entities": "host"}
DEPLOYMENTS = {"workers": ("sqlite", "etcd"), "entities": ("sqlite", "containers", "postgresql", "cluster")}
LENGTHS = {"workers": (3, 30, 100), "entities": (3, 10, 25)}
"""Seconds on both sides of each TTL: 5 s and 90 s for workers, and 5 s and 15 s for entities."""
RECOVERY = 25
"""Seconds of traffic after each step, in which nothing is excused any more."""


def _victim(driver, role):
    return driver.random.choice(driver.running(role))


async def _deploy_and_rollback(driver, role):
    settings = {"channel_settings": {"max_deliveries": 5}} if role == "worker" else {}
    await driver.deploy(release=2, entity_settings={"max_state_bytes": 500_000, "idle_timeout": 1}, **settings)
    await trio.sleep(5)
    await driver.deploy(release=1, entity_settings={}, channel_settings={})


async def _scale_out_and_in(driver, role):
    added = [await driver.start(role) for _ in range(2)]
    await trio.sleep(RECOVERY)
    for name in added:
        await driver.stop(name)


async def _script(driver, role):
    await driver.script(driver.job("images") if role == "worker" else driver.message("read", ACCOUNTS[0]))


async def _full_stop(driver, role, seconds):
    await driver.stop_all(role)
    await trio.sleep(seconds)
    for _ in range(2):
        await driver.start(role)


async def _kill(driver, role, seconds):
    await driver.kill(_victim(driver, role))
    await trio.sleep(seconds)
    await driver.start(role)


async def _process_fault(driver, role, kind, seconds, store=""):
    await driver.inject(kind, seconds, _victim(driver, role), store)


async def _store_fault(driver, _role, kind, seconds, store):
    await driver.inject(kind, seconds, store=store)


async def _crash_during_a_pause(driver, role, store):
    async with driver.fault("pause", _victim(driver, role)):
        await driver.inject("crash", 10, store=store)


def steps_for(part, deployment):
    """Return the operations and faults that apply, by name. Each is an async function of a driver and a role."""
    steps = {"deploy": _deploy_and_rollback, "scale-out": _scale_out_and_in, "script": _script}
    stores = [each for each in SERVERS[deployment] if part == "workers" or each != "redis"]
    for seconds in LENGTHS[part]:
        steps[f"full-stop-{seconds}s"] = partial(_full_stop, seconds=seconds)
        steps[f"kill-{seconds}s"] = partial(_kill, seconds=seconds)
        steps[f"pause-{seconds}s"] = partial(_process_fault, kind="pause", seconds=seconds)
        for store in stores:
            fields = {"seconds": seconds, "store": store}
            steps[f"{store}-partition-{seconds}s"] = partial(_process_fault, kind="partition", **fields)
            steps[f"{store}-crash-{seconds}s"] = partial(_store_fault, kind="crash", **fields)
    for store in stores:
        steps[f"{store}-crash-during-pause"] = partial(_crash_during_a_pause, store=store)
        for kind in "reset", "lost reply", "slow replies":
            steps[f"{store}-{kind.replace(' ', '-')}"] = partial(_process_fault, kind=kind, seconds=3, store=store)
    if "postgresql" in stores:
        steps["postgresql-restart"] = partial(_store_fault, kind="restart", seconds=3, store="postgresql")
    if "postgresql" in stores or not stores:
        store = "postgresql" if stores else "sqlite"
        steps["failed-commits"] = partial(_store_fault, kind="failed commits", seconds=7, store=store)
    return steps


def _demanding_work(driver, part):
    """Return work that takes long. It is rare, so that slots stay free."""
    action, seconds = driver.random.choice([("await", 20), ("block", 1)] + [("block", 7)] * (part == "workers"))
    if part == "workers":
        return driver.job(driver.random.choice(("images", TUBE)), action, seconds)
    return driver.message("remind", f"slow-{driver.random.randrange(1000)}", action, seconds)


async def run_steps(driver, part, steps, *, seconds=0):
    """Run each of `steps` under traffic. With `seconds`, run random ones for that long, with demanding work too."""
    if part == "workers":
        await driver.start("tubes")
        await driver.start("web")
    for _ in range(2):
        await driver.start(ROLES[part])
    kinds = [driver.ordinary_job if part == "workers" else driver.ordinary_message]
    deadline = trio.current_time() + seconds
    async with driver.traffic(*kinds * 60, *[partial(_demanding_work, driver, part)] * bool(seconds), rate=3):
        for step in iter(partial(driver.random.choice, steps), None) if seconds else steps:
            await step(driver, ROLES[part])
            await trio.sleep(RECOVERY)
            if seconds and trio.current_time() > deadline:
                break


def long_scenarios(seconds):
    """Return all scenarios. Each mixture lasts `seconds`."""
    alone, mixtures = [], []
    for part, deployments in DEPLOYMENTS.items():
        for deployment in deployments:
            steps = steps_for(part, deployment)
            for name, step in steps.items():
                run = partial(run_steps, part=part, steps=[step])
                alone.append(Scenario(f"{part}-{deployment}-{name}", run, deployment, 2))
            run = partial(run_steps, part=part, steps=list(steps.values()), seconds=seconds)
            mixtures.append(Scenario(f"{part}-{deployment}-mixture", run, deployment, 2))
    for kind in "planned failover", "primary crash":
        run = partial(run_steps, part="workers", steps=[partial(_store_fault, kind=kind, seconds=1, store="redis")])
        alone.append(Scenario(f"workers-sentinel-{kind.replace(' ', '-')}", run, "sentinel", 2))
    return alone + mixtures
