"""Conformance: holding and releasing jobs."""

import pytest

from actors._jobs.table._values import AttemptRecord, HeldJob, QueueDeclaration, State
from lifecycle._util._struct import replace

from ._table import HOUR, ids, stored

ATTEMPTS = (AttemptRecord(error="a\0\udc80", worker="w", started_at=1.5), AttemptRecord(crashed=True, ended_at=2.5))


async def copies(table):
    """Return jobs in all the states that a copy can get."""
    fields = {"priority": 3, "secret": "x", "failures": 4, "attempts": ATTEMPTS, "enqueued_at": 0.5}
    fields |= {"module": "shop.jobs", "headers": '{"a": "b"}'}
    return [
        stored("failed", 1.0, State.FAILED, message_id="m", lock_key="k", **fields),
        stored("ready", 2.0, State.READY, crashes=1, lock_key="k", holds=True, **fields),
        stored("scheduled", await table.jobs.now() + HOUR, State.SCHEDULED, crashes=2, unique_key="u", **fields),
        stored("suspect", 3.0, State.SUSPECT, crashes=2, **fields),
    ]


async def held(table, source=None):
    return sorted(await table.jobs.held(source), key=lambda each: each.job.id)


async def test_restored_jobs_are_exact_copies_whatever_the_capacity(table):
    jobs = await copies(table)
    await table.restore(jobs[:2], 1)
    await table.restore([stored("ready", 9.0), *jobs], 50)
    assert [await table.jobs.get("q", job.id) for job in jobs] == jobs
    assert (await table.record()).capacity == 1


async def test_the_state_of_a_restored_job_follows_from_its_time(table):
    later = await table.jobs.now() + HOUR
    jobs = [stored("a", 1.0, State.RUNNING), stored("b", 2.0, State.SCHEDULED), stored("c", later, State.READY)]
    await table.restore(jobs)
    assert (await table.listed(State.READY), await table.listed(State.SCHEDULED)) == (["a", "b"], ["c"])


async def test_held_jobs_are_invisible_until_they_are_released(table):
    jobs = await copies(table)
    for _ in range(2):
        await table.jobs.hold(jobs, 1, "source", 7)
    assert await held(table) == await held(table, "source") == [HeldJob(job, "source", 7) for job in jobs]
    assert await held(table, "other") == await (await table.other_client("blog")).held() == []
    worker = await table.worker()
    assert (await worker.session.survey())[:2] == ([], [])
    assert await worker.session.exchange(1, [], [("q", 9)], "q") == []
    assert await table.jobs.get("q", "ready") is await table.jobs.get("q", "m") is None
    assert await table.jobs.control.retry("q", "failed") == await table.jobs.discard("q", failed=True) == 0
    await table.add("ready", "fits")
    await table.jobs.release_held(ids(jobs), 6)
    assert len(await held(table)) == len(jobs)
    await table.jobs.release_held(["failed", "missing"], 7)
    await table.jobs.release_held(ids(jobs))
    assert [await table.jobs.get("q", job.id) for job in jobs] == jobs
    assert await held(table) == []


async def test_late_calls_of_a_transfer_do_not_touch_a_released_job(table):
    await table.jobs.hold([stored("a", 1.0)], 100, "source", 1)
    await table.jobs.release_held(["a"])
    await (await table.worker()).claim()
    await table.jobs.release_held(["a"])
    await table.jobs.hold([stored("a", 1.0)], 100, "source", 2)
    await table.jobs.drop_held("source", 9)
    assert await table.listed(State.RUNNING) == ["a"]


async def test_only_a_higher_token_of_the_same_source_replaces_a_held_job(table):
    for at, source, token in (1.0, "s", 5), (2.0, "s", 6), (3.0, "s", 6), (4.0, "s", 4), (5.0, "other", 9):
        await table.jobs.hold([stored("a", at)], 100, source, token)
    assert await held(table) == [HeldJob(stored("a", 2.0), "s", 6)]


