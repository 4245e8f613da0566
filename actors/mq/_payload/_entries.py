"""The encoding of values in a payload's head, which is part of the stored format.

An entry of format 1 is a mapping's value: inline, or a reference to an out-of-band buffer. Format 2 adds nested data,
whose leaves are None and the entries of format 1.
"""

from collections.abc import Buffer, Iterable
from math import inf
from typing import Any, Final

import msgspec

from actors.mq._errors import PayloadRefused

from ._arrays import CorruptPayload, Layout, UnsupportedValue, flatten, restore

PLAIN_HEAD = 12
"""The maximum head size of a payload that consists of one large `bytes` value."""

OUT_OF_BAND = 16 * 1024
"""Values of at least this many bytes are stored as separate buffers."""

Scalar = bool | int | float | str | bytes
"""A header value, or a non-array value of a mapping payload."""
type Buffers = list[bytes | memoryview]

MAX_DEPTH: Final = 64
"""The nesting limit. It is far below the recursion limit, so that a consumer can decode whatever was accepted."""

MAX_REPEATED: Final = 16_000_000
"""The most items that a payload may gain from copies of the lists, tuples and dicts that it refers to repeatedly."""

_COUNT_FROM: Final = 1_000_000
"""The items after which the repeated ones are counted. Counting them in every payload would slow down small ones."""

_MIN_INT: Final = -(1 << 63)
_MAX_INT: Final = (1 << 64) - 1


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


ScalarEntry = bool | int | float | str | BytesEntry | TextEntry
Entry = ScalarEntry | ArrayEntry


def write(value: object, buffers: Buffers) -> Entry:
    """Encode a value, appending large data to `buffers`. Raises `UnsupportedValue`."""
    # Exact types only: an instance of a subclass would not round-trip.
    if type(value) is str:
        return _write_text(value, buffers)
    if type(value) is bool or type(value) is float:
        return value
    if type(value) is int:
        if not _MIN_INT <= value <= _MAX_INT:
            raise UnsupportedValue("the integer exceeds 64 bits; use a string")
        return value
    if type(value) is bytes:
        return BytesEntry(put_aside(value, buffers))
    layout, data = flatten(value)
    return ArrayEntry(put_aside(data, buffers), layout)


def read(entry: Entry, buffers: Buffers) -> Scalar | Buffer:
    """Decode an entry, popping large data from `buffers`. Raises `CorruptPayload`."""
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
    """Reverse `put_aside`. Raises `CorruptPayload`."""
    if not isinstance(data, int):
        return data
    if not buffers:
        raise CorruptPayload("a buffer is missing")
    buffer = buffers.pop()
    if len(buffer) != data:
        raise CorruptPayload(f"a buffer has {len(buffer)} bytes instead of {data}")
    return buffer


def check_key(key: object) -> None:
    """Raise `UnsupportedValue` unless `key` is a valid mapping key."""
    if type(key) is not str:
        raise UnsupportedValue(f"keys must be str, not {type(key).__name__}")
    encoded(key)


def encoded(text: str) -> bytes:
    """Encode a string as UTF-8. Raises `UnsupportedValue`."""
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


class SequenceEntry(msgspec.Struct, array_like=True, tag=3, forbid_unknown_fields=True):
    """A list or a tuple."""

    items: list[NestedEntry]
    is_tuple: bool


class DictEntry(msgspec.Struct, array_like=True, tag=4, forbid_unknown_fields=True):
    """A dictionary with string keys."""

    items: dict[str, NestedEntry]


NestedEntry = Entry | SequenceEntry | DictEntry | None
type _Path = tuple[str | int, ...]

_OWN_VALUES: Final = frozenset({bool, int, float, str, type(None)})
"""The types of the entries that need no decoding."""


class _Progress:
    """The whole value that is being encoded, and the items that may be visited before its repeated ones are counted."""

    __slots__ = ("left", "whole")

    def __init__(self, whole: object) -> None:
        self.whole = whole
        self.left: float = _COUNT_FROM

    def check_repeated(self) -> None:
        self.left = inf
        sizes: dict[int, tuple[int, int]] = {}
        repeated = _count_items(self.whole, sizes, 0) - sum(own for _, own in sizes.values())
        if repeated > MAX_REPEATED:
            problem = f"its repeated lists, tuples and dicts would be copied to {repeated:,} items"
            raise PayloadRefused(None, f"{problem}, but the limit is {MAX_REPEATED:,}; include each of them once")


