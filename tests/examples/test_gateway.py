"""`examples.gateway`, as a real process with real clients."""

import signal
import socket
import struct
from contextlib import ExitStack, suppress

import pytest
import trio
import trio.testing

from actors import Actor, ActorError, method
from actors.net import Connection, listen
from actors.testing import open_test_system
from examples import gateway as example
from examples.gateway import MAX_LINE, Hub, start_hub
from tests import _subprocess
from tests._subprocess import TIMEOUT
from tests.actors.net.test_guide import running
from tests.examples.programs import until
from tests.project.tutorial_runner import marked_blocks


class Client:
    def __init__(self, port, stack):
        self.socket = stack.enter_context(socket.create_connection(("127.0.0.1", port), timeout=TIMEOUT))
        self.lines = stack.enter_context(self.socket.makefile("rb"))
        assert self.lines.readline() == b"* connected\n"

    def reset(self):
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.lines.close()
        self.socket.close()


@pytest.fixture
def gateway():
    with _subprocess.Child("-m", "examples.gateway") as process, ExitStack() as stack:
        port = int(process.read_line().removeprefix("listening on 127.0.0.1:"))
        process.connect = lambda: Client(port, stack)
        yield process


def shut_down(gateway):
    """Stop the gateway, assert that its shutdown is healthy, and return its log."""
    gateway.signal(signal.SIGTERM)
    status, output, errors = gateway.finish()
    assert status == 0, errors  # An unhealthy shutdown gives 1.
    assert "listening on" not in output  # the listener was never restarted
    return errors


def test_lines_reach_every_client_and_shutdown_closes_every_connection(gateway):
    clients = [gateway.connect() for _ in range(20)]
    clients[0].socket.sendall(b"one\ntw")
    assert {client.lines.readline() for client in clients} == {b"one\n"}
    clients[0].socket.sendall(b"o\n")
    assert {client.lines.readline() for client in clients} == {b"two\n"}
    assert shut_down(gateway) == ""
    assert {client.lines.read() for client in clients} == {b""}


def test_client_that_has_finished_sending_gets_its_lines_and_is_disconnected(gateway):
    client = gateway.connect()
    client.socket.sendall(b"one\ntwo\n")
    client.socket.shutdown(socket.SHUT_WR)
    assert client.lines.read() == b"one\ntwo\n"
    assert shut_down(gateway) == ""


def test_client_that_leaves_during_a_send_ends_only_its_own_actor(gateway):
    staying, leaving = gateway.connect(), gateway.connect()
    line = b"x" * (MAX_LINE - 1) + b"\n"
    for _ in range(140):  # 6 MB, which is more than the socket buffers of the client that does not read
        staying.socket.sendall(line * 10)
        assert {staying.lines.readline() for _ in range(10)} == {line}
    leaving.reset()
    gateway.connect().socket.sendall(b"still here\n")
    assert staying.lines.readline() == b"still here\n"
    assert shut_down(gateway) == ""


def test_any_number_of_clients_can_send_a_line_that_is_too_long(gateway):
    staying = gateway.connect()
    for _ in range(20):  # more than a supervisor's restart limit
        client = gateway.connect()
        client.socket.sendall(b"x" * (MAX_LINE + 1))
        assert client.lines.read() == b""
    staying.socket.sendall(b"still here\n")
    assert staying.lines.readline() == b"still here\n"
    (logged,) = shut_down(gateway).splitlines()
    assert f"max_frame={MAX_LINE}" in logged


def test_names_are_unique_and_free_again_after_a_departure(gateway):
    ada, other = gateway.connect(), gateway.connect()
    ada.socket.sendall(b"/name ada\r\nnamed\n")
    assert other.lines.readline() == ada.lines.readline() == b"named\n"
    other.socket.sendall(b"/name ada\n/name\n/tell ada hello there\n")
    assert other.lines.readline() == b"* error: that name is taken\n"
    assert other.lines.readline() == b"* error: a name must be one word\n"
    assert ada.lines.readline() == b"hello there\n"
    ada.socket.shutdown(socket.SHUT_WR)
    assert ada.lines.read() == b""

    def takes_the_name():
        other.socket.sendall(b"/name ada\n/tell ada mine\n")
        return other.lines.readline() == b"mine\n"

    until(takes_the_name, gateway.process)


def test_a_mistyped_command_is_not_relayed(gateway):
    ada, other = gateway.connect(), gateway.connect()
    ada.socket.sendall(b"/tel ben secret\npublic\n")
    assert ada.lines.readline() == b"* error: the commands are /name and /tell\n"
    assert other.lines.readline() == b"public\n"


