"""`TubeClient` against beanstalkd and over in-memory streams."""

from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest
import trio
import trio.testing

from actors.testing import eventually
from actors.tubes import (
    TubeClient,
    TubeDeadlineSoon,
    TubeDisconnected,
    TubeJob,
    TubeJobTooBig,
    TubeNotFound,
    TubeNotIgnored,
    TubeRefused,
    TubeTimedOut,
)
from tests.actors.tubes._oracle import Beanstalkd, beanstalkd

from ._minimal_server import MinimalServer

__all__ = ["beanstalkd"]


async def test_every_call_against_the_reference_server(beanstalkd: Beanstalkd) -> None:
    async with await TubeClient.connect(beanstalkd.address) as client:
        await client.use("emails")
        assert await client.watch("emails") == 2
        assert await client.ignore("default") == 1
        assert await client.list_tubes() == ["default", "emails"]
        assert (await client.list_tube_used(), await client.list_tubes_watched()) == ("emails", ["emails"])

        body = b"\r\n\0OK 5\r\n"
        assert [await client.put(body), await client.put(b"", delay=9, priority=0, ttr=7)] == [1, 2]
        assert await client.peek(1) == await client.peek_ready() == TubeJob(1, body)
        assert await client.peek_delayed() == TubeJob(2, b"")
        assert await client.reserve() == TubeJob(1, body)
        await client.touch(1)
        await client.release(1, priority=5)
        assert await client.reserve(timeout=0) == TubeJob(1, body)
        await client.bury(1, priority=3)
        assert await client.peek_buried() == TubeJob(1, body)
        assert await client.kick(5) == 1
        await client.kick_job(2)
        assert await client.reserve_job(2) == TubeJob(2, b"")
        await client.delete(2)
        await client.pause_tube("emails", 5)

        job = await client.stats_job(1)
        assert (job["id"], job["tube"], job["state"], job["pri"]) == (1, "emails", "ready", 3)
        assert (await client.stats_tube("emails"))["pause"] == 5
        figures = await client.stats()
        assert (figures["current-jobs-ready"], figures["draining"]) == (1, "false")


async def test_error_replies_raise_specific_exceptions(beanstalkd: Beanstalkd) -> None:
    async with await TubeClient.connect(beanstalkd.address) as client:
        with pytest.raises(TubeNotFound) as caught:
            await client.delete(7)
        assert (caught.value.command, caught.value.reply) == ("delete 7", "NOT_FOUND")
        with pytest.raises(TubeNotIgnored):
            await client.ignore("default")
        with pytest.raises(TubeTimedOut):
            await client.reserve(timeout=0)
        with pytest.raises(TubeJobTooBig):
            await client.put(bytes(65536))
        with pytest.raises(TubeRefused) as bad:
            await client.use("-x")
        assert (type(bad.value), bad.value.reply) == (TubeRefused, "BAD_FORMAT")
        await client.put(b"", ttr=1)
        await client.reserve()
        with pytest.raises(TubeDeadlineSoon):
            await client.reserve()


async def test_cancelled_call_releases_reservations(beanstalkd: Beanstalkd) -> None:
    async with (
        await TubeClient.connect(beanstalkd.address) as worker,
        await TubeClient.connect(beanstalkd.address) as producer,
    ):

        def waiting(count: int) -> Callable[[], Awaitable[bool]]:
            async def is_so() -> bool:
                return (await producer.stats())["current-waiting"] == count

            return is_so

        async with trio.open_nursery() as nursery:
            nursery.start_soon(worker.reserve)
            await eventually(waiting(1))
            with pytest.raises(trio.BusyResourceError):
                await worker.stats()
            nursery.cancel_scope.cancel()
        with pytest.raises(trio.ClosedResourceError):
            await worker.stats()
        await eventually(waiting(0))
        await producer.put(b"")
        assert await producer.reserve(timeout=0) == TubeJob(1, b"")


async def test_server_disconnect(beanstalkd: Beanstalkd) -> None:
    async with await TubeClient.connect(beanstalkd.address) as client:
        with pytest.raises(TubeDisconnected):
            await client.exchange(b"quit\r\n")


async def test_client_connects_over_a_unix_socket(tmp_path: Path) -> None:
    place = tmp_path / "socket"
    listening = trio.socket.socket(trio.socket.AF_UNIX)
    await listening.bind(str(place))
    listening.listen(1)
    listener = trio.SocketListener(listening)
    async with listener, await TubeClient.connect(f"unix:{place}") as client, await listener.accept() as server:
        await client.exchange(b"stats\r\n", 0)
        assert await server.receive_some() == b"stats\r\n"


async def test_pipeline_larger_than_socket_buffers(beanstalkd: Beanstalkd) -> None:
    """Replies are read while commands are still sent."""
    body = bytes(65_000)
    async with await TubeClient.connect(beanstalkd.address) as client:
        replies = await client.exchange(b"put 0 0 1 65000\r\n%b\r\npeek-ready\r\n" % body * 200, 400)
        assert replies[-2:] == [b"INSERTED 200\r\n", b"FOUND 1 65000\r\n%b\r\n" % body]


async def test_client_supports_memory_streams_and_raw_bytes(autojump_clock: trio.testing.MockClock) -> None:
    async with trio.open_nursery() as nursery, TubeClient(await MinimalServer(nursery).connect()) as client:
        assert await client.put(b"x") == 1
        assert await client.exchange(b"pe", 0) == []
        assert await client.exchange(b"ek 1\r\nnosuch\r\n", 2) == [b"FOUND 1 1\r\nx\r\n", b"UNKNOWN_COMMAND\r\n"]
