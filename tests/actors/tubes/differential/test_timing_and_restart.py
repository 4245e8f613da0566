"""Timeouts, startup and restart, compared with beanstalkd."""

import socket
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest
import trio
from trio.testing import MockClock

from actors import System
from actors.testing import eventually, simulated
from actors.tubes import TubeClient, TubeDeadlineSoon, TubeDraining, TubeJobTooBig, TubeNotFound, TubeTimedOut
from tests.actors.tubes.server._servers import serving

from ._servers import Server, running

Connect = Callable[[], Awaitable[TubeClient]]

pytestmark = pytest.mark.system


# -- time


async def test_timed_behavior(server: Server) -> None:
    """No timer is early. A loaded machine can make one late by any amount."""
    await run_timed_cases(server.client)


@pytest.mark.parametrize("slots", [1, 4])
@simulated()
async def test_timed_behavior_is_exact_in_virtual_time(system: System, slots: int) -> None:
    async with serving(system, slots) as served:
        await run_timed_cases(served.connect)
        served.check()


async def run_timed_cases(connect: Connect) -> None:
    """Run the cases concurrently, each in its own tube."""
    async with trio.open_nursery() as nursery:
        for story in (a_delay, a_pause, a_timeout, a_worker_who_is_late, a_warning):
            nursery.start_soon(story, connect)


async def worker(connect: Connect, tube: str) -> TubeClient:
    client = await connect()
    await client.use(tube)
    await client.watch(tube)
    await client.ignore("default")
    return client


def assert_took(seconds: float, since: float) -> None:
    elapsed = trio.current_time() - since
    assert elapsed >= seconds - 0.01  # beanstalkd's clock is read a little earlier than ours
    if isinstance(trio.lowlevel.current_clock(), MockClock):
        assert elapsed <= seconds + 0.01


async def a_delay(connect: Connect) -> None:
    client = await worker(connect, "delay")
    start = trio.current_time()
    job = await client.put(b"", delay=1)
    assert (await client.stats_tube("delay"))["current-jobs-delayed"] == 1
    assert (await client.reserve()).id == job
    assert_took(1, start)


async def a_pause(connect: Connect) -> None:
    client = await worker(connect, "pause")
    await client.put(b"")
    start = trio.current_time()
    await client.pause_tube("pause", 1)
    await client.reserve()
    assert_took(1, start)


async def a_timeout(connect: Connect) -> None:
    """Of two waiters, one gets the job and the other times out."""
    first, second = await worker(connect, "timeout"), await worker(connect, "timeout")
    start = trio.current_time()
    outcomes: list[object] = []

    async def reserve(client: TubeClient) -> None:
        try:
            outcomes.append(await client.reserve(timeout=1))
        except TubeTimedOut as error:
            assert_took(1, start)
            outcomes.append(error)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(reserve, first)
        nursery.start_soon(reserve, second)
        await (await worker(connect, "timeout")).put(b"")
    assert sorted(type(outcome).__name__ for outcome in outcomes) == ["TubeJob", "TubeTimedOut"]


async def a_worker_who_is_late(connect: Connect) -> None:
    late, other = await worker(connect, "late"), await worker(connect, "late")
    start = trio.current_time()
    job = await late.put(b"", ttr=1)
    await late.reserve()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(remind, late)
        assert (await other.reserve()).id == job
        nursery.cancel_scope.cancel()
    assert_took(1, start)
    figures = await other.stats_job(job)
    assert (figures["timeouts"], figures["reserves"], figures["releases"]) == (1, 2, 0)


async def remind(client: TubeClient) -> None:
    """Keep beanstalkd from missing the expiry. See `expiry` in `_differences`."""
    while True:
        await trio.sleep(0.1)
        with trio.CancelScope(shield=True):
            await client.list_tube_used()


async def a_warning(connect: Connect) -> None:
    """A waiter gets DEADLINE_SOON one second before expiry, and touch postpones it."""
    client = await worker(connect, "warning")
    job = await client.put(b"", ttr=2)
    start = trio.current_time()
    await client.reserve()
    with pytest.raises(TubeDeadlineSoon):
        await client.reserve()
    assert_took(1, start)
    await client.touch(job)
    start = trio.current_time()
    with pytest.raises(TubeDeadlineSoon):
        await client.reserve()
    assert_took(1, start)
    await client.delete(job)


