"""Conformance: `max_running`, which is an app's `global_concurrency`."""

import pytest
import trio

from actors._jobs.table._values import QueueDeclaration, State

from ._table import HOUR, ids, stored
from .test_claims import expect_hint


async def limit(table, max_running):
    await table.jobs.declare([QueueDeclaration("q", 100, max_running, True)])


async def test_concurrent_claims_of_jobs_and_suspects_never_exceed_the_limit(table):
    await limit(table, 3)
    await table.add(*(f"job{number}" for number in range(20)))
    await table.restore([stored(f"suspect{number}", 1.0 + number, crashes=2) for number in range(5)])
    running, done = set(), []

    async def work(worker):
        while len(done) < 25:
            claimed = await worker.session.exchange(1, [], [("q", 2)], "q")
            running.update(ids(claimed))
            assert len(running) <= 3
            await trio.sleep(0.002)
            running.difference_update(ids(claimed))
            done.extend(claimed)
            await worker.settle(claimed, "succeeded")

    workers = [await table.worker(jobs=await table.other_client()) for _ in range(3)]
    with trio.fail_after(120):
        async with trio.open_nursery() as nursery:
            for worker in workers:
                nursery.start_soon(work, worker)


async def test_a_suspect_and_a_job_of_one_exchange_share_the_limit(table):
    await limit(table, 1)
    await table.restore([stored("a", 1.0), stored("suspect", 2.0, crashes=2)])
    assert len(await (await table.worker()).session.exchange(1, [], [("q", 1)], "q")) == 1


async def test_a_lowered_limit_admits_no_claim_until_it_is_met(table):
    await table.add(*"abc")
    worker = await table.worker()
    claimed = await worker.claim(2)
    await limit(table, 1)
    assert await worker.join(claimed) == []
    for job in claimed:
        assert await worker.claim() == []
        await worker.settle([job], "succeeded")
    assert ids(await worker.claim()) == ["c"]


@pytest.mark.parametrize("room", [0, 1, 2])
async def test_a_worker_that_rejoins_takes_back_only_the_jobs_that_fit(table, room):
    await limit(table, 2)
    await table.add("a", "b")
    paused, other = await table.worker(), await table.worker()
    claimed = await paused.claim()
    await table.add("c", "d", priority=1)
    await table.rescue(other, paused)
    assert len(await other.claim(2 - room)) == 2 - room
    lost = await paused.join(claimed)
    assert (len(lost), (await table.record()).running) == (2 - room, 2)
    assert await paused.join(claimed) == lost
    assert [(await table.jobs.get("q", id)).state for id in lost] == [State.READY] * len(lost)


@pytest.mark.parametrize("ending", ["succeeded", "failed", "waiting", "crashed", "join", "leave", "rescue", "raise"])
async def test_another_worker_learns_of_a_free_place(table, ending):
    await limit(table, 1)
    await table.add("a", "b")
    worker, other = await table.worker(), await table.worker(jobs=await table.other_client())
    claimed = await worker.claim()
    assert await other.claim() == []
    async with expect_hint(other):
        match ending:
            case "join":
                await worker.join()
            case "leave":
                await worker.session.leave({})
            case "rescue":
                await table.rescue(await table.worker(), worker)
            case "raise":
                await limit(table, 2)
            case _:
                await worker.settle(claimed, ending, delay=HOUR)
    assert (await other.session.survey()).ready == ["q"]
    assert len(await other.claim()) == 1


async def test_a_queue_at_its_limit_causes_no_busy_loop(table):
    await limit(table, 1)
    await table.add("a", "b")
    worker, hints = await table.worker(), []
    await worker.claim()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(worker.session.listen, hints.append)
        for _ in range(20):
            assert (await worker.session.survey()).wait > 0
            assert await worker.session.exchange(1, [], [("q", 9)], "q") == []
            await trio.sleep(0.005)
        nursery.cancel_scope.cancel()
    assert len(hints) <= 4  # Those of the start can come late.


async def test_deleting_a_queue_does_not_lift_the_limit_of_a_live_worker(table):
    await limit(table, 1)
    await table.add("old")
    await table.add_failed("failed")
    worker = await table.worker()
    assert await table.jobs.delete("q")
    record = await table.record()
    assert (record.max_running, record.waiting, record.failed) == (1, 0, 0)
    await table.add("a", "b")
    assert ids(await worker.claim()) == ["a"]


@pytest.mark.parametrize("reason", ["no limit", "other queue", "dead"])
async def test_a_queue_is_deleted_unless_a_live_worker_needs_its_limit(table, reason):
    await limit(table, None if reason == "no limit" else 1)
    worker = await table.worker(("r",) if reason == "other queue" else ("q",))
    await table.set_health([worker], silent_for=2 * table.ttl(worker) * (reason == "dead"))
    assert await table.jobs.delete("q")
    assert await table.jobs.queues("q") == []


@pytest.mark.parametrize(("stored_limit", "own", "claims"), [(None, 1, 1), (3, 1, 1), (1, 3, 1), (2, None, 2)])
async def test_a_claim_obeys_both_the_stored_limit_and_the_workers_own(table, stored_limit, own, claims):
    await limit(table, stored_limit)
    await table.add(*"abcde")
    worker = await table.worker(limits={"q": own})
    assert len(await worker.claim()) == claims
    assert await worker.claim_suspect() == await worker.claim() == []


async def test_a_worker_that_rejoins_obeys_its_own_limit(table):
    await table.add("a", "b")
    worker, other = await table.worker(limits={"q": 1}), await table.worker()
    claims = await worker.claim()
    await table.add("urgent", priority=1)
    assert await table.rescue(other, worker) == 1
    assert ids(await other.claim(1)) == ["urgent"]
    assert await worker.join(claims) == ["a"]


@pytest.mark.parametrize(("old", "new"), [(1, None), (None, 1), (4, 1)])
@pytest.mark.parametrize("ending", ["leave", "die"])
async def test_the_stored_limit_is_that_of_the_live_worker_that_joined_last(table, old, new, ending):
    first = await table.worker(limits={"q": old})
    await trio.sleep(0.001)
    await limit(table, new)
    canary = await table.worker(limits={"q": new})
    await table.worker(("r",), limits={"r": 7})
    for worker in canary, first:
        await worker.beat()
    assert (await table.record()).max_running == new
    await (canary.session.leave({}) if ending == "leave" else table.rescue(first, canary))
    await first.beat()
    assert (await table.record()).max_running == old
