"""The encoding of nested data in payload format 2. Its leaves are None and the entries of format 1."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, TypeAlias

import msgspec

from actors.mq._errors import PayloadRefused

from ._arrays import CorruptPayload, UnsupportedValue
from ._entries import Buffers, Entry, check_key, read, write

if TYPE_CHECKING:
    from collections.abc import Mapping

MAX_DEPTH: Final = 64
"""The nesting limit. It is far below the recursion limit, so that a consumer can decode whatever was accepted."""


class SequenceEntry(msgspec.Struct, array_like=True, tag=3, forbid_unknown_fields=True):
    """A list or a tuple."""

    items: list[NestedEntry]
    is_tuple: bool


class DictEntry(msgspec.Struct, array_like=True, tag=4, forbid_unknown_fields=True):
    """A dictionary with string keys."""

    items: dict[str, NestedEntry]


NestedEntry: TypeAlias = Entry | SequenceEntry | DictEntry | None
_Path: TypeAlias = tuple[str | int, ...]


def write_nested(value: Any, buffers: Buffers, path: _Path = ()) -> NestedEntry:
    """Encode a value, appending large data to `buffers`. Raises PayloadRefused with the path of an invalid value."""
    if len(path) > MAX_DEPTH:
        raise PayloadRefused(_format_path(path[:3]), f"it contains itself or is nested over {MAX_DEPTH} levels deep")
    cls = value.__class__  # exact types only: a subclass, such as a named tuple, would not round-trip
    if cls is list or cls is tuple:
        items = [write_nested(item, buffers, (*path, index)) for index, item in enumerate(value)]
        return SequenceEntry(items, is_tuple=cls is tuple)
    if cls is dict:
        return write_mapping(value, buffers, path)
    try:
        return None if value is None else write(value, buffers)
    except UnsupportedValue as error:
        raise PayloadRefused(_format_path(path) if path else None, error.problem) from error


def write_mapping(values: Mapping[str, object], buffers: Buffers, path: _Path = ()) -> DictEntry:
    """Encode a mapping; see `write_nested`."""
    for key in values:
        try:
            check_key(key)
        except UnsupportedValue as error:
            raise PayloadRefused(f"{_format_path(path)}[{key!r}]" if path else key, error.problem) from error
    return DictEntry({key: write_nested(value, buffers, (*path, key)) for key, value in values.items()})


def read_nested(entry: NestedEntry, buffers: Buffers, depth: int = 0) -> object:
    """Decode an entry, popping large data from `buffers`. Raises CorruptPayload."""
    if depth > MAX_DEPTH:
        raise CorruptPayload(f"it is nested over {MAX_DEPTH} levels deep")
    if isinstance(entry, SequenceEntry):
        items = [read_nested(item, buffers, depth + 1) for item in entry.items]
        return tuple(items) if entry.is_tuple else items
    if isinstance(entry, DictEntry):
        return {key: read_nested(item, buffers, depth + 1) for key, item in entry.items.items()}
    return None if entry is None else read(entry, buffers)


def _format_path(path: _Path) -> str:
    return "".join(f"[{step}]" if isinstance(step, int) else f".{step}" for step in path).removeprefix(".")
