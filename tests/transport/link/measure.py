"""Benchmark links against raw TCP and trio-websocket, between two processes on loopback.

    python -m tests.transport.link.measure [rounds]

Prints medians over the rounds: messages or requests per second, CPU time per message across both processes, and the
link's speedup (paired by round). Every transport uses one sequential caller task per in-flight request. `unmasked` is
the link with `mask=False`.
"""

from __future__ import annotations

import os
import struct
import subprocess
import sys
import time
from collections.abc import AsyncGenerator, Callable
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from statistics import median
from typing import Protocol

import trio
import trio_websocket

from transport.link import Identity, Lane, Link

TOKEN = b"only for measuring"
NUMBER = struct.Struct("<I")
WAYS = ("tcp", "websocket", "link", "unmasked")
LIMIT = 4 << 20


class Transport(Protocol):
    """A transport under measurement."""

    async def send(self, message: bytes) -> None: ...


class Tcp:
    """A TCP transport with one length prefix and one `send_all` per message."""

    def __init__(self, stream: trio.SocketStream) -> None:
        self.stream = stream
        self.lock = trio.Lock()

    async def send(self, message: bytes) -> None:
        async with self.lock:
            await self.stream.send_all(NUMBER.pack(len(message)) + message)

    async def read(self, receive: Callable[[bytes], bytes | None]) -> None:
        """Pass each message to `receive`, which may reply."""
        buffer = bytearray()
        while data := await self.stream.receive_some(1 << 17):
            buffer += data
            at = 0
            while len(buffer) - at >= 4:
                (size,) = NUMBER.unpack_from(buffer, at)
                if len(buffer) - at - 4 < size:
                    break
                answer = receive(bytes(buffer[at + 4 : at + 4 + size]))
                at += 4 + size
                if answer is not None:
                    await self.send(answer)
            del buffer[:at]


class Websocket:
    """A trio-websocket transport with default settings and one `send_message` per message."""

    def __init__(self, socket: trio_websocket.WebSocketConnection) -> None:
        self.socket = socket

    async def send(self, message: bytes) -> None:
        await self.socket.send_message(message)

    async def read(self, receive: Callable[[bytes], bytes | None]) -> None:
        try:
            while True:
                message = await self.socket.get_message()
                assert isinstance(message, bytes)
                answer = receive(message)
                if answer is not None:
                    await self.send(answer)
        except trio_websocket.ConnectionClosed:
            pass


class LinkTransport:
    """Small messages are posted in the control lane, large ones in the bulk lane."""

    def __init__(self, link: Link) -> None:
        self.link = link

    async def send(self, message: bytes) -> None:
        await self.link.post_wait(message, Lane.BULK if len(message) > 65536 else Lane.CONTROL)


def counting() -> Callable[[bytes], bytes | None]:
    """Build the server's handler: reply to `?`, acknowledge all earlier messages at `!`, and drop the rest."""

    def receive(message: bytes) -> bytes | None:
        return message if message[:1] in b"?!" else None

    return receive


async def serve() -> None:
    async def tcp(stream: trio.SocketStream) -> None:
        await Tcp(stream).read(counting())

    async def websocket(request: trio_websocket.WebSocketRequest) -> None:
        await Websocket(await request.accept()).read(counting())

    async def link(stream: trio.SocketStream) -> None:
        answer = counting()

        def receive(link: Link, frame: bytes, lane: Lane) -> None:
            reply = answer(frame)
            if reply is not None:
                link.post(reply, lane)

        await Link(stream, Identity("server", token=TOKEN), receive, dials=False).run()

    async with trio.open_nursery() as nursery:
        ports: list[int] = []
        for handler in (tcp, link):
            listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
            nursery.start_soon(partial(trio.serve_listeners, handler, listeners))
            ports.append(listeners[0].socket.getsockname()[1])
        server = await nursery.start(
            partial(trio_websocket.serve_websocket, websocket, "127.0.0.1", 0, None, max_message_size=LIMIT)
        )
        print(ports[0], server.port, ports[1], ports[1], flush=True)
        await trio.sleep_forever()


