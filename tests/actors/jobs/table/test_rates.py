"""Conformance: the pace of a queue, which is an app's `rate_limit`."""

import os
import tempfile

import pytest
import trio

from actors._jobs.table._values import Settlement
from tests._postgres import PostgresServer
from tests.leases.postgres.test_leases import faketime

from ._table import HOUR, ids, open_table, stored


async def paced(table, gap=HOUR):
    return await table.worker(jobs=await table.other_client(), gaps={"q": gap})


async def test_concurrent_claims_of_jobs_and_suspects_get_one_start(table):
    await table.add(*"abc")
    await table.restore([stored("suspect", 1.0, crashes=2)])
    workers, claimed = [await paced(table) for _ in range(3)], []

    async def claim(worker):
        claimed.extend(await worker.session.exchange(1, [], [("q", 2)], "q"))
        assert HOUR - 120 < worker.session.rate_waits["q"].seconds <= HOUR + 0.001

    async with trio.open_nursery() as nursery:
        for worker in workers:
            nursery.start_soon(claim, worker)
    assert ids(claimed) == ["a"]


async def test_idle_time_saves_up_no_starts_and_other_queues_are_not_limited(table):
    await table.add(*"abc")
    worker = await paced(table)
    assert ids(await worker.claim()) == ["a"]
    await table.shift_paces(-10 * HOUR)
    await table.add("x", "y", queue="other")
    assert ids(await worker.session.exchange(1, [], [("q", 9), ("other", 9)], None)) == ["b", "x", "y"]
    assert [*worker.session.rate_waits] == ["q"]


async def test_a_clock_that_has_stepped_back_costs_one_gap(table):
    await table.add(*"ab")
    worker = await paced(table)
    await worker.claim()
    await table.shift_paces(100 * HOUR)
    assert await worker.claim() == []
    assert worker.session.rate_waits["q"].seconds <= HOUR + 0.001
    await table.shift_paces(-HOUR - 1)
    assert ids(await worker.claim()) == ["b"]


async def test_a_worker_with_a_higher_limit_does_not_wait_for_the_gap_of_another(table):
    await table.add(*"ab")
    await (await paced(table)).claim()
    await table.shift_paces(-61)
    assert ids(await (await paced(table, 60.0)).claim()) == ["b"]


async def test_a_claim_that_did_not_start_gives_its_gap_back(table):
    await table.add(*"abc")
    worker = await paced(table)
    [job] = await worker.claim()
    declined = Settlement(job.id, job.runs, "waiting", HOUR, refund=HOUR)
    assert ids(await worker.session.exchange(1, [declined], [("q", 9)], None)) == ["b"]
    assert await worker.claim() == []


async def test_a_refund_after_a_later_claim_allows_no_start(table):
    await table.add(*"abc")
    worker = await paced(table)
    [job] = await worker.claim()
    await table.sql("UPDATE tenure_jobs SET started_at = started_at - 3601 WHERE id = 'a'")
    await table.shift_paces(-HOUR - 1)
    assert ids(await worker.claim()) == ["b"]
    declined = Settlement(job.id, job.runs, "waiting", HOUR, refund=HOUR)
    assert await worker.session.exchange(1, [declined], [("q", 9)], None) == []


async def test_new_settings_keep_the_pace(table):
    await table.add(*"ab")
    worker = await paced(table)
    await worker.claim()
    await table.jobs.configure("q", settings='{"ttl": 5}')
    assert await worker.claim() == []


async def test_a_refund_that_is_sent_twice_counts_once(table):
    await table.add(*"ab")
    worker = await paced(table)
    [job] = await worker.claim()
    for _ in range(2):
        await worker.settle([job], "waiting", delay=HOUR, refund=0.75 * HOUR)
    assert await worker.claim() == []


async def test_only_a_refused_claim_counts_the_other_workers_of_its_queue(table):
    await table.add(*"ab")
    winner, loser, _ = [await paced(table) for _ in range(3)]
    await table.worker(("other", "qq"))
    await winner.claim(), await loser.claim()
    assert [each.session.rate_waits["q"].rivals for each in (winner, loser)] == [0, 2]


async def test_a_queue_with_several_priorities_gets_one_start(table):
    for priority in -1, 0, 1:
        await table.add(f"p{priority}", priority=priority)
    worker = await paced(table)
    for expected in "p1", "p0", "p-1":
        await worker.session.survey()
        assert ids(await worker.claim()) == [expected]
        assert await worker.claim() == []
        await table.shift_paces(-HOUR - 1)


@pytest.mark.system
async def test_a_real_step_of_the_database_clock_allows_one_start_or_costs_one_gap():
    with tempfile.NamedTemporaryFile("w") as clock:  # The server's user cannot enter `tmp_path`.
        os.chmod(clock.name, 0o644)

        async def set_clock(offset):
            await trio.Path(clock.name).write_text(offset)

        await set_clock("+0")
        with PostgresServer(environment=faketime(clock.name)) as server:
            async with open_table(f"{server.url()}?timeout=60") as table:
                await table.add(*"abcd")
                worker = await paced(table)
                assert ids(await worker.claim()) == ["a"]
                await set_clock("+10d")
                assert ids(await worker.claim()) == ["b"]
                await set_clock("+24h")
                assert await worker.claim() == []
                await set_clock("+26h")
                assert ids(await worker.claim()) == ["c"]
