"""The content of one WebSocket message: `u8 version | repeat (u32 length, content)`, little-endian.

The upper four bits of a length are the record type. Type 0 is a control frame; the link handles the others.
"""

import struct
from typing import Final

from ._errors import BundleRefused

BUNDLE_VERSION: Final = 1
"""The format version, which is the first byte of each bundle."""

BEGIN: Final = bytes((BUNDLE_VERSION,))

PIECE: Final = 1
"""A chunk of a bulk frame, with more to follow."""
LAST: Final = 2
"""The last or only chunk of a bulk frame."""
BEAT: Final = 3
"""A heartbeat."""
CREDIT: Final = 4
"""Additional bulk credit, in bytes."""
OPTIONAL: Final = 8
"""Unknown record types from this value up are skipped."""

MAX_RECORD_BYTES: Final = (1 << 28) - 1

_LENGTH: Final = struct.Struct("<I")
length_of = _LENGTH.pack
"""Encodes a record's length prefix."""


def item(kind: int, content: bytes) -> bytes:
    """Encode a record of type `kind`."""
    return _LENGTH.pack(kind << 28 | len(content)) + content


def read_bundle(message: bytes) -> tuple[list[bytes], list[tuple[int, bytes]]]:
    """Return a bundle's control frames and its other `(type, content)` records, each in order.

    Raises `BundleRefused` if any part of the bundle is invalid.
    """
    if message[:1] != BEGIN:
        raise BundleRefused("unknown bundle version")
    frames: list[bytes] = []
    others: list[tuple[int, bytes]] = []
    at, end, unpack = 1, len(message), _LENGTH.unpack_from
    while at < end:
        if end - at < 4:
            raise BundleRefused("truncated length prefix")
        (length,) = unpack(message, at)
        at += 4
        if length <= MAX_RECORD_BYTES:
            frames.append(message[at : at + length])
        else:
            kind, length = length >> 28, length & MAX_RECORD_BYTES
            if kind < OPTIONAL:
                others.append((kind, message[at : at + length]))
        at += length
    if at != end:
        raise BundleRefused("truncated record")
    return frames, others
