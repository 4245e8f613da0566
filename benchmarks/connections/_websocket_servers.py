"""`python -m benchmarks.connections._websocket_servers LIBRARY MODE`: like `_servers`, for WebSocket text messages.

No server compresses. In the mode `chat`, trio-websocket has a bounded queue for each client. `websockets` uses its own
`broadcast`, which is its fastest way, and limits a slow client only by its ping timeout.
"""

import asyncio
import sys
from contextlib import suppress
from typing import Never

import trio
import trio_websocket
from websockets.asyncio.server import ServerConnection, broadcast, serve
from websockets.exceptions import ConnectionClosed

from actors import Group, handles, open_system
from actors.net import WebSocketConnection, listen
from benchmarks.connections._servers import MAX_LINE, MAX_QUEUED, report_in_thread


class Echo(WebSocketConnection[Never]):
    async def received(self, message: str | bytes) -> None:
        await self.write(message)


class Chat(WebSocketConnection[str]):
    def __init__(self, room: Group[str]) -> None:
        self.room = room

    async def started(self) -> None:
        self.room.join(self.context.ref)

    async def received(self, message: str | bytes) -> None:
        self.room.broadcast(str(message))

    @handles(str)
    async def push(self, text: str) -> None:
        await self.write(text)


async def serve_tenure(mode: str) -> None:
    async with open_system() as system:
        server = await (listen(system, 0, Echo) if mode == "echo" else listen(system, 0, Chat, Group[str]("room")))
        report_in_thread(server.addresses[0][1])
        await system.wait_stopped()


async def serve_trio(mode: str) -> None:
    room: set[trio.MemorySendChannel[str | bytes]] = set()

    async def echo(request: trio_websocket.WebSocketRequest) -> None:
        client = await request.accept()
        with suppress(trio_websocket.ConnectionClosed):
            while True:
                await client.send_message(await client.get_message())

    async def chat(request: trio_websocket.WebSocketRequest) -> None:
        async def send_queued() -> None:
            with suppress(trio_websocket.ConnectionClosed):
                async for first in queue:
                    await client.send_message(first)
                    with suppress(trio.WouldBlock):
                        while True:  # This saves a checkpoint for each message.
                            await client.send_message(queue.receive_nowait())

        member, queue = trio.open_memory_channel[str | bytes](MAX_QUEUED)
        room.add(member)
        client = await request.accept()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(send_queued)
            with suppress(trio_websocket.ConnectionClosed):
                while True:
                    message = await client.get_message()
                    for each in room:
                        each.send_nowait(message)
            room.remove(member)
            nursery.cancel_scope.cancel()

    listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
    server = trio_websocket.WebSocketServer(echo if mode == "echo" else chat, listeners, max_message_size=MAX_LINE)
    report_in_thread(server.port)
    await server.run()


async def serve_websockets(mode: str) -> None:
    async def handle(client: ServerConnection) -> None:
        with suppress(ConnectionClosed):
            async for message in client:
                if mode == "echo":
                    await client.send(message)
                else:
                    broadcast(server.connections, message)

    async with serve(handle, "127.0.0.1", 0, compression=None, max_size=MAX_LINE) as server:
        report_in_thread(next(iter(server.sockets)).getsockname()[1])
        await server.serve_forever()


def main(library: str, mode: str) -> None:
    """Serve until standard input ends."""
    if library == "websockets":
        asyncio.run(serve_websockets(mode))
    else:
        trio.run(serve_tenure if library == "tenure" else serve_trio, mode)


if __name__ == "__main__":
    main(*sys.argv[1:])