@pytest.mark.system
def test_bad_requests_and_a_stalled_reader_do_not_affect_the_other_clients(gateway):
    bad, stalled, *others = [gateway.connect() for _ in range(20)]
    line = b"x" * (MAX_LINE - 1) + b"\n"
    for _ in range(100):
        bad.socket.sendall(b"/tell nobody hello\n")
        assert bad.lines.readline() == b"* error: no client has that name\n"
        others[0].socket.sendall(line * 30)  # 12 MB in all, which is more than the socket buffers
        for client in (bad, *others):
            assert client.lines.read(30 * len(line)) == line * 30
    until(lambda: gateway.errors, gateway.process)
    with suppress(ConnectionResetError):
        assert len(stalled.lines.read()) < 3000 * len(line)
    (logged,) = shut_down(gateway).splitlines()
    assert "write_timeout=10 s" in logged


@pytest.mark.system
def test_bursts_from_all_clients_disconnect_nobody(gateway):
    clients = [gateway.connect() for _ in range(20)]
    for client in clients:
        client.socket.sendall(b"\n" * 200)
    assert {client.lines.read(4000) for client in clients} == {b"\n" * 4000}
    assert shut_down(gateway) == ""


def test_shutdown_under_load_gives_every_client_the_same_lines_without_a_gap(gateway):
    clients = [gateway.connect() for _ in range(10)]
    for number, client in enumerate(clients):
        client.socket.sendall(b"".join(b"%d %d\n" % (number, count) for count in range(5000)))
    first_lines = [client.lines.readline() for client in clients]
    gateway.signal(signal.SIGTERM)
    (received,) = {first + client.lines.read() for first, client in zip(first_lines, clients, strict=True)}
    assert gateway.finish()[0] == 0
    assert all("stopped, and discarded" in line for line in gateway.errors)
    lines = [tuple(map(int, line.split())) for line in received.splitlines()]
    assert len(lines) < 50_000, "the signal came after the last line"
    for number in range(10):
        counts = [count for sender, count in lines if sender == number]
        assert counts == list(range(len(counts)))


async def test_shutdown_delivers_the_backlog_of_the_hub(autojump_clock):
    streams = [trio.testing.memory_stream_pair() for _ in range(3)]
    async with open_test_system(shutdown_within=30) as system:
        hub = await start_hub(system)
        server = await listen(system, [], example.Client, hub)
        for ours, _ in streams:
            server.attach(ours)
        await trio.testing.wait_all_tasks_blocked()
        for number in range(900):
            hub.tell(Hub.broadcast(b"%d" % number))
    for _, theirs in streams:
        assert b"".join([data async for data in theirs]).split()[2:] == [b"%d" % number for number in range(900)]


@pytest.mark.system
def test_stalled_reader_does_not_make_the_shutdown_unhealthy(gateway):
    sender, _ = gateway.connect(), gateway.connect()
    line = b"x" * (MAX_LINE - 1) + b"\n"
    for _ in range(140):  # more than the socket buffers
        sender.socket.sendall(line * 10)
        assert sender.lines.read(10 * len(line)) == line * 10
    assert "disconnected client" in shut_down(gateway)


@pytest.mark.system
def test_server_in_the_guide_shuts_down_at_sigterm(tmp_path):
    [source] = marked_blocks("test_server_in_the_guide_shuts_down_at_sigterm")
    with (
        running(source, tmp_path) as (server, port),
        socket.create_connection(("127.0.0.1", port), timeout=TIMEOUT) as client,
        client.makefile("rb") as lines,
    ):
        client.sendall(b"\n" * 5000)
        assert lines.readline() == b"1\n"
        server.signal(signal.SIGTERM)
        numbers = [int(line) for line in lines]  # A reset would raise an exception.
        client.shutdown(socket.SHUT_WR)
        status, _, errors = server.finish()
    assert status == 0, errors
    assert numbers == list(range(2, len(numbers) + 2))


async def test_connection_in_the_guide_answers_during_an_outage(actor_system):
    class Database(Actor):
        @method(raises=OSError)
        async def lookup(self, key: bytes) -> bytes:
            if key == b"refused":
                raise ConnectionRefusedError
            await trio.sleep(60 if key == b"hangs" else 1)
            return key.upper()

    names = {"Database": Database, "ActorError": ActorError, "trio": trio}
    exec(*marked_blocks("test_connection_in_the_guide_answers_during_an_outage"), names)

    class Lookups(Connection):
        received = names["received"]

    Lookups.database = await actor_system.spawn(Database)
    client, accepted = trio.testing.memory_stream_pair()
    (await listen(actor_system, [], Lookups)).attach(accepted)
    await client.send_all(b"refused\nhangs\nkey\n")
    await client.send_eof()
    assert b"".join([data async for data in client]) == b"unavailable, try again later\n" * 2 + b"KEY\n"
