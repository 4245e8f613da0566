"""MessagePack encoding of the frames between frontend and owner processes. Numbers take the place of sessions."""

from __future__ import annotations

from typing import Final

import msgspec

from actors.tubes._owner._messages import Offered, OwnerReply, OwnerRequest, Served
from lifecycle._util._struct import Struct


class RequestFrame(Struct, array_like=True):
    """A `Batch` from a frontend."""

    requests: list[tuple[int, int, OwnerRequest]]
    """Each with its session number and generation."""
    closed_sessions: list[int]


pack: Final = msgspec.msgpack.Encoder().encode
unpack_requests: Final = msgspec.msgpack.Decoder(RequestFrame).decode
unpack_response: Final = msgspec.msgpack.Decoder(tuple[int, OwnerReply | Served | Offered]).decode
"""Decodes a frame from an owner: a session number, and a reply or event."""
