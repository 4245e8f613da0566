"""The values of a flat mapping as the head of a payload has them: themselves, or what to make of a buffer beside it."""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeAlias

import msgspec

from ._arrays import CorruptPayload, Layout, UnsupportedValue, flatten, restore

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer as Buffer

PLAIN_HEAD = 12
"""The most bytes that the head of a payload has which is nothing but large `bytes`."""

OUT_OF_BAND = 16 * 1024
"""Values of so many bytes and more are buffers of their own, beside the head."""

Scalar: TypeAlias = bool | int | float | str | bytes
Buffers: TypeAlias = list[bytes | memoryview]


class BytesEntry(msgspec.Struct, array_like=True, tag=0, forbid_unknown_fields=True):
    """Bytes, or the size of the buffer that has them."""

    data: bytes | int


class TextEntry(msgspec.Struct, array_like=True, tag=1, forbid_unknown_fields=True):
    """The size of the buffer that has a long text in UTF-8."""

    data: int


class ArrayEntry(msgspec.Struct, array_like=True, tag=2, forbid_unknown_fields=True):
    """An array: its bytes, or the size of the buffer that has them."""

    data: bytes | int
    layout: Layout


ScalarEntry: TypeAlias = bool | int | float | str | BytesEntry | TextEntry
Entry: TypeAlias = ScalarEntry | ArrayEntry


def write(value: object, buffers: Buffers) -> Entry:
    """The entry of a value; if it is large, its bytes are added to `buffers`. Raises Unfit."""
    # By the very type: a value of a subclass would not come back as what it was.
    if type(value) is str:
        return _write_text(value, buffers)
    if type(value) is bool or type(value) is float:
        return value
    if type(value) is int:
        if not -(1 << 63) <= value < 1 << 64:
            raise UnsupportedValue("it is an int of more than 64 bits; send it as text")
        return value
    if type(value) is bytes:
        return BytesEntry(put_aside(value, buffers))
    layout, data = flatten(value)
    return ArrayEntry(put_aside(data, buffers), layout)


def read(entry: Entry, buffers: Buffers) -> Scalar | Buffer:
    """The value of an entry; a large one is taken from the end of `buffers`. Raises Torn."""
    if isinstance(entry, ArrayEntry):
        return restore(entry.layout, take(entry.data, buffers))
    return read_scalar(entry, buffers)


def read_scalar(entry: ScalarEntry, buffers: Buffers) -> Scalar:
    """As `read`, where there are no arrays."""
    if isinstance(entry, BytesEntry):
        return bytes(take(entry.data, buffers))
    if isinstance(entry, TextEntry):
        try:
            return str(take(entry.data, buffers), "utf-8")
        except UnicodeDecodeError as error:
            raise CorruptPayload("a text is not UTF-8") from error
    return entry


def put_aside(data: bytes | memoryview, buffers: Buffers) -> bytes | int:
    """What stands for bytes in the head: themselves, or their number if they go to `buffers`."""
    if len(data) < OUT_OF_BAND:
        return bytes(data)
    buffers.append(data)
    return len(data)


def take(data: bytes | int, buffers: Buffers) -> bytes | memoryview:
    """The bytes that something in the head stands for. Raises Torn."""
    if not isinstance(data, int):
        return data
    if not buffers:
        raise CorruptPayload("a buffer is missing")
    buffer = buffers.pop()
    if len(buffer) != data:
        raise CorruptPayload(f"a buffer has {len(buffer)} bytes, and not {data}")
    return buffer


def encoded(text: str) -> bytes:
    """A text in UTF-8. Raises Unfit."""
    try:
        return text.encode()
    except UnicodeEncodeError:
        raise UnsupportedValue(
            "it is text with half a surrogate pair, which UTF-8 does not have; send it as bytes"
        ) from None


def _write_text(text: str, buffers: Buffers) -> str | TextEntry:
    raw = encoded(text)
    if len(raw) < OUT_OF_BAND:
        return text
    buffers.append(raw)
    return TextEntry(len(raw))
