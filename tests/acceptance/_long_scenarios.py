"""The long form: each operation and fault alone under traffic, and then seeded mixtures."""

from functools import partial

import trio

from tests.acceptance._app_scenarios import KEYS, WORKER, ordinary_app_work, work_with_options
from tests.acceptance._driver import ACCOUNTS
from tests.acceptance._events import ASYNC_JOB, DEF_JOB, LIMITED_JOB, TUBE
from tests.acceptance._option_mixture import mix_options
from tests.acceptance._scenario import Scenario, servers_for

ROLES = {"workers": ("worker",), "entities": ("host",), "both": ("worker", "host"), "app": WORKER}
DEPLOYMENTS = {
    "workers": ("sqlite", "postgresql", "cluster"),
    "entities": ("sqlite", "containers", "unclustered", "postgresql", "cluster"),
    "both": ("sqlite", "postgresql", "cluster"),
    "app": ("sqlite", "postgresql"),
}
LENGTHS = {"workers": (3, 30, 100), "entities": (3, 10, 25), "both": (3, 10, 25, 100), "app": (3, 30)}
"""Seconds on both sides of each TTL: 5 s and 90 s for workers, 5 s and 15 s for entities, and 20 s for an `App`."""
UNMIXED_FAULTS = (
    ("sentinel", "redis", "planned failover", 1),
    ("sentinel", "redis", "primary crash", 1),
    ("postgresql", "postgresql", "lost commits", 5),
    ("postgresql", "postgresql", "restore", 5),
)
"""The deployment, store, kind and seconds of the faults of workers that no mixture has."""
MAX_OPTION_MIXTURE = 120
"""Seconds. It makes ten times the calls of other mixtures, and the checkers compare pairs of calls."""
RECOVERY = 25
"""Seconds of traffic after each step, in which nothing is excused any more."""


def _victim(driver, roles):
    return driver.random.choice(driver.running(roles[0]))


async def _deploy_and_rollback(driver, roles):
    settings = {"channel_settings": {"max_deliveries": 5}} if "worker" in roles else {}
    await driver.deploy(release=2, entity_settings={"max_active": 5_000, "idle_timeout": 1}, **settings)
    await trio.sleep(5)
    await driver.deploy(release=1, entity_settings={}, channel_settings={})


async def _scale_out_and_in(driver, roles):
    added = [await driver.start(*roles) for _ in range(2)]
    await trio.sleep(RECOVERY)
    for name in added:
        await driver.stop(name)


async def _script(driver, roles):
    queue = ASYNC_JOB if driver.config.is_app else "images"
    await driver.script(driver.job(queue) if "worker" in roles else driver.message("read", ACCOUNTS[0]))


async def _full_stop(driver, roles, seconds):
    await driver.stop_all(roles[0])
    await trio.sleep(seconds)
    for _ in range(2):
        await driver.start(*roles)


async def _kill(driver, roles, seconds):
    await driver.kill(_victim(driver, roles))
    await trio.sleep(seconds)
    await driver.start(*roles)


async def _process_fault(driver, roles, kind, seconds, store=""):
    await driver.inject(kind, seconds, _victim(driver, roles), store)


async def _store_fault(driver, _roles, kind, seconds, store):
    await driver.inject(kind, seconds, store=store)


async def _crash_during_a_pause(driver, roles, store):
    async with driver.fault("pause", _victim(driver, roles)):
        await driver.inject("crash", 10, store=store)


def steps_for(part, deployment, is_simulated):
    """Return the operations and faults that apply, by name. Each is an async function of a driver and roles."""
    steps = {"deploy": _deploy_and_rollback, "scale-out": _scale_out_and_in, "script": _script}
    stores = servers_for(part, deployment)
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
    if is_simulated:
        return steps
    for store in stores:
        for kind in "reset", "lost reply", "slow replies":
            steps[f"{store}-{kind.replace(' ', '-')}"] = partial(_process_fault, kind=kind, seconds=3, store=store)
    if "postgresql" in stores:
        for kind in "restart", "failover":
            steps[f"postgresql-{kind}"] = partial(_store_fault, kind=kind, seconds=3, store="postgresql")
        if part == "app":
            steps["postgresql-read-only"] = partial(_store_fault, kind="read only", seconds=30, store="postgresql")
    if "postgresql" in stores or not stores:
        store = "postgresql" if stores else "sqlite"
        steps["failed-commits"] = partial(_store_fault, kind="failed commits", seconds=7, store=store)
    return steps


