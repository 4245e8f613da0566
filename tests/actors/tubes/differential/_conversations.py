"""Scripted multi-client conversations that can be replayed against any server."""

import contextlib
import re
import socket
import struct
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Any

import attrs
import trio
import trio.testing

from actors.tubes import TubeClient, TubeDisconnected
from tests.actors.tubes._oracle import inserted, split_replies

from ._differences import plain

READY = 30.0  # timeout for each wait, in seconds

Connect = Callable[[], Awaitable[trio.abc.HalfCloseableStream]]
"""Opens a connection to a server."""


# -- steps


@attrs.frozen
class Say:
    """A step that sends complete commands in one write, each with one reply.

    `<3>` expands to the ID of an existing job, `<mine>` to one that the client has reserved, and `<70000x>` to that
    many bytes.
    """

    client: int
    commands: tuple[bytes, ...]


@attrs.frozen
class Finish:
    """A step that sends arbitrary chunks, half-closes the connection and reads until EOF."""

    client: int
    pieces: tuple[bytes, ...]


@attrs.frozen
class Leave:
    """A step that disconnects a client, optionally in the middle of a command."""

    client: int
    unfinished: bytes


@attrs.frozen
class Rest:
    """A step that waits until all one-second timers have expired."""


type Step = Say | Finish | Leave | Rest

_PLACE = re.compile(rb"<(\d+x?|mine)>")
NO_JOB = b"99999999"
OBSERVER = -1
"""The client that queries statistics."""


# -- running steps against one server


