"""Finding, listing, cancelling and pausing jobs, and the results that they keep, on every store."""

import random

import pytest
import trio

from actors._jobs.table._control import JOB_STATES, OLDEST, START
from actors._jobs.table._values import KEEP_CANCELLED, MAX_PAGE_BYTES, Failure, QueueDeclaration, Settlement, State
from lifecycle._util._struct import replace

from ._table import HOUR, ids, new

FAILURE = Failure(error="KeyError: 'é\0'", traceback="a\nb")


async def state_of(table, id):
    found = await table.jobs.control.find(id)
    return found and found.state


async def listed(table, state, queue="q", limit=1000):
    found, after = [], START
    while page := await table.jobs.control.newest(queue, state, limit, after):
        found += [each.job.id for each in page]
        after = page[-1].position
    return found


async def summarized(table, state, limit):
    found, after = [], START
    while page := await table.jobs.control.summaries("q", state, limit, after):
        found += page
        after = page[-1].position
    return found


async def test_a_page_of_a_listing_ends_with_the_job_that_fills_it(table):
    await table.add(*"abc", arguments=bytes(MAX_PAGE_BYTES // 2))
    newest = table.jobs.control.newest
    assert [each.job.id for each in await newest("q", None, 10, START)] == ["c", "b"]
    assert [each.job.arguments for each in await newest("q", None, 10, START, prefix=2)] == [bytes(2)] * 3
    assert await listed(table, None) == ["c", "b", "a"]
    assert [each.id for each in await table.jobs.control.summaries("q", None, 10, START)] == ["c", "b"]


async def one_in_each_state(table):
    """Store jobs that are named after their states, and return their worker."""
    worker = await table.worker()
    await table.add("succeeded", "kept", "failed", "retrying", "declined", "running")
    claims = {job.id: [job] for job in await worker.claim()}
    await worker.settle(claims["succeeded"], "succeeded")
    await worker.settle(claims["kept"], "succeeded", result=b"\x07", keep=HOUR)
    await worker.settle(claims["failed"], "failed", failure=FAILURE)
    await worker.settle(claims["retrying"], "waiting", delay=HOUR, failure=FAILURE)
    await worker.settle(claims["declined"], "waiting", delay=HOUR, result=b"lacks x")
    await table.add("cancelled")
    assert await table.jobs.control.cancel("q", ["cancelled"]) == 1
    await table.add("waiting", priority=3)
    await table.add("scheduled", delay=HOUR)
    return worker


async def test_each_job_is_found_listed_and_counted_in_its_state(table):
    await one_in_each_state(table)
    await table.add("elsewhere", queue="other")
    control, others = table.jobs.control, {"succeeded": ["kept"], "waiting": ["declined"]}
    for state in JOB_STATES:
        expected = [state, *others.get(state, [])]
        assert sorted(await listed(table, state)) == sorted(expected)
        assert [await state_of(table, id) for id in expected] == [state] * len(expected)
    assert len(await listed(table, None, limit=2)) == 9
    assert (await listed(table, "waiting", None))[0] == "elsewhere"
    assert await control.find("unknown") is None
    other, queue = await control.overview(None, with_counts=True)
    assert (other.name, other.succeeded, other.workers) == ("other", 0, ())
    assert (queue.running, queue.overdue, queue.retrying) == (1, 1, 1)
    assert (queue.succeeded, queue.cancelled, queue.recent_failures) == (2, 1, 1)
    assert (-0.01 < queue.wait < 60, 0 <= queue.mean_duration < 60) == (True, True)
    assert await (await table.other_client("bank")).control.find("waiting") is None


@pytest.mark.parametrize("limit", [1, 4, 100])
async def test_summaries_are_those_of_the_listed_details(table, limit):
    def shown(job):
        """Only `attempts` reads the worker and its start, which the stores keep for different states."""
        return replace(job, worker="", started_at=None), job.attempts()

    await one_in_each_state(table)
    await table.add("elsewhere", queue="other")
    await table.add("low", "lower", priority=-1000, secret="token")
    await table.add("holder", "blocked", lock_key="k")
    assert len(await summarized(table, None, limit)) == 13
    for state in None, *JOB_STATES:
        details = await table.jobs.control.newest("q", state, 100, START)
        assert [*map(shown, await summarized(table, state, limit))] == [shown(each.summary()) for each in details]


@pytest.mark.parametrize("priorities", [1, 2, 8, 9])
@pytest.mark.parametrize("limit", [1, 7, 100])
async def test_summaries_interleave_the_priorities(table, priorities, limit):
    for batch in "abc":  # The jobs of a batch have the same time, so their ids order them.
        await table.jobs.insert_all([new(f"{batch}{n:02}", priority=n % priorities) for n in range(12)])
    found = [(job.id, job.priority) for job in await summarized(table, None, limit)]
    assert found == [(f"{batch}{n:02}", n % priorities) for batch in "cba" for n in reversed(range(12))]


async def test_details_have_the_worker_the_result_and_the_arguments(table):
    await one_in_each_state(table)
    find = table.jobs.control.find
    for id in "succeeded", "kept", "running":
        found = await find(id)
        assert (found.worker, found.job.attempts) == ("host:1", ())
        assert abs(found.now - found.started_at) < 60
    assert ((await find("succeeded")).job.arguments, (await find("succeeded")).result) == (b"", b"")
    assert ((await find("kept")).job.arguments, (await find("kept")).result) == (b"kept", b"\x07")
    assert (await find("kept", prefix=0)).job.arguments == b""
    assert (await find("declined")).result == b"lacks x"
    assert (await find("failed")).job.attempts[0].traceback == "a\nb"


@pytest.mark.parametrize("limit", [1, 7, 1000])
@pytest.mark.parametrize("delay", [0, HOUR])
async def test_pages_are_newest_first_whatever_the_priorities(table, limit, delay):
    names = [f"{random.Random(number).random():.6f}" for number in range(30)]
    for start in range(0, 30, 10):  # The jobs of one insert share their enqueue time.
        batch = [new(name, priority=place % 3, delay=delay) for place, name in enumerate(names[start : start + 10])]
        await table.jobs.insert(batch)
    assert await listed(table, None, limit=limit) == names[::-1]


async def test_the_successes_of_one_exchange_keep_their_order(table):
    await table.add(*(names := ["c", "a", "d", "b"]))
    worker = await table.worker()
    await worker.settle(await worker.claim(), "succeeded")
    assert await listed(table, "succeeded", limit=1) == names[::-1]


async def test_a_due_job_is_waiting_although_no_worker_has_promoted_it(table):
    await table.add("due", delay=HOUR)
    await table.add("later", delay=3 * HOUR)
    await table.age(2 * HOUR)
    assert (await listed(table, "waiting"), await listed(table, "scheduled")) == (["due"], ["later"])
    [queue] = await table.jobs.control.overview("q", with_counts=True)
    assert (queue.overdue, round(queue.wait / HOUR, 1)) == (1, 1)


async def test_only_an_unfinished_job_of_that_queue_is_cancelled(table):
    worker, control = await one_in_each_state(table), table.jobs.control
    assert await control.cancel("other", ["waiting", "running"]) == 0
    assert await control.cancel("q", ["succeeded", "kept", "failed", "cancelled", "unknown"]) == 0
    assert await control.cancel("q", ["waiting", "scheduled", "retrying", "declined", "running"]) == 5
    assert (len(await listed(table, "cancelled")), await listed(table, "running")) == (5, ["running"])
    assert [*await worker.session.cancelled(["running", "unknown"])] == ["running"]
    record = await table.record()
    assert (record.waiting, record.scheduled, record.running, await worker.claim()) == (0, 0, 1, [])


async def test_cancelling_frees_the_keys_and_the_room(table):
    worker, control = await table.worker(), table.jobs.control
    await table.jobs.insert_all([new("a", capacity=3, lock_key="k", unique_key="u")])
    await table.add("b", "c", capacity=3, lock_key="k")
    await worker.session.survey()
    assert ((await control.find("c")).holder, await control.has_room("q")) == ("a", False)
    assert await control.cancel("q", ["a", "b"]) == 2
    assert (await table.jobs.insert_all([new("d", capacity=3, unique_key="u")])).ids == ["d"]
    assert (ids(await worker.claim()), await control.has_room("q")) == (["c", "d"], True)


@pytest.mark.parametrize("end", ["failed", "retry", "returned", "crashed", "rescue", "leave", "join"])
async def test_a_cancelled_claim_never_runs_again(table, end):
    worker, other = await table.worker(), await table.worker()
    await table.add("a", "b", lock_key="k")
    await worker.session.survey()
    claims = await worker.claim()
    assert await table.jobs.control.cancel("q", ["a"]) == 1
    assert await other.claim() == []
    match end:
        case "failed":
            await worker.settle(claims, "failed", failure=FAILURE)
        case "retry":
            await worker.settle(claims, "waiting", delay=HOUR, failure=FAILURE)
        case "returned" | "crashed":
            await worker.settle(claims, "waiting" if end == "returned" else end)
        case "rescue":
            await table.rescue(other, worker)
            assert await worker.join(claims) == ["a"]
        case "leave":
            await worker.session.leave({})
        case "join":
            await worker.join()
    assert (await listed(table, "cancelled"), ids(await other.claim())) == (["a"], ["b"])


@pytest.mark.parametrize("keep", [None, HOUR])
async def test_a_cancelled_job_that_returns_has_succeeded(table, keep):
    worker = await table.worker()
    await table.add("a")
    claims = await worker.claim()
    await table.jobs.control.cancel("q", ["a"])
    await worker.settle(claims, "succeeded", keep=keep)
    assert await state_of(table, "a") == "succeeded"


async def test_expired_jobs_disappear_and_are_deleted(table):
    await one_in_each_state(table)
    column = "expires_at" if table.kind == "postgres" else "result_expires_at"
    for seconds, left in (HOUR + 1, ["cancelled", "kept"]), (HOUR, ["cancelled"]), (KEEP_CANCELLED, []):
        await table.sql(f"UPDATE tenure_jobs SET {column} = {column} - {seconds}")
        await table.jobs.clean_up()
        assert (await state_of(table, "kept"), await listed(table, "succeeded")) == (None, ["succeeded"])
        assert sorted(await table.sql(f"SELECT id FROM tenure_jobs WHERE {column} > 0")) == [(id,) for id in left]


async def test_a_paused_queue_takes_jobs_and_gives_none(table):
    control, worker = table.jobs.control, await table.worker()
    await control.set_paused("q", 100, is_paused=True)
    await table.jobs.declare([QueueDeclaration("q", 50, None, True)])
    await table.add("a")
    assert (await worker.claim(), (await control.overview("q", with_counts=False))[0].is_paused) == ([], True)
    await control.set_paused("q", 100, is_paused=False)
    assert ids(await worker.claim()) == ["a"]


async def test_concurrent_cancellations_lose_no_key_and_start_no_cancelled_job(table):
    names, rng = [f"j{number}" for number in range(120)], random.Random(1)
    await table.jobs.insert([new(name, capacity=1000, lock_key=f"k{place % 5}") for place, name in enumerate(names)])
    cancelled, started_late = set(), []

    async def work(worker):
        claims = []
        while (record := await table.record()).waiting + record.scheduled + record.running:
            await worker.session.survey()
            before = set(cancelled)
            ends = [Settlement(job.id, job.runs, rng.choice(["succeeded", "waiting", "waiting"])) for job in claims]
            claims = await worker.session.exchange(worker.epoch, ends, [("q", 2)], None)
            started_late.extend(job.id for job in claims if job.id in before)

    async def cancel(control):
        for _ in range(40):
            heads = [*await table.listed(State.RUNNING), *await table.listed(State.READY), rng.choice(names)]
            await control.cancel("q", chosen := rng.sample(heads, min(2, len(heads))))
            cancelled.update(chosen)

    with trio.fail_after(120):
        async with trio.open_nursery() as nursery:
            for _ in range(2):
                nursery.start_soon(work, await table.worker(jobs=await table.other_client()))
                nursery.start_soon(cancel, (await table.other_client()).control)
    ended = {state: set(await listed(table, state)) for state in ("cancelled", "succeeded")}
    assert (started_late, ended["cancelled"] | ended["succeeded"]) == ([], set(names))
    assert set() < ended["cancelled"] <= cancelled


@pytest.mark.parametrize(
    ("action", "changed"),
    [
        ("retry", {"failed": "waiting", "scheduled": "waiting", "retrying": "waiting", "declined": "waiting"}),
        ("discard", {"failed": None}),
        (
            "cancel",
            dict.fromkeys(["waiting", "scheduled", "retrying", "declined"], "cancelled") | {"running": "running"},
        ),
    ],
)
async def test_an_action_changes_only_the_states_that_it_applies_to(table, action, changed):
    await one_in_each_state(table)
    control = table.jobs.control
    rows = await control.newest("q", None, 100, START)
    assert await control.change(action, "other", rows) == 0
    assert await control.change(action, "q", rows) == len(changed)
    assert {row.job.id: await state_of(table, row.job.id) for row in rows} == {
        r.job.id: r.state for r in rows
    } | changed


async def test_an_action_skips_a_job_that_has_changed_since_it_was_read(table):
    control, worker = table.jobs.control, await table.worker()
    await table.add("é\\a")
    waiting = [await control.find("é\\a")]
    claims = await worker.claim()
    running = [await control.find("é\\a")]
    assert await control.change("cancel", "q", waiting) == 0
    await worker.settle(claims, "waiting", delay=HOUR, failure=FAILURE)
    retrying = [await control.find("é\\a")]
    assert [await control.change("cancel", "q", rows) for rows in (waiting, running)] == [0, 0]
    assert [await control.change("retry", "q", retrying) for _ in range(2)] == [1, 0]
    await worker.settle(await worker.claim(), "failed", failure=FAILURE)
    failed = await control.oldest_failed("q", 10, OLDEST)
    assert (failed[0].job.failures, await control.change("retry", "q", retrying)) == (2, 0)
    assert await control.change("retry", "q", failed) == 1
    assert await control.change("cancel", "q", failed) == 0
    await worker.settle(await worker.claim(), "failed", failure=FAILURE)
    assert [await control.change(action, "q", failed) for action in ("retry", "discard")] == [0, 0]
    assert await state_of(table, "é\\a") == "failed"


async def test_a_job_that_is_run_early_respects_its_lock_key(table):
    control, worker = table.jobs.control, await table.worker()

    async def claim():
        await worker.session.survey()
        return await worker.claim()

    await table.add("holder", lock_key="k")
    await worker.settle(await claim(), "waiting", delay=HOUR, failure=FAILURE)
    await table.add("early", lock_key="k", delay=HOUR)
    await table.add("next", lock_key="k")
    assert await control.change("retry", "q", [await control.find("early")]) == 1
    assert await claim() == []
    assert await control.change("retry", "q", [await control.find("holder")]) == 1
    for expected in "holder", "next", "early":
        claims = await claim()
        assert ids(claims) == [expected]
        await worker.settle(claims, "succeeded")


async def test_reads_return_only_a_prefix_of_large_arguments(table):
    control, worker, data = table.jobs.control, await table.worker(), random.Random(1).randbytes(100_000)
    await table.jobs.insert([new("large")._replace(arguments=data), new("small")._replace(arguments=b"small")])
    await worker.settle(await worker.claim(), "failed", failure=FAILURE)
    found = [await control.find(id, prefix=10) for id in ("large", "small")]
    for rows in found, await control.newest("q", None, 9, START, 10), await control.oldest_failed("q", 9, OLDEST, 10):
        assert {(each.job.arguments, each.size) for each in rows} == {(data[:10], 100_000), (b"small", 5)}
