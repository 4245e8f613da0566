"""Conformance: joining, heartbeats, rescues and leaving."""

import pytest
from msgspec.structs import replace

from actors._jobs.table._values import MAX_SUSPECT_DELAY, Beat, Settlement, State

from ._table import HOUR, Worker, ids, runs, stored


async def test_a_session_alone_is_no_worker(table):
    await table.add("a")
    async with table.jobs.worker(table.declaration()) as session:
        assert await session.exchange(1, [], [("q", 1)], None) is None
        assert await session.beat({}, had_error=False) == Beat(is_member=False, rescued=0)
        assert (await table.record()).workers == ()
        await session.join(1, {})
        await session.exchange(1, [], [("q", 1)], None)
    assert await table.listed(State.RUNNING) == ["a"]


async def test_a_join_fences_the_exchanges_of_earlier_epochs(table):
    await table.add("a", "b")
    worker = await table.worker()
    claimed = await worker.claim(1)
    assert await worker.join(claimed) == []
    for epoch in 1, 3:
        assert await worker.session.exchange(epoch, [Settlement("a", 1, "succeeded")], [("q", 1)], None) is None
    assert (await table.listed(State.RUNNING), await table.listed(State.READY)) == (["a"], ["b"])


async def test_a_join_returns_the_claims_that_the_worker_never_saw(table):
    await table.add(*"abcde")
    worker, other = await table.worker(), await table.worker()
    known, unseen, settled = await worker.claim(3)
    [foreign] = await other.claim(1)
    await worker.settle([settled], "succeeded")
    assert await worker.join([known, settled, foreign, replace(known, id="missing")]) == ["c", "d", "missing"]
    assert await table.listed(State.RUNNING) == ["a", "d"]
    assert [(job.id, job.crashes) for job in await worker.claim()] == [(unseen.id, 0), ("e", 0)]


async def test_a_join_does_not_take_a_later_claim_of_a_job_for_the_known_one(table):
    await table.add("a")
    worker = await table.worker()
    known = await worker.claim()
    await worker.session.exchange(1, [Settlement("a", 1, "waiting")], [("q", 1)], None)  # Its reply is lost.
    assert await worker.join(known) == ["a"]
    assert await table.listed(State.READY) == ["a"]


async def test_a_join_changes_no_job_that_the_worker_knows(table):
    await table.restore([stored("a", 1.0, crashes=1)])
    worker = await table.worker()
    claimed = await worker.claim()
    before = await table.jobs.get("q", "a")
    assert await worker.join(claimed) == []
    assert await table.jobs.get("q", "a") == before


async def test_a_join_takes_back_no_job_that_was_rescued_from_another_claim(table):
    await table.add("a")
    worker = await table.worker()
    known = await worker.claim()
    await worker.session.exchange(1, [Settlement("a", 1, "waiting")], [("q", 1)], None)  # Its reply is lost.
    await table.rescue(await table.worker(), worker)
    assert await worker.join(known) == ["a"]
    assert await table.listed(State.READY) == ["a"]


@pytest.mark.parametrize("names", [["a"], ["a", "b"]], ids=["alone", "batch"])
@pytest.mark.parametrize("outcome", ["succeeded", "failed"])
async def test_a_settlement_does_not_apply_to_a_rescued_job(table, outcome, names):
    await table.add(*names)
    worker = await table.worker()
    claimed = await worker.claim()
    await table.rescue(await table.worker(), worker)
    await worker.join()
    await worker.settle(claimed, outcome)
    assert await table.listed(State.READY) == names


async def test_a_rescue_returns_only_the_jobs_of_silent_workers(table):
    await table.add("a", "b")
    silent, live = await table.worker(), await table.worker()
    await silent.claim(1)
    await live.claim(1)
    assert await table.rescue(await table.worker(), silent) == 1
    assert await table.listed(State.RUNNING) == ["b"]


async def test_a_late_join_changes_nothing(table):
    await table.add("a")
    worker = await table.worker()
    await worker.join()
    claimed = await worker.claim()
    await worker.session.join(1, {})
    assert await table.listed(State.RUNNING) == ["a"]
    assert await worker.settle(claimed, "succeeded") == []


async def test_a_late_join_takes_back_no_rescued_job(table):
    await table.add("a")
    paused = await table.worker()
    claimed = await paused.claim()
    await table.rescue(await table.worker(), paused)
    await paused.join()
    await paused.session.join(1, runs(claimed))
    await paused.settle(claimed, "failed")
    assert await table.listed(State.READY) == ["a"]


async def test_a_rescue_returns_jobs_to_their_places_and_records_the_crash(table):
    await table.add(*"abc")
    dead, live = await table.worker(), await table.worker()
    claimed = await dead.claim(1)
    await live.claim(1)
    assert await table.rescue(live, dead) == 1
    job = await table.jobs.get("q", "a")
    [attempt] = job.attempts
    assert (job.crashes, job.failures, attempt.crashed, attempt.worker, attempt.error) == (1, 0, True, "host:1", "")
    assert attempt.started_at <= attempt.ended_at + 0.01
    assert await dead.beat() == Beat(is_member=False, rescued=0)
    assert await dead.settle(claimed, "succeeded") is None
    assert [(job.id, job.runs, job.crashes) for job in await live.claim()] == [("a", 2, 1), ("c", 1, 0)]
    assert await live.beat() == Beat(is_member=True, rescued=0)