async def test_only_the_older_tokens_of_one_source_are_dropped(table):
    for id, source, token in ("a", "s", 1), ("b", "s", 1), ("c", "s", 2), ("d", "other", 1):
        await table.jobs.hold([stored(id, 1.0)], 100, source, token)
    await (await table.other_client("blog")).drop_held("s", 9)
    await table.jobs.drop_held("s", 2, [])
    await table.jobs.drop_held("s", 2, ["a", "c", "d"])
    assert [each.job.id for each in await held(table)] == ["b", "c", "d"]
    await table.jobs.drop_held("s", 2)
    assert [each.job.id for each in await held(table)] == ["c", "d"]


@pytest.mark.parametrize("is_held", [False, True])
@pytest.mark.parametrize("is_dropped", [False, True])
async def test_an_unfinished_copy_wins_over_a_failed_one_unless_it_is_dropped(table, is_held, is_dropped):
    await table.jobs.hold([stored("a", 1.0, State.FAILED)], 100, "dead letters", 1)
    if not is_held:
        await table.jobs.release_held(["a"])
    await table.jobs.hold([stored("a", 2.0, State.FAILED)], 100, "s", 1)
    assert await held(table, "s") == []
    for token in 1, 2:
        await table.jobs.hold([stored("a", 3.0)], 100, "s", token)
    assert await held(table) == [HeldJob(stored("a", 3.0), "s", 2)]
    await (table.jobs.drop_held("s", 3) if is_dropped else table.jobs.release_held(["a"]))
    job = await table.jobs.get("q", "a")
    assert (job.state, job.at, job.arguments) == ((State.FAILED, 1.0, b"a") if is_dropped else (State.READY, 3.0, b"a"))


async def test_stored_jobs_are_held_in_pages_and_can_be_released_again(table):
    jobs = [*await copies(table), stored("first", 1.0, priority=3), stored("last", 1.0)]
    await table.restore([*jobs, stored("elsewhere", 1.0, queue="r")])
    found = []
    while page := await table.jobs.hold_stored("q", 2, "out", 1):
        assert len(page) <= 2
        found += page
    assert [job.id for job in found if job.state == State.READY] == ["first", "ready", "last"]
    jobs.sort(key=lambda job: job.id)
    assert sorted(found, key=lambda job: job.id) == [each.job for each in await held(table, "out")] == jobs
    await table.jobs.drop_held("out", 2, ["first"])
    await table.jobs.release_held(ids(jobs))
    assert [await table.jobs.get("q", job.id) for job in jobs] == [None if job.id == "first" else job for job in jobs]


async def test_no_job_is_held_while_a_live_worker_runs_one(table):
    await table.add("a", "b")
    worker = await table.worker()
    await worker.claim(1)
    assert await table.jobs.hold_stored("q", 9, "out", 1) == []
    await table.set_health([worker], silent_for=table.ttl(worker) + 1)
    assert ids(await table.jobs.hold_stored("q", 9, "out", 1)) == ["a", "b"]


async def test_finished_jobs_are_copied_with_their_results_until_they_expire(table):
    await table.add("kept", "plain", "cancelled")
    worker, other = await table.worker(), await table.other_client("other")
    await worker.settle(await worker.claim(1), "succeeded", result=b"\0\xff", keep=HOUR)
    await worker.settle(await worker.claim(1), "succeeded")
    await table.jobs.control.cancel("q", ["cancelled"])
    jobs = [await table.jobs.control.find(id) for id in ("kept", "plain", "cancelled")]
    assert [each.expires_at is None for each in jobs] == [False, True, False]
    expired = replace(jobs[0], job=replace(jobs[0].job, id="expired"), expires_at=jobs[0].now - 1)
    for _ in range(2):  # The second copy is into a queue that was deleted.
        await other.delete("q")
        await other.declare([QueueDeclaration("q", 1, None, is_served=False)])
        await other.restore_finished([*jobs, expired])
        assert [replace(await other.control.find(each.job.id), now=each.now, runs=each.runs) for each in jobs] == jobs
        assert (await other.control.find("expired"), (await other.queues())[0].unfinished) == (None, 0)
