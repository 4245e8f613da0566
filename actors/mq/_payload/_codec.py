"""Serialize and deserialize a message's payload and headers."""

from collections.abc import Buffer, Mapping, Sequence
from typing import Any, Literal, cast

import msgspec

from actors.mq._errors import PayloadDamaged, PayloadRefused
from lifecycle._util._struct import Struct, field
lazy from transport.wire._values import InvalidValue, builtin_dict

from ._arrays import CorruptPayload, UnsupportedValue, flatten
from ._entries import (
    OUT_OF_BAND as OUT_OF_BAND,
    PLAIN_HEAD,
    ArrayEntry,
    Buffers,
    Entry,
    NestedEntry,
    Scalar as Scalar,
    ScalarEntry,
    check_key,
    put_aside,
    read,
    read_nested,
    read_scalar,
    take,
    write,
    write_nested,
)
from ._typed import ObjectEntry, SerializedObject, TypedMessage, is_message_class, read_object, write_object

FORMAT = 1
"""The payload format of bytes and flat mappings, which every version reads."""

EXTENDED_FORMAT = 2
"""The format of all other payloads, and the newest that this version reads."""

SECRET_HEADER = "tenure-secret"
"""The header that lists, with commas, the keys of a mapping payload whose values must not be shown."""

Headers = Mapping[str, Scalar]
"""Message headers: a flat mapping of names to scalars."""
Payload = Buffer | Scalar | Mapping[str, object] | list[Any] | tuple[object, ...] | TypedMessage
"""A message body: a bytes-like object, a string, a number, nested data or a typed message; see `Producer.put`."""

type Content = bytes | dict[str, Any] | Any
"""A deserialized payload. `Any` stands for format 2, so that code that expects only format 1 passes type checking."""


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


class _ExtendedHead(Struct, array_like=True, forbid_unknown_fields=True):
    format: Literal[2]
    payload: NestedEntry | ObjectEntry
    headers: dict[str, ScalarEntry]


class _Numbered(Struct, array_like=True):
    """The prefix that the heads of all formats share."""

    format: int


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(_Head).decode
_decode_extended = msgspec.msgpack.Decoder(_ExtendedHead).decode
_decode_number = msgspec.msgpack.Decoder(_Numbered).decode
_UNREADABLE = (msgspec.DecodeError, UnicodeDecodeError, RecursionError)


def pack(payload: Payload, headers: Headers | None = None) -> Packed:
    """Serialize a payload and its headers. Raises `PayloadRefused`, which names the offending value.

    Integers have up to 64 bits. An array is a contiguous numeric buffer, a NumPy array or, if NumPy is imported, a
    tensor that it can read. Headers are a flat mapping of `str` to bool, int, float, str and bytes.

    Values of at least `OUT_OF_BAND` bytes are not copied, and must not change until the payload is stored.
    """
    if type(payload) is bytes and not headers and len(payload) < OUT_OF_BAND:
        return Packed(_encode((FORMAT, payload)))
    buffers: Buffers = []
    version, body = _write_payload(payload, buffers)
    head = _encode((version, body, _write_all("headers", headers or {}, buffers)))
    return Packed(head, tuple(buffers))


def unpack(head: bytes | memoryview, buffers: Sequence[bytes | memoryview] = ()) -> Unpacked:
    """Deserialize a payload exactly. Invalid input raises only `PayloadDamaged`.

    Arrays are read-only, and large ones share memory with `buffers`. A NumPy array comes back as one if NumPy is
    imported. Other arrays are `memoryview`s of the same format and shape, except that an empty one has shape (0,),
    float16 appears as format "H", and a complex number appears as two floats in an extra dimension.
    """
    try:
        known = _decode(head)
    except _UNREADABLE:
        known = None
    if known is None or known.format != FORMAT:
        return _unpack_extended(head, buffers)
    body = known.payload
    if type(body) is bytes and not known.headers and not buffers:
        return Unpacked(body, {})
    rest = list(reversed(buffers))
    try:
        if isinstance(body, dict):
            payload: bytes | dict[str, Scalar | Buffer] = {key: read(entry, rest) for key, entry in body.items()}
        else:
            payload = bytes(take(body, rest))
        return _with_headers(payload, known.headers, rest)
    except CorruptPayload as error:
        raise PayloadDamaged(str(error)) from error


