"""Conformance: claims, settlements, surveys and hints."""

from contextlib import asynccontextmanager

import pytest
import trio

from actors._jobs.table._values import MAX_ATTEMPT_RECORDS, Failure, QueueDeclaration, Settlement, State

from ._table import HOUR, ids, new, stored


async def test_claims_go_by_priority_then_age_and_only_to_the_queues_asked_for(table):
    priorities = {"e": 0, "d": 1000, "c": -1000, "b": 1000, "a": 0}
    await table.jobs.insert([new(name, priority=priority) for name, priority in priorities.items()])
    await table.jobs.insert([new("later", priority=1000, delay=HOUR), new("r1", "r"), new("r2", "r"), new("s1", "s")])
    worker = await table.worker()
    claimed = await worker.session.exchange(1, [], [("r", 1), ("missing", 1), ("s", 0), ("q", 3)], None)
    assert [(job.queue, job.id, job.runs) for job in claimed] == [("r", "r1", 1), *(("q", name, 1) for name in "dbe")]
    assert ids(await worker.claim()) == ["a", "c"]
    assert await worker.claim() == []


async def test_concurrent_workers_never_claim_the_same_job(table):
    names = [str(number) for number in range(60)]
    await table.add(*names)
    claimed = []

    async def drain(worker):
        while jobs := await worker.claim(3):
            claimed.extend(ids(jobs))

    workers = [await table.worker(jobs=await table.other_client()) for _ in range(3)]
    async with trio.open_nursery() as nursery:
        for worker in workers:
            nursery.start_soon(drain, worker)
    assert sorted(claimed) == sorted(names)


async def test_max_running_holds_over_all_workers_and_a_settlement_frees_its_place_first(table):
    await table.jobs.declare([QueueDeclaration("q", 100, 3, True)])
    await table.add(*"abcde")
    await table.restore([stored("suspect", 1.0, crashes=2)])
    one, other = await table.worker(), await table.worker()
    first, _ = await one.claim(2)
    assert ids(await other.claim()) == ["c"]
    assert await other.claim() == await other.claim_suspect() == []
    assert ids(await one.session.exchange(1, [Settlement(first.id, 1, "succeeded")], [("q", 9)], None)) == ["d"]


async def test_a_paused_queue_has_no_claims(table):
    await table.add("a")
    await table.restore([stored("suspect", 1.0, crashes=2)])
    await table.sql("UPDATE tenure_job_queues SET paused = true")
    assert await (await table.worker()).session.exchange(1, [], [("q", 1)], "q") == []


async def test_a_succeeded_job_loses_its_arguments(table):
    await table.add("a")
    await table.age(HOUR)
    worker = await table.worker()
    await worker.settle(await worker.claim(), "succeeded")
    job = await table.jobs.get("q", "a")
    assert (job.state, job.arguments) == (State.SUCCEEDED, b"")
    assert job.at >= job.enqueued_at + HOUR - 1


async def test_a_failure_is_recorded_with_any_text(table):
    text = "nul \0 surrogate \udc80 quote \"' backslash \\u0000 %s emoji \U0001f600\n"
    await table.add("a")
    worker, before = await table.worker(), await table.jobs.now()
    failure = Failure(error_type="E" + text, error="e" + text, location="l" + text, traceback="t" + text)
    await worker.settle(await worker.claim(), "failed", failure=failure)
    job = await table.jobs.get("q", "a")
    [attempt] = job.attempts
    assert (job.state, job.failures, job.crashes, job.arguments) == (State.FAILED, 1, 0, b"a")
    assert [attempt.error_type, attempt.error, attempt.location, attempt.traceback] == [each + text for each in "Eelt"]
    assert (attempt.worker, attempt.crashed) == ("host:1", False)
    assert before <= attempt.started_at <= attempt.ended_at <= await table.jobs.now()


async def test_only_the_last_attempts_are_kept_and_all_are_counted(table):
    await table.add("a", scheduled_at=5.0)
    worker = await table.worker()
    for number in range(MAX_ATTEMPT_RECORDS + 2):
        await worker.session.survey()
        [job] = await worker.claim()
        assert (job.runs, job.failures, job.scheduled_at) == (number + 1, number, 5.0)
        await worker.settle([job], "waiting", failure=Failure(error=str(number)))
    attempts = (await table.jobs.get("q", "a")).attempts
    assert [int(attempt.error) for attempt in attempts] == list(range(2, MAX_ATTEMPT_RECORDS + 2))


async def test_a_returned_job_keeps_its_place_and_a_retried_one_goes_last(table):
    await table.add(*"abcd")
    worker = await table.worker()
    failed, delayed, returned = await worker.claim(3)
    await worker.settle([failed], "waiting", failure=Failure())
    await worker.settle([delayed], "waiting", delay=HOUR)
    await worker.settle([returned], "waiting")
    await worker.session.survey()
    assert [(job.id, job.failures) for job in await worker.claim()] == [("c", 0), ("d", 0), ("a", 1)]
    await table.age(HOUR + 1)
    await worker.session.survey()
    assert [(job.id, job.failures) for job in await worker.claim()] == [("b", 0)]


async def test_a_crashed_job_is_recorded_goes_last_and_cannot_be_taken_back(table):
    await table.add("a", "b")
    worker = await table.worker()
    claimed = await worker.claim(1)
    for _ in range(2):
        await worker.settle(claimed, "crashed")
    assert await worker.join(claimed) == ["a"]
    job = await table.jobs.get("q", "a")
    [attempt] = job.attempts
    assert (job.crashes, job.failures, attempt.crashed, attempt.worker, attempt.error) == (1, 0, True, "host:1", "")
    assert job.enqueued_at <= attempt.started_at <= attempt.ended_at
    await worker.session.survey()
    assert [(job.id, job.crashes) for job in await worker.claim()] == [("b", 0), ("a", 1)]


