"""Servers on real sockets, and in real processes."""

import gc
import signal
import socket
import sys
import tempfile
import tracemalloc
from contextlib import ExitStack, suppress
from unittest import mock

import pytest
import trio
import trio.testing

from actors import open_system
from actors.net import listen
from actors.testing import open_test_system
from tests._polling import wait_for
from tests._subprocess import TIMEOUT, Child
from tests.actors.net._clients import Echo, assert_served, connect, expect, read_all
from tests.actors.net.test_tls import client_context, server_context


class Addressed(Echo):
    async def started(self):
        await self.write(repr(self.peer).encode())


@pytest.mark.parametrize("host", ["127.0.0.1", "::1"])
async def test_port_serves_until_the_server_ends(host):
    try:
        socket.create_server((host, 0), family=socket.AF_INET6 if ":" in host else socket.AF_INET).close()
    except OSError:
        pytest.skip(f"this machine has no address {host}")
    async with open_test_system() as system:
        ((bound_host, port, *_),) = (await listen(system, 0, Addressed, host=host)).addresses
        assert bound_host == host
        with pytest.raises(OSError, match="in use"):
            await listen(system, port, Echo, host=host)
        async with await trio.open_tcp_stream(host, port) as client:
            await expect(client, repr(client.socket.getsockname()).encode())
            await assert_served(client)
    with pytest.raises(OSError):
        await trio.open_tcp_stream(host, port)


@pytest.mark.parametrize("name", ["send_all", "receive_some"])
async def test_error_from_a_stream_method_closes_the_connection(name):
    client, accepted = trio.testing.memory_stream_pair()
    async with client, open_test_system() as system:
        server = await listen(system, [], Echo)
        with mock.patch.object(accepted, name, side_effect=trio.BrokenResourceError) as patched:
            await client.send_all(b"hello\n")
            server.attach(accepted)
            with trio.fail_after(TIMEOUT), suppress(trio.BrokenResourceError):
                await read_all(client)
        patched.assert_awaited()


async def test_one_server_listens_on_a_unix_socket_and_on_tls():
    with tempfile.TemporaryDirectory() as folder:
        unix = trio.socket.socket(socket.AF_UNIX)
        await unix.bind(path := f"{folder}/socket")
        unix.listen()
        tls = await trio.open_ssl_over_tcp_listeners(0, server_context(), host="127.0.0.1")
        async with open_test_system() as system:
            server = await listen(system, [trio.SocketListener(unix), *tls], Echo)
            assert server.addresses[0] == path
            async with await trio.open_unix_socket(path) as client:
                await assert_served(client)
            plain = await trio.open_tcp_stream(*server.addresses[1])
            async with trio.SSLStream(plain, client_context(), server_hostname="localhost") as client:
                await assert_served(client)


async def test_small_and_large_writes_keep_their_order_when_the_socket_fills():
    pushes = [bytes([number]) * size for number, size in enumerate([1, 0, 1_000_000, 10, 65536, 3] * 5)]
    async with open_test_system() as system:
        server = await listen(system, 0, Echo, refs := [])
        async with await trio.open_tcp_stream(*server.addresses[0]) as client:
            await assert_served(client)
            for data in pushes:
                refs[0].tell(data)
            await trio.testing.wait_all_tasks_blocked()
            await expect(client, b"".join(pushes))
            await assert_served(client)


TICKETS = """
import resource, sys
import trio
from actors import Actor, Call, method, open_system
from actors.net import Connection, listen
from lifecycle import Runtime, RuntimeConfig

class Counter(Actor[Call["Counter"]]):
    count = 0

    @method
    async def next(self) -> int:
        await trio.sleep(0.001)
        self.count += 1
        return self.count

    async def stopping(self, reason):
        print(self.count, flush=True)

class Tickets(Connection):
    def __init__(self, counter):
        self.counter = counter

    async def received(self, line):
        await self.write(b"%d\\n" % await self.counter.ask(Counter.next()))

async def serve(context):
    resource.setrlimit(resource.RLIMIT_NOFILE, (int(sys.argv[1]),) * 2)
    async with open_system(context) as system:
        counter = await system.spawn(Counter)
        print((await listen(system, 0, Tickets, counter, needs=[counter])).addresses[0][1], flush=True)
        await system.wait_stopped()

sys.exit(0 if Runtime.plan(RuntimeConfig(name="tickets")).build().run(serve).is_healthy() else 1)
"""


