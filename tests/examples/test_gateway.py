"""`examples.gateway`, as a real process with real clients."""

from __future__ import annotations

import signal
import socket
import struct
from contextlib import ExitStack, suppress

import pytest

from examples.gateway import MAX_LINE
from tests._subprocess import TIMEOUT, Child
from tests.examples.programs import until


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
    with Child("-m", "examples.gateway") as process, ExitStack() as stack:
        port = int(process.read_line().removeprefix("listening on 127.0.0.1:"))
        process.connect = lambda: Client(port, stack)
        yield process


def shut_down(gateway):
    """Stop the gateway, assert that its shutdown is healthy, and return its log."""
    gateway.signal(signal.SIGTERM)
    status, output, errors = gateway.finish()
    assert status == 0, errors
    assert "shutdown of gateway: healthy" in output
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
    line = b"x" * MAX_LINE + b"\n"
    for _ in range(300):  # 12 MB, which is more than the socket buffers of the client that does not read
        staying.socket.sendall(line * 10)
        assert {staying.lines.readline() for _ in range(10)} == {line}
    leaving.reset()
    until(lambda: any("/connections/Connection-2" in line for line in gateway.errors), gateway.process)
    gateway.connect().socket.sendall(b"still here\n")
    assert staying.lines.readline() == b"still here\n"
    assert "Connection-1" not in shut_down(gateway)


def test_any_number_of_clients_can_crash_their_actors(gateway):
    staying = gateway.connect()
    for _ in range(20):  # more than a supervisor's restart limit
        client = gateway.connect()
        client.socket.sendall(b"x" * (MAX_LINE + 1))
        with suppress(ConnectionResetError):
            assert client.lines.read() == b""
    staying.socket.sendall(b"still here\n")
    assert staying.lines.readline() == b"still here\n"
    assert f"A line must have at most {MAX_LINE} bytes" in shut_down(gateway)


def test_client_is_told_how_many_lines_it_missed(gateway):
    client = gateway.connect()
    client.socket.sendall(b"\n" * 3000)  # arrives at once, and overflows the mailbox
    assert {client.lines.readline() for _ in range(1000)} == {b"\n"}
    client.socket.sendall(b"end\n")
    *rest, notice = iter(client.lines.readline, b"end\n")
    assert notice == b"* missed %d lines\n" % (2000 - len(rest))
