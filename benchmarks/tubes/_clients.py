"""Clients that cost little: what they send is made beforehand, and of most answers they only count the lines.

A *cycle* is put, reserve and delete of a job: three commands. What a client sends in one write is `depth` commands of
one kind, as a program must that learns the ids of its jobs from the answers.
"""

from __future__ import annotations

import select
import socket
from collections.abc import Generator, Sequence
from typing import Final

from benchmarks._common._harness import CaseFailed

SIZE: Final = 100
"""Bytes of a body."""
COMMANDS: Final = 3
"""How many a cycle has."""
PUT: Final = b"put 0 0 600 %d\r\n" % SIZE + b"x" * SIZE + b"\r\n"

_READ = 1 << 16

Steps = Generator[tuple[bytes, int], bytes, None]
"""Gives what to send, and how many lines the answers to it have together; is sent these answers."""


def cycles(n: int, depth: int) -> Steps:
    """So many cycles with the jobs of a tube that is the client's own, in whole writes."""
    puts, reserves, gone = PUT * depth, b"reserve\r\n" * depth, b"DELETED\r\n" * depth
    for _ in range(max(1, n // depth)):
        inserted = yield puts, depth
        ids = inserted[len(b"INSERTED ") : -2].split(b"\r\nINSERTED ")
        reserved = yield reserves, 2 * depth
        deleted = yield b"delete " + b"\r\ndelete ".join(ids) + b"\r\n", depth
        if deleted != gone or reserved.count(b"RESERVED ") != depth:
            raise CaseFailed(f"answers that do not fit: {inserted[:80]!r}, {reserved[:80]!r}, {deleted[:80]!r}")


def echoes(n: int, depth: int) -> Steps:
    """The same bytes to a server that sends them back."""
    puts, reserves, deletes = PUT * depth, b"reserve\r\n" * depth, b"delete 100000\r\n" * depth
    for _ in range(max(1, n // depth)):
        yield puts, 2 * depth
        yield reserves, depth
        yield deletes, depth


def puts(n: int, depth: int) -> Steps:
    """So many jobs that stay."""
    for _ in range(max(1, n // depth)):
        yield PUT * depth, depth


class Client:
    """A connection that takes its steps."""

    def __init__(self, stream: socket.socket) -> None:
        self.stream = stream
        self._steps: Steps = cycles(0, 1)
        self._lines = 0
        self._said = b""

    def settle(self, tube: str, *others: str) -> None:
        """Use a tube, and watch only it and the others."""
        names = [b"use", *([b"watch"] * (1 + len(others))), b"ignore"]
        places = [tube, tube, *others, "default"]
        self.ask(b"".join(b"%s %s\r\n" % (verb, name.encode()) for verb, name in zip(names, places, strict=True)))

    def ask(self, commands: bytes) -> bytes:
        """Send commands, and return their answers, which must have one line each."""
        self.stream.sendall(commands)
        return self.read(commands.count(b"\r\n"))

    def read(self, lines: int) -> bytes:
        """Wait for so many lines, which must be all that comes."""
        said = self.stream.recv(_READ)
        while said.count(b"\r\n") < lines:
            more = self.stream.recv(_READ)
            if not more:
                raise CaseFailed(f"the server has closed a connection after {said[:80]!r}")
            said += more
        return said

    def begin(self, steps: Steps) -> None:
        """Take the first of these steps."""
        self._steps = steps
        request, self._lines = next(steps)
        self.stream.sendall(request)

    def advance(self) -> bool:
        """Read once, and take the next step if the answers are complete. False when there is none."""
        more = self.stream.recv(_READ)
        said = self._said + more if self._said else more
        if said.count(b"\r\n") < self._lines:
            if not more:
                raise CaseFailed(f"the server has closed a connection after {said[:80]!r}")
            self._said = said
            return True
        self._said = b""
        try:
            request, self._lines = self._steps.send(said)
        except StopIteration:
            return False
        self.stream.sendall(request)
        return True


def run(clients: Sequence[Client], steps: Sequence[Steps]) -> None:
    """All clients at the same time, each with its steps, until the last one is through."""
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