@pytest.mark.system
async def test_sigterm_answers_every_accepted_request_without_a_reset():
    async def keep_sending(stream):
        while True:
            await stream.send_all(b"next\n" * 500)
            await trio.sleep(0.05)

    async def pipeline(stream):
        async with stream, trio.open_nursery() as nursery:
            nursery.start_soon(keep_sending, stream)
            first = await stream.receive_some()
            served.append(stream)
            if len(served) == 100:
                server.signal(signal.SIGTERM)
                terminated.set()
            await terminated.wait()
            await trio.sleep(1.5)  # It is still sending, and has not read the last answers.
            tickets.extend(map(int, (first + await read_all(stream)).split()))
            nursery.cancel_scope.cancel()

    tickets, served, terminated = [], [], trio.Event()
    with Child("-c", TICKETS, "1000") as server:
        port = int(server.read_line())
        async with trio.open_nursery() as nursery:
            for stream in [await trio.open_tcp_stream("127.0.0.1", port) for _ in range(100)]:
                nursery.start_soon(pipeline, stream)
        status, issued, errors = server.finish()
    (warning,) = errors.splitlines()
    assert status == 0
    assert "bytes of input from 100 clients" in warning
    assert sorted(tickets) == list(range(1, int(issued) + 1))


@pytest.mark.system
def test_running_out_of_descriptors_delays_only_new_clients():
    with Child("-c", TICKETS, "64") as server, ExitStack() as stack:
        address = ("127.0.0.1", int(server.read_line()))
        clients = [stack.enter_context(socket.create_connection(address, timeout=TIMEOUT)) for _ in range(100)]
        wait_for(lambda: any("Too many open files" in line for line in server.errors))
        for number, client in enumerate(clients, 1):
            client.sendall(b"next\n")
            assert client.recv(100) == b"%d\n" % number
            client.close()
        server.signal(signal.SIGTERM)
        assert server.finish()[:2] == (0, "100\n")


@pytest.mark.system
async def test_memory_and_calls_for_each_client_do_not_grow_with_their_number(autojump_clock):
    async def grow_to(count):
        """Return the bytes of a new client, and the function calls of its start, a request and its end."""
        gc.collect()
        tracemalloc.start()
        added = [connect(server) for _ in range(100)]
        await trio.testing.wait_all_tasks_blocked()
        size, _ = tracemalloc.get_traced_memory()
        tracemalloc.stop()
        clients.extend([*added, *(connect(server) for _ in range(count - len(clients) - 100))])
        await trio.testing.wait_all_tasks_blocked()
        calls = 0

        def count_call(*_):
            nonlocal calls
            calls += 1

        sys.setprofile(count_call)
        try:
            for _ in range(100):
                await assert_served(client := connect(server))
                await client.aclose()
        finally:
            sys.setprofile(None)
        return size, calls

    clients = []
    async with open_test_system(shutdown_within=30) as system:
        server = await listen(system, [], Echo, max_connections=6000)
        await grow_to(400)
        few_bytes, few_calls = await grow_to(500)
        _, many_calls = await grow_to(4900)
        many_bytes, _ = await grow_to(5000)
    assert many_bytes < 1.2 * few_bytes
    assert many_calls < 1.1 * few_calls


@pytest.mark.parametrize("steps", range(15))
async def test_a_shutdown_during_the_start_closes_the_listener(steps):
    async def drain_later(system):
        for _ in range(steps):
            await trio.lowlevel.checkpoint()
        system.drain()

    listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
    async with trio.open_nursery() as nursery, open_system() as system:
        nursery.start_soon(drain_later, system)
        await listen(system, listeners, Echo)
        await system.wait_stopped()
    assert listeners[0].socket.fileno() == -1
