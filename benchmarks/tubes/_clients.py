"""Low-overhead beanstalk clients that send prebuilt requests and mostly just count reply lines.

A *cycle* is the put, reserve and delete of one job. Each write pipelines `depth` commands of the same kind, because a
real client needs the job ids from earlier replies.
"""

import select
import socket
from collections.abc import Generator, Sequence
from typing import Final

from benchmarks._common._harness import CaseFailed

SIZE: Final = 100
"""Job body size in bytes."""
COMMANDS: Final = 3
"""Commands per cycle."""
PUT: Final = b"put 0 0 600 %d\r\n" % SIZE + b"x" * SIZE + b"\r\n"

_READ_SIZE = 1 << 16

Steps = Generator[tuple[bytes, int], bytes]
"""A generator that yields (request, expected reply lines) and receives the reply."""


def cycles(n: int, depth: int) -> Steps:
    """Run about `n` cycles on the client's own tube."""
    puts, reserves, gone = PUT * depth, b"reserve\r\n" * depth, b"DELETED\r\n" * depth
    for _ in range(max(1, n // depth)):
        inserted = yield puts, depth
        ids = inserted[len(b"INSERTED ") : -2].split(b"\r\nINSERTED ")
        reserved = yield reserves, 2 * depth
        deleted = yield b"delete " + b"\r\ndelete ".join(ids) + b"\r\n", depth
        if deleted != gone or reserved.count(b"RESERVED ") != depth:
            raise CaseFailed(f"unexpected replies: {inserted[:80]!r}, {reserved[:80]!r}, {deleted[:80]!r}")


def echoes(n: int, depth: int) -> Steps:
    """Send the same traffic as `cycles` to an echo server."""
    puts, reserves, deletes = PUT * depth, b"reserve\r\n" * depth, b"delete 100000\r\n" * depth
    for _ in range(max(1, n // depth)):
        yield puts, 2 * depth
        yield reserves, depth
        yield deletes, depth


def puts(n: int, depth: int) -> Steps:
    """Put about `n` jobs without consuming them."""
    for _ in range(max(1, n // depth)):
        yield PUT * depth, depth


class Client:
    """A connection that executes a `Steps` generator."""

    def __init__(self, stream: socket.socket) -> None:
        self.stream = stream
        self._steps: Steps = cycles(0, 1)
        self._lines = 0
        self._received = b""

    def select_tubes(self, tube: str, *others: str) -> None:
        """Use `tube`, and watch only `tube` and `others`."""
        names = [b"use", *([b"watch"] * (1 + len(others))), b"ignore"]
        places = [tube, tube, *others, "default"]
        self.ask(b"".join(b"%s %s\r\n" % (verb, name.encode()) for verb, name in zip(names, places, strict=True)))

    def ask(self, commands: bytes) -> bytes:
        """Send commands that have one-line replies, and return the replies."""
        self.stream.sendall(commands)
        return self.read(commands.count(b"\r\n"))

    def read(self, lines: int) -> bytes:
        """Read `lines` lines. No further data may be pending."""
        received = self.stream.recv(_READ_SIZE)
        while received.count(b"\r\n") < lines:
            more = self.stream.recv(_READ_SIZE)
            if not more:
                raise CaseFailed(f"the server has closed a connection after {received[:80]!r}")
            received += more
        return received

    def begin(self, steps: Steps) -> None:
        """Send the first request of `steps`."""
        self._steps = steps
        request, self._lines = next(steps)
        self.stream.sendall(request)

    def advance(self) -> bool:
        """Read once, and send the next request if the reply is complete. Return False when finished."""
        more = self.stream.recv(_READ_SIZE)
        received = self._received + more if self._received else more
        if received.count(b"\r\n") < self._lines:
            if not more:
                raise CaseFailed(f"the server has closed a connection after {received[:80]!r}")
            self._received = received
            return True
        self._received = b""
        try:
            request, self._lines = self._steps.send(received)
        except StopIteration:
            return False
        self.stream.sendall(request)
        return True


def run(clients: Sequence[Client], steps: Sequence[Steps]) -> None:
    """Drive all clients concurrently until they finish."""
    for client, its in zip(clients, steps, strict=True):
        client.begin(its)
    if len(clients) == 1:
        while clients[0].advance():
            pass
        return
    left = {client.stream.fileno(): client for client in clients}
    with select.epoll() as poll:
        for number in left:
            poll.register(number, select.EPOLLIN)
        while left:
            for number, _ in poll.poll():
                if not left[number].advance():
                    poll.unregister(number)
                    del left[number]
