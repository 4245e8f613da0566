"""Conformance: opening, declaring and inserting."""

import pytest
import trio

from actors._jobs.table._open import open_job_store
from actors._jobs.table._values import QueueDeclaration, State
from leases import NewerFormat, open_store

from ._table import HOUR, ids, new


async def test_tables_are_created_only_on_request(table_url):
    async with open_store(table_url) as store:
        assert await open_job_store(store, "shop", create=False) is None
        await (await open_job_store(store, "shop")).insert([new("a")])
        assert (await (await open_job_store(store, "shop", create=False)).get("q", "a")).id == "a"


async def test_a_newer_format_is_refused_and_fences_only_jobs(table):
    await table.sql("UPDATE tenure_job_meta SET format = format + 1")
    if table.kind != "memory":  # which no other release can reach
        with pytest.raises(NewerFormat):
            await table.other_client()
    await table.store.put("key", b"value", lease=0)
    assert (await table.store.get("key")).value == b"value"


async def test_apps_share_neither_ids_nor_queues_nor_workers(table):
    other = await table.other_client("blog")
    await table.add("a", arguments=b"shop")
    assert not await other.insert([new("a", arguments=b"blog"), new("b", "r")])
    worker = await table.worker()
    assert (await worker.session.survey()).ready == ["q"]
    assert [job.arguments for job in await worker.claim()] == [b"shop"]
    assert await worker.claim(queue="r") == []
    assert [(each.name, each.waiting, each.workers) for each in await other.queues()] == [("q", 1, ()), ("r", 1, ())]
    assert len({*(await other.queue_ids()).values(), *(await table.jobs.queue_ids()).values()}) == 3
    assert await table.jobs.apps() == ["blog", "shop"]
    assert await table.jobs.delete("q")
    assert (await other.get("q", "a")).state == State.READY


async def test_only_a_serving_process_changes_the_settings_of_a_queue(table):
    async def declare(*fields):
        await table.jobs.declare([QueueDeclaration("q", *fields)])
        record = await table.record()
        return record.capacity, record.max_running, record.id

    *settings, id = await declare(5, 2, False)
    assert settings == [5, 2]
    assert await declare(6, 3, False) == (5, 2, id)
    assert await declare(6, 3, True) == (6, 3, id)
    assert await declare(6, None, True) == (6, None, id)


@pytest.mark.parametrize("count", [1, 2])
async def test_an_insert_stores_every_field(table, count):
    await table.jobs.declare([QueueDeclaration("größe 'x'", 1000, None, True)])
    before = await table.jobs.now()
    job = new("a", "größe 'x'", 1000, arguments=bytes(range(256)), priority=-7, delay=HOUR, secret="x,y")
    assert not await table.jobs.insert([job, job._replace(id="b")][:count])
    found, after = await table.jobs.get(job.queue, "a"), await table.jobs.now()
    assert (found.queue, found.state, found.arguments) == (job.queue, State.SCHEDULED, job.arguments)
    assert (found.priority, found.secret, found.failures, found.crashes, found.attempts) == (-7, "x,y", 0, 0, ())
    assert before <= found.enqueued_at <= after
    assert found.at == pytest.approx(found.enqueued_at + HOUR, abs=0.01)
    assert found.scheduled_at == pytest.approx(found.at, abs=0.01)


async def test_a_given_scheduled_at_is_reported_and_does_not_delay(table):
    await table.add("a", scheduled_at=4e9)
    [job] = await (await table.worker()).claim()
    assert job.scheduled_at == 4e9


async def test_an_empty_batch_and_large_or_empty_arguments_are_accepted(table):
    assert not await table.jobs.insert([])
    await table.add("empty", arguments=b"")
    await table.add("large", arguments=bytes(2_000_000))
    assert [len(job.arguments) for job in await (await table.worker()).claim()] == [0, 2_000_000]


@pytest.mark.parametrize("delay", [0, HOUR])
async def test_jobs_keep_the_order_of_their_inserts_whatever_their_ids(table, delay):
    names = [f"{number:02}" for number in range(40, 0, -1)]
    await table.add(*names[:20], delay=delay)
    for name in names[20:]:
        await table.add(name, delay=delay)
    await table.age(2 * HOUR)
    worker = await table.worker()
    await worker.session.survey()
    assert ids(await worker.claim()) == names


@pytest.mark.parametrize("count", [1, 3])
async def test_a_repeated_insert_changes_nothing_in_any_state(table, count):
    names = ["succeeded", "failed", "running", "ready"]
    await table.add(*names)
    worker = await table.worker()
    succeeded, failed, _ = await worker.claim(3)
    await worker.settle([succeeded], "succeeded")
    await worker.settle([failed], "failed")
    await table.jobs.configure("q", capacity=3 if count == 1 else 1)
    before = [await table.jobs.get("q", name) for name in names]
    for name in names:
        await table.add(*[name] * count, arguments=b"other")
    assert [await table.jobs.get("q", name) for name in names] == before
    assert [job.state.name.lower() for job in before] == names


async def test_a_full_queue_refuses_only_its_own_new_jobs(table):
    jobs = [new("a", capacity=2), new("b", capacity=2, delay=HOUR), new("c", capacity=2), new("d", "r"), new("a")]
    assert list(await table.jobs.insert(jobs)) == ["c"]
    assert list(await table.jobs.insert([new("e", capacity=50)])) == ["e"]  # The stored capacity applies.
    assert await table.listed(State.READY, "r") == ["d"]
    worker = await table.worker()
    claimed = await worker.claim()
    assert list(await table.jobs.insert([new("e")])) == ["e"]  # A running job counts, but a failed one does not.
    await worker.settle(claimed, "failed")
    assert list(await table.jobs.insert([new("e"), new("f")])) == ["f"]
    await table.jobs.configure("q", capacity=3)
    await table.add("f")


async def test_concurrent_producers_fill_a_small_queue_exactly(table):
    refused = []

    async def produce(jobs, name):
        for number in range(10):
            refused.extend(await jobs.insert([new(f"{name}{number}", capacity=17)]))

    other = await table.other_client()
    async with trio.open_nursery() as nursery:
        for name, jobs in zip("abcd", [table.jobs, other] * 2, strict=True):
            nursery.start_soon(produce, jobs, name)
    accepted = await table.listed(State.READY)
    assert (len(accepted), len({*accepted, *refused}), len(refused)) == (17, 40, 23)


async def test_a_cancelled_call_stores_nothing(table):
    with trio.CancelScope() as scope:
        scope.cancel()
        await table.add("a")
    assert scope.cancelled_caught
    assert await table.jobs.get("q", "a") is None