def pack_contiguous(payload: Payload) -> bytes:
    """Serialize a payload as a MessagePack array of its head and its buffers. Raises `PayloadRefused`."""
    packed = pack(payload)
    return _encode((packed.head, packed.buffers))


def unpack_contiguous(data: bytes) -> Content:
    """Reverse `pack_contiguous`. Raises `PayloadDamaged`."""
    try:
        head, buffers = msgspec.msgpack.decode(data, type=tuple[bytes, list[bytes]])
    except _UNREADABLE as error:
        raise PayloadDamaged(str(error)) from error
    return unpack(head, buffers).payload


def _unpack_extended(head: bytes | memoryview, buffers: Sequence[bytes | memoryview]) -> Unpacked:
    try:
        known = _decode_extended(head)
    except _UNREADABLE as error:
        raise _unreadable_head(head) from error
    body, rest = known.payload, list(reversed(buffers))
    try:
        payload = read_object(body, rest) if isinstance(body, ObjectEntry) else read_nested(body, rest)
        return _with_headers(payload, known.headers, rest)
    except CorruptPayload as error:
        raise PayloadDamaged(str(error)) from error


def _with_headers(payload: Content, entries: dict[str, ScalarEntry], rest: Buffers) -> Unpacked:
    headers = {key: read_scalar(entry, rest) for key, entry in entries.items()}
    if rest:
        raise CorruptPayload(f"it has {len(rest)} buffers too many")
    return Unpacked(payload, headers)


def _write_payload(payload: object, buffers: Buffers) -> tuple[int, object]:
    """Return the oldest format that can hold a payload, and its encoding in that format."""
    cls = type(payload)
    if isinstance(payload, Mapping):
        values = cast("Mapping[str, object]", payload)
        if cls is not dict:
            try:
                values = builtin_dict(values)
            except InvalidValue as error:
                raise PayloadRefused(error.place, "the key has several values; put a dict of lists") from error
        try:
            return FORMAT, _write_all("payload", values, buffers)
        except PayloadRefused:
            buffers.clear()
        return EXTENDED_FORMAT, write_nested(dict(values), buffers)
    if cls in (str, list, tuple, int, float, bool):
        return EXTENDED_FORMAT, write_nested(payload, buffers)
    try:
        return FORMAT, _write_bytes(payload, buffers)
    except PayloadRefused:
        if cls is not SerializedObject and not is_message_class(cls):
            raise
    return EXTENDED_FORMAT, write_object(payload, buffers)


def _write_bytes(payload: object, buffers: Buffers) -> bytes | int:
    if type(payload) is bytes:
        return put_aside(payload, buffers)
    try:
        layout, data = flatten(payload)
    except UnsupportedValue as error:
        raise PayloadRefused(None, str(error)) from error
    if layout.element != "B" or len(layout.shape) != 1:
        raise PayloadRefused(None, 'an array must be in a mapping, such as {"array": ...}')
    return put_aside(data, buffers)


def _write_all(
    place: Literal["payload", "headers"], values: Mapping[str, object], buffers: Buffers
) -> dict[str, Entry]:
    entries: dict[str, Entry] = {}
    for key, value in values.items():
        try:
            check_key(key)
            entries[key] = entry = write(value, buffers)
            if place == "headers" and isinstance(entry, ArrayEntry):
                raise UnsupportedValue("headers cannot contain an array; put it in the payload")
        except UnsupportedValue as error:
            raise PayloadRefused(key, str(error), place) from error
    return entries


def _unreadable_head(head: bytes | memoryview) -> PayloadDamaged:
    """Return the error for an unreadable head, which may have a newer format."""
    try:
        number = _decode_number(head).format
    except _UNREADABLE:
        number = 0
    if number <= EXTENDED_FORMAT:
        return PayloadDamaged("its header is corrupt or was not written by a channel")
    return PayloadDamaged(f"it has format {number}, but this version reads {EXTENDED_FORMAT}; upgrade Tenure", number)
