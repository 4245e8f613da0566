"""`at=`, `unique=`, `lock=`, `global_concurrency=` and `enqueue_many`."""

from datetime import UTC, datetime, timedelta, timezone

import pytest
import trio

from actors import Backoff, InvalidSetting
from actors.app import App, EnqueueFailed, current_job
from tests.actors.app._support import SIMULATED, start, until

ETCD = "etcd://store:2379"
simulated = pytest.mark.tenure_simulation(seeds=1, time_limit=86_400)


def recording(store, **options):
    app, runs = App("shop", store=store), []

    @app.job(**options)
    async def work(label: str, seconds: float = 0.0):
        runs.append(f"{label} began")
        await trio.sleep(seconds)
        runs.append(f"{label} ended")

    return app, work, runs


@pytest.mark.parametrize(
    ("options", "advice"),
    [
        ({"at": datetime(2030, 1, 1)}, "time zone"),
        ({"at": 60}, "pass delay="),
        ({"at": datetime(9999, 1, 1, tzinfo=UTC)}, "100 years"),
        ({"at": datetime(2030, 1, 1, tzinfo=UTC), "delay": 0}, "not both"),
        ({"delay": datetime(2030, 1, 1, tzinfo=UTC)}, "pass at="),
        ({"unique": True}, "unique must be"),
        ({"unique": ""}, "unique must be"),
        ({"lock": ("account", 3)}, "lock must be"),
        ({"unique": "k" * 1_000_001}, "unique has 1000001 characters, but the limit is 1000000"),
        ({"lock": "k" * 1_000_001}, "lock has 1000001 characters, but the limit is 1000000"),
        ({"lock": -(10**4300)}, "lock is an int of more than 4300 digits"),
    ],
)
def test_invalid_options(options, advice):
    with pytest.raises(InvalidSetting, match=advice):
        recording("embedded:")[1].options(**options)


async def test_keys_at_the_limit_are_told_apart_by_their_last_character():
    app, work, _ = recording("embedded:")
    keys = ["k" * 999_999 + "a", "k" * 999_999 + "b", 10**4300 - 1, 10**4300 - 2]
    async with app.open():
        ids = [await work.options(delay=60, unique=key, lock=key).enqueue("a") for key in keys * 2]
    assert ids[:4] == ids[4:]
    assert len(set(ids)) == 4


@pytest.mark.parametrize("limit", [0, 1.5, True, "2"])
def test_invalid_global_concurrency(limit):
    with pytest.raises(InvalidSetting, match="global_concurrency of job work must be an integer"):
        recording("embedded:", global_concurrency=limit)


@simulated
@pytest.mark.parametrize("store", [SIMULATED, ETCD])
async def test_a_job_starts_at_its_time_and_a_past_time_means_now(simulation, store):
    app, starts = App("shop", store=store), {}

    @app.job
    async def work(label: str):
        starts[label] = datetime.now(UTC), current_job().scheduled_at

    async with app.open():
        now = datetime.now(timezone(timedelta(hours=-7)))
        later = work.options(delay=5).options(at=now + timedelta(minutes=2))
        await trio.sleep(30)
        await later.enqueue("later")
        await later.options(delay=0).enqueue("replaced")
        await work.options(at=now - timedelta(days=9)).enqueue("past")
        await trio.sleep(100)
    for label, seconds in ("later", 120), ("replaced", 30), ("past", 30):
        assert all(0 <= (time - now).total_seconds() - seconds + 0.001 < 2 for time in starts[label])


@simulated
async def test_jobs_with_one_lock_run_in_order_across_jobs_processes_and_retries(simulation):
    app, work, runs = recording(SIMULATED, concurrency=1)

    @app.job(backoff=Backoff(30))
    async def flaky():
        runs.append(f"flaky {current_job().attempt}")
        if current_job().attempt == 1:
            raise ConnectionError

    for name in ("east", "west"):
        await start(simulation, name, app)
    async with app.open(jobs="none"):
        await work.options(lock="a").enqueue("first", 10)
        await flaky.options(lock="a").enqueue()
        await work.options(lock="a", priority=9).enqueue("last")
        await trio.sleep(1)
        await work.options(lock="b").enqueue("other")
    await until(lambda: "last ended" in runs, 100)
    assert runs == [
        "first began", "other began", "other ended", "first ended", "flaky 1", "flaky 2", "last began", "last ended",
    ]  # fmt: skip


