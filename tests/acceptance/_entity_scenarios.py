"""The short scenarios for entities. The longest come first, because they start in this order."""

import time
from functools import partial

import trio

from tests.acceptance._driver import ACCOUNTS
from tests.acceptance._events import Logged
from tests.acceptance._scenario import scenarios_of

SCENARIOS = []
scenario = scenarios_of("entities", SCENARIOS)

REBALANCING = 15
"""Seconds after which a new host has its share of the partitions."""


def _for_keys(driver, count, operation, *arguments, **fields):
    return [driver.message(operation, f"key-{number}", *arguments, **fields) for number in range(count)]


@scenario("cluster", processes=2)
async def host_loses_the_entity_store(driver):
    victim, healthy = await driver.start("host"), await driver.start("host")
    await trio.sleep(REBALANCING)
    async with driver.fault("partition", victim, "postgresql"):
        await trio.sleep(10)
        await driver.call(*_for_keys(driver, 30, "read"), via=healthy)


@scenario("postgresql", processes=1)
async def standby_outage(driver):
    await driver.start("host")
    await driver.call(driver.message("transfer", "key-0"))
    async with driver.fault("no standby", store="postgresql"):
        for work in _for_keys(driver, 70, "transfer"):
            driver.submit(work)
            await trio.sleep(1)


@scenario("cluster", processes=2)
async def entity_store_faults(driver):
    first, second = await driver.start("host"), await driver.start("host")
    async with driver.traffic(driver.ordinary_message, rate=2):
        await driver.inject("crash", 3, store="postgresql")
        await driver.inject("lost reply", 1, first, "postgresql")
        await driver.inject("reset", 1, second, "postgresql")
        await driver.inject("crash", 3, store="etcd")
        await trio.sleep(30)


@scenario("containers", processes=2)
async def hosts_in_separate_network_namespaces(driver):
    first, second = await driver.start("host"), await driver.start("host")
    await trio.sleep(REBALANCING)
    await driver.call(*_for_keys(driver, 30, "read"), via=first)
    await driver.stop(second)


@scenario("sqlite", processes=1)
async def repeating_reminder_with_a_retried_tick(driver):
    await driver.start("host")
    await driver.call(driver.message("remind", "plan", "raise", times=4, after=1, every=25))


@scenario("sqlite", processes=1)
async def slow_reminders_of_another_type(driver):
    await driver.start("host")
    reminders, due = [], time.monotonic() + 15
    for batch in range(26):  # A burst would make a process on a busy machine miss its time limits.
        after = max(0, due + batch * 0.2 - time.monotonic())
        works = (driver.message("remind", f"key-{batch}-{each}", "await", 25, after=after) for each in range(20))
        reminders.extend(await driver.call(*works))
    await driver.require(lambda: driver.starts(*reminders) >= 256, "the reminders")
    await driver.wait(lambda: driver.starts(*reminders) >= 512, 15)
    await driver.call(driver.message("transfer", ACCOUNTS[0]))


@scenario("sqlite", processes=5)
async def reminder_that_kills_its_process(driver):
    driver.configure(entity_settings={"max_attempts": 2})  # The default allows 20 crashes.
    await driver.start("host")
    (poison,) = await driver.call(driver.message("remind", "poison", "kill", after=2))
    await driver.require(lambda: driver.starts(poison), "the reminder")
    await driver.settle(unless=lambda: driver.starts(poison) > 3)
    await driver.replace("host", is_fixed=True)


@scenario("sqlite", processes=2)
async def reminder_that_blocks_past_the_lease(driver):
    driver.configure(entity_settings={"max_attempts": 2})
    await driver.start("host")
    await driver.start("host")
    (slow,) = await driver.call(driver.message("remind", "slow", "block", 12, times=2, after=1))
    await driver.require(lambda: driver.history.has_succeeded(slow), "the reminder")


@scenario("sqlite", processes=2, has_probes=True)
async def store_that_cannot_recover(driver):
    host = await driver.start("host", restart=False)
    await driver.call(driver.message("stamp", "note"))
    async with driver.fault("deleted log", store="sqlite"):
        for _ in range(20):
            driver.submit(driver.message("stamp", "note"), via=host)
            await trio.sleep(1)
        await driver.probe(host)
        await driver.stop_all()
    await driver.start("host")


@scenario("sqlite", processes=2)
async def host_joins_during_long_turns(driver):
    await driver.start("host")
    await driver.started(*await driver.call(*_for_keys(driver, 24, "remind", "await", 20)))
    await driver.start("host")


@scenario("sqlite", processes=2)
async def script_joins_during_long_turns(driver):
    await driver.start("host")
    await driver.started(*await driver.call(*_for_keys(driver, 24, "remind", "await", 20)))
    await driver.script(driver.message("read", "unrelated"))


