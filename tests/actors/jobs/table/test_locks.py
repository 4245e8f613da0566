"""Conformance: lock keys. A store may leave a new job `INCOMING` until a survey, so tests survey before they look."""

import pytest
import trio

from actors._jobs.table._values import Failure, Settlement, State

from ._table import HOUR, KEYS, ids, new, stored
from .test_claims import expect_hint


async def claim(worker, queue="q"):
    await worker.session.survey()
    return await worker.claim(queue=queue)


async def test_the_jobs_of_a_key_run_one_at_a_time_in_order_whatever_their_queue_and_priority(table):
    jobs = [new("c", lock_key="k"), new("b", "r", priority=5, lock_key="k"), new("a", priority=9, lock_key="k")]
    await table.jobs.insert(jobs)
    worker, settlements = await table.worker(("q", "r")), []
    await worker.session.survey()
    for expected in ["c"], ["b"], ["a"], []:
        claimed = await worker.session.exchange(1, settlements, [("q", 9), ("r", 9)], None)
        assert ids(claimed) == expected
        assert await claim(worker) == await claim(worker, "r") == []
        settlements = [Settlement(job.id, job.runs, "succeeded") for job in claimed]


async def test_a_key_blocks_only_the_jobs_of_its_app_that_have_exactly_that_key(table):
    assert not await (await table.other_client("blog")).insert([new("blog", lock_key=KEYS[0])])
    for round in "ab":
        for number, key in enumerate(KEYS):
            await table.add(f"{round}{number}", lock_key=key)
    await table.add("plain")
    claimed = await claim(await table.worker())
    assert {job.id: job.has_lock for job in claimed} == {"plain": False} | {f"a{n}": True for n in range(len(KEYS))}
    assert [(job.lock_key, job.holds) for job in await table.jobs.page("q", State.BLOCKED, 99)] == [
        (key, False) for key in KEYS
    ]
    assert (await table.jobs.get("q", "a0")).holds


@pytest.mark.parametrize("outcome", ["succeeded", "failed"])
async def test_the_end_of_a_job_passes_its_key_on_once(table, outcome):
    await table.add("plain")
    await table.add(*"abc", lock_key="k")
    worker = await table.worker()
    claimed = await claim(worker)
    for _ in range(2):
        await worker.settle(claimed, outcome)
        assert (await table.listed(State.READY), await table.listed(State.BLOCKED)) == (["b"], ["c"])
    assert not (await table.jobs.get("q", "a")).holds


async def test_a_key_is_free_after_its_last_job(table):
    worker = await table.worker()
    for name in "ab":
        await table.add(name, lock_key="k")
        claimed = await claim(worker)
        assert ids(claimed) == [name]
        await worker.settle(claimed, "succeeded")


@pytest.mark.parametrize("ending", ["return", "retry", "delay", "crash", "join", "leave", "rescue", "two rescues"])
async def test_a_job_keeps_its_key_until_it_is_finished(table, ending):
    await table.add("a", "b", lock_key="k")
    worker, other = await table.worker(), await table.worker()
    claimed = await claim(worker)
    match ending:
        case "return":
            await worker.settle(claimed, "waiting")
        case "retry" | "delay":
            await worker.settle(claimed, "waiting", delay=HOUR * (ending == "delay"), failure=Failure())
        case "crash":
            await worker.settle(claimed, "crashed", delay=HOUR)
        case "join":
            await worker.join()
        case "leave":
            await worker.session.leave({})
        case _:
            await table.rescue(other, worker)
            if ending == "two rescues":
                await worker.join()
                await worker.claim()
                await table.rescue(other, worker)
    await table.add("c", lock_key="k")
    await other.session.survey()
    assert await table.listed(State.BLOCKED) == ["b", "c"]
    await table.age(2 * HOUR)
    claimed = await claim(other) + await other.claim_suspect()
    assert ids(claimed) == ["a"]
    await other.settle(claimed, "succeeded")
    assert ids(await other.claim()) == ["b"]


