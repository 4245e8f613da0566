"""What a link puts into one websocket message: `u8 version | repeat (u32 length, content)`, little-endian.

The upper four bits of a length say what follows: 0 is a frame of the control lane. The others belong to the link.
"""

from __future__ import annotations

import struct
from typing import Final

from ._errors import BundleRefused

BUNDLE_VERSION: Final = 1
"""The first byte of each message."""

BEGIN: Final = bytes((BUNDLE_VERSION,))

PIECE: Final = 1
"""A part of a frame of the bulk lane that goes on."""
LAST: Final = 2
"""The last part of a frame of the bulk lane, or all of it."""
BEAT: Final = 3
"""A heartbeat."""
CREDIT: Final = 4
"""Bytes that may be sent beyond those granted before."""
OPTIONAL: Final = 8
"""What is from here on, and unknown, is skipped."""

MAX_RECORD_BYTES: Final = (1 << 28) - 1

_LENGTH: Final = struct.Struct("<I")
length_of = _LENGTH.pack
"""The four bytes before a frame."""


def item(kind: int, content: bytes) -> bytes:
    """Something of the link itself."""
    return _LENGTH.pack(kind << 28 | len(content)) + content


def read_bundle(message: bytes) -> tuple[list[bytes], list[tuple[int, bytes]]]:
    """The frames of the control lane, and what belongs to the link with its kind, each in their order.

    Raises `BundleRefused` if the message is no bundle: all of it is lost then.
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