@pytest.mark.parametrize("delay", [0.0, HOUR])
async def test_a_job_is_a_suspect_after_its_second_crashed_settlement(table, delay):
    await table.restore([stored("a", 1.0, crashes=1)])
    worker = await table.worker()
    await worker.settle(await worker.claim(), "crashed", delay=delay)
    await worker.session.survey()
    assert await table.listed(State.SCHEDULED if delay else State.SUSPECT) == ["a"]
    await table.age(2 * HOUR)
    await worker.session.survey()
    assert (await worker.claim(), ids(await worker.claim_suspect())) == ([], ["a"])


@pytest.mark.parametrize("names", [["a"], ["a", "b"]], ids=["alone", "batch"])
@pytest.mark.parametrize("outcome", ["succeeded", "failed", "waiting", "crashed"])
async def test_a_settlement_needs_the_owner_and_the_token_of_the_claim(table, outcome, names):
    await table.add(*names)
    worker, other = await table.worker(), await table.worker()
    earlier = await worker.claim()
    await worker.settle(earlier, "waiting")
    current = await worker.claim()
    before = [await table.jobs.get("q", name) for name in names]
    await worker.settle(earlier, outcome, failure=Failure())
    await other.settle(current, outcome, failure=Failure())
    assert [await table.jobs.get("q", name) for name in names] == before


@pytest.mark.parametrize("outcome", ["failed", "waiting"])
async def test_a_repeated_settlement_counts_once(table, outcome):
    await table.add("a")
    worker = await table.worker()
    claimed = await worker.claim()
    await worker.settle(claimed, outcome, delay=HOUR, failure=Failure())
    before = await table.jobs.get("q", "a")
    await worker.settle(claimed, outcome, delay=HOUR, failure=Failure())
    assert await table.jobs.get("q", "a") == before


async def test_a_survey_promotes_due_jobs_and_finds_the_queues_with_work(table):
    now = await table.jobs.now()
    await table.jobs.insert([new("a", "ready"), new("b", "soon", delay=HOUR), new("c", "late", delay=3 * HOUR)])
    await table.restore([stored("d", now + HOUR, queue="crashed", crashes=2)])
    worker = await table.worker(("ready", "soon", "late", "crashed"))
    survey = await worker.session.survey()
    assert (survey.ready, survey.suspect) == (["ready"], [])
    assert 0 < survey.wait <= HOUR + 0.01
    await worker.claim(queue="ready")
    await table.age(2 * HOUR)
    survey = await worker.session.survey()
    assert (survey.ready, survey.suspect) == (["soon"], ["crashed"])
    assert await worker.claim(queue="late") == await worker.claim(queue="crashed") == []


async def test_a_survey_promotes_a_bounded_number_and_asks_for_the_next_at_once(table):
    await table.add(*(f"{number:04}" for number in range(1001)), delay=HOUR, capacity=2000)
    await table.age(2 * HOUR)
    worker = await table.worker()
    assert (await worker.session.survey()).wait == 0
    assert await table.listed(State.SCHEDULED) == ["1000"]
    assert (await worker.session.survey()).wait > 0
    assert (await table.record()).waiting == 1001


async def test_suspects_are_claimed_one_at_a_time_and_stay_suspects(table):
    await table.restore([stored("b", 1.0, crashes=2), stored("a", 2.0, crashes=3)])
    worker = await table.worker()
    assert await worker.claim() == []
    claimed = await worker.claim_suspect()
    assert [(job.id, job.crashes) for job in claimed] == [("b", 2)]
    await worker.settle(claimed, "waiting")
    assert await table.listed(State.SUSPECT) == ["b", "a"]
    await worker.claim_suspect()
    await worker.join()
    assert await table.listed(State.SUSPECT) == ["b", "a"]
    await worker.claim_suspect()
    await worker.session.leave({})
    assert await table.listed(State.SUSPECT) == ["b", "a"]


@asynccontextmanager
async def expect_hint(worker):
    """Wait after the block for a hint that it has caused."""
    hints = []
    async with trio.open_nursery() as nursery:
        nursery.start_soon(worker.session.listen, hints.append)
        with trio.fail_after(60):
            while not hints:  # noqa: ASYNC110 (Every store begins with a request to survey.)
                await trio.sleep(0.01)
        while hints:
            hints.clear()
            await worker.session.survey()
            await trio.sleep(0.1)
        yield
        with trio.fail_after(30):
            while not hints:  # noqa: ASYNC110
                await trio.sleep(0.01)
        assert set(hints) <= {"q", None}
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("is_same_process", [True, False])
async def test_workers_get_a_hint_whenever_a_job_may_have_become_claimable(table, is_same_process):
    listener = await table.worker(jobs=table.jobs if is_same_process else await table.other_client())
    worker, dead = await table.worker(), await table.worker()
    async with expect_hint(listener):
        await table.add("a")
    async with expect_hint(listener):
        await table.add("delayed", delay=HOUR)
    claimed = await worker.claim()
    async with expect_hint(listener):
        await worker.settle(claimed, "waiting")
    await dead.claim()
    async with expect_hint(listener):
        assert await table.rescue(worker, dead) == 1
    await worker.settle(await worker.claim(), "failed")
    async with expect_hint(listener):
        await table.jobs.retry("q")
    await worker.claim()
    async with expect_hint(listener):
        await worker.session.leave({})
    await table.jobs.hold([stored("held", 1.0)], 100, "source", 1)
    async with expect_hint(listener):
        await table.jobs.release_held(["held"])