async def test_a_late_settlement_frees_no_key(table):
    await table.add("a", "b", lock_key="k")
    paused, other = await table.worker(), await table.worker()
    claimed = await claim(paused)
    await table.rescue(other, paused)
    await other.claim()
    await paused.join()
    await paused.settle(claimed, "succeeded")
    assert await claim(other) == []


async def test_a_delayed_job_holds_nothing_and_takes_its_place_when_it_is_due(table):
    await table.add("delayed", lock_key="k", delay=HOUR)
    await table.add("a", "b", lock_key="k")
    worker = await table.worker()
    claimed = await claim(worker)
    assert ids(claimed) == ["a"]
    await table.age(2 * HOUR)
    await table.add("c", lock_key="k")
    assert await claim(worker) == []
    for name in "b", "delayed", "c":
        await worker.settle(claimed, "succeeded")
        claimed = await worker.claim()
        assert ids(claimed) == [name]


async def test_a_job_that_became_due_while_no_worker_ran_comes_before_a_new_one(table):
    await table.add("first", "second", lock_key="k", delay=HOUR)
    await table.age(2 * HOUR)
    await table.add("new", lock_key="k")
    assert ids(await claim(await table.worker())) == ["first"]
    assert await table.listed(State.BLOCKED) == ["second", "new"]


@pytest.mark.parametrize("id", ["a", None])
async def test_a_failed_job_that_is_retried_goes_to_the_end(table, id):
    await table.add(*"abc", lock_key="k")
    await table.add("alone", lock_key="free")
    worker = await table.worker()
    await worker.settle(await claim(worker), "failed")
    await (table.jobs.retry("q") if id is None else table.jobs.control.retry("q", id))
    await table.jobs.control.retry("q", "alone")
    assert ids(await claim(worker)) == ["b", "alone"]
    assert await table.listed(State.BLOCKED) == ["c", "a"]


@pytest.mark.parametrize("state", ["ready", "running", "retrying", "due"])
@pytest.mark.parametrize("call", ["discard", "delete"])
async def test_deleting_jobs_passes_their_key_to_another_queue(table, call, state):
    await table.add("a", "b", queue="r", lock_key="k", delay=HOUR * (state == "due"))
    await table.age(2 * HOUR)
    await table.add("c", "d", lock_key="k")
    worker = await table.worker(("q", "r"))
    if state == "ready":
        await worker.session.survey()
    elif state != "due":
        claimed = await claim(worker, "r")
        await worker.settle(claimed * (state == "retrying"), "waiting", delay=HOUR)
    await (table.jobs.delete("r") if call == "delete" else table.jobs.discard("r", failed=False))
    assert ids(await claim(worker)) == ["c"]


async def test_deleting_blocked_jobs_frees_no_key(table):
    await table.add("a", lock_key="k")
    await table.add("b", queue="r", lock_key="k")
    await table.add("c", lock_key="k")
    worker = await table.worker()
    await claim(worker)
    assert await table.jobs.discard("r", failed=False) == 1
    assert await claim(worker) == []


async def test_blocked_jobs_are_waiting_jobs_for_operators_and_capacities(table):
    await table.add("holder", queue="r", lock_key="k")
    await table.add("a", "b", lock_key="k", capacity=2, arguments=b"12345")
    await table.age(HOUR)
    worker = await table.worker(("q", "r"))
    assert (await worker.session.survey()).ready == ["r"]
    record = await table.record()
    assert (record.waiting, record.scheduled, record.running, record.size) == (2, 0, 0, 10)
    assert record.oldest >= HOUR - 1
    [first] = await table.jobs.page("q", State.BLOCKED, 1)
    assert ids([first, *await table.jobs.page("q", State.BLOCKED, 9, first)]) == ["a", "b"]
    assert [*await table.jobs.insert([new("c", capacity=2)])] == ["c"]
    assert await table.jobs.discard("q", failed=False) == 2
    assert (await table.record()).waiting == 0


