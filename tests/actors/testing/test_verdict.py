"""A test system fails a test that was cut short, or in which an assertion failed unseen."""

import logging

import pytest
import trio

from actors import ActorCrashed, StartFailed, Terminated, handles
from actors.entities import Entity, open_entities
from actors.mq import open_channels
from actors.testing import UncleanSystem, explore, open_probe, open_test_system, run_virtual, simulated
from tests.actors.testing._failing_assertions import SOURCES, Check, Checker, supervised


def run(test, **options):
    simulated(**options)(test)()


async def stops_early(system):
    system.stop()
    await trio.sleep(1)
    raise AssertionError("unreachable")


async def stops_early_in_a_helper(system):
    await stops_early(system)


async def stops_early_in_a_nursery(system):
    async with trio.open_nursery() as nursery:
        nursery.start_soon(stops_early, system)


async def stops_early_in_a_context_manager(system):
    async with open_channels("embedded:", system=system):
        system.stop()
        await trio.sleep(60)
        raise AssertionError("unreachable")


async def stops_before_an_expectation(system):
    with pytest.raises(ValueError):
        system.stop()
        await trio.sleep(1)


async def spawns_after_the_stop(system):
    system.stop()
    await system.spawn(Checker)


@pytest.mark.parametrize(
    "test",
    [
        stops_early,
        stops_early_in_a_helper,
        stops_early_in_a_nursery,
        stops_early_in_a_context_manager,
        stops_before_an_expectation,
        spawns_after_the_stop,
    ],
)
def test_a_block_that_the_shutdown_ends_early_fails(test):
    with pytest.raises(UncleanSystem, match=r"ended the test's block at .*test_verdict\.py:\d+"):
        run(test)
    run(test, interrupted=True)


def test_exploration_fails_a_block_that_ends_early():
    with pytest.raises(UncleanSystem, match="ended the test's block"):
        explore(stops_early, schedules=2)
    assert explore(stops_early, schedules=2, interrupted=True)


def test_a_block_may_end_with_a_wait_for_the_shutdown():
    reports = []

    async def main():
        async with open_test_system() as system:
            system.stop()
            await trio.sleep_forever()
        reports.append(system.report)
        async with open_test_system() as system, open_channels("embedded:", system=system):
            system.drain()
            await trio.sleep(60)
        reports.append(system.report)
        async with open_test_system() as system:
            system.stop()
            await system.wait_stopped()
            reports.append("the last line")

    run_virtual(main)
    assert [getattr(each, "reason", each) for each in reports] == ["stop", "drain", "the last line"]


@pytest.mark.parametrize("source", SOURCES)
def test_an_unseen_assertion_fails_the_test(source):
    with pytest.raises(UncleanSystem, match=r"on purpose") as found:
        run(source)
    assert isinstance(found.value.__cause__, AssertionError)
    run(source, unread_failures=True)


def test_assertions_are_found_with_logging_disabled():
    logging.disable()
    try:
        with pytest.raises(UncleanSystem, match="An assertion failed in /checker"):
            run(SOURCES[0])
    finally:
        logging.disable(logging.NOTSET)


def test_another_failure_mentions_the_earlier_assertion():
    async def test(system):
        await SOURCES[0](system)
        raise TimeoutError

    with pytest.raises(TimeoutError, match="Earlier, an assertion failed in /checker"):
        run(test)


async def asked(system):
    checker = await supervised(system, Checker)
    for _ in range(2):
        with pytest.raises(ActorCrashed):
            await checker.ask(Check())
        await trio.sleep(1)


async def watched(system):
    checker, probe = await supervised(system, Checker, restart="temporary"), await open_probe(system, Terminated)
    probe.watch(checker)
    checker.tell(Check())
    await probe.expect_terminated(checker)


async def awaited(system):
    checker = await supervised(system, Checker, restart="temporary")
    checker.tell(Check())
    assert (await checker.wait_stopped()).failed


async def spawned(system):
    class InConstructor(Checker):
        def __init__(self):
            self.check(Check())

    class InHook(Checker):
        async def started(self):
            self.check(Check())

    for cls in (InConstructor, InHook):
        with pytest.raises(StartFailed):
            await system.spawn(cls)


class Ledger(Entity[Check, int]):
    @handles(Check)
    def check(self, msg: Check) -> None:
        raise AssertionError("on purpose")


async def asked_as_an_entity(system):
    async with open_entities(system, Ledger, store="embedded:") as entities:
        with pytest.raises(ActorCrashed):
            await entities.ref(Ledger, "a").ask(Check())


@pytest.mark.parametrize("test", [asked, watched, awaited, spawned, asked_as_an_entity])
def test_a_received_assertion_counts_as_seen(test):
    reached = []

    async def main(system):
        await test(system)
        reached.append(system.crashes)

    run(main, inline="both")
    assert len(reached) == 2
    assert all(reached)


def test_the_actors_of_another_system_are_not_blamed():
    async def test(system):
        async with open_test_system(name="other", unread_failures=True) as other:
            await SOURCES[0](other)
        assert other.crashes == 1

    run(test)