@asynccontextmanager
async def connected(way: str, port: int, receive: Callable[[bytes], bytes | None]) -> AsyncGenerator[Transport, None]:
    async with trio.open_nursery() as nursery:
        if way == "websocket":
            socket = await trio_websocket.connect_websocket(
                nursery, "127.0.0.1", port, "/", use_ssl=False, max_message_size=LIMIT
            )
            by = Websocket(socket)
            nursery.start_soon(by.read, receive)
            yield by
        else:
            stream = await trio.open_tcp_stream("127.0.0.1", port)
            if way == "tcp":
                tcp = Tcp(stream)
                nursery.start_soon(tcp.read, receive)
                yield tcp
            else:

                def take(link: Link, frame: bytes, lane: Lane) -> None:
                    receive(frame)

                me = Identity("client", token=TOKEN)
                link = Link(stream, me, take, dials=True, mask=way == "link")
                await nursery.start(link.run)
                yield LinkTransport(link)
        nursery.cancel_scope.cancel()


async def one_way(way: str, port: int, size: int, number: int) -> float:
    """Measure messages per second."""
    done = trio.Event()

    def receive(message: bytes) -> None:
        done.set()

    message, last = b"." * size, b"!" * size
    async with connected(way, port, receive) as by:
        began = time.perf_counter()
        for _ in range(number - 1):
            await by.send(message)
        await by.send(last)
        await done.wait()
        return number / (time.perf_counter() - began)


async def round_trips(way: str, port: int, flight: int, number: int) -> float:
    """Measure 100-byte round trips per second."""
    waiting: dict[bytes, trio.Event] = {}

    def receive(message: bytes) -> None:
        waiting.pop(message[:5]).set()

    async def ask(by: Transport, caller: int) -> None:
        key = b"?" + NUMBER.pack(caller)
        message = key + bytes(95)
        for _ in range(number // flight):
            waiting[key] = event = trio.Event()
            await by.send(message)
            await event.wait()

    async with connected(way, port, receive) as by:
        began = time.perf_counter()
        async with trio.open_nursery() as nursery:
            for caller in range(flight):
                nursery.start_soon(ask, by, caller)
        return number // flight * flight / (time.perf_counter() - began)


def cpu(processes: list[int]) -> float:
    """Return the CPU seconds of the processes' main threads, as reported by Linux."""
    return sum(int(Path(f"/proc/{process}/schedstat").read_text().split()[0]) for process in processes) / 1e9


async def measure(ports: dict[str, int], rounds: int, server: int) -> None:
    rows = {
        "one way, 100 B": (partial(one_way, size=100), 20000),
        "one way, 1 MiB": (partial(one_way, size=1 << 20), 64),
        "1 in flight": (partial(round_trips, flight=1), 1500),
        "16 in flight": (partial(round_trips, flight=16), 8000),
        "256 in flight": (partial(round_trips, flight=256), 12800),
    }
    both = [os.getpid(), server]
    print(f"{'':26}" + "".join(f"{way:>11}" for way in WAYS) + "   link/tcp  link/websocket  unmasked/websocket")
    for name, (run, number) in rows.items():
        rates: dict[str, list[float]] = {way: [] for way in WAYS}
        costs: dict[str, list[float]] = {way: [] for way in WAYS}
        for turn in range(rounds):
            for way in WAYS[turn % 4 :] + WAYS[: turn % 4]:
                began = cpu(both)
                rates[way].append(await run(way, ports[way], number=number))
                costs[way].append((cpu(both) - began) / number * 1e6)
        for unit, found, places in ((f"{name}, 1/s", rates, 0), ("  CPU of both, us", costs, 1)):
            pairs = (("link", "tcp", 11), ("link", "websocket", 16), ("unmasked", "websocket", 20))
            better = [
                median(a / b if found is rates else b / a for a, b in zip(found[one], found[other], strict=True))
                for one, other, _ in pairs
            ]
            figures = "".join(f"{median(found[way]):11,.{places}f}" for way in WAYS)
            ratios = "".join(f"{ratio:{width}.2f}" for ratio, (_, _, width) in zip(better, pairs, strict=True))
            print(f"{unit:26}{figures}{ratios}", flush=True)


def main() -> None:
    if sys.argv[1:] == ["serve"]:
        trio.run(serve)
        return
    server = subprocess.Popen([sys.executable, "-m", __spec__.name, "serve"], stdout=subprocess.PIPE, text=True)
    try:
        assert server.stdout is not None
        numbers = map(int, server.stdout.readline().split())
        rounds = int(sys.argv[1]) if len(sys.argv) > 1 else 5
        trio.run(measure, dict(zip(WAYS, numbers, strict=True)), rounds, server.pid)
    finally:
        server.kill()
        server.wait()


if __name__ == "__main__":
    main()
