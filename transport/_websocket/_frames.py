"""Decode the frames of a WebSocket client, and encode those of the server. Sans-I/O.

Rejected: Encoding messages with wsproto. That costs more than the rest of a push, so a connection would fall behind a
hub that broadcasts its backlog. A server's frame is only a header and the data.
"""

import struct
from collections.abc import Callable, Iterator
from typing import Final, final

import attrs
from wsproto.connection import SERVER, Connection, ConnectionState
from wsproto.events import BytesMessage, CloseConnection, Ping, TextMessage
from wsproto.extensions import Extension
from wsproto.frame_protocol import CloseReason, Opcode, RsvBits

from ._frame_limits import FrameLimits

_FINAL_FRAGMENT: Final = 0x80
TEXT, BINARY, PING, PONG = (_FINAL_FRAGMENT | each for each in (Opcode.TEXT, Opcode.BINARY, Opcode.PING, Opcode.PONG))

_NO_RESERVED_BITS: Final = RsvBits(False, False, False)


def encode(first_byte: int, data: bytes) -> bytes:
    """Return one frame. The three forms of its length are from section 5.2 of RFC 6455."""
    size = len(data)
    if size < 126:
        return struct.pack("!BB", first_byte, size) + data
    if size < 65536:
        return struct.pack("!BBH", first_byte, 126, size) + data
    return struct.pack("!BBQ", first_byte, 127, size) + data


def encode_close(code: int, reason: str = "") -> bytes:
    """Return a close frame, with as much of `reason` as fits."""
    return Connection(SERVER).send(CloseConnection(code, reason.encode(errors="replace").decode()))


@attrs.frozen
class Close:
    """The end of the input: a close frame, or a `violation` of the protocol or a limit."""

    code: int
    violation: str | None = None
    reason: str = ""
    """The text in the client's close frame."""


@final
class Decoder:
    """Joins fragments into messages of at most `max_message` bytes. `now` returns the time in seconds."""

    def __init__(self, max_message: int, now: Callable[[], float]) -> None:
        self._now = now
        self._frame_limits = FrameLimits()
        self._limit = _SizeLimit(max_message)
        self._connection = Connection(SERVER, [self._limit])
        self._fragments = bytearray()

    @property
    def message_bytes(self) -> int:
        """The size of the message that `events` has just yielded."""
        return self._limit.message_bytes

    @property
    def incomplete_bytes(self) -> int:
        """The size of what has arrived of an incomplete message."""
        return len(self._fragments)

    def feed(self, data: bytes) -> None:
        """Add input for `events`."""
        self._connection.receive_data(data)

    def events(self) -> Iterator[str | bytes | Ping | Close | None]:
        """Yield one item for each complete frame. It is None for a pong, and for a fragment other than the last."""
        for event in self._connection.events():
            if (excess := self._frame_limits.count(event, self._now())) is not None:
                yield Close(CloseReason.POLICY_VIOLATION, excess)
            elif isinstance(event, (TextMessage, BytesMessage)):
                message = self._add_data(event.data, is_last=event.message_finished)
                if event.frame_finished:
                    yield message
            elif isinstance(event, CloseConnection):
                is_violation = self._connection.state is ConnectionState.OPEN  # wsproto reports both as this event.
                text = event.reason or ""
                yield Close(event.code, violation=text) if is_violation else Close(event.code, reason=text)
            else:
                yield event if isinstance(event, Ping) else None

    def _add_data(self, data: str | bytes | bytearray, *, is_last: bool) -> str | bytes | None:
        if is_last and not self._fragments:
            return data if isinstance(data, str) else bytes(data)
        self._fragments += data.encode() if isinstance(data, str) else data
        if not is_last:
            return None
        whole, self._fragments = self._fragments, bytearray()
        return whole.decode() if isinstance(data, str) else bytes(whole)


@final
class _SizeLimit(Extension):
    """Refuses a long message before its data has arrived. wsproto shows a frame's header only to extensions."""

    name = "size-limit"

    def __init__(self, max_message: int) -> None:
        self._max_message = max_message
        self._earlier_bytes = 0
        self.message_bytes = 0

    def enabled(self) -> bool:
        return True

    def offer(self) -> bool:
        return False

    def frame_inbound_header(
        self, proto: object, opcode: Opcode, rsv: RsvBits, payload_length: int
    ) -> CloseReason | RsvBits:
        # This is called again if a header arrives in pieces, so it must not add to its own previous result.
        if not opcode.iscontrol():
            self.message_bytes = payload_length + (self._earlier_bytes if opcode is Opcode.CONTINUATION else 0)
        return CloseReason.MESSAGE_TOO_BIG if self.message_bytes > self._max_message else _NO_RESERVED_BITS

    def frame_inbound_complete(self, proto: object, fin: bool) -> None:
        self._earlier_bytes = self.message_bytes