@pytest.mark.parametrize(("crashes", "delay"), [(1, 1), (2, 2), (4, 8), (2000, MAX_SUSPECT_DELAY)])
async def test_a_job_that_keeps_crashing_is_delayed_and_isolated(table, crashes, delay):
    await table.restore([stored("a", 1.0, crashes=crashes)])
    dead, live = await table.worker(), await table.worker()
    await dead.session.exchange(1, [], [("q", 1)], "q")
    await table.rescue(live, dead)
    job = await table.jobs.get("q", "a")
    assert (job.state, job.crashes) == (State.SCHEDULED, crashes + 1)
    assert job.at - job.attempts[-1].ended_at == pytest.approx(delay, abs=0.01)
    await table.age(HOUR)
    assert (await live.session.survey()).suspect == ["q"]


async def test_a_paused_worker_gets_back_the_jobs_that_nobody_has_claimed(table):
    await table.add("a", "b")
    await table.restore([stored("crashed before", await table.jobs.now() - 1, crashes=1, priority=-1)])
    paused, live = await table.worker(), await table.worker()
    claimed = await paused.claim()
    await table.rescue(live, paused)
    await live.claim(1)
    assert await paused.join(claimed) == ["a"]
    running = await table.jobs.page("q", State.RUNNING, 10)
    assert [(job.crashes, len(job.attempts)) for job in running] == [(1, 1), (0, 0), (1, 0)]
    await paused.settle(claimed, "succeeded")
    assert (await table.listed(State.RUNNING), await live.claim()) == (["a"], [])


@pytest.mark.parametrize("how", ["settled", "left", "joined", "held"])
async def test_a_join_takes_back_no_job_that_the_worker_has_given_up(table, how):
    await table.add("a")
    worker = await table.worker()
    claimed = await worker.claim()
    if how == "settled":
        await worker.settle(claimed, "waiting")
    elif how == "left":
        await worker.session.leave({})
    elif how == "joined":
        await worker.join()
    else:
        await table.set_health([worker], silent_for=table.ttl(worker) + 1)
        await table.jobs.hold_stored("q", 1, "source", 1)
        await table.jobs.release_held(["a"])
    assert await worker.join(claimed) == ["a"]
    assert await table.listed(State.READY) == ["a"]


@pytest.mark.parametrize("doubt", ["new", "error", "gap"])
async def test_only_a_worker_that_has_been_healthy_for_the_ttl_rescues(table, doubt):
    await table.add("a")
    silent, rescuer = await table.worker(), await table.worker()
    await silent.claim()
    ttl, interval = table.ttl(rescuer), rescuer.session.beat_interval
    await table.set_health([silent], silent_for=10 * ttl, healthy_for=10 * ttl)
    if doubt != "new":
        await table.set_health([rescuer], silent_for=2 * interval + 1 if doubt == "gap" else 0, healthy_for=10 * ttl)
    assert await rescuer.beat(had_error=doubt == "error") == Beat(is_member=True, rescued=0)
    assert await rescuer.beat() == Beat(is_member=True, rescued=0)
    assert await table.rescue(rescuer, silent) == 1


async def test_a_worker_with_a_recent_heartbeat_or_of_another_app_keeps_its_jobs(table):
    blog = await table.other_client("blog")
    await table.add("a")
    slow, rescuer, foreign = await table.worker(), await table.worker(), await table.worker(jobs=blog)
    await slow.claim()
    await table.set_health([slow], silent_for=10 * table.ttl(slow))
    await slow.beat()
    assert await table.rescue(rescuer, foreign) == 0
    assert (await slow.beat()).is_member
    assert (await foreign.beat()).is_member


async def test_a_store_that_sees_a_death_rescues_in_the_next_survey(table):
    await table.add("a", "b")
    paused, live = await table.worker(jobs=await table.other_client()), await table.worker()
    await paused.claim(1)
    async with (await table.other_client()).worker(table.declaration()) as session:
        dead = Worker(0, session)
        await dead.join()
        await dead.claim(1)
    await live.session.survey()
    assert await table.listed(State.RUNNING) == (["a", "b"] if table.kind == "postgres" else ["a"])


async def test_leaving_returns_jobs_uncounted_and_reports_the_finished_ones(table):
    await table.add(*"abc")
    leaving, staying = await table.worker(), await table.worker()
    await leaving.claim(1)
    await staying.claim(1)
    await leaving.session.beat({"q": 2, "missing": 1}, had_error=False)
    await leaving.session.leave({"q": 3})
    record = await table.record()
    assert (record.finished, ids(record.workers)) == (5, [staying.id])
    assert await leaving.claim() is None
    assert [(job.id, job.crashes, job.failures) for job in await staying.claim()] == [("a", 0, 0), ("c", 0, 0)]


async def test_a_queue_lists_the_live_workers_that_serve_it(table):
    await table.add("a")
    before = await table.jobs.now()
    live, silent, _ = await table.worker(("r", "q")), await table.worker(), await table.worker(("r",))
    await table.set_health([silent], silent_for=table.ttl(silent) + 1)
    await table.set_health([live], silent_for=1)
    [record] = (await table.record()).workers
    assert (record.id, record.name) == (live.id, "host:1")
    assert before <= record.joined_at <= await table.jobs.now()
    await live.beat()
    assert (await table.record()).workers[0].beat != record.beat