@pytest.mark.parametrize("is_same_process", [True, False])
async def test_workers_get_a_hint_for_the_next_holder(table, is_same_process):
    listener = await table.worker(jobs=table.jobs if is_same_process else await table.other_client())
    worker = listener if is_same_process else await table.worker()
    await table.add("a", "b", lock_key="k")
    await table.add("c", queue="r", lock_key="other")
    await table.add("d", lock_key="other")
    claimed = await claim(worker)
    async with expect_hint(listener):
        await worker.settle(claimed, "succeeded")
    await worker.claim()
    async with expect_hint(listener):
        await table.jobs.discard("r", failed=False)


async def test_the_copy_that_had_a_key_comes_first(table):
    retry_at = await table.jobs.now() + HOUR
    copies = [stored("b", 1.0, State.BLOCKED, lock_key="k"), stored("c", 2.0, State.BLOCKED, lock_key="k", crashes=2)]
    await table.restore([*copies, stored("a", retry_at, State.SCHEDULED, lock_key="k", holds=True)])
    worker = await table.worker()
    assert await claim(worker) == await worker.claim_suspect() == []
    await table.age(2 * HOUR)
    for name in "ab":
        claimed = await claim(worker)
        assert ids(claimed) == [name]
        await worker.settle(claimed, "succeeded")
    assert (await worker.claim(), ids(await worker.claim_suspect())) == ([], ["c"])


async def test_a_copy_does_not_take_a_key_from_its_holder(table):
    await table.add("a", lock_key="k")
    worker = await table.worker()
    claimed = await claim(worker)
    await table.restore([stored("b", 1.0, lock_key="k", holds=True), stored("c", 2.0, lock_key="k", holds=True)])
    for name in "bc":
        assert await claim(worker) == []
        await worker.settle(claimed, "succeeded")
        claimed = await worker.claim()
        assert ids(claimed) == [name]


async def test_jobs_that_were_held_and_released_keep_their_order(table):
    await table.add(*"abc", lock_key="k")
    worker = await table.worker()
    await worker.settle(await claim(worker), "waiting", failure=Failure())
    await worker.session.survey()
    jobs = await table.jobs.hold_stored("q", 9, "source", 1)
    assert {job.id: job.holds for job in jobs} == {"a": True, "b": False, "c": False}
    await table.jobs.release_held(ids(jobs))
    assert ids(await claim(worker)) == ["a"]
    assert await table.listed(State.BLOCKED) == ["b", "c"]


@pytest.mark.parametrize("is_due", [False, True])
async def test_a_job_that_leaves_the_table_passes_its_key_on(table, is_due):
    await table.add("a", queue="r", lock_key="k", delay=HOUR * is_due)
    await table.age(2 * HOUR)
    await table.add("b", lock_key="k")
    worker = await table.worker()
    if not is_due:
        await worker.session.survey()
    await table.jobs.hold_stored("r", 9, "source", 1)
    if not is_due:
        await table.jobs.drop_held("source", 2)
    assert ids(await claim(worker)) == ["b"]


async def test_concurrent_producers_and_workers_neither_overlap_nor_strand_the_jobs_of_a_key(table):
    done, running = {key: [] for key in "xyz"}, set()

    async def produce(jobs, key):
        for number in range(10):
            assert not await jobs.insert([new(f"{key}{number}", lock_key=key)])

    async def work(worker):
        while sum(map(len, done.values())) < 30:
            claimed = await claim(worker)
            keys = [job.id[0] for job in claimed]
            assert len({*keys} - running) == len(keys)
            running.update(keys)
            await trio.sleep(0.002)
            running.difference_update(keys)
            for job in claimed:
                done[job.id[0]].append(int(job.id[1:]))
            await worker.settle(claimed, "succeeded")

    with trio.fail_after(120):
        async with trio.open_nursery() as nursery:
            for key in done:
                jobs = await table.other_client()
                nursery.start_soon(work, await table.worker(jobs=jobs))
                nursery.start_soon(produce, jobs, key)
    assert [*done.values()] == [[*range(10)]] * 3
