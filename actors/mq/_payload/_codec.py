"""Serialize and deserialize a message's payload and headers."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Literal, TypeAlias

import msgspec

from actors.mq._errors import PayloadDamaged, PayloadRefused
from lifecycle._util._struct import Struct, field

from ._arrays import CorruptPayload, Tensor, UnsupportedValue, flatten
from ._entries import (
    OUT_OF_BAND as OUT_OF_BAND,
    PLAIN_HEAD,
    ArrayEntry,
    Buffers,
    Entry,
    Scalar as Scalar,
    ScalarEntry,
    encoded,
    put_aside,
    read,
    read_scalar,
    take,
    write,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from _typeshed import ReadableBuffer as Buffer
else:
    Buffer = object  # Python 3.11 has no type for it

FORMAT = 1
"""The format number of payload heads."""

Headers: TypeAlias = Mapping[str, Scalar]
"""Message headers: a flat mapping of names to scalars."""
Payload: TypeAlias = Buffer | Mapping[str, Scalar | Buffer | Tensor]
"""A message body: a bytes-like object, or a flat mapping of names to scalars, buffers and arrays."""


Content: TypeAlias = "bytes | dict[str, Scalar | Buffer]"
"""A deserialized payload: `bytes`, or a dictionary whose arrays are `memoryview` or NumPy arrays."""


class Packed(Struct, frozen=True):
    """A serialized payload: its head and its out-of-band buffers, in order."""

    head: bytes
    buffers: tuple[bytes | memoryview, ...] = ()

    def __repr__(self) -> str:
        return f"<Packed of {self.size} bytes>"

    @property
    def size(self) -> int:
        """The total bytes, not counting a head that only gives the length of a single buffer."""
        size = sum(map(len, self.buffers))
        return size if len(self.buffers) == 1 and len(self.head) <= PLAIN_HEAD else size + len(self.head)


class Unpacked(Struct, frozen=True):
    """A deserialized payload with its headers."""

    payload: Content
    headers: dict[str, Scalar]


class _Head(Struct, array_like=True, forbid_unknown_fields=True):
    format: int
    payload: bytes | int | dict[str, Entry]
    """Inline bytes, the size of their out-of-band buffer, or a mapping."""
    headers: dict[str, ScalarEntry] = field(default_factory=dict)


class _Numbered(Struct, array_like=True):
    """The prefix that the heads of all formats share."""

    format: int


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(_Head).decode
_decode_number = msgspec.msgpack.Decoder(_Numbered).decode
_UNREADABLE = (msgspec.DecodeError, UnicodeDecodeError, RecursionError)


def pack(payload: Payload, headers: Headers | None = None) -> Packed:
    """Serialize a payload and its headers. Raises PayloadRefused, which names the offending value.

    A payload is a bytes-like object, or a flat mapping of `str` to bool, int (up to 64 bits), float, str, bytes and
    arrays. An array is a contiguous numeric buffer, a NumPy array or, if NumPy is imported, a tensor that it can read.
    Headers are such a mapping without arrays.

    Values of at least `OUT_OF_BAND` bytes are not copied, and must not change until the payload is stored.
    """
    if type(payload) is bytes and not headers and len(payload) < OUT_OF_BAND:
        return Packed(_encode((FORMAT, payload)))
    buffers: Buffers = []
    body = _write_all("payload", payload, buffers) if isinstance(payload, Mapping) else _write_bytes(payload, buffers)
    head = _encode((FORMAT, body, _write_all("headers", headers or {}, buffers)))
    return Packed(head, tuple(buffers))


def unpack(head: bytes | memoryview, buffers: Sequence[bytes | memoryview] = ()) -> Unpacked:
    """Deserialize a payload exactly. Invalid input raises only PayloadDamaged.

    Arrays are read-only, and large ones share memory with `buffers`. A NumPy array comes back as one if NumPy is
    imported. Other arrays are `memoryview`s of the same format and shape, except that an empty one has shape (0,),
    float16 appears as format "H", and a complex number appears as two floats in an extra dimension.
    """
    try:
        known = _decode(head)
    except _UNREADABLE as error:
        raise _unreadable_head(head) from error
    if known.format != FORMAT:
        raise _unreadable_head(head)
    body = known.payload
    if type(body) is bytes and not known.headers and not buffers:
        return Unpacked(body, {})
    rest = list(reversed(buffers))
    try:
        if isinstance(body, dict):
            payload: bytes | dict[str, Scalar | Buffer] = {key: read(entry, rest) for key, entry in body.items()}
        else:
            payload = bytes(take(body, rest))
        headers = {key: read_scalar(entry, rest) for key, entry in known.headers.items()}
    except CorruptPayload as error:
        raise PayloadDamaged(str(error)) from error
    if rest:
        raise PayloadDamaged(f"it has {len(rest)} buffers too many")
    return Unpacked(payload, headers)


def _write_bytes(payload: object, buffers: Buffers) -> bytes | int:
    if type(payload) is bytes:
        return put_aside(payload, buffers)
    try:
        layout, data = flatten(payload)
    except UnsupportedValue as error:
        raise PayloadRefused(None, error.problem) from error
    if layout.element != "B" or len(layout.shape) != 1:
        raise PayloadRefused(None, 'an array must be in a mapping, such as {"array": ...}')
    return put_aside(data, buffers)


def _write_all(
    place: Literal["payload", "headers"], values: Mapping[str, object], buffers: Buffers
) -> dict[str, Entry]:
    entries: dict[str, Entry] = {}
    for key, value in values.items():
        try:
            if type(key) is not str:
                raise UnsupportedValue(f"keys must be str, not {type(key).__name__}")
            encoded(key)
            entries[key] = entry = write(value, buffers)
            if place == "headers" and isinstance(entry, ArrayEntry):
                raise UnsupportedValue("headers cannot contain an array; put it in the payload")
        except UnsupportedValue as error:
            raise PayloadRefused(key, error.problem, place) from error
    return entries


def _unreadable_head(head: bytes | memoryview) -> PayloadDamaged:
    """Return the error for an unreadable head, which may have a newer format."""
    try:
        number = _decode_number(head).format
    except _UNREADABLE:
        number = 0
    if number <= FORMAT:
        return PayloadDamaged("its header is corrupt or was not written by a channel")
    return PayloadDamaged(f"it has format {number}, but this version reads {FORMAT}; upgrade Tenure", number)
