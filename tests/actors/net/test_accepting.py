"""Bursts of clients, their addresses, and the slots of a full server."""

import select
import socket
import struct
from contextlib import ExitStack

import pytest
import trio
import trio.testing

from actors import Mailbox
from actors.net import listen
from actors.testing import open_test_system
from tests._polling import until
from tests.actors.net._clients import (
    Echo,
    Recorder,
    assert_served,
    connect,
    read_all,
)


async def test_burst_of_clients_does_not_overflow_a_hub():
    class Device(Recorder):
        async def received(self, line):
            hub.tell(line)

    async def collect(inbox):
        async for line in inbox:
            lines.append(line)  # noqa: PERF401

    async with open_test_system() as system:
        lines, hub = [], await system.spawn(collect, mailbox=Mailbox(100))
        server = await listen(system, 0, Device, [], needs=[hub])
        for _ in range(120):
            with socket.create_connection(server.addresses[0]) as client:
                client.sendall(b"\n" * 10)
        await until(lambda: len(lines) == 1200 or system.crashes)
        assert system.crashes == 0


async def test_peer_is_known_after_a_reset():
    class Addressed(Echo):
        async def started(self):
            peers.append(self.peer)

    peers, expected = [], []
    async with open_test_system() as system:
        server = await listen(system, 0, Addressed)
        for _ in range(3):
            with socket.create_connection(server.addresses[0]) as check:
                check.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                expected.append(check.getsockname())
        await until(lambda: len(peers) == 3)
    assert sorted(peers) == sorted(expected)


class SlowToStop(Recorder):
    async def stopping(self, reason):
        await trio.sleep(self.seconds)


async def test_full_server_keeps_no_further_client_open(system):
    server = await listen(system, [], SlowToStop, [], 3, max_connections=1)
    await connect(server).aclose()
    await trio.sleep(1)
    assert (await read_all(connect(server)), trio.current_time()) == (b"", 1)


async def test_no_idle_timeout_enables_tcp_keepalive():
    (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
    async with (
        listener,
        open_test_system() as system,
        await trio.testing.open_stream_to_socket_listener(listener) as client,
    ):
        (await listen(system, [], Echo, idle_timeout=None)).attach(accepted := await listener.accept())
        await assert_served(client)
        assert accepted.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)


@pytest.mark.parametrize(("one_way", "limit"), [(False, 50), (True, 3)])
async def test_burst_of_brief_clients_causes_no_refusal(caplog, one_way, limit):
    class Counting(Recorder):
        async def received(self, line):
            self.lines.append(line)

    async with open_test_system() as system:
        server = await listen(system, 0, Counting, lines := [], max_connections=limit, one_way=one_way)
        for _ in range(110):
            with socket.create_connection(server.addresses[0]) as client:
                client.sendall(b"\n" * 15)
        await until(lambda: len(lines) == 110 * 15 or "refused" in caplog.text)
    assert "refused" not in caplog.text


async def test_stop_leaves_the_backlog_of_a_shared_socket_to_the_next_server():
    with socket.create_server(("127.0.0.1", 0)) as shared, ExitStack() as clients:
        async with open_test_system() as system:
            await listen(system, [trio.SocketListener(trio.socket.from_stdlib_socket(shared.dup()))], Echo)
            await trio.testing.wait_all_tasks_blocked()
            for _ in range(10):
                clients.enter_context(socket.create_connection(shared.getsockname()))
            system.drain()
        assert select.select([shared], [], [], 0)[0] == [shared]


async def test_kill_closes_a_stream_that_was_just_attached(system):
    client = connect(server := await listen(system, [], Echo))
    await server.ref.kill()
    assert await read_all(client) == b""