def _demanding_work(driver, role):
    """Return work that takes long. It is rare, so that slots stay free."""
    action, seconds = driver.random.choice([("await", 20), ("block", 1)] + [("block", 7)] * (role == "worker"))
    if role == "worker":
        return driver.job(driver.random.choice(("images", TUBE)), action, seconds)
    return driver.message("remind", f"slow-{driver.random.randrange(1000)}", action, seconds)


def _nested_request(driver):
    return driver.message("transfer", driver.random.choice(ACCOUNTS), asks=True)


def _long_app_job(driver):
    """Return a job that is probably running when a fault begins, but ends within the shutdown timeout."""
    queue, action = driver.random.choice([(ASYNC_JOB, "await"), (DEF_JOB, "block")])
    return driver.job(queue, action, driver.random.uniform(2, 12), priority=driver.random.randrange(2))


def _long_holder(driver):
    """Return a job that probably holds a lock key or a place under the limit when a fault begins."""
    queue, action = driver.random.choice([(ASYNC_JOB, "await"), (DEF_JOB, "block"), (LIMITED_JOB, "await")])
    lock = "" if queue == LIMITED_JOB else driver.random.choice(KEYS)
    return driver.job(queue, action, driver.random.uniform(2, 6), lock=lock)


def _kinds_of_work(driver, part, is_mixture):
    if part == "app":
        kinds = [ordinary_app_work] * 6 + [work_with_options] * 4 + [_long_app_job] * 2 + [_long_holder]
        return [partial(each, driver) for each in kinds]
    roles = ROLES[part]
    kinds = [driver.ordinary_job if role == "worker" else driver.ordinary_message for role in roles] * 60
    kinds += [partial(_nested_request, driver)] * 10 * ("host" in roles)
    return kinds + [partial(_demanding_work, driver, role) for role in roles if is_mixture]


async def run_steps(driver, part, steps, *, seconds=0):
    """Run each of `steps` under traffic. With `seconds`, run random ones for that long, with demanding work too."""
    roles = ROLES[part]
    driver.configure(is_app=part == "app")
    if part in ("workers", "both"):
        await driver.start("tubes")
        await driver.start("web")
    for _ in range(2):
        await driver.start(*roles)
    kinds = _kinds_of_work(driver, part, is_mixture=seconds > 0)
    deadline = trio.current_time() + seconds
    async with driver.traffic(*kinds, rate=3):
        for step in iter(partial(driver.random.choice, steps), None) if seconds else steps:
            await step(driver, roles)
            await trio.sleep(RECOVERY)
            if seconds and trio.current_time() > deadline:
                break


def long_scenarios(seconds, *, is_simulated=False):
    """Return all scenarios. Each mixture lasts `seconds`."""
    alone, mixtures = [], []
    for part, deployments in DEPLOYMENTS.items():
        simulated = [each for each in deployments if each in ("postgresql", "cluster")]
        for deployment in simulated if is_simulated else deployments:
            steps = steps_for(part, deployment, is_simulated)
            for name, step in steps.items() if part != "both" else ():
                run = partial(run_steps, part=part, steps=[step])
                alone.append(Scenario(f"{part}-{deployment}-{name}", run, part, deployment, 2))
            run = partial(run_steps, part=part, steps=list(steps.values()), seconds=seconds)
            mixtures.append(Scenario(f"{part}-{deployment}-mixture", run, part, deployment, 2))
    for deployment in () if is_simulated else DEPLOYMENTS["app"]:
        run = partial(mix_options, seconds=min(seconds, MAX_OPTION_MIXTURE))
        mixtures.append(Scenario(f"app-{deployment}-option-mixture", run, "app", deployment, 3))
    for deployment, store, kind, length in () if is_simulated else UNMIXED_FAULTS:
        run = partial(run_steps, part="workers", steps=[partial(_store_fault, kind=kind, seconds=length, store=store)])
        alone.append(Scenario(f"workers-{deployment}-{kind.replace(' ', '-')}", run, "workers", deployment, 2))
    return alone + mixtures
