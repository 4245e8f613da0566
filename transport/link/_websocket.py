"""The websocket: `trio-websocket`, without its writing.

Stock, its reader writes too (pongs, answers to a close), and waits for the writer to do so: two busy peers wait for
each other for ever. Here whatever it would write is put where the link's one writer takes it, messages are given on at
once, and the connection's end is the link's to bring about. This is the only module that knows the library from inside;
the methods that it replaces are named in `REPLACED`, and a test holds them against the library that is installed.
"""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Final, Protocol, final

import h11
import trio
from trio_websocket import WebSocketConnection
from wsproto import ConnectionType
from wsproto.connection import ConnectionState
from wsproto.events import (
    AcceptConnection,
    BytesMessage,
    CloseConnection,
    RejectConnection,
    Request,
    TextMessage,
)
from wsproto.utilities import LocalProtocolError

from ._frames import Frames

if TYPE_CHECKING:
    from wsproto.events import Event, RejectData

SUBPROTOCOL: Final = "tenure.link"
PATH: Final = "/link"

RECEIVE_BYTES: Final = 1 << 17
"""Bytes read at a time."""

MAX_MESSAGE_BYTES: Final = 4 << 20
"""Bytes of a message. A bundle is smaller, whatever the settings."""

MAX_UNSENT_BYTES: Final = 1 << 16
"""Bytes of pongs that may wait: who pings without reading ends its link."""

REPLACED: Final = (
    "_send", "_close_stream", "_handle_request_event", "_handle_accept_connection_event",
    "_handle_reject_connection_event", "_handle_reject_data_event", "_handle_message_event",
    "_handle_close_connection_event",
)  # fmt: skip


class WebsocketCallbacks(Protocol):
    """What a websocket tells. Every method is sync, and called by the task that reads."""

    def opened(self) -> None:
        """The websocket is there."""

    def message(self, data: bytes) -> None:
        """A message came."""

    def refused(self, status: int) -> None:
        """The server answered with an HTTP status in place of a websocket."""

    def violated(self, code: int, problem: str) -> None:
        """The peer broke the protocol. The close frame that says so waits in `unsent`."""

    def on_close_frame(self, code: int, reason: str) -> None:
        """The peer's close frame came."""

    def wake(self) -> None:
        """Something is in `unsent`."""


@final
class Websocket(WebSocketConnection):
    """One websocket. `read` it in a task; write what is in `unsent`, and what `message_bytes` makes."""

    def __init__(
        self, stream: trio.abc.Stream, listener: WebsocketCallbacks, *, dials: bool, mask: bool = True, host: str = ""
    ) -> None:
        self._frames = Frames(
            ConnectionType.CLIENT if dials else ConnectionType.SERVER, mask=mask, largest=MAX_MESSAGE_BYTES
        )
        super().__init__(
            stream,
            self._frames,
            host=host if dials else None,
            path=PATH if dials else None,
            client_subprotocols=[SUBPROTOCOL] if dials else None,
            receive_buffer_size=RECEIVE_BYTES,
        )
        self.unsent: list[bytes] = []
        """Bytes that are to be written before any other message, and in this order."""
        self._listener = listener
        self._parts: list[bytes] = []
        self._size = 0
        self._ended = False

    async def read(self) -> None:
        """Read until the connection ends."""
        await self._reader_task()

    @property
    def is_open(self) -> bool:
        """Whether messages can be said. The library may know of the end before its reader has returned."""
        return self._frames.state is ConnectionState.OPEN

    def message_bytes(self, message: bytes) -> bytes:
        """The message as it is written."""
        return self._frames.message(message)

    def queue_close(self, code: int, reason: str) -> None:
        """Put a close frame into `unsent`, if that can still be said."""
        self._put(CloseConnection(code=code, reason=reason))

    # -- what the library calls

    async def _send(self, event: Event) -> None:
        self._put(event)

    def _put(self, event: Event) -> None:
        try:
            data = self._wsproto.send(event)
        except (LocalProtocolError, h11.LocalProtocolError):
            return  # a pong, or a close, while the websocket is closing or was never there: nobody wants it
        self.unsent.append(data)
        if len(self.unsent) > 64 and sum(map(len, self.unsent)) > MAX_UNSENT_BYTES:
            self._violated(1008, "too many pings with unread pongs")
        self._listener.wake()

    async def _close_stream(self) -> None:
        """The library gives up, for one reason only while it reads: it cannot read what came."""
        self._reader_running = False
        error = sys.exception()
        if not self._ended:
            self._ended = True
            self._listener.violated(1002, "invalid WebSocket data" if error is None else f"{error}"[:200])

    async def _handle_request_event(self, event: Request) -> None:
        if any(name.lower() == b"origin" for name, _ in event.extra_headers):
            status = 403  # a page in a browser
        elif event.target != PATH:
            status = 404
        elif SUBPROTOCOL not in event.subprotocols:
            status = 400
        else:
            self._put(AcceptConnection(subprotocol=SUBPROTOCOL))
            self._listener.opened()
            return
        self._put(RejectConnection(status_code=status, headers=[(b"content-length", b"0")]))
        self._ended = True
        self._listener.violated(1002, f"the upgrade request was rejected with HTTP status {status}")

    async def _handle_accept_connection_event(self, event: AcceptConnection) -> None:
        if event.subprotocol == SUBPROTOCOL:
            self._listener.opened()
        else:
            self._violated(1002, "the server does not support the link subprotocol")

    async def _handle_reject_connection_event(self, event: RejectConnection) -> None:
        self._ended = True
        self._listener.refused(event.status_code)

    async def _handle_reject_data_event(self, event: RejectData) -> None:
        pass

    async def _handle_message_event(self, event: BytesMessage | TextMessage) -> None:
        if self._ended:
            return
        data = event.data
        if isinstance(data, str):
            self._violated(1003, "text messages are not supported")
            return
        if event.message_finished and not self._parts:
            self._listener.message(data if type(data) is bytes else bytes(data))
            return
        if event.frame_finished and not event.message_finished:
            self._violated(1002, "message fragments are not supported")
            return
        self._size += len(data)
        if self._size > MAX_MESSAGE_BYTES:
            self._violated(1009, f"message exceeds {MAX_MESSAGE_BYTES} bytes")
            return
        self._parts.append(bytes(data))
        if event.message_finished:
            message = b"".join(self._parts)
            self._parts.clear()
            self._size = 0
            self._listener.message(message)

    async def _handle_close_connection_event(self, event: CloseConnection) -> None:
        if self._wsproto.state in (ConnectionState.REMOTE_CLOSING, ConnectionState.CLOSED):
            self._put(event.response())
            self._ended = True
            reason = event.reason or ""
            self._listener.on_close_frame(event.code, reason if reason.isprintable() else repr(reason))
        else:  # not the peer's: this is how the library says that a frame cannot be read
            self._violated(int(event.code), event.reason or "invalid WebSocket frame")

    def _violated(self, code: int, problem: str) -> None:
        if not self._ended:
            self._ended = True
            self.queue_close(code, problem[:100])
            self._listener.violated(code, problem)