class ClientGroup:
    """Several clients of one server, which take turns."""

    def __init__(self, connect: Connect, nursery: trio.Nursery) -> None:
        self._connect = connect
        self._nursery = nursery
        self._ids: list[int] = []
        self._jobs: list[int] = []
        """The IDs of undeleted jobs."""
        self._streams: dict[int, trio.abc.HalfCloseableStream] = {}
        self._clients: dict[int, TubeClient] = {}
        self._reserved: dict[int, list[int]] = {}
        self._unanswered: set[int] = set()
        self._answered: dict[int, list[bytes]] = {}

    @property
    def waiting(self) -> set[int]:
        """The clients that are waiting for a reply."""
        return set(self._unanswered)

    async def client(self, number: int) -> TubeClient:
        """Return a client, connecting it on first use and after a disconnect."""
        if number not in self._clients:
            stream = self._streams[number] = await self._connect()
            self._clients[number] = TubeClient(stream)
            self._reserved[number] = []
        return self._clients[number]

    async def do(self, step: Step) -> None:
        """Perform a step. Read the replies with `answers`."""
        match step:
            case Say(number, commands):
                client = await self.client(number)
                self._unanswered.add(number)
                said = [_PLACE.sub(lambda found: self._fill(number, found[1]), command) for command in commands]
                self._nursery.start_soon(self._listen, client, number, said)
            case Finish(number, pieces):
                await self.client(number)
                self._unanswered.add(number)
                self._nursery.start_soon(self._listen_to_the_end, number, pieces)
            case Leave(number, unfinished) if number in self._clients:
                stream = self._streams[number]
                if unfinished:
                    await stream.send_all(unfinished)
                elif isinstance(stream, trio.SocketStream):
                    stream.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                await self._leave(number)
            case _:
                pass

    async def remind(self) -> None:
        """Send a command from each idle client. See `expiry` in `_differences`."""
        for number, client in self._clients.items():
            if number not in self._unanswered:
                await client.exchange(b"list-tube-used\r\n")

    async def answers(self) -> dict[int, list[bytes]]:
        """Return the replies since the last call, by client.

        The server confirms that the other clients are waiting for jobs. Call `plain` only after all replies are
        collected.
        """
        with trio.fail_after(READY):
            await trio.testing.wait_all_tasks_blocked()
            while asked := len(self._unanswered):  # count before reading stats: replies may arrive meanwhile
                if (await (await self.client(OBSERVER)).stats())["current-waiting"] == asked:
                    break
        answered, self._answered = self._answered, {}
        return answered

    def plain(self, answered: dict[int, list[bytes]]) -> dict[int, list[bytes]]:
        """Normalize replies for comparison."""
        self._ids += inserted(reply for replies in answered.values() for reply in replies)
        return {client: [plain(reply, self._ids) for reply in replies] for client, replies in answered.items()}

    async def figures(self) -> list[bytes]:
        """Return the lines of `stats`, except its own counter, once disconnects have been processed."""
        observer = await self.client(OBSERVER)
        with trio.fail_after(READY):
            while True:
                (reply,) = await observer.exchange(b"stats\r\n")
                if b"\ncurrent-connections: %d\n" % len(self._clients) in reply:
                    return [line for line in plain(reply, ()).split(b"\n") if not line.startswith(b"cmd-stats:")]

    async def details(self) -> dict[str, bytes]:
        """Return the statistics of every tube and job."""
        observer = await self.client(OBSERVER)
        asked = [f"stats-tube {name}" for name in sorted(await observer.list_tubes())]
        asked += [f"stats-job {number}" for number in sorted(self._jobs)]
        replies = await observer.exchange("".join(f"{line}\r\n" for line in asked).encode(), len(asked))
        names = [
            line if line.startswith("stats-tube") else f"stats-job <{self._ids.index(int(line.split()[1]))}>"
            for line in asked
        ]
        return {name: plain(reply, self._ids) for name, reply in zip(names, replies, strict=True)}

    async def empty(self) -> list[bytes]:
        """Disconnect the clients and return the remaining jobs: ready ones first, then the rest in kick order."""
        for number in [number for number in self._clients if number != OBSERVER]:
            await self._leave(number)
        await self.figures()
        observer = await self.client(OBSERVER)
        lines: list[str] = []
        for tube in sorted(await observer.list_tubes()):
            figures = await observer.stats_tube(tube)
            lines += [f"use {tube}", f"watch {tube}", f"pause-tube {tube} 0"]
            lines += ["reserve-with-timeout 0"] * int(figures["current-jobs-ready"])
            aside = int(figures["current-jobs-buried"]) + int(figures["current-jobs-delayed"])
            lines += ["peek-buried", "peek-delayed", "kick 1", "reserve-with-timeout 0"] * aside
        replies = await observer.exchange("".join(f"{line}\r\n" for line in lines).encode(), len(lines))
        return [plain(reply, self._ids) for reply in replies]

    async def aclose(self) -> None:
        """Disconnect all clients."""
        for number in list(self._clients):
            await self._leave(number)

    async def _leave(self, number: int) -> None:
        del self._streams[number]
        await self._clients.pop(number).aclose()

    def _fill(self, client: int, place: bytes) -> bytes:
        if place.endswith(b"x"):
            return b"x" * int(place[:-1])
        if place == b"mine" and self._reserved[client]:
            return b"%d" % self._reserved[client].pop()
        number = 0 if place == b"mine" else int(place)
        return b"%d" % sorted(self._jobs)[number % len(self._jobs)] if self._jobs else NO_JOB

    async def _listen(self, client: TubeClient, number: int, commands: Sequence[bytes]) -> None:
        try:
            replies = await client.exchange(b"".join(commands), len(commands))
        except TubeDisconnected, trio.ClosedResourceError:
            replies = []
        for command, reply in zip(commands, replies, strict=False):
            word, *words = reply.partition(b"\r\n")[0].split()
            if word == b"INSERTED":
                self._jobs.append(int(words[0]))
            elif word == b"RESERVED":
                self._reserved[number].append(int(words[0]))
            elif word == b"DELETED":
                self._jobs.remove(int(command.split()[1]))
        self._unanswered.discard(number)
        self._answered[number] = replies

    async def _listen_to_the_end(self, number: int, pieces: Iterable[bytes]) -> None:
        replies = split_replies(await say_all(self._streams[number], pieces))
        await self._leave(number)
        self._jobs += inserted(replies)
        self._unanswered.discard(number)
        self._answered[number] = replies


async def say_all(stream: trio.abc.HalfCloseableStream, pieces: Iterable[bytes]) -> bytes:
    """Send the data and EOF, and return all output."""
    received = bytearray()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_send_pieces, stream, pieces)
        with trio.fail_after(READY):
            while data := await stream.receive_some(65536):
                received += data
    return bytes(received)


async def _send_pieces(stream: trio.abc.HalfCloseableStream, pieces: Iterable[bytes]) -> None:
    with contextlib.suppress(trio.BrokenResourceError):  # the server has closed the connection
        for piece in pieces:
            await stream.send_all(piece)
        await stream.send_eof()


async def listen_to_all(connect: Connect, pieces: Iterable[bytes]) -> list[bytes]:
    """Return a fresh server's normalized replies to a complete input stream."""
    async with await connect() as stream:
        replies = split_replies(await say_all(stream, pieces))
    ids = inserted(replies)
    return [plain(reply, ids) for reply in replies]


def shorten(what: Any) -> str:
    """Abbreviate input for a failure message."""
    return re.sub("x{99,}", "x...x", repr(what))
