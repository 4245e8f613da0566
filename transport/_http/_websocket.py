"""A websocket with a page in a browser: text both ways, on the port of the HTTP server.

One task reads and one writes, and the reader never writes: what it would answer (pongs) leaves with the next message.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final, final

import trio
from wsproto.connection import Connection, ConnectionState, ConnectionType
from wsproto.events import CloseConnection, Ping, TextMessage
from wsproto.utilities import LocalProtocolError, generate_accept_token

from transport._errors import SocketClosed

if TYPE_CHECKING:
    from trio.abc import Stream
    from wsproto.events import Event

    from ._request import HttpRequest

MAX_MESSAGE_LENGTH: Final = 65536
"""Bytes of a message that a browser may send."""

MAX_FRAGMENTS: Final = 64
"""Parts in which such a message may come."""

MAX_PENDING_PONGS: Final = 16
"""Pings that may wait for their answers; who sends more is closed."""

CLOSE_TIMEOUT: Final = 1.0
MAX_DRAIN_BYTES: Final = 262144
"""Seconds, and bytes, until the browser's close frame."""

VERSION: Final = b"13"

ABNORMAL: Final = 1006
"""The code of an end that nobody has announced. It is never sent."""


def accept_headers(request: HttpRequest, subprotocol: str) -> list[tuple[str, str]] | None:
    """The headers that accept the websocket; None if it is none that is spoken here."""
    key = request.header(b"sec-websocket-key")
    offered = (request.header(b"sec-websocket-protocol") or b"").decode("latin-1").split(",")
    if key is None or (request.header(b"upgrade") or b"").lower() != b"websocket":
        return None
    if request.header(b"sec-websocket-version") != VERSION:
        return None
    if request.method != "GET" or subprotocol not in (name.strip() for name in offered):
        return None
    return [
        ("Upgrade", "websocket"),
        ("Connection", "Upgrade"),
        ("Sec-WebSocket-Accept", generate_accept_token(key).decode("ascii")),
        ("Sec-WebSocket-Protocol", subprotocol),
    ]


@final
class HttpSocket:
    """A websocket. One task may `receive` while another one sends."""

    def __init__(self, stream: Stream, trailing: bytes, write_timeout: float) -> None:
        self._stream = stream
        self._frames = Connection(ConnectionType.SERVER, trailing_data=trailing)
        self._timeout = write_timeout
        self._events: deque[Event] = deque(self._frames.events())
        self._pongs: list[bytes] = []
        self._parts: list[str] = []
        self._size = 0
        self._end: SocketClosed | None = None

    def __repr__(self) -> str:
        return f"<HttpSocket {'open' if self._end is None else self._end}>"

    async def receive(self) -> str:
        """The next message. Raises `SocketClosed` at the end, also when the browser breaks the protocol: that is told
        to it by `close`. Cancelling it loses nothing."""
        while self._end is None:
            while self._events:
                message = self._take(self._events.popleft())
                if message is not None:
                    return message
            try:
                data = await self._stream.receive_some(4096)
            except (trio.BrokenResourceError, trio.ClosedResourceError) as exc:
                raise self._ended(ABNORMAL, "the connection broke") from exc
            if not data:
                raise self._ended(ABNORMAL, "the client disconnected")
            self._frames.receive_data(bytes(data))
            self._events.extend(self._frames.events())
        raise self._end

    def _take(self, event: Event) -> str | None:
        if isinstance(event, TextMessage):
            self._parts.append(event.data)
            self._size += len(event.data)
            if self._size > MAX_MESSAGE_LENGTH or len(self._parts) > MAX_FRAGMENTS:
                raise self._ended(1009, "a message is too large")
            if event.message_finished:
                message = "".join(self._parts)
                self._parts.clear()
                self._size = 0
                return message
        elif isinstance(event, Ping):
            self._pongs.append(self._frames.send(event.response()))
            if len(self._pongs) > MAX_PENDING_PONGS:
                raise self._ended(1008, "too many pings")
        elif isinstance(event, CloseConnection):
            raise self._ended(int(event.code), event.reason or "closed")
        else:
            raise self._ended(1003, "only text messages are supported")
        return None

    async def send(self, text: str) -> None:
        """Send a message. Raises `SocketClosed` at the end, and when the browser does not take it within the
        `write_timeout` of the server. A checkpoint; cancelled, it sends all or nothing, within that time."""
        if self._end is not None:
            raise self._end
        pongs, self._pongs = self._pongs, []
        await self._write([*pongs, self._encoded(TextMessage(data=text))])

    async def close(self, code: int, reason: str) -> None:
        """Say why it ends, if that can still be said, and wait a second for the browser to say so too. Its own word, or
        a mistake of it, comes first. A checkpoint."""
        if self._end is not None:
            code, reason = self._end.code, self._end.reason
        if code == ABNORMAL:
            return
        try:
            await self._write([self._encoded(CloseConnection(code=code, reason=reason[:100]))])
        except SocketClosed:
            return  # nobody hears it
        with trio.move_on_after(CLOSE_TIMEOUT):
            await self._await_close_frame()

    async def _await_close_frame(self) -> None:
        """Read to the browser's close frame. To close over unread bytes could take ours from it."""
        left = MAX_DRAIN_BYTES
        while self._frames.state is not ConnectionState.CLOSED and left > 0:
            try:
                data = await self._stream.receive_some(4096)
            except (trio.BrokenResourceError, trio.ClosedResourceError):
                return
            left -= len(data)
            self._frames.receive_data(bytes(data) or None)
            for _ in self._frames.events():
                pass

    def _encoded(self, event: Event) -> bytes:
        try:
            return self._frames.send(event)
        except LocalProtocolError as exc:  # the browser's close frame is there, and not yet read
            raise SocketClosed(ABNORMAL, "closed by the client") from exc

    async def _write(self, frames: list[bytes]) -> None:
        await trio.lowlevel.checkpoint_if_cancelled()
        # Shielded: half a frame would spoil all that follows, the close frame too.
        with trio.CancelScope(shield=True, deadline=trio.current_time() + self._timeout):
            try:
                await self._stream.send_all(b"".join(frames))
            except (trio.BrokenResourceError, trio.ClosedResourceError) as exc:
                raise self._ended(ABNORMAL, "the connection broke") from exc
            return
        raise self._ended(ABNORMAL, "write timed out")

    def _ended(self, code: int, reason: str) -> SocketClosed:
        self._end = SocketClosed(code, reason)
        return self._end
