"""Conformance: counts, pages, retries, deletions and the cleanup."""

import pytest

from actors._jobs.table import _values
from actors._jobs.table._values import KEEP_FINISHED, MAX_PAGE_BYTES, MIN_KEEP_FINISHED, AttemptRecord, Cleanup, State

from ._table import HOUR, ids, new, stored

MANY = [f"{number:04}" for number in range(2001)]
"""More than two steps."""


async def test_queues_have_exact_counts_without_held_or_succeeded_jobs(table):
    await table.add(*"abcdef")
    await table.add("g", "h", "i", "j", delay=HOUR)
    await table.add("other", queue="a")
    await table.add_failed("k")
    await table.restore([stored("suspect", 1.0, crashes=2)])
    await table.jobs.hold([stored("held", 1.0), stored("held failed", 1.0, State.FAILED)], 100, "source", 1)
    worker = await table.worker()
    await worker.settle((await worker.claim(4))[:1], "succeeded")
    records = await table.jobs.queues()
    counts = [(each.name, each.waiting, each.scheduled, each.running, each.failed) for each in records]
    assert counts == [("a", 1, 0, 0, 0), ("q", 3, 4, 3, 1)]
    assert [each.size for each in records] == [len("other"), 9 + len("suspect")]
    assert await table.jobs.queue_ids() == {each.name: each.id for each in records}
    assert min(each.id for each in records) >= 1
    assert await table.jobs.queues("missing") == []


async def test_the_size_of_a_long_queue_covers_all_of_its_jobs(table):
    await table.add(*MANY, capacity=len(MANY))
    assert (await table.record()).size == 4 * len(MANY)


async def test_only_running_and_due_jobs_have_an_age(table):
    await table.add("later", delay=10 * HOUR)
    await table.age(HOUR)
    record = await table.record()
    assert (record.oldest, record.oldest_failed) == (None, None)
    await table.add("low", priority=-1)
    await table.age(HOUR)
    await table.add("high", priority=1)
    await table.add_failed("failed")
    record = await table.record()
    assert HOUR - 1 <= record.oldest < 1.5 * HOUR
    assert 59 <= record.oldest_failed < HOUR
    await (await table.worker()).claim()
    assert HOUR - 1 <= (await table.record()).oldest < 1.5 * HOUR
    await table.age(9 * HOUR)  # No survey has promoted it.
    await table.sql("DELETE FROM tenure_jobs WHERE id <> 'later'")
    assert HOUR - 1 <= (await table.record()).oldest < 1.5 * HOUR


async def test_configure_changes_only_the_given_settings(table):
    assert not await table.jobs.configure("q", capacity=1)
    await table.add("a")
    assert await table.jobs.configure("q", max_failed=0, settings='{"ü": "\\n"}')
    assert await table.jobs.configure("q", capacity=7)
    assert await table.jobs.configure("q")
    record = await table.record()
    assert (record.capacity, record.max_failed, record.settings) == (7, 0, '{"ü": "\\n"}')


async def test_only_a_failed_job_is_found_by_its_message_id(table):
    await table.add_failed("failed", message_id="m1")
    await table.restore([stored("ready", 1.0, message_id="m2")])
    await table.add("elsewhere", queue="r")
    assert (await table.jobs.get("q", "m1")).id == "failed"
    for queue, id in ("q", "m2"), ("q", ""), ("r", "m1"), ("r", "failed"), ("missing", "failed"):
        assert await table.jobs.get(queue, id) is None
    found = [await table.jobs.queue_of_failed(id) for id in ("failed", "m1", "ready", "m2", "")]
    assert found == ["q", "q", None, None, None]


@pytest.mark.parametrize("state", [State.READY, State.FAILED])
async def test_pages_continue_after_a_deleted_job_even_among_equal_times(table, state):
    rows = [("f", 3.0, 5), ("d", 1.0, 0), ("b", 2.0, 0), ("c", 2.0, 0), ("e", 2.0, 0), ("a", 0.5, -5)]
    await table.restore([stored(id, at, state, priority=priority) for id, at, priority in rows])
    found = []
    while page := await table.jobs.page("q", state, 2, found[-1] if found else None):
        assert len(page) == 2
        found += page
        await table.sql(f"DELETE FROM tenure_jobs WHERE id = '{page[-1].id}'")
    assert "".join(ids(found)) == ("fdbcea" if state == State.READY else "adbcef")


