"""Drive each server with blocking sockets, and measure the CPU time and the memory of the server's process."""

import resource
import socket
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack
from functools import partial
from typing import Any, Final

from wsproto import WSConnection
from wsproto.connection import CLIENT, Connection
from wsproto.events import Pong, Request, TextMessage

from benchmarks._common._harness import Case, CaseFailed, Sample
from benchmarks._common._processes import Worker

LIBRARIES: Final = ("tenure", "trio", "asyncio")
LINE: Final = b"x" * 99 + b"\n"
CLIENTS: Final = 50
SCALES: Final = (500, 5000)
TIMEOUT: Final = 60.0
PING: Final = 0x89
"""The first byte of a WebSocket ping."""


class Server:
    """A server in a process of its own, and the clients that are connected to it."""

    module = "benchmarks.connections._servers"
    request = LINE

    def __init__(self, stack: ExitStack, library: str, mode: str) -> None:
        self._stack = stack
        self._mode = mode
        command = [sys.executable, "-m", self.module, library, mode]
        self._worker = stack.enter_context(Worker(command))
        self._clients: list[socket.socket] = []

    def ask(self, what: str) -> Any:
        """Return the server's `port`, `cpu` time or `memory`."""
        return self._worker.ask(what, within=TIMEOUT)[what]

    def connect(self, count: int) -> None:
        """Add clients until there are `count`, and wait until each is served."""
        address = ("127.0.0.1", self.ask("port"))
        while len(self._clients) < count:
            client = self._stack.enter_context(socket.create_connection(address, timeout=TIMEOUT))
            self._open(client)
            self._clients.append(client)

    def _open(self, client: socket.socket) -> None:
        if self._mode == "echo":
            client.sendall(b"\n")
        _receive(client, 1)

    def _receive_lines(self, client: socket.socket, count: int) -> None:
        _receive(client, count * len(LINE))

    def exchange(self, n: int) -> Sample:
        """Let the clients take turns in groups of `CLIENTS`, each with one line in flight, until `n` have arrived."""
        groups = [self._clients[start : start + CLIENTS] for start in range(0, len(self._clients), CLIENTS)]
        lines_each = 1 if self._mode == "echo" else CLIENTS
        turns = max(1, n // (CLIENTS * lines_each))
        cpu, wall = self.ask("cpu"), time.perf_counter()
        for turn in range(turns):
            group = groups[turn % len(groups)]
            for client in group:
                client.sendall(self.request)
            for client in group:
                self._receive_lines(client, lines_each)
        return Sample(turns * CLIENTS * lines_each, time.perf_counter() - wall, self.ask("cpu") - cpu)


class WebSocketServer(Server):
    """Each line is one text message."""

    module = "benchmarks.connections._websocket_servers"
    request = Connection(CLIENT).send(TextMessage(LINE.decode()))

    def _open(self, client: socket.socket) -> None:
        client.sendall(WSConnection(CLIENT).send(Request("127.0.0.1", "/")))
        response = b""
        while not response.endswith(b"\r\n\r\n"):
            response += _receive(client, 1)

    def _receive_lines(self, client: socket.socket, count: int) -> None:
        while count:
            first_byte, size = _receive(client, 2)
            data = _receive(client, size)
            if first_byte == PING:
                client.sendall(Connection(CLIENT).send(Pong(data)))
            elif data == LINE:
                count -= 1
            else:
                raise CaseFailed(f"the server has sent {data!r}")


def _receive(client: socket.socket, size: int) -> bytes:
    received = b""
    while len(received) < size:
        if not (data := client.recv(size - len(received))):
            raise CaseFailed("the server has closed a connection")
        received += data
    return received


def _exchange(library: str, mode: str, n: int, kind: type[Server] = Server) -> Sample:
    with ExitStack() as stack:
        server = kind(stack, library, mode)
        server.connect(CLIENTS)
        server.exchange(n // 10)
        return server.exchange(n)


def _at_scale(library: str, count: int, n: int) -> Sample:
    with ExitStack() as stack:
        server = Server(stack, library, "echo")
        server.connect(CLIENTS)  # This excludes what only the first clients allocate.
        server.exchange(10 * CLIENTS)
        before = server.ask("memory")
        server.connect(count)
        sample = server.exchange(n)
        bytes_each = (server.ask("memory") - before) / (count - CLIENTS)
        return Sample(sample.n, sample.wall, sample.cpu, {"bytes_each": bytes_each})


def cases() -> Sequence[Case]:
    """Return all cases. This raises the limit of file descriptors, which the servers inherit."""
    _, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
    return [
        *(Case(f"{each}.requests", "requests", 100_000, partial(_exchange, each, "echo")) for each in LIBRARIES),
        *(Case(f"{each}.broadcasts", "broadcasts", 1_000_000, partial(_exchange, each, "chat")) for each in LIBRARIES),
        *(
            Case(f"{each}.{name}", name, count, partial(_exchange, each, mode, kind=WebSocketServer))
            for name, mode, count in (("ws_echo", "echo", 30_000), ("ws_broadcasts", "chat", 150_000))
            for each in ("tenure", "trio", "websockets")
        ),
        *(
            Case(f"{each}.among_{count}", "scale", 100_000, partial(_at_scale, each, count))
            for each in ("tenure", "tuned", "trio")
            for count in SCALES
        ),
    ]
