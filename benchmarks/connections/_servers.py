"""`python -m benchmarks.connections._servers LIBRARY MODE`: a line server that reports its CPU time and memory.

In the mode `echo`, a line goes back to its sender. In the mode `chat`, it goes to all clients, each of which has a
bounded queue and gets its queued lines in one write. Every server limits a line to `MAX_LINE` bytes. Only Tenure's
also has timeouts and a graceful shutdown. The library `tuned` is Tenure with a higher threshold for garbage collection.

The process answers each line on its standard input with a line of JSON, and exits at the end of that input.
"""

import asyncio
import gc
import json
import os
import socket
import sys
import threading
import time
from collections.abc import AsyncIterator
from contextlib import suppress
from functools import partial
from typing import Final, Never

import trio

from actors import Group, handles, open_system
from actors.net import Connection, listen
from benchmarks._common._idle import resident

MAX_LINE: Final = 65536
MAX_QUEUED: Final = 10_000
MAX_CONNECTIONS: Final = 10_000


def report_in_thread(port: int) -> None:
    """Answer `cpu` and `memory` on standard input. Measuring the memory collects garbage, which takes CPU time."""

    def answer() -> None:
        for line in sys.stdin:
            memory = resident() if line.strip() == "memory" else None
            print(json.dumps({"port": port, "cpu": time.process_time(), "memory": memory}), flush=True)
        os._exit(0)

    threading.Thread(target=answer, daemon=True).start()


# -- Tenure


class Echo(Connection[Never]):
    async def received(self, line: bytes) -> None:
        await self.write(line + b"\n")


class Chat(Connection[bytes]):
    def __init__(self, room: Group[bytes]) -> None:
        self.room = room

    async def started(self) -> None:
        self.room.join(self.context.ref)
        await self.write(b"\n")

    async def received(self, line: bytes) -> None:
        self.room.broadcast(line + b"\n")

    @handles(bytes)
    async def push(self, line: bytes) -> None:
        await self.write(line)


async def serve_tenure(mode: str) -> None:
    async with open_system() as system:
        if mode == "echo":
            server = await listen(system, 0, Echo, max_connections=MAX_CONNECTIONS)
        else:
            server = await listen(system, 0, Chat, Group[bytes]("room"), max_connections=MAX_CONNECTIONS)
        report_in_thread(server.addresses[0][1])
        await system.wait_stopped()


# -- Trio


async def lines_of(stream: trio.SocketStream) -> AsyncIterator[bytes]:
    rest = b""
    while len(rest) < MAX_LINE and (data := await stream.receive_some()):
        *lines, rest = (rest + data).split(b"\n")
        for line in lines:
            yield line + b"\n"


async def serve_trio(mode: str) -> None:
    room: set[trio.MemorySendChannel[bytes]] = set()

    async def echo(stream: trio.SocketStream) -> None:
        async for line in lines_of(stream):
            await stream.send_all(line)

    async def send_queued(stream: trio.SocketStream, queue: trio.MemoryReceiveChannel[bytes]) -> None:
        async for first in queue:
            lines = [first]
            with suppress(trio.WouldBlock):
                while True:
                    lines.append(queue.receive_nowait())
            await stream.send_all(b"".join(lines))

    async def chat(stream: trio.SocketStream) -> None:
        member, queue = trio.open_memory_channel[bytes](MAX_QUEUED)
        room.add(member)
        member.send_nowait(b"\n")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(send_queued, stream, queue)
            async for line in lines_of(stream):
                for each in room:
                    each.send_nowait(line)
            room.remove(member)
            nursery.cancel_scope.cancel()

    handler = echo if mode == "echo" else chat
    async with trio.open_nursery() as nursery:
        (listener,) = await nursery.start(partial(trio.serve_tcp, host="127.0.0.1"), handler, 0)
        report_in_thread(listener.socket.getsockname()[1])


# -- asyncio


async def serve_asyncio(mode: str) -> None:
    room: set[asyncio.Queue[bytes]] = set()

    async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while line := await reader.readline():
            writer.write(line)
            await writer.drain()
        writer.close()

    async def send_queued(writer: asyncio.StreamWriter, queue: asyncio.Queue[bytes]) -> None:
        while True:
            lines = [await queue.get()]
            while not queue.empty():
                lines.append(queue.get_nowait())
            writer.write(b"".join(lines))
            await writer.drain()

    async def chat(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        queue = asyncio.Queue[bytes](MAX_QUEUED)
        room.add(queue)
        queue.put_nowait(b"\n")
        sender = asyncio.create_task(send_queued(writer, queue))
        while line := await reader.readline():
            for each in room:
                each.put_nowait(line)
        room.remove(queue)
        sender.cancel()
        writer.close()

    handler = echo if mode == "echo" else chat
    server = await asyncio.start_server(handler, "127.0.0.1", 0, limit=MAX_LINE, backlog=socket.SOMAXCONN)
    report_in_thread(server.sockets[0].getsockname()[1])
    await server.serve_forever()


def main(library: str, mode: str) -> None:
    """Serve until standard input ends."""
    if library == "asyncio":
        asyncio.run(serve_asyncio(mode))
    elif library == "trio":
        trio.run(serve_trio, mode)
    else:
        if library == "tuned":
            gc.set_threshold(20_000)
        trio.run(serve_tenure, mode)


if __name__ == "__main__":
    main(*sys.argv[1:])