async def test_a_page_ends_with_the_job_that_fills_it(table):
    await table.add(*"abc", arguments=bytes(MAX_PAGE_BYTES // 2))
    assert await table.listed(State.READY) == ["a", "b"]
    assert ids(await table.jobs.hold_stored("q", 10, "source", 1)) == ["a", "b"]


async def test_a_retried_job_starts_afresh_behind_the_waiting_ones_and_keeps_its_attempts(table):
    attempts = (AttemptRecord(error="boom"),)
    await table.add_failed("a", priority=9, failures=3, crashes=2, attempts=attempts, message_id="m")
    await table.add("waiting")
    assert [await table.jobs.control.retry("q", id) for id in ("waiting", "missing", "m", "a")] == [0, 0, 1, 0]
    job = await table.jobs.get("q", "a")
    assert (job.priority, job.failures, job.crashes, job.attempts) == (0, 0, 0, attempts)
    assert ids(await (await table.worker()).claim()) == ["waiting", "a"]
    assert await table.jobs.control.retry("q", "a") == 0


async def test_retrying_all_takes_the_oldest_that_fit(table):
    await table.add_failed(*reversed(MANY), "last")
    await table.add_failed("elsewhere", queue="r")
    await table.add("waiting")
    await table.jobs.configure("q", capacity=len(MANY) + 1)
    assert await table.jobs.retry("q") == len(MANY)
    assert await table.listed(State.READY) == ["waiting", *reversed(MANY)]
    assert await table.jobs.retry("q") == await table.jobs.retry("missing") == 0
    assert await table.listed(State.FAILED) == ["last"]


async def test_a_job_that_fails_during_a_retry_is_not_retried_again(table, monkeypatch):
    await table.add_failed(*MANY[:1001])
    await table.jobs.configure("q", capacity=5000)
    worker = await table.worker(jobs=await table.other_client())
    writer = getattr(table.jobs, "_executor", table.jobs)
    write, steps = writer.write, []

    async def fail_after_first_step(*args, **kwargs):
        steps.append(await write(*args, **kwargs))
        if len(steps) == 1:
            await worker.settle(await worker.claim(1), "failed")
        return steps[-1]

    monkeypatch.setattr(writer, "write", fail_after_first_step)
    assert await table.jobs.retry("q") == 1001
    assert await table.listed(State.FAILED) == MANY[:1]


async def test_discarding_deletes_only_the_jobs_asked_for(table):
    await table.add_failed("one", message_id="m")
    await table.add_failed(*MANY)
    await table.add("done", "running", "ready")
    await table.add("scheduled", delay=HOUR)
    await table.add("elsewhere", queue="r")
    await table.jobs.hold([stored("held", 1.0)], 100, "source", 1)
    worker = await table.worker()
    done, running = await worker.claim(2)
    await worker.settle([done], "succeeded")
    assert [await table.jobs.discard("q", failed=True, id=id) for id in ("ready", "m", "one")] == [0, 1, 0]
    assert await table.jobs.discard("q", failed=False) == 3
    await table.add("new")
    assert await table.jobs.discard("q", failed=True) == len(MANY)
    assert await worker.join([running]) == ["running"]
    record = await table.record()
    assert (record.waiting, record.scheduled, record.running, record.failed, record.finished) == (1, 0, 0, 0, 3)
    assert (await table.jobs.get("q", "done")).state == State.SUCCEEDED
    assert (len(await table.jobs.held()), await table.listed(State.READY, "r")) == (1, ["elsewhere"])


async def test_a_deleted_queue_starts_empty_and_still_repeats_no_succeeded_job(table):
    await table.add("done", *MANY, capacity=5000)
    await table.add_failed(*(f"failed {name}" for name in MANY))
    worker = await table.worker()
    await worker.settle(await worker.claim(1), "succeeded")
    await table.jobs.hold([stored("held", 1.0)], 100, "source", 1)
    assert [await table.jobs.delete("q") for _ in range(2)] == [True, False]
    assert await table.jobs.queues() == []
    assert await table.sql("SELECT id FROM tenure_jobs") == [("done",)]
    assert not await table.jobs.insert([new("done", capacity=3), new(MANY[0], capacity=3)])
    record = await table.record()
    assert (record.capacity, record.waiting, record.failed) == (3, 1, 0)


async def test_deleting_a_queue_spares_the_held_jobs_of_other_queues_and_apps(table):
    blog = await table.other_client("blog")
    for jobs in table.jobs, blog:
        await jobs.hold([stored("a", 1.0), stored("b", 1.0, queue="r")], 100, "source", 1)
    await table.jobs.delete("q")
    assert [[each.job.id for each in await jobs.held()] for jobs in (table.jobs, blog)] == [["b"], ["a", "b"]]


async def finish(table, worker, *names):
    await table.add(*names, capacity=5000)
    await worker.settle(await worker.claim(5000), "succeeded")


async def clean_up(table):
    while (await table.jobs.clean_up()).has_more:
        pass
    return sorted(id for (id,) in await table.sql("SELECT id FROM tenure_jobs"))


async def test_only_succeeded_jobs_expire(table):
    worker = await table.worker()
    await finish(table, worker, *MANY)
    await table.add_failed("failed")
    await table.add("waiting", queue="r")
    await table.age(KEEP_FINISHED / 2 + 1)
    await finish(table, worker, "recent")
    await table.age(KEEP_FINISHED / 2)
    assert await clean_up(table) == ["failed", "recent", "waiting"]


async def test_surplus_succeeded_jobs_go_early_but_stay_long_enough_for_a_repeated_insert(table, monkeypatch):
    monkeypatch.setattr(_values, "MAX_FINISHED", 2)
    worker = await table.worker()
    for name in "abc":
        await finish(table, worker, name)
        await table.age(MIN_KEEP_FINISHED + 1)
    assert await clean_up(table) == ["b", "c"]
    await finish(table, worker, *"def")
    assert await clean_up(table) == ["d", "e", "f"]


async def test_failed_jobs_are_dropped_only_beyond_max_failed(table):
    await table.add_failed(*"cba")
    await table.add_failed(*MANY, queue="r")
    assert await table.jobs.clean_up() == Cleanup({}, has_more=False)
    await table.jobs.configure("q", max_failed=1)
    assert await table.jobs.clean_up() == Cleanup({"q": 2}, has_more=False)
    await table.jobs.configure("r", max_failed=0)
    assert await clean_up(table) == ["a"]
    assert [each.dropped for each in await table.jobs.queues()] == [2, len(MANY)]
