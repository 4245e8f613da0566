"""A `trio-websocket` connection whose reader never writes.

The stock reader sends pongs and close replies itself, which can deadlock two busy peers. This subclass queues them for
the link's writer, delivers messages synchronously, and leaves closing the stream to the link. No other module uses the
library's internals. `REPLACED` lists the overridden methods, and a test checks it against the installed version.
"""

import re
import sys
from typing import Final, final

import h11
import trio
from trio_websocket import WebSocketConnection, __version__ as trio_websocket_version
from wsproto import ConnectionType
from wsproto.connection import ConnectionState
from wsproto.events import (
    AcceptConnection,
    BytesMessage,
    CloseConnection,
    Event,
    Pong,
    RejectConnection,
    RejectData,
    Request,
    TextMessage,
)
from wsproto.utilities import LocalProtocolError

from lifecycle._util._text import printable

from ._frames import Frames
lazy from ._driver import LinkDriver

SUBPROTOCOL: Final = "tenure.link"
PATH: Final = "/link"

RECEIVE_BYTES: Final = 1 << 17
"""Bytes read at a time."""

MAX_MESSAGE_BYTES: Final = 4 << 20
"""The message size limit. Bundles are smaller under all valid settings."""

MAX_UNSENT_PONGS: Final = 512
"""The limit on queued pongs. A peer that pings without reading is disconnected."""

REPLACED: Final = (
    "_send", "_close_stream", "_handle_request_event", "_handle_accept_connection_event",
    "_handle_reject_connection_event", "_handle_reject_data_event", "_handle_message_event",
    "_handle_close_connection_event",
)  # fmt: skip
_MISSING: Final = [name for name in (*REPLACED, "_reader_task") if not hasattr(WebSocketConnection, name)]


@final
class Websocket(WebSocketConnection):
    """A WebSocket connection. The driver runs `read`, and writes `unsent` and the results of `message_bytes`."""

    def __init__(self, stream: trio.abc.Stream, driver: LinkDriver, *, dials: bool, mask: bool) -> None:
        if _MISSING:
            raise RuntimeError(
                f"Links between nodes do not support trio-websocket {trio_websocket_version}, which lacks the private"
                f" name {_MISSING[0]}. Upgrade Tenure, or install a version that it supports (see `pip check`)."
            )
        self._frames = Frames(
            ConnectionType.CLIENT if dials else ConnectionType.SERVER, mask=mask, largest=MAX_MESSAGE_BYTES
        )
        super().__init__(
            stream,
            self._frames,
            host="node" if dials else None,
            path=PATH if dials else None,
            client_subprotocols=[SUBPROTOCOL] if dials else None,
            receive_buffer_size=RECEIVE_BYTES,
        )
        self.has_control_frames: bool = False
        """Whether a pong or a close frame has been queued."""
        self.unsent: list[bytes] = []
        """Data that must be written, in order, before any other message."""
        self._driver = driver
        self._parts: list[bytes] = []
        self._size = 0
        self._ended = False

    async def read(self) -> None:
        """Read until the connection ends."""
        await self._reader_task()

    def deliver_single(self, data: bytes) -> bool:
        """Deliver a read that is exactly one message, bypassing the library's events. Return False for any other."""
        message = None if self._ended else self._frames.decode_single(data)
        if message is None:
            return False
        self._driver.message(message)
        return True

    @property
    def is_open(self) -> bool:
        """Whether messages can be sent. This may become false before `read` returns."""
        return self._frames.state is ConnectionState.OPEN

    def message_bytes(self, message: bytes) -> bytes:
        """Encode a binary message."""
        return self._frames.message(message)

    def queue_close(self, code: int, reason: str) -> None:
        """Append a close frame to `unsent`, if the connection state allows one."""
        self._put(CloseConnection(code=code, reason=reason))

    # -- overrides of library internals

    async def _send(self, event: Event) -> None:
        self._put(event)

    def _put(self, event: Event) -> None:
        try:
            data = self._wsproto.send(event)
        except LocalProtocolError, h11.LocalProtocolError:
            return  # A pong or close frame is not needed unless the WebSocket is open.
        self.unsent.append(data)
        self.has_control_frames |= isinstance(event, CloseConnection | Pong)
        if len(self.unsent) > MAX_UNSENT_PONGS:
            self._violated(1008, f"too many pings with unread pongs (more than {MAX_UNSENT_PONGS})")
        self._driver.wake()

    async def _close_stream(self) -> None:
        """Report a violation. While reading, the library calls this only for input that it cannot parse."""
        self._reader_running = False
        error = sys.exception()
        if not self._ended:
            self._ended = True
            # The parser quotes the input, which may be the password of a client that has the wrong port.
            problem = re.split(r":? (?:bytearray\(|b['\"])", str(error or "invalid WebSocket data"))[0]
            self._driver.violated(1002, printable(problem, 200))

    async def _handle_request_event(self, event: Request) -> None:
        if any(name.lower() == b"origin" for name, _ in event.extra_headers):
            status = 403  # Only browsers send Origin.
        elif event.target != PATH:
            status = 404
        elif SUBPROTOCOL not in event.subprotocols:
            status = 400
        else:
            self._put(AcceptConnection(subprotocol=SUBPROTOCOL))
            self._driver.opened()
            return
        self._put(RejectConnection(status_code=status, headers=[(b"content-length", b"0")]))
        self._ended = True
        self._driver.violated(1002, f"the upgrade request was rejected with HTTP status {status}")

    async def _handle_accept_connection_event(self, event: AcceptConnection) -> None:
        if event.subprotocol == SUBPROTOCOL:
            self._driver.opened()
        else:
            self._violated(1002, "the server does not support the link subprotocol")

    async def _handle_reject_connection_event(self, event: RejectConnection) -> None:
        self._ended = True
        self._driver.refused(event.status_code)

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
            self._driver.message(data if type(data) is bytes else bytes(data))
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
            self._driver.message(message)

    async def _handle_close_connection_event(self, event: CloseConnection) -> None:
        if self._wsproto.state in (ConnectionState.REMOTE_CLOSING, ConnectionState.CLOSED):
            self._put(event.response())
            self._ended = True
            reason = event.reason or ""
            self._driver.on_close_frame(event.code, reason if reason.isprintable() else repr(reason))
        else:  # wsproto reports a parse error as a synthetic close event.
            self._violated(int(event.code), event.reason or "invalid WebSocket frame")

    def _violated(self, code: int, problem: str) -> None:
        if not self._ended:
            self._ended = True
            self.queue_close(code, problem[:100])
            self._driver.violated(code, problem)
