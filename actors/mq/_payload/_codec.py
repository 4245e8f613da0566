"""What a message carries, as bytes and back: small values in one head, large ones beside it and not copied."""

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
"""The number of the form in which heads are written."""

Headers: TypeAlias = Mapping[str, Scalar]
"""Message headers: a flat mapping of names to scalars."""
Payload: TypeAlias = Buffer | Mapping[str, Scalar | Buffer | Tensor]
"""A message body: a bytes-like object, or a flat mapping of names to scalars, buffers and arrays."""


Content: TypeAlias = "bytes | dict[str, Scalar | Buffer]"
"""What a payload is when it comes out: `bytes`, or a dictionary, whose arrays are `memoryview` or numpy arrays."""


class Packed(Struct, frozen=True):
    """A payload to be stored: its head, and the buffers that belong to it, in this order."""

    head: bytes
    buffers: tuple[bytes | memoryview, ...] = ()

    def __repr__(self) -> str:
        return f"<Packed of {self.size} bytes>"

    @property
    def size(self) -> int:
        """The bytes in all. A head that says no more than how long the one buffer is does not count."""
        size = sum(map(len, self.buffers))
        return size if len(self.buffers) == 1 and len(self.head) <= PLAIN_HEAD else size + len(self.head)


class Unpacked(Struct, frozen=True):
    """What a message carried."""

    payload: Content
    headers: dict[str, Scalar]


class _Head(Struct, array_like=True, forbid_unknown_fields=True):
    format: int
    payload: bytes | int | dict[str, Entry]
    """Bytes, or the size of the buffer that has them, or a mapping."""
    headers: dict[str, ScalarEntry] = field(default_factory=dict)


class _Numbered(Struct, array_like=True):
    """What heads of every format begin with."""

    format: int


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(_Head).decode
_decode_number = msgspec.msgpack.Decoder(_Numbered).decode
_UNREADABLE = (msgspec.DecodeError, UnicodeDecodeError, RecursionError)


def pack(payload: Payload, headers: Headers | None = None) -> Packed:
    """Make a payload and its headers ready to be stored.

    A payload is bytes, in any buffer of them, or a flat mapping of `str` to bool, int, float, str, bytes and arrays. An
    array is any buffer of numbers that lie one after the other, an array of numpy, or, in a program that has imported
    numpy, a tensor that numpy can read. Ints have at most 64 bits. Headers are such a mapping without arrays.

    Values of `OUT_OF_BAND` bytes and more are not copied: leave them as they are until the payload is stored. Raises
    PayloadRefused, which names the value.
    """
    if type(payload) is bytes and not headers and len(payload) < OUT_OF_BAND:
        return Packed(_encode((FORMAT, payload)))
    buffers: Buffers = []
    body = _write_all("payload", payload, buffers) if isinstance(payload, Mapping) else _write_bytes(payload, buffers)
    head = _encode((FORMAT, body, _write_all("headers", headers or {}, buffers)))
    return Packed(head, tuple(buffers))


def unpack(head: bytes | memoryview, buffers: Sequence[bytes | memoryview] = ()) -> Unpacked:
    """What was packed: each value of the type that it had, and the same to the last bit.

    Arrays are read-only, and large ones lie on the buffers given here. An array of numpy is one again if this program
    has imported numpy. Any other is a `memoryview` of the same format and shape; only that one without elements has the
    shape (0,), and that without numpy float16 shows as its bits, format "H", and a complex number as two floats, in one
    dimension more. Raises PayloadDamaged, and nothing else, whatever the bytes are.
    """
    try:
        known = _decode(head)
    except _UNREADABLE as error:
        raise _foreign(head) from error
    if known.format != FORMAT:
        raise _foreign(head)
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
    except UnsupportedValue as unfit:
        raise PayloadRefused(None, unfit.problem) from unfit
    if layout.element != "B" or len(layout.shape) != 1:
        raise PayloadRefused(None, 'it is an array, and no plain bytes; send it in a mapping, such as {"array": ...}')
    return put_aside(data, buffers)


def _write_all(
    place: Literal["payload", "headers"], values: Mapping[str, object], buffers: Buffers
) -> dict[str, Entry]:
    entries: dict[str, Entry] = {}
    for key, value in values.items():
        try:
            if type(key) is not str:
                raise UnsupportedValue(f"its key is a {type(key).__name__}; keys are str")
            encoded(key)
            entries[key] = entry = write(value, buffers)
            if place == "headers" and isinstance(entry, ArrayEntry):
                raise UnsupportedValue("it is an array; send it in the payload")
        except UnsupportedValue as unfit:
            raise PayloadRefused(key, unfit.problem, place) from unfit
    return entries


def _foreign(head: bytes | memoryview) -> PayloadDamaged:
    """Why a head cannot be read: it may be that of a newer program."""
    try:
        number = _decode_number(head).format
    except _UNREADABLE:
        number = 0
    if number <= FORMAT:
        return PayloadDamaged("its head is damaged, or was not written by a channel")
    return PayloadDamaged(f"it has format {number}, and this program reads {FORMAT}; update the program", number)
