"""The log says when something that has failed works again, and does not repeat its traceback."""

import logging
import math
import re
from contextlib import suppress

import pytest
import trio

from actors import Backoff, Child, one_for_one, open_system
from actors.app import App
from actors.mq import ChannelClosed, ChannelWorker, open_channels
from actors.testing import run_simulation, run_virtual
from leases import MemoryStore, open_leases
from lifecycle import FixedRate, Schedule
from tests.actors.app._support import SIMULATED
from tests.lifecycle._metadata import Store, disk_full, run_inline, running, write, writer

EVERY_SECOND = one_for_one(max_restarts=1000, backoff=Backoff(1, max=1))


@pytest.fixture
def recoveries(caplog):
    caplog.set_level(logging.INFO, "tenure")
    return lambda: [each.message for each in caplog.records if each.levelname == "INFO" and " again" in each.message]


async def feed(inbox, place="handler"):
    """Crash on a message that is no number, and in `place` from 1 s to 20 s."""

    async def connect():
        if 1 <= trio.current_time() < 20:
            await trio.sleep(4)
            raise ConnectionError("no reply")

    if place == "start":
        await connect()
    elif place == "task":
        inbox.context.start_soon(connect)
    async for text in inbox:
        int(text)


async def start_feed(system, *args):
    return (await system.supervise(EVERY_SECOND, Child(feed, *args, name="feed"))).child("feed", feed)


def on_mock_clock(main):
    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))


@pytest.mark.actor_system(unread_failures=(ConnectionError, ValueError))
@pytest.mark.parametrize("run", [run_virtual, on_mock_clock])
@pytest.mark.parametrize(
    ("place", "expected"),
    [
        ("handler", ["1.0 s after its crash"]),
        ("start", ["21.0 s after the first of 5 crashes"]),
        ("task", ["1.0 s after its crash", "16.0 s after the first of 4 crashes (restarted 10.0 s ago)"]),
    ],
)
def test_one_line_follows_a_series_of_crashes(recoveries, run, place, expected):
    async def main():
        async with open_system() as system:
            (await start_feed(system, place)).tell("bad")
            for _ in range(40):
                await trio.sleep(1)
            assert recoveries() == [f"actor /feed is running again, {each}" for each in expected]

    run(main)
    assert len(recoveries()) == len(expected)


@pytest.mark.actor_system(unread_failures=(ConnectionError, ValueError))
@pytest.mark.parametrize(("seconds", "lines"), [(15.5, 1), (18, 1), (27, 2)])
async def test_stop_logs_a_recovery_only_if_the_actor_runs(actor_system, recoveries, seconds, lines):
    (ref := await start_feed(actor_system, "task")).tell("bad")
    await trio.sleep(seconds)
    await ref.stop()
    await trio.sleep(20)
    assert len(recoveries()) == lines


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_slow_crash_loop_is_not_logged_as_recovered_after_each_restart(actor_system, recoveries):
    ref = await start_feed(actor_system)
    for text in "xxxxx111":
        ref.tell(text)
        await trio.sleep(30)
    _, last = recoveries()
    assert "91.0 s after the first of 4 crashes" in last


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_identical_crashes_print_one_traceback_in_ten_minutes_and_keep_their_exceptions(actor_system, caplog):
    ref = await start_feed(actor_system)
    for texts, tracebacks in ("aaa", 1), ("abab", 2):
        caplog.clear()
        for text in texts:
            ref.tell(text)
        await trio.sleep(700)
        crashes = [record for record in caplog.records if record.levelname == "ERROR"]
        assert caplog.text.count("Traceback (most recent call last)") == tracebacks
        assert [record.exc_info[0] for record in crashes] == [ValueError] * len(texts)
        assert all(record.exc_info[2] is not None for record in crashes)
        assert not any(callable(value) for record in crashes for value in vars(record).values())


