"""Redelivery after crashes: full concurrency first, and isolation only on evidence."""

from collections import Counter

import pytest
import trio

from actors import Backoff
from actors.mq import NoMessage
from tests._scale import scaled
from tests.actors.workers.conftest import channel_only, text_of

TAKEOVER = 11  # seconds; the lease lasts 10


class Jobs:
    """A handler whose "poison" jobs kill the process, and whose "long" jobs take 40 s."""

    def __init__(self):
        self.runs, self.running, self.is_poisoned = [], [], trio.Event()

    async def __call__(self, job):
        text = text_of(job)
        self.runs.append(text)
        self.running.append(text)
        try:
            await trio.sleep(40 if text.startswith("long") else 1.25)
            if text == "poison":
                self.is_poisoned.set()
                await trio.sleep_forever()
            await trio.sleep(2)
        finally:
            self.running.remove(text)


async def crash(queue, jobs, times, **options):
    for _ in range(times):
        process = await queue.start(jobs, **options)
        await trio.sleep(TAKEOVER + 5)
        await process.kill()


async def test_one_crash_does_not_reduce_concurrency(queue):
    jobs = Jobs()
    await queue.put(*["long"] * 6)
    await crash(queue, jobs, 1, concurrency=16)
    await queue.start(jobs, concurrency=4)
    await trio.sleep(TAKEOVER)
    assert jobs.running == ["long"] * 4


async def test_jobs_of_two_crashes_run_one_at_a_time_beside_others(queue, caplog):
    jobs = Jobs()
    await queue.put("long", "long", "long")
    await crash(queue, jobs, 2, concurrency=4)
    await queue.start(jobs, concurrency=4)
    await trio.sleep(TAKEOVER + 5)
    await queue.put(*["short"] * 9)
    await trio.sleep(1)
    assert Counter(jobs.running) == {"long": 1, "short": 3}
    await trio.sleep(130)
    assert Counter(jobs.runs) == {"long": 9, "short": 9}
    assert caplog.text.count("in isolation") == 3
    assert "Postponing " in caplog.text
    assert await queue.outcome() == (0, [])


@pytest.mark.parametrize("max_deliveries", scaled([1], [1, 3, 5]))
@pytest.mark.parametrize("concurrency", [1, 4])
async def test_only_the_job_that_kills_the_process_is_given_up(queue, caplog, concurrency, max_deliveries):
    jobs = Jobs()
    await queue.put("a", "poison", "b", "c")
    await queue.put("d", "e", name="other")
    options = {"concurrency": concurrency, "max_deliveries": max_deliveries, "backoff": Backoff(0.1)}
    with trio.move_on_after(300):
        while True:
            jobs.is_poisoned = trio.Event()
            process = await (await queue.start(jobs, **options)).serve(jobs, "other", **options)
            await jobs.is_poisoned.wait()
            await process.kill()
    # A tube also counts the deliveries to the idle connections of the dying process.
    least = max(3, max_deliveries) if hasattr(queue, "kv") or concurrency == 1 else 3
    assert least <= jobs.runs.count("poison") <= max(3, max_deliveries)
    assert await queue.outcome("other") == (0, [])
    assert await queue.outcome() == (0, ["poison"])
    assert caplog.text.count("the process died during the last") == 1
    for letter in getattr(queue, "letters", ()):
        assert (letter.fate.crashed, letter.fate.error, letter.fate.deliveries) == (True, "", max(3, max_deliveries))


@pytest.mark.parametrize("queue", ["tube"], indirect=True)
@pytest.mark.parametrize("last_delivery", ["crashes", "raises"])
async def test_a_kicked_job_runs_however_often_it_has_crashed(queue, last_delivery):
    async def fail(job):
        raise KeyError

    await queue.put("long")
    await queue.abandon(times=25)
    await crash(queue, Jobs(), 2 if last_delivery == "crashes" else 1)
    process = await queue.start(fail)
    await trio.sleep(10)
    await process.shut_down()
    assert await queue.kick() == 1
    await queue.start(jobs := Jobs())
    await trio.sleep(60)
    assert (jobs.runs, await queue.outcome()) == (["long"], (0, []))


async def test_isolation_begins_after_the_backoff(queue):
    """Meanwhile, new poison jobs crash the process without counting against the isolated one."""
    jobs = Jobs()
    await queue.put("long")
    await crash(queue, jobs, 2, concurrency=2)
    await queue.start(jobs, concurrency=2, backoff=Backoff(20, factor=1))
    await trio.sleep(19)
    assert jobs.running == []
    await trio.sleep(TAKEOVER + 2)
    assert jobs.running == ["long"]


@channel_only
@pytest.mark.system
async def test_a_thousand_jobs_can_wait_for_isolation(queue):
    jobs = Jobs()
    await queue.put(*["long"] * 1100)
    await crash(queue, jobs, 2, concurrency=1100)
    await queue.start(jobs, concurrency=1100, backoff=Backoff(1))
    await trio.sleep(TAKEOVER + 5)
    await queue.put("short")
    await trio.sleep(1)
    assert jobs.running == ["long", "short"]


@channel_only
async def test_order_holds_while_a_message_waits_for_isolation(queue):
    jobs = Jobs()
    await queue.put("long first", "second")
    await queue.put("long other", name="other")
    for _ in range(2):
        process = await (await queue.start(jobs)).serve(jobs, "other")
        await trio.sleep(TAKEOVER + 5)
        await process.kill()
    jobs.runs.clear()
    process = await queue.start(jobs, name="other")
    await trio.sleep(TAKEOVER)
    await process.serve(jobs)
    await trio.sleep(90)
    assert jobs.runs == ["long other", "long first", "second"]


@channel_only
async def test_prefetched_messages_are_not_blamed(queue):
    jobs = Jobs()
    await queue.put("long", "long", "long waiting", "long waiting")
    await crash(queue, jobs, 2, concurrency=2)
    await queue.start(jobs, concurrency=4)
    await trio.sleep(TAKEOVER + 5)
    assert Counter(jobs.running) == {"long": 1, "long waiting": 2}


@channel_only
async def test_consumer_gets_whole_batches_after_a_crash(queue):
    await queue.put(*["long"] * 10)
    await crash(queue, Jobs(), 1)
    await trio.sleep(TAKEOVER)
    async with queue.kv.consumer("work") as consumer:
        assert [one.deliveries for one in await consumer.get_many(8)] == [2] * 8
        rest = []
        for _ in range(5):
            try:
                rest.append(consumer.get_nowait())
            except NoMessage:
                await trio.sleep(5)
        assert len(rest) == 2
