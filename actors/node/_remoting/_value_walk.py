"""Visit the parts of a value. A record is an instance of a dataclass, an attrs class or a Pydantic model."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from functools import lru_cache
from typing import TYPE_CHECKING, Any

import attrs

from transport.wire._builtins import SEQUENCES, type_of
from transport.wire._pydantic import is_model
from transport.wire._type_check import PLAIN_SCALARS, class_of, sent_fields

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable


def walk(
    roots: Iterable[object], parts_of: Callable[[Any], Iterable[object]], repeated: list[object] | None = None
) -> dict[int, Any]:
    """Return the `roots` and their parts at any depth by `id`, except for None, numbers, strings and bytes.

    A part that is met again is appended to `repeated`, and is not entered again.
    """
    found: dict[int, Any] = {}
    pending = list(roots)
    for part in pending:  # The list grows during the loop.
        if id(part) not in found:
            found[id(part)] = part
            pending += [inner for inner in parts_of(part) if type(inner) not in PLAIN_SCALARS]
        elif repeated is not None:
            repeated.append(part)
    return found


def items_of(value: Any) -> Collection[object]:
    """Return what a container of exactly a built-in class holds, including the keys of a dictionary."""
    cls = type_of(value)
    return [*value, *value.values()] if cls is dict else value if cls in SEQUENCES else ()


def serialized_parts_of(value: Any) -> Collection[object]:
    """Return the items or fields that an annotation would serialize. A model is left to Pydantic."""
    cls = type_of(value)
    if _sent_names(cls):
        return () if is_model(cls) else read_fields(value).values()
    return [*value, *value.values()] if issubclass(cls, Mapping) else value if issubclass(cls, SEQUENCES) else ()


def declared_parts_of(value: Any) -> Collection[object]:
    """Return the items of a container, or all fields of a record, including those with `init=False`."""
    cls = type_of(value)
    if is_model(cls):
        return read_fields(value).values()
    if names := _declared_names(cls):
        return [getattr(value, name, None) for name in names]
    return value.values() if issubclass(cls, dict) else value if issubclass(cls, SEQUENCES) else ()


def read_fields(value: Any) -> dict[str, object]:
    """Return the fields of a record that an annotation would serialize, or none for any other value."""
    cls = value.__class__
    if (names := _sent_names(cls)) and is_model(cls):  # Its attribute would warn if the field is deprecated.
        stored: dict[str, object] = value.__dict__
        return {name: stored.get(name) for name in names}
    return {name: getattr(value, name, None) for name in names}


@lru_cache(maxsize=256)
def _sent_names(cls: type[object]) -> list[str]:
    return sent_fields(cls) if class_of(cls) else []


@lru_cache(maxsize=256)
def _declared_names(cls: Any) -> list[str]:
    if not class_of(cls):
        return []
    return list(attrs.fields_dict(cls)) if attrs.has(cls) else [field.name for field in dataclasses.fields(cls)]
