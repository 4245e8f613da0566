"""A `wsproto` connection with a fast path for unfragmented binary messages.

Everything else goes through the library's public methods, so it still validates that input and owns the connection
state.
"""

import os
import struct
from collections.abc import Generator
from typing import Final, final

from wsproto import ConnectionType, WSConnection
from wsproto.connection import ConnectionState
from wsproto.events import BytesMessage, Event

BINARY: Final = 0x82
"""The first byte of an unfragmented binary message."""

CONTROL: Final = range(0x88, 0x8B)
"""The first bytes of close, ping and pong frames."""

NO_KEY: Final = bytes(4)

_SHORT: Final = 512
_TABLES: Final = tuple(bytes(byte ^ key for byte in range(256)) for key in range(256))


def masked(data: bytes, key: bytes) -> bytes:
    """Apply or remove a WebSocket XOR mask."""
    if key == NO_KEY:
        return data
    size = len(data)
    if size <= _SHORT:
        keys = (key * ((size + 3) >> 2))[:size]
        return (int.from_bytes(data, "little") ^ int.from_bytes(keys, "little")).to_bytes(size, "little")
    whole = bytearray(data)
    for at in range(4):
        whole[at::4] = whole[at::4].translate(_TABLES[key[at]])
    return bytes(whole)


@final
class Frames(WSConnection):
    """One end of a WebSocket, without I/O.

    Args:
        mask: Whether a client uses a random masking key for each message, instead of zeros.
        largest: The maximum message size for the fast path, in bytes.
    """

    def __init__(self, connection_type: ConnectionType, *, mask: bool, largest: int) -> None:
        super().__init__(connection_type)
        self._mask = mask
        self._max_bytes = largest
        self._fast_path = False
        """Whether the library is at a frame boundary, so that the next frame can be parsed here."""
        self._parts: list[bytes] = []
        self._received = 0
        self._missing = 0
        """The buffer size needed to complete the first frame, if known."""

    def message(self, data: bytes) -> bytes:
        """Encode a binary message. Raises like `send` if the WebSocket is not open."""
        if self.state is not ConnectionState.OPEN:
            return self.send(BytesMessage(data=data))
        size, bit = len(data), 0x80 if self.client else 0
        if size < 126:
            head = bytes((BINARY, bit | size))
        elif size < 65536:
            head = struct.pack(">BBH", BINARY, bit | 126, size)
        else:
            head = struct.pack(">BBQ", BINARY, bit | 127, size)
        if not self.client:
            return head + data
        key = os.urandom(4) if self._mask else NO_KEY
        return b"".join((head, key, masked(data, key)))

    def decode_single(self, data: bytes) -> bytes | None:
        """Return the message if `data` is exactly one binary message. Otherwise it must go to `receive_data`."""
        if not self._fast_path or self._received or len(data) < 4 or data[0] != BINARY:
            return None
        size, start = data[1] & 0x7F, 2
        if size == 127 or bool(data[1] & 0x80) is self.client:
            return None
        if size == 126:
            size, start = data[2] << 8 | data[3], 4
        if size > self._max_bytes or len(data) != start + size + (0 if self.client else 4):
            return None
        return data[start:] if self.client else masked(data[start + 4 :], data[start : start + 4])

    def receive_data(self, data: bytes | bytearray | None) -> None:
        """Buffer received bytes. None means EOF."""
        if self._fast_path and data:
            self._parts.append(bytes(data))
            self._received += len(data)
            return
        handshake = self.connection is None
        super().receive_data(None if data is None else bytes(data))
        # If data followed the HTTP handshake, the library may hold a partial frame and must parse all the rest.
        self._fast_path = handshake and data is not None and data.endswith(b"\r\n\r\n")

    def events(self) -> Generator[Event]:
        """Yield the events in the buffered bytes."""
        yield from super().events()
        if self._received < self._missing or not self._parts:
            return
        data, at = self._parts[0] if len(self._parts) == 1 else b"".join(self._parts), 0
        self._missing = 0
        while self._fast_path:
            end = self._end(data, at)
            if not end:
                break
            if data[at] == BINARY:
                yield BytesMessage(data=self._content(data, at, end))
            else:
                super().receive_data(data[at:end])
                yield from super().events()
            at = end
        rest = data[at:]
        self._parts, self._received, self._missing = [rest], len(rest), self._missing - at
        if not self._fast_path:
            self._parts.clear()
            super().receive_data(rest)
            yield from super().events()

    def _end(self, data: bytes, at: int) -> int:
        """Return the end offset of the frame at `at`, or 0 if it is incomplete.

        An unsupported frame also returns 0, and disables the fast path permanently.
        """
        left = len(data) - at
        if left < 2:
            return 0
        first, size = data[at], data[at + 1] & 0x7F
        start = at + 2
        if first not in CONTROL:
            if size == 126:
                size, start = int.from_bytes(data[at + 2 : at + 4], "big"), at + 4
            elif size == 127:
                size, start = int.from_bytes(data[at + 2 : at + 10], "big"), at + 10
        if start > len(data):
            return 0
        # A control frame has one byte of length, a node sends nothing in fragments, and only clients mask.
        fits = size <= (125 if first in CONTROL else self._max_bytes)
        if not fits or (first != BINARY and first not in CONTROL) or bool(data[at + 1] & 0x80) is self.client:
            self._fast_path = False
            return 0
        end = start + size + (0 if self.client else 4)
        if end <= len(data):
            return end
        self._missing = end
        return 0

    def _content(self, data: bytes, at: int, end: int) -> bytes:
        short = data[at + 1] & 0x7F
        start = at + (2 if short < 126 else 4 if short == 126 else 10)
        if self.client:
            return data[start:end]
        return masked(data[start + 4 : end], data[start : start + 4])