# -- settings and signals


@pytest.mark.row("tubes:H12")
async def test_drain_mode_matches_beanstalkd(server: Server) -> None:
    client = await server.client()
    await client.put(b"before")
    await server.drain()
    with pytest.raises(TubeDraining):
        await client.put(b"")
    with pytest.raises(TubeJobTooBig):
        await client.put(bytes(65536))
    assert await client.exchange(b"put 0 0 1 0\r\nxx") == [b"EXPECTED_CRLF\r\n"]
    job = await client.reserve()
    await client.release(job.id)
    assert job.body == b"before"


async def test_max_job_size_is_configurable(kind: str) -> None:
    async with running(kind, max_job_size=3) as server:
        client = await server.client()
        assert await client.put(b"abc") == 1
        with pytest.raises(TubeJobTooBig):
            await client.put(b"abcd")
        assert (await client.stats())["max-job-size"] == 3


async def test_server_listens_on_a_unix_socket(kind: str, tmp_path: Path) -> None:
    """A stale socket file is replaced."""
    place = tmp_path / "socket"
    with socket.socket(socket.AF_UNIX) as left:
        left.bind(str(place))
        left.listen()
    async with running(kind, socket_file=place) as server:
        client = await server.client()
        assert (await client.peek(await client.put(b"body"))).body == b"body"


# -- with a directory


@pytest.mark.row("tubes:H13")
async def test_jobs_outlive_their_server(kind: str, tmp_path: Path) -> None:
    for _ in range(2):  # also an empty log can be read
        async with running(kind, directory=tmp_path) as server:
            client = await server.client()
            assert await client.list_tubes() == ["default"]
    async with running(kind, directory=tmp_path) as server:
        client = await server.client()
        await client.use("emails")
        for number in range(5):
            await client.put(b"\0\r\n%d" % number, priority=number, delay=1000 * (number == 3), ttr=77)
        await client.watch("emails")
        await client.bury((await client.reserve()).id, priority=9)
        await client.reserve()
        await client.delete(3)
    async with running(kind, directory=tmp_path) as server:
        client = await server.client()
        await client.use("emails")
        states = [(await client.stats_job(number))["state"] for number in (1, 2, 4, 5)]
        assert states == ["buried", "ready", "delayed", "ready"]
        assert (await client.peek_buried()).body == b"\0\r\n0"
        assert (await client.stats_job(5))["ttr"] == 77
        with pytest.raises(TubeNotFound):
            await client.peek(3)
        assert await client.put(b"") == 6
        for number in (1, 2, 4, 5, 6):
            await client.delete(number)
    async with running(kind, directory=tmp_path) as server:
        assert (await (await server.client()).stats())["current-tubes"] == 1


@pytest.mark.row("tubes:H13")
async def test_compaction_bounds_the_log_size(kind: str, tmp_path: Path) -> None:
    """The space of deleted jobs is reclaimed even if one early job remains."""
    async with running(kind, directory=tmp_path, file_size=65536) as server:
        client = await server.client()
        await client.put(b"stays")
        put = b"put 0 0 9 1000\r\n" + bytes(1000) + b"\r\n"
        for first in range(2, 1002, 50):
            ids = range(first, first + 50)
            assert len(await client.exchange(put * 50, 50)) == 50
            gone = b"".join(b"delete %d\r\n" % number for number in ids)
            assert await client.exchange(gone, 50) == [b"DELETED\r\n"] * 50

        def size() -> int:
            return sum(path.stat().st_size for path in tmp_path.rglob("*") if path.is_file())

        await eventually(lambda: size() <= 6 * 65536 * int(kind[-1] if kind[-1].isdigit() else 1), within=10)
    async with running(kind, directory=tmp_path, file_size=65536) as server:
        assert (await (await server.client()).peek(1)).body == b"stays"