@pytest.mark.actor_system(unread_failures=ConnectionError)
async def test_repeated_traceback_shows_nothing_that_a_formatter_redacts(autojump_clock, caplog):
    class Redacting(logging.Formatter):
        def formatException(self, ei):
            return super().formatException(ei).replace("hunter2", "***")

    async def poll():
        raise ConnectionError("postgresql://app:hunter2@db/shop")

    with trio.move_on_after(2.5):
        await Schedule("poll", poll, FixedRate(1)).run()
    repeated = [Redacting("%(levelname)s").format(record) for record in caplog.records[1:]]
    assert repeated == [f"ERROR\nConnectionError (same traceback as {age} s ago)" for age in (1.0, 2.0)]


@pytest.mark.actor_system(unread_failures=ConnectionError)
async def test_schedule(autojump_clock, recoveries, caplog):
    async def poll():
        if 2 <= trio.current_time() < 7:
            raise ConnectionError

    with trio.move_on_after(20):
        await Schedule("poll", poll, FixedRate(1)).run()
    assert recoveries() == ["schedule poll has completed a run again, 5.0 s after the first failure"]
    assert caplog.text.count("Traceback") == 1


async def test_metadata_writer(autojump_clock, recoveries):
    (store := Store()).failures = {("a", 2): disk_full, ("a", 3): disk_full}
    async with running(one := writer(store, run_blocking=run_inline)):
        for generation in range(1, 7):
            one.submit(write("a", generation))
            await trio.sleep(1)
    assert recoveries() == ["metadata writer writer: writing 'a' works again, 2.0 s after the first failure"]


@pytest.mark.parametrize(("count", "lines"), [(3, 3), (500, 17)])
async def test_lost_leases_are_named_up_to_a_limit(autojump_clock, caplog, count, lines):
    async with open_leases(client := MemoryStore().client("east")) as leases:
        handles = [await leases.grant(10, label=f"shard {number}") for number in range(count)]
        client.partition()
        await trio.sleep(15)
        assert all(handle.reason == "expired" for handle in handles)
    assert len(set(re.findall(r"\((shard \d+)\) of \S+ was lost", caplog.text))) == lines


async def test_lost_lease_without_a_label_is_named_after_its_actor(actor_system, caplog):
    async def announce(inbox):
        lease = await leases.grant(10)
        inbox.ready()
        await lease.lost.wait()

    async with open_leases(client := MemoryStore().client("east")) as leases:
        await actor_system.spawn(announce, name="announcer")
        client.partition()
        await trio.sleep(15)
    assert re.search(r"announcer\) of \S+ was lost", caplog.text), caplog.text


async def channels():
    async def handle(message):
        await trio.sleep(0.5)

    async with open_system() as system, open_channels("etcd://store/shop", system=system) as client:
        producer = await client.open_producer("orders", retention=math.inf, ttl=10)
        await system.spawn(ChannelWorker(client, "orders", handle))
        while True:
            with suppress(ChannelClosed):
                await producer.put("tea")
            await trio.sleep(1)


async def jobs():
    app = App("shop", store=SIMULATED)

    @app.job
    async def work() -> None:
        await trio.sleep(0.5)

    async with app.open():
        while True:
            with trio.move_on_after(5):
                await work.enqueue()
            await trio.sleep(1)


@pytest.mark.parametrize("service", [channels, jobs])
@pytest.mark.parametrize("fault", ["refused", "partition"])
def test_each_retried_store_call_is_logged_as_working_after_the_outage(caplog, service, fault):
    async def test(simulation):
        await simulation.start_host("shop", service)
        await trio.sleep(3.3)
        simulation.log("next phase")
        if fault == "refused":
            simulation.stop_store()
        else:
            simulation.partition(["shop"], ["store"])
        await trio.sleep(30)
        simulation.log("next phase")
        simulation.start_store()
        simulation.heal()
        await trio.sleep(30)

    caplog.set_level(logging.INFO, "tenure")
    (trace,) = run_simulation(test, seeds=1, check_replay=False)
    before, during, after = "\n".join(trace.timeline).split("next phase")
    assert not re.search("INFO|WARNING", before)
    assert "INFO" not in during
    assert (failed := set(re.findall(r" cannot (.+?), retrying", during + after)))
    assert sorted(re.findall(r" can (?!be )(.+?) again, \d", after)) == sorted(failed)
    assert not re.search(r"\((payloads of )?channel \d+\) of \S+ was lost", during)
