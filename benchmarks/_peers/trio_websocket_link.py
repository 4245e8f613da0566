"""Unmodified `trio-websocket`, with one `send_message` per message."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from importlib.metadata import version

import trio
from _link import LARGE, main
from _trio_link import TrioLink, print_address, wait_for_eof
from trio_websocket import ConnectionClosed, WebSocketConnection, WebSocketRequest, open_websocket, serve_websocket

MAX_BYTES = len(LARGE) + 8


class WebSocketLink(TrioLink):
    """A link over a WebSocket connection."""

    def __init__(self, websocket: WebSocketConnection) -> None:
        super().__init__()
        self._websocket = websocket

    async def read(self) -> None:
        """Receive and dispatch replies."""
        while True:
            data = await self._websocket.get_message()
            self.answer(int.from_bytes(data[:8], "little"))

    async def write(self, number: int, body: bytes) -> None:
        await self._websocket.send_message(number.to_bytes(8, "little") + body)


@asynccontextmanager
async def connect(address: str) -> AsyncIterator[WebSocketLink]:
    """Connect to the server process."""
    async with (
        open_websocket("127.0.0.1", int(address), "/", use_ssl=False, max_message_size=MAX_BYTES) as websocket,
        trio.open_nursery() as nursery,
    ):
        link = WebSocketLink(websocket)
        nursery.start_soon(link.read)
        yield link
        nursery.cancel_scope.cancel()


async def _answer(request: WebSocketRequest) -> None:
    websocket = await request.accept()
    try:
        while True:
            data = await websocket.get_message()
            if any(data[:8]):
                await websocket.send_message(data)
    except ConnectionClosed:
        pass


async def serve() -> None:
    """Echo requests."""
    async with trio.open_nursery() as nursery:
        server = await nursery.start(
            lambda task_status: serve_websocket(
                _answer, "127.0.0.1", 0, None, max_message_size=MAX_BYTES, task_status=task_status
            )
        )
        print_address(server.port)
        await wait_for_eof()
        nursery.cancel_scope.cancel()


if __name__ == "__main__":
    main(version("trio-websocket"), trio.run, serve, connect)
