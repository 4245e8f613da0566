"""Clients that share the dispatcher over real sockets: batching, backpressure, isolation and shutdown."""

import socket
import struct

import pytest
import trio

from actors.testing import eventually
from actors.tubes import GetAddresses, TubeClient, TubeDisconnected, TubeJob
from actors.tubes._frontend import _poller
from actors.tubes._job_store._store import TubeStore
from transport._beanstalk import CommandParser

from ._servers import outcome, serving

pytestmark = pytest.mark.actor_system(real_clock=True)

LOOPBACK = (("127.0.0.1", 0),)


@pytest.fixture(autouse=True, params=["epoll", "selectors"])
def backend(request, monkeypatch):
    if request.param == "selectors":
        monkeypatch.setattr(_poller, "select", object())  # as on a platform without epoll


@pytest.fixture
def connect():
    sockets = []

    async def open_client(served):
        """Return a client whose session is running, and its socket."""
        (address,) = await served.ref.ask(GetAddresses())
        raw = socket.create_connection(("127.0.0.1", int(address.rpartition(":")[2])))
        sockets.append(raw)
        client = TubeClient(trio.SocketStream(trio.socket.from_stdlib_socket(raw)))
        await client.list_tube_used()
        return client, raw

    yield open_client
    for raw in sockets:
        raw.close()


def reset(raw):
    raw.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    raw.close()


async def test_slow_reader_gets_backpressure_and_then_every_reply(actor_system, connect):
    async with serving(actor_system, listen=LOOPBACK) as served:
        (slow, raw), (other, _) = await connect(served), await connect(served)
        body = bytes(range(250)) * 240
        await other.put(body)
        await slow.exchange(b"peek 1\r\n" * 1000, 0)
        for _ in range(50):
            await slow.exchange(b"peek 2\r\n", 0)
            assert (await other.stats())["cmd-peek"] < 1000
        raw.shutdown(socket.SHUT_WR)
        for _ in range(1000):
            assert await slow.exchange(b"", 1) == [b"FOUND 1 60000\r\n%b\r\n" % body]
        assert await slow.exchange(b"", 50) == [b"NOT_FOUND\r\n"] * 50
        assert await outcome(slow.exchange(b"", 1)) is TubeDisconnected


@pytest.mark.parametrize(
    "pending", [b"", b"reserve\r\n", b"peek 1\r\n" * 1000, b"put 0 0 9 9\r\nx"], ids=["idle", "wait", "write", "body"]
)
async def test_reset_releases_the_clients_job(actor_system, connect, pending):
    async with serving(actor_system, listen=LOOPBACK) as served:
        (gone, raw), (other, _) = await connect(served), await connect(served)
        await gone.put(bytes(60_000), ttr=3600)
        await gone.reserve()
        await gone.exchange(pending, 0)
        await other.stats()
        reset(raw)
        assert (await other.reserve()).id == 1
        assert actor_system.crashes == 0


async def test_commands_sent_during_a_reserve_wait_for_it(actor_system, connect):
    async with serving(actor_system, listen=LOOPBACK) as served:
        (worker, _), (producer, _) = await connect(served), await connect(served)
        await worker.exchange(b"reserve\r\n", 0)
        await eventually(lambda: served.state.counters.waiting, within=60)
        await worker.exchange(b"delete 1\r\n", 0)
        await producer.put(b"")
        assert await worker.exchange(b"", 2) == [b"RESERVED 1 0\r\n\r\n", b"DELETED\r\n"]


@pytest.mark.actor_system(unread_failures=ZeroDivisionError)
async def test_session_error_closes_only_its_connection(actor_system, connect, monkeypatch, caplog):
    receive = CommandParser.receive
    monkeypatch.setattr(CommandParser, "receive", lambda self, data: 1 / 0 if data == b"!" else receive(self, data))
    async with serving(actor_system, listen=LOOPBACK) as served:
        (failing, _), (other, _) = await connect(served), await connect(served)
        await failing.put(b"job", ttr=3600)
        await failing.reserve()
        assert await outcome(failing.exchange(b"!", 1)) is TubeDisconnected
        assert await other.reserve() == TubeJob(1, b"job")
    assert actor_system.crashes == 1
    assert "ZeroDivisionError" in caplog.text


async def test_owner_crash_spares_the_rest_of_the_batch(actor_system, connect, monkeypatch):
    put = TubeStore.put
    monkeypatch.setattr(TubeStore, "put", lambda *args: 1 / 0 if args[-1] == b"2" else put(*args))
    async with serving(actor_system, listen=LOOPBACK) as served:
        clients = [await connect(served) for _ in range(5)]
        for number, (_, raw) in enumerate(clients):  # no checkpoint, so that the server reads them together
            raw.send(b"put 0 0 9 1\r\n%d\r\n" % number)
        replies = [await outcome(client.exchange(b"", 1)) for client, _ in clients]
        assert replies.pop(2) is TubeDisconnected
        assert sorted(replies) == [[b"INSERTED %d\r\n" % job] for job in (1, 2, 3, 4)]
        assert (await clients[0][0].stats())["current-jobs-ready"] == 4


async def test_shutdown_does_not_pass_a_job_among_closing_workers(actor_system, connect, tmp_path):
    """Each pass would count as a reserve, and bury a job that never failed."""
    async with serving(actor_system, listen=LOOPBACK, directory=tmp_path, max_reserves=2) as served:
        holder, *waiters = [(await connect(served))[0] for _ in range(6)]
        await holder.put(b"", ttr=3600)
        await holder.reserve()
        for waiter in waiters:
            await waiter.exchange(b"reserve\r\n", 0)
        await eventually(lambda: served.state.counters.waiting == len(waiters), within=60)
    for client in (holder, *waiters):
        assert await outcome(client.exchange(b"", 1)) is TubeDisconnected
    async with serving(actor_system, directory=tmp_path) as served:
        assert served.jobs() == {1: "ready"}
