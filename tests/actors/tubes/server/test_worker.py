"""`TubeWorker`, on the virtual clock and against a real beanstalkd."""

import pytest
import trio
from trio.testing import memory_stream_pair

from actors import Backoff, Child, one_for_one
from actors.testing import eventually, open_test_system
from actors.tubes import TubeClient, TubeSettingsInvalid, TubeWorker
from tests._polling import until
from tests.actors.tubes._oracle import Beanstalkd

ADDRESS = "127.0.0.1:1"


@pytest.fixture
async def client(served, monkeypatch):
    """A producer. Workers reach the same server through memory streams."""
    monkeypatch.setattr(TubeClient, "connect", lambda _: served.connect())
    client = await served.connect()
    await client.use("work")
    return client


async def test_tube_worker_touches_long_jobs_and_drains(actor_system, served, client):
    started = []

    async def handle(job):
        started.append(job.id)
        await trio.sleep(10)

    await (await served.connect()).put(b"in the default tube")
    for _ in range(7):
        await client.put(b"", ttr=1)
    worker = await actor_system.spawn(TubeWorker(ADDRESS, "work", handle, concurrency=3))
    await trio.sleep(15)
    await worker.drain()
    assert sorted(started) == [2, 3, 4, 5, 6, 7]
    assert served.jobs() == {1: "ready", 8: "ready"}
    assert (await client.stats())["job-timeouts"] == 0


@pytest.mark.actor_system(unread_failures=OSError)
async def test_tube_worker_retries_with_backoff_then_buries(actor_system, client, caplog):
    times = []

    async def handle(job):
        times.append(round(trio.current_time() - start))
        raise OSError("handler failed")

    start = trio.current_time()
    job = await client.put(b"", priority=7)
    worker = await actor_system.spawn(TubeWorker(ADDRESS, "work", handle, backoff=Backoff(2), max_deliveries=3))
    await trio.sleep(100)
    assert await client.kick(1) == 1
    await trio.sleep(100)
    with trio.fail_after(0.1):
        await worker.stop()
    assert times == [0, 2, 6, 100, 102, 106]
    stats = await client.stats_job(job)
    assert (stats["state"], stats["pri"]) == ("buried", 7)
    assert [repr(record.exc_info[1]) for record in caplog.records if record.exc_info] == [
        "OSError('handler failed')"
    ] * 6


async def test_tube_worker_buries_a_job_that_killed_its_worker(actor_system, served, client):
    started = []

    async def handle(job):
        started.append(job.id)
        await trio.sleep(10)

    await client.put(b"")
    body = TubeWorker(ADDRESS, "work", handle, max_deliveries=1)
    for _ in range(3):
        worker = await actor_system.spawn(body)
        await trio.sleep(5)
        await worker.kill()
    await actor_system.spawn(body)
    await trio.sleep(20)
    assert (started, served.jobs()) == ([1, 1, 1], {1: "buried"})
    await client.kick(1)
    await trio.sleep(20)
    assert (started, served.jobs()) == ([1, 1, 1, 1], {})


async def test_job_that_is_only_reserved_during_isolated_crashes_is_not_buried(actor_system, served, client):
    """A process whose event loop is blocked receives the jobs that it would have released again."""
    job, started = await client.put(b""), []
    await client.reserve_job(job)
    await client.release(job, delay=1)  # as while it waits for isolation
    for _ in range(12):
        async with await served.connect() as crashing:
            await crashing.reserve_job(job)
        await trio.sleep(0.1)

    async def handle(job):
        started.append(job.id)

    await actor_system.spawn(TubeWorker(ADDRESS, "work", handle, max_deliveries=1))
    await trio.sleep(20)
    assert (started, served.jobs()) == ([job], {})


@pytest.mark.parametrize("outage", ["refused", "silent"])
async def test_tube_worker_outlives_a_long_outage(actor_system, served, client, monkeypatch, caplog, outage):
    async def handle(_):
        await trio.sleep(1)

    async def unreachable(_):
        if outage == "refused":
            raise ConnectionRefusedError
        return TubeClient(memory_stream_pair()[0])

    await client.put(b"")
    with monkeypatch.context() as patch:
        patch.setattr(TubeClient, "connect", unreachable)
        await actor_system.spawn(TubeWorker(ADDRESS, "work", handle, concurrency=2))
        await trio.sleep(1800)
    await trio.sleep(40)
    assert served.jobs() == {}
    assert 1 <= caplog.text.count("cannot use the tube server") <= 31


