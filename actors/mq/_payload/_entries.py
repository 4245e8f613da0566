"""The encoding of mapping values in a payload's head: inline, or as a reference to an out-of-band buffer."""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeAlias

import msgspec

from ._arrays import CorruptPayload, Layout, UnsupportedValue, flatten, restore

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer as Buffer

PLAIN_HEAD = 12
"""The maximum head size of a payload that consists of one large `bytes` value."""

OUT_OF_BAND = 16 * 1024
"""Values of at least this many bytes are stored as separate buffers."""

Scalar: TypeAlias = bool | int | float | str | bytes
"""A header value, or a non-array value of a mapping payload."""
Buffers: TypeAlias = list[bytes | memoryview]


class BytesEntry(msgspec.Struct, array_like=True, tag=0, forbid_unknown_fields=True):
    """Inline bytes, or the size of their buffer."""

    data: bytes | int


class TextEntry(msgspec.Struct, array_like=True, tag=1, forbid_unknown_fields=True):
    """The size of the buffer that holds a long UTF-8 string."""

    data: int


class ArrayEntry(msgspec.Struct, array_like=True, tag=2, forbid_unknown_fields=True):
    """An array's layout, with its inline bytes or the size of their buffer."""

    data: bytes | int
    layout: Layout


ScalarEntry: TypeAlias = bool | int | float | str | BytesEntry | TextEntry
Entry: TypeAlias = ScalarEntry | ArrayEntry


def write(value: object, buffers: Buffers) -> Entry:
    """Encode a value, appending large data to `buffers`. Raises UnsupportedValue."""
    # Exact types only: an instance of a subclass would not round-trip.
    if type(value) is str:
        return _write_text(value, buffers)
    if type(value) is bool or type(value) is float:
        return value
    if type(value) is int:
        if not -(1 << 63) <= value < 1 << 64:
            raise UnsupportedValue("the integer exceeds 64 bits; use a string")
        return value
    if type(value) is bytes:
        return BytesEntry(put_aside(value, buffers))
    layout, data = flatten(value)
    return ArrayEntry(put_aside(data, buffers), layout)


def read(entry: Entry, buffers: Buffers) -> Scalar | Buffer:
    """Decode an entry, popping large data from `buffers`. Raises CorruptPayload."""
    if isinstance(entry, ArrayEntry):
        return restore(entry.layout, take(entry.data, buffers))
    return read_scalar(entry, buffers)


def read_scalar(entry: ScalarEntry, buffers: Buffers) -> Scalar:
    """Decode an entry that is not an array."""
    if isinstance(entry, BytesEntry):
        return bytes(take(entry.data, buffers))
    if isinstance(entry, TextEntry):
        try:
            return str(take(entry.data, buffers), "utf-8")
        except UnicodeDecodeError as error:
            raise CorruptPayload("a string is not valid UTF-8") from error
    return entry


def put_aside(data: bytes | memoryview, buffers: Buffers) -> bytes | int:
    """Return small data as bytes; append large data to `buffers` and return its size."""
    if len(data) < OUT_OF_BAND:
        return bytes(data)
    buffers.append(data)
    return len(data)


def take(data: bytes | int, buffers: Buffers) -> bytes | memoryview:
    """Reverse `put_aside`. Raises CorruptPayload."""
    if not isinstance(data, int):
        return data
    if not buffers:
        raise CorruptPayload("a buffer is missing")
    buffer = buffers.pop()
    if len(buffer) != data:
        raise CorruptPayload(f"a buffer has {len(buffer)} bytes instead of {data}")
    return buffer


def check_key(key: object) -> None:
    """Raise UnsupportedValue unless `key` is a valid mapping key."""
    if type(key) is not str:
        raise UnsupportedValue(f"keys must be str, not {type(key).__name__}")
    encoded(key)


def encoded(text: str) -> bytes:
    """Encode a string as UTF-8. Raises UnsupportedValue."""
    try:
        return text.encode()
    except UnicodeEncodeError:
        raise UnsupportedValue("the string has an unpaired surrogate, which UTF-8 cannot encode; use bytes") from None


def _write_text(text: str, buffers: Buffers) -> str | TextEntry:
    raw = encoded(text)
    if len(raw) < OUT_OF_BAND:
        return text
    buffers.append(raw)
    return TextEntry(len(raw))