def write_nested(value: Any, buffers: Buffers) -> NestedEntry:
    """Encode a value, appending large data to `buffers`. Raises `PayloadRefused` with the path of an invalid value."""
    return _write_part(value, buffers, (), _Progress(value))


def _count_items(value: Any, sizes: dict[int, tuple[int, int]], depth: int) -> int:
    """Return the items of a container at all levels. `sizes` gets that number and the length of each, by its id."""
    if id(value) not in sizes:
        sizes[id(value)] = 0, 0  # `_write_part` refuses a value that contains itself.
        items: Iterable[Any] = () if depth > MAX_DEPTH else value.values() if value.__class__ is dict else value
        inner = sum(_count_items(item, sizes, depth + 1) for item in items if item.__class__ in (list, tuple, dict))
        sizes[id(value)] = len(value) + inner, len(value)
    return sizes[id(value)][0]


def _write_part(value: Any, buffers: Buffers, path: _Path, progress: _Progress) -> NestedEntry:
    if len(path) > MAX_DEPTH:
        raise PayloadRefused(_format_path(path[:3]), f"it contains itself or is nested over {MAX_DEPTH} levels deep")
    cls = value.__class__  # exact types only: a subclass, such as a named tuple, would not round-trip
    if cls is list or cls is tuple:
        items = list(value)
        _replace_with_entries(items, enumerate(items), buffers, path, progress)
        return SequenceEntry(items, cls is tuple)
    if cls is dict:
        return _write_mapping(value, buffers, path, progress)
    try:
        return None if value is None else write(value, buffers)
    except UnsupportedValue as error:
        raise PayloadRefused(_format_path(path) if path else None, str(error)) from error


def _write_mapping(values: dict[str, object], buffers: Buffers, path: _Path, progress: _Progress) -> DictEntry:
    for key in values:
        if type(key) is str and key.isascii():
            continue
        try:
            check_key(key)
        except UnsupportedValue as error:
            raise PayloadRefused(f"{_format_path(path)}[{key!r}]" if path else key, str(error)) from error
    items: dict[str, Any] = dict(values)
    _replace_with_entries(items, items.items(), buffers, path, progress)
    return DictEntry(items)


def _replace_with_entries(
    container: Any, items: Iterable[tuple[Any, object]], buffers: Buffers, path: _Path, progress: _Progress
) -> None:
    """Encode the `items` of a list or dict in place. Most are their own entries, and a call would double their cost."""
    progress.left -= len(container)
    if progress.left < 0:
        progress.check_repeated()
    is_too_deep = len(path) >= MAX_DEPTH
    for step, item in items:
        if type(item) is str:
            is_own_entry = len(item) < OUT_OF_BAND and item.isascii()
        elif type(item) is int:
            is_own_entry = _MIN_INT <= item <= _MAX_INT
        else:
            is_own_entry = type(item) is float or type(item) is bool or item is None
        if is_too_deep or not is_own_entry:
            container[step] = _write_part(item, buffers, (*path, step), progress)


def read_nested(entry: NestedEntry, buffers: Buffers, depth: int = 0) -> object:
    """Decode an entry, reusing its dicts and popping large data from `buffers`. Raises `CorruptPayload`."""
    if depth > MAX_DEPTH:
        raise CorruptPayload(f"it is nested over {MAX_DEPTH} levels deep")
    decoded = _OWN_VALUES if depth < MAX_DEPTH else ()  # At the limit, any item must raise the error above.
    if isinstance(entry, DictEntry):
        values: dict[str, Any] = entry.items
        for key, item in values.items():
            if type(item) not in decoded:
                values[key] = read_nested(item, buffers, depth + 1)
        return values
    if isinstance(entry, SequenceEntry):
        items = [item if type(item) in decoded else read_nested(item, buffers, depth + 1) for item in entry.items]
        return tuple(items) if entry.is_tuple else items
    return None if entry is None else read(entry, buffers)


def _format_path(path: _Path) -> str:
    return "".join(f"[{step}]" if isinstance(step, int) else f".{step}" for step in path).removeprefix(".")