@simulated
async def test_global_concurrency_holds_across_processes_and_is_used(simulation):
    app, work, runs = recording(SIMULATED, global_concurrency=3, concurrency=2)
    for name in ("east", "west", "north"):
        await start(simulation, name, app)
    async with app.open(jobs="none"):
        await app.enqueue_many([work.prepare("", 10)] * 12)
    await until(lambda: len(runs) == 24, 42)
    assert max(runs[:end].count(" began") - runs[:end].count(" ended") for end in range(24)) == 3


@simulated
async def test_a_batch_that_does_not_fit_stores_nothing(simulation):
    app, work, runs = recording(SIMULATED, capacity=3)
    other = app.job(name="other")(lambda: runs.append("other"))
    async with app.open(jobs="none"):
        await work.enqueue("alone")
        with pytest.raises(EnqueueFailed, match="Cannot enqueue other: the queue of work was full") as failure:
            await app.enqueue_many([other.prepare(), *[work.prepare("batch")] * 3])
        assert not failure.value.may_be_stored
        with pytest.raises(ValueError, match="4 calls of work at once, because its capacity is 3"):
            await app.enqueue_many([other.prepare(), *[work.prepare("batch")] * 4])
    async with app.open():
        await trio.sleep(60)
    assert runs == ["alone began", "alone ended"]


def test_invalid_batches():
    (app, work, _), other = recording("embedded:"), recording("embedded:")[1]
    for calls, error, text in [
        (work.prepare("a"), TypeError, "takes a list of calls"),
        ([work], TypeError, "takes calls from job.prepare"),
        ([other.prepare("a")], InvalidSetting, "through another App"),
        ([work.prepare("a")] * 10_001, ValueError, "at most 10,000 calls"),
        ([work.prepare("a" * 10**7)] * 4, ValueError, "32 MB"),
    ]:
        with pytest.raises(error, match=text):
            app.enqueue_many_sync(calls)
    with pytest.raises(TypeError, match="invalid argument 'label'"):
        work.prepare(7)


@simulated
async def test_etcd_refuses_each_feature_by_name(simulation):
    app, work, _ = recording(ETCD)
    async with app.open():
        for option in ("unique", "lock"):
            with pytest.raises(InvalidSetting, match=f"{option}= of job work needs the job table"):
                await work.options(**{option: "key"}).enqueue("")
        with pytest.raises(InvalidSetting, match=r"enqueue_many\(\) needs the job table"):
            await app.enqueue_many([work.prepare("")])
    with pytest.raises(InvalidSetting, match="global_concurrency= of job work needs the job table"):
        async with recording(ETCD, global_concurrency=1)[0].open():
            pass


@simulated
async def test_a_job_that_has_crashed_twice_gets_a_place_under_global_concurrency(simulation):
    app, work, runs = recording(SIMULATED, global_concurrency=1)
    async with app.open(jobs="none"):
        await work.options(priority=1000).enqueue("urgent", 10)
        for crashes in 1, 2:
            host = await start(simulation, f"crashes-{crashes}", app)
            await until(lambda: len(runs) == crashes, 60)  # noqa: B023
            host.crash()
        await app.enqueue_many([work.prepare("bulk", 1)] * 200)
    await start(simulation, "healthy", app)
    await until(lambda: "urgent ended" in runs, 60)
    assert runs.count("bulk began") < 10


@simulated
@pytest.mark.parametrize(("limit", "canary_limit"), [(1, None), (3, 1)])
async def test_global_concurrency_returns_to_that_of_the_live_workers(simulation, limit, canary_limit):
    app, work, runs = recording(SIMULATED, global_concurrency=limit)
    await start(simulation, "stable", app)
    await trio.sleep(1)
    async with recording(SIMULATED, global_concurrency=canary_limit)[0].open():
        await trio.sleep(1)
    await trio.sleep(6)
    async with app.open(jobs="none"):
        await app.enqueue_many([work.prepare("", 10)] * 6)
    await until(lambda: len(runs) == 12, 70)
    assert max(runs[:end].count(" began") - runs[:end].count(" ended") for end in range(12)) == limit


@simulated
async def test_a_declined_call_keeps_its_unique_key_and_slows_no_other(simulation):
    (app, work, runs), other_code = recording(SIMULATED), App("shop", store=SIMULATED)

    @other_code.job(name="work")
    async def old_work(legacy: bool):
        raise AssertionError

    await start(simulation, "worker", app)
    async with other_code.open(jobs="none"):
        ids = [await trio.sleep(1) or await old_work.options(unique="key").enqueue(True) for _ in range(5)]
    assert len({*ids}) == 1
    async with app.open(jobs="none"):
        await app.enqueue_many([work.options(lock="account", unique="key").prepare("new")])
        await app.enqueue_many([work.options(lock="account").prepare("new")] * 59)
    await until(lambda: len(runs) == 120, 3)
