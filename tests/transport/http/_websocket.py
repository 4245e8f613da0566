"""A minimal WebSocket client."""

from collections import deque
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager

import trio
from wsproto.connection import Connection, ConnectionState, ConnectionType
from wsproto.events import BytesMessage, CloseConnection, Event, Ping, Pong, TextMessage

from tests.transport.http._client import Listening

UPGRADE = (
    "Upgrade: websocket", "Connection: Upgrade", "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==",
    "Sec-WebSocket-Version: 13",
)  # fmt: skip


class Closed(Exception):
    """The server closed the WebSocket with this code and reason."""

    def __init__(self, code: int, reason: str | None) -> None:
        super().__init__(code, reason)
        self.said = code, reason


class Websocket:
    """An open WebSocket."""

    def __init__(self, stream: trio.SocketStream, trailing: bytes) -> None:
        self._stream = stream
        self._frames = Connection(ConnectionType.CLIENT, trailing_data=trailing)
        self._events: deque[Event] = deque(self._frames.events())
        self.pongs: list[bytes] = []

    async def say(self, message: str | bytes) -> None:
        """Send a message."""
        await self.send(TextMessage(data=message) if isinstance(message, str) else BytesMessage(data=message))

    async def send(self, event: Event, *more: Event) -> None:
        """Send events in one write, unless the server has closed the connection."""
        if self._frames.state is ConnectionState.OPEN or isinstance(event, CloseConnection):
            await self._stream.send_all(b"".join(map(self._frames.send, (event, *more))))

    async def next_event(self) -> Event:
        """Receive the next event of any kind."""
        with trio.fail_after(20):
            while not self._events:
                self._frames.receive_data(bytes(await self._stream.receive_some(65536)) or None)
                self._events.extend(self._frames.events())
        return self._events.popleft()

    async def hear(self) -> str:
        """Receive the next message, or raise `Closed`."""
        parts: list[str] = []
        with trio.fail_after(20):
            while True:
                while self._events:
                    event = self._events.popleft()
                    if isinstance(event, TextMessage):
                        parts.append(event.data)
                        if event.message_finished:
                            return "".join(parts)
                    elif isinstance(event, Pong):
                        self.pongs.append(bytes(event.payload))
                    elif isinstance(event, CloseConnection):
                        if self._frames.state is ConnectionState.REMOTE_CLOSING:
                            await self.send(event.response())
                        raise Closed(event.code, event.reason)
                data = await self._stream.receive_some(65536)
                if not data:
                    raise Closed(1006, None)
                self._frames.receive_data(bytes(data))
                self._events.extend(self._frames.events())

    async def ping(self, payload: bytes) -> None:
        """Send a ping."""
        await self.send(Ping(payload=payload))


@asynccontextmanager
async def websocket(
    server: Listening, path: str, protocol: str, *lines: str, host: str = "localhost"
) -> AsyncGenerator[Websocket]:
    """Open a WebSocket for the duration of the block."""
    assert server.address is not None
    async with await trio.open_tcp_stream(*server.address) as stream:
        head = [
            f"GET {path} HTTP/1.1",
            f"Host: {host}",
            *UPGRADE,
            f"Sec-WebSocket-Protocol: {protocol}",
            *lines,
            "",
            "",
        ]
        await stream.send_all("\r\n".join(head).encode())
        answer = b""
        while b"\r\n\r\n" not in answer:
            part = await stream.receive_some(4096)
            assert part, answer
            answer += part
        head_, _, trailing = answer.partition(b"\r\n\r\n")
        assert head_.startswith(b"HTTP/1.1 101 "), head_
        yield Websocket(stream, trailing)
