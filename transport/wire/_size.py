"""Refuse a value that is certain to be too large, without serializing it.

Serializing it first would copy it, and msgspec crashes the process if that exhausts the memory. The count is a lower
bound, so it refuses nothing that fits. It skips whatever the application's own code serializes, which may be smaller.

A value that shares its parts is serialized with a copy for each reference, so a few lists can stand for terabytes. The
count remembers the size of each large part, and therefore takes little time even then.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from functools import lru_cache
from itertools import chain
from operator import attrgetter
from typing import Any, Final

from ._annotations import class_of, declared_fields, sent_fields
from ._builtins import SEQUENCES, type_of
from ._custom import nearest
from ._pydantic import is_model

NUMBERS: Final = frozenset({int, float, bool, type(None)})
_NUMBER_ANNOTATIONS: Final = (int, float, bool, "int", "float", "bool")
_STRINGS: Final = (str, bytes, bytearray, memoryview)
_MANY_ITEMS: Final = 32
_LARGE_PART: Final = 1000
"""The size in bytes from which a part is remembered."""

type _Known = dict[int, tuple[int, object]]
"""The sizes of large parts by their ids. Each entry keeps its part alive, so that its id is not reused."""


def check_size(value: Any, limit: int) -> int:
    """Return the bytes that the text, bytes and items of `value` alone take. Raises `ValueError` above `limit`."""
    if (cls := type_of(value)) is str and len(value) <= limit:
        return len(value)
    try:
        parts_of = _parts_getter(cls) if _counted_fields(cls) else None
        left = _subtract((value,) if parts_of is None else parts_of(value), limit, {})
    except Exception:  # The serializer explains it, as for a value that contains itself.
        return 0
    if left < 0:
        raise ValueError(f"its size of at least {limit - left} bytes exceeds the limit of {limit} bytes")
    return limit - left


def _subtract_items(items: Collection[Any], left: int, known: _Known) -> int:
    """Like `_subtract`, but without a loop in Python for many numbers, strings or instances of one class."""
    if len(items) >= _MANY_ITEMS:
        classes = set(map(type, items))
        if classes.issubset(NUMBERS):
            return left
        if classes.issubset((str, bytes)):
            return left - sum(map(len, items))
        if len(classes) == 1 and _counted_fields(cls := classes.pop()):
            left -= len(items)
            for name in _fields_with_size(cls):
                if left >= 0:
                    left = _subtract_items([*map(attrgetter(name), items)], left, known)
            return left
    return _subtract(items, left, known)


def _subtract(values: Iterable[Any], left: int, known: _Known) -> int:
    """Return `left` less the size of the values' contents. Stops counting when that is negative."""
    for value in values:
        cls = type_of(value)
        if cls is str or cls is bytes:
            left -= len(value)
        elif cls not in NUMBERS:
            if left < 0:
                break
            before = left
            if known and id(value) in known:
                left -= known[id(value)][0]
            elif cls is list or cls is tuple:
                left = _subtract_items(value, left - len(value), known)
            elif cls is dict:
                left = _subtract_items(value.values(), _subtract_items(value, left - len(value), known), known)
            elif (parts_of := _parts_getter(cls)) is not None:
                left = _subtract(parts_of(value), left - (1 if _counted_fields(cls) else len(value)), known)
            elif issubclass(cls, _STRINGS) and nearest(type_of(value)) is None:
                left -= len(value)
            if before - left > _LARGE_PART:
                known[id(value)] = before - left, value
    return left


@lru_cache(maxsize=1024)
def _parts_getter(cls: Any) -> Callable[[Any], Iterable[Any]] | None:
    """Return a function that lists what is serialized of an instance, or None if that is nothing or unknown."""
    if names := _counted_fields(cls):
        get = attrgetter(*names)
        return get if len(names) > 1 else lambda value: (get(value),)
    if class_of(cls) or nearest(cls) is not None:
        return None
    if issubclass(cls, Mapping):
        return lambda value: chain(value, value.values())
    return iter if issubclass(cls, SEQUENCES) else None


@lru_cache(maxsize=1024)
def _counted_fields(cls: Any) -> list[str]:
    """Return the fields that are serialized as they are. Only a class without a serializer of its own has any."""
    has_serializer = nearest(cls) is not None or (is_model(cls) and _has_serializer(cls.__pydantic_core_schema__))
    return sent_fields(cls) if class_of(cls) and not has_serializer else []


@lru_cache(maxsize=1024)
def _fields_with_size(cls: Any) -> list[str]:
    """Return the `_counted_fields` that are not declared as a number, and so can add to the count."""
    numbers = {field.name for field in declared_fields(cls) if field.type in _NUMBER_ANNOTATIONS}
    return [name for name in _counted_fields(cls) if name not in numbers]


def _has_serializer(node: Any) -> bool:
    """Return whether a part of a Pydantic core schema changes how a value is written."""
    if node.__class__ is dict:
        is_own = node.get("serialization") or node.get("serialization_exclude")
        return bool(is_own) or any(map(_has_serializer, node.values()))
    return node.__class__ in (list, tuple) and any(map(_has_serializer, node))
