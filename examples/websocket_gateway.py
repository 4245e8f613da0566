"""The gateway of `examples.gateway`, for WebSocket clients. Each message has one or more lines.

    python -m examples.websocket_gateway --port 7000    then connect to ws://127.0.0.1:7000/

`trio-websocket` speaks the protocol, and `Server.attach` takes each connection as a stream of lines. The gateway's
actors, limits and shutdown therefore apply unchanged.
"""

from __future__ import annotations

import logging
import sys
from functools import partial
from typing import TYPE_CHECKING

import trio
from trio_websocket import ConnectionClosed, WebSocketConnection, wrap_server_stream

from actors import open_system
from actors.net import Server, listen
from examples.gateway import MAX_LINE, Client, main, start_hub

if TYPE_CHECKING:
    from lifecycle import ServiceContext

HANDSHAKE_TIMEOUT = 10
"""Seconds."""
MAX_MESSAGE = 65536
"""Bytes. A message is in memory before `max_frame` can apply to it."""

log = logging.getLogger(__name__)


class WebSocketLines(trio.abc.HalfCloseableStream):
    """Presents the messages of a WebSocket as lines."""

    def __init__(self, websocket: WebSocketConnection) -> None:
        self.websocket = websocket
        self.incomplete_line = b""
        self.closed = trio.Event()

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        try:
            message = await self.websocket.get_message()
        except ConnectionClosed:
            return b""
        return (message.encode() if isinstance(message, str) else message) + b"\n"

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        """Send all complete lines in one message. One message for each line could not keep up with many senders."""
        lines, line_feed, self.incomplete_line = (self.incomplete_line + data).rpartition(b"\n")
        try:
            if line_feed:
                await self.websocket.send_message(lines.decode(errors="replace"))
        except ConnectionClosed as error:
            raise trio.BrokenResourceError from error

    async def wait_send_all_might_not_block(self) -> None:
        await trio.lowlevel.checkpoint()

    async def send_eof(self) -> None:
        await self.websocket.aclose()  # This discards the input until the client has closed too.

    async def aclose(self) -> None:
        self.closed.set()


async def serve_client(server: Server, stream: trio.SocketStream) -> None:
    try:
        async with stream, trio.open_nursery() as nursery:
            with trio.fail_after(HANDSHAKE_TIMEOUT):
                request = await wrap_server_stream(nursery, stream, max_message_size=MAX_MESSAGE)
                lines = WebSocketLines(await request.accept())
            server.attach(lines)
            await lines.closed.wait()
            nursery.cancel_scope.cancel()
    except Exception as error:  # Otherwise one client's exception would close every socket.
        log.info("A WebSocket client has failed: %r", error)


async def serve(context: ServiceContext, port: int) -> None:
    async with open_system(context, name="gateway") as system, trio.open_nursery() as clients:
        hub = await start_hub(system)
        server = await listen(system, [], Client, hub, name="server", needs=[hub], max_frame=MAX_LINE)
        listeners = await trio.open_tcp_listeners(port, host="127.0.0.1")
        print("listening on {}:{}".format(*listeners[0].socket.getsockname()), flush=True)
        accept = partial(trio.serve_listeners, partial(serve_client, server), listeners, handler_nursery=clients)
        async with trio.open_nursery() as accepting:
            accepting.start_soon(accept)
            await system.stopping.wait()
            accepting.cancel_scope.cancel()
        await system.wait_stopped()  # The sockets stay open until the actors have written their last lines.
        clients.cancel_scope.cancel()


if __name__ == "__main__":
    sys.exit(main(serve))