@scenario("sqlite", processes=2)
async def host_stops_during_long_turns(driver):
    await driver.start("host")
    await driver.started(*await driver.call(*_for_keys(driver, 4, "remind", "await", 20)))
    await driver.replace("host")


@scenario("sqlite", processes=1)
async def lone_host_blocks_past_its_lease(driver):
    """Nobody takes over, so the turn of another key continues."""
    await driver.start("host")
    await driver.started(*await driver.call(driver.message("remind", "patient", "await", 25, times=1)))
    await driver.call(driver.message("remind", "slow", "block", 10, times=1, after=2))


@scenario("sqlite", processes=3)
async def killed_and_paused_hosts(driver):
    first, second, _ = [await driver.start("host") for _ in range(3)]
    async with driver.traffic(driver.ordinary_message):
        await trio.sleep(REBALANCING)
        await driver.inject("pause", 8, first)
        await trio.sleep(REBALANCING)
        await driver.kill(second)
        await trio.sleep(10)


@scenario("unclustered", processes=3)
async def hosts_without_a_cluster(driver):
    first, *others = [await driver.start("host") for _ in range(3)]
    reminders = await driver.call(*_for_keys(driver, 12, "remind", "await", 0.3, after=3), via=first)
    for other in others:
        await driver.call(*_for_keys(driver, 12, "show"), via=other)
    await driver.require(lambda: all(map(driver.history.has_succeeded, reminders)), "the reminders")
    await trio.sleep(5)
    for other in others:
        await driver.stop(other)


@scenario("postgresql", processes=1)
async def failed_commit_of_another_key(driver):
    await driver.start("host", entity_settings={"partitions": 1})
    transfer = partial(driver.message, "transfer", to="recipient")
    await driver.started(*driver.submit(transfer("busy", "await", 18, cleanup=8, times=1)))
    driver.submit(transfer("busy"))
    async with driver.fault("failed commits", store="postgresql"):
        driver.submit(transfer("other"))
        since = time.monotonic()
        await driver.wait(lambda: any(each.time > since + 3 for each in driver.history.all(Logged)), 8)
    await trio.sleep(1)
    driver.submit(transfer("busy"))


@scenario("sqlite", processes=3)
async def rollback_with_a_new_reminder_field(driver):
    await driver.start("host", release=2)
    (refund,) = await driver.call(driver.message("remind", "refund", after=15, percent=10))
    await driver.replace("host", release=1)
    await driver.wait(lambda: driver.starts(refund), 20)
    await driver.replace("host", release=2)


@scenario("sqlite", processes=3)
async def rollback_with_a_new_state_field(driver):
    await driver.start("host", release=2)
    await driver.call(driver.message("stamp", "note"))
    await driver.replace("host", release=1)
    await driver.call(driver.message("stamp", "note"))
    await driver.replace("host", release=2)


@scenario("sqlite", processes=5)
async def entity_deploy(driver):
    await driver.start("host")
    await driver.start("host")
    async with driver.traffic(driver.ordinary_message):
        await driver.script(driver.message("transfer", ACCOUNTS[0], request_id=True))
        await driver.deploy(entity_settings={"max_active": 5_000, "idle_timeout": 1})


@scenario("postgresql", processes=2)
async def failover_that_loses_commits(driver):
    await driver.start("host")
    await driver.call(driver.message("read", "payer"))
    async with driver.fault("lost commits", store="postgresql"):
        await driver.call(driver.message("transfer", "payer", to="first"))
        await driver.settle()
    await trio.sleep(3)
    await driver.call(driver.message("transfer", "payer", to="second"))
    await driver.replace("host")  # The audit must not read cached state.
    driver.patience = 20


@scenario("postgresql", processes=1)
async def cancelled_wait_for_a_standby(driver):
    await driver.start("host")
    await driver.call(driver.message("transfer", "payer"))
    await driver.settle()
    async with driver.fault("no standby", store="postgresql"):
        driver.submit(driver.message("transfer", "payer", request_id=True))
        for _ in range(20):
            await trio.sleep(0.5)
            await driver.platform.stores.cancel_standby_waits()


@scenario("sqlite", processes=1)
async def passivation(driver):
    await driver.start("host", entity_settings={"idle_timeout": 5})  # The default is 5 minutes.
    await driver.call(driver.message("stamp", "note"))
    await driver.call(driver.message("show", "note"))
    await trio.sleep(25)
    await driver.call(driver.message("show", "note"))


@scenario("postgresql", processes=1)
async def reminder_that_always_fails(driver):
    await driver.start("host", entity_settings={"max_attempts": 3})
    await driver.call(driver.message("remind", "broken", "raise"), driver.message("remind", "broken", after=1))
    await driver.settle()
    await driver.measure_idle_cpu(10)