@pytest.mark.actor_system(real_clock=True, unread_failures=ValueError)
async def test_tube_worker_survives_a_beanstalkd_restart_that_reuses_ids(actor_system, tmp_path, caplog):
    seen, finish = [], trio.Event()

    async def handle(job):
        seen.append(job.body)
        await finish.wait()
        int(job.body)

    async def has(key):
        return (await client.stats())[key]

    server = Beanstalkd(socket_file=tmp_path / "s")
    worker = TubeWorker(server.address, "default", handle, backoff=Backoff(0), max_deliveries=2)
    await actor_system.supervise(one_for_one(), Child(worker))
    with server:
        async with await TubeClient.connect(server.address) as client:
            await client.put(b"1", ttr=2)
            await eventually(lambda: has("cmd-touch"), within=30)
    await eventually(lambda: "lost its reservation" in caplog.text, within=30)
    with server:
        async with await TubeClient.connect(server.address) as client:
            assert await client.put(b"2") == 1
            await client.put(b"bad")
            finish.set()
            await eventually(lambda: has("current-jobs-buried"), within=30)
            assert await has("cmd-delete") == 1
    assert seen == [b"1", b"2", b"bad", b"bad"]


@pytest.mark.actor_system(real_clock=True)
@pytest.mark.parametrize("has_log", [True, False])
async def test_restarted_server_repeats_no_job_and_skips_none(actor_system, tmp_path, has_log):
    runs, finish = [], trio.Event()

    async def handle(job):
        runs.append(job.id)
        await finish.wait()

    async def count(key):
        return (await client.stats())[key]

    server = Beanstalkd(*(["-b", str(tmp_path), "-f0"] if has_log else []), socket_file=tmp_path / "s")
    await actor_system.spawn(TubeWorker(server.address, "default", handle, concurrency=2))
    with server:
        async with await TubeClient.connect(server.address) as client:
            await client.put(b"same")
            await eventually(lambda: runs, within=30)
    with server:
        async with await TubeClient.connect(server.address) as client:
            if not has_log:
                assert await client.put(b"same") == 1
            await eventually(lambda: count("current-jobs-reserved"), within=30)
            finish.set()
            await eventually(lambda: count("cmd-delete"), within=30)
    assert runs == ([1] if has_log else [1, 1])


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("address", "localhost"),
        ("address", "tcp://localhost:1"),
        ("tube", "a b"),
        ("handler", None),
        ("concurrency", 0),
        ("backoff", 1),
        ("max_deliveries", 0),
        ("timeout", 0),
    ],
)
def test_tube_worker_validates_its_arguments(name, value):
    with pytest.raises(TubeSettingsInvalid, match=f"{name} must be"):
        TubeWorker(**{"address": ADDRESS, "tube": "work", "handler": trio.sleep, name: value})


@pytest.mark.actor_system(unread_failures=OSError)
@pytest.mark.parametrize("restarts", [1, 3])
async def test_a_kick_after_restarts_of_beanstalkd_starts_one_round_of_attempts(tmp_path, restarts):
    """beanstalkd counts a burial again whenever it replays its binlog."""
    flags = "-b", str(tmp_path), "-f", "0"
    with Beanstalkd(*flags) as server:
        async with await TubeClient.connect(server.address) as client:
            job = await client.put(b"")
            await client.reserve()
            await client.release(job, delay=60)
            await client.reserve_job(job)
            await client.bury(job)
    for _ in range(restarts - 1):
        with Beanstalkd(*flags) as server:
            async with await TubeClient.connect(server.address) as client:
                await client.peek(job)
    attempts = []

    async def handle(job):
        attempts.append(job.id)
        raise OSError("handler failed")

    with Beanstalkd(*flags) as server:
        async with open_test_system() as system, await TubeClient.connect(server.address) as client:

            async def is_buried():
                return (await client.stats_job(job))["state"] == "buried"

            await client.kick_job(job)
            await system.spawn(TubeWorker(server.address, "default", handle, backoff=Backoff(0.1), max_deliveries=2))
            await until(is_buried)
    assert attempts == [job, job]
