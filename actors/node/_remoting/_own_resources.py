"""Recognize a dataclass or attrs instance whose initializer makes an object that each process needs for itself.

`pickle` accepts many such objects, but their copies misbehave in silence: a random generator repeats its numbers, a
logger has no handlers, and a memory map no longer writes to its file. Nothing marks them, so the rule lists what is
data instead. Any other object in a field with `init=False` is created again, as in a message to another node.
"""

from __future__ import annotations

import dataclasses
import sys
from array import array
from collections import deque
from collections.abc import Mapping
from datetime import date, time, timedelta
from enum import Enum
from functools import lru_cache
from numbers import Number
from typing import Any, Final

import attrs

from actors._core._ref import Ref
from transport.wire._builtins import SEQUENCES, type_of
from transport.wire._type_check import PLAIN_SCALARS, class_of

from ._process_format import codec_of
from ._value_walk import declared_parts_of, walk

_CONTAINERS: Final = (*SEQUENCES, Mapping, deque)
_DATA: Final = (*_CONTAINERS, Number, bytearray, array, range, date, time, timedelta, Enum, BaseException, Ref)


def has_own_resource(record: object) -> bool:
    """Return whether a field that the initializer of `record` can fill holds something other than data."""
    for name in _initialized_fields(type_of(record)):
        value = getattr(record, name, None)
        if type(value) not in PLAIN_SCALARS:
            classes = set(map(type_of, walk([value], declared_parts_of).values()))
            if not all(map(_is_data, classes)):
                return True
    return False


@lru_cache(maxsize=1024)
def _initialized_fields(cls: Any) -> tuple[str, ...]:
    """Return the fields with `init=False` that a factory or a hook can fill, unless the class says how to pickle it."""
    # attrs and `dataclasses` generate the method for a class with slots. That of `object` has no module.
    defined_in: str = getattr(cls.__getstate__, "__module__", "")
    if defined_in.partition(".")[0] not in ("", "attr", "dataclasses"):
        return ()
    fields = attrs.fields(cls) if attrs.has(cls) else dataclasses.fields(cls) if dataclasses.is_dataclass(cls) else ()
    has_hook = hasattr(cls, "__post_init__") or hasattr(cls, "__attrs_post_init__")
    names: list[str] = []
    for field in fields:
        factory = _factory_of(field)
        starts_empty = isinstance(factory, type) and issubclass(factory, _CONTAINERS)  # The program fills it later.
        if not field.init and not starts_empty and (has_hook or factory is not None):
            names.append(field.name)
    return tuple(names)


def _factory_of(field: Any) -> object:
    """Return the default factory of a field of a dataclass, a Pydantic dataclass or an attrs class, or None."""
    places = (field, "default_factory"), (field.default, "default_factory"), (field.default, "factory")
    return next(filter(callable, (getattr(owner, name, None) for owner, name in places)), None)


@lru_cache(maxsize=1024)
def _is_data(cls: type[object]) -> bool:
    """Return whether `cls` is a container, a plain value, a record, or an array or table in memory."""
    if issubclass(cls, getattr(sys.modules.get("numpy"), "memmap", ())):
        return False
    is_array = any(hasattr(cls, name) for name in ("__array__", "__array_interface__", "__array_priority__"))
    return is_array or issubclass(cls, _DATA) or bool(class_of(cls)) or codec_of(cls) is not None
