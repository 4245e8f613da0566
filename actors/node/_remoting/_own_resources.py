"""Recognize a dataclass or attrs instance whose initializer makes an object that each process needs for itself.

`pickle` accepts many such objects, but their copies misbehave in silence: a random generator repeats its numbers, a
logger has no handlers, and a memory map no longer writes to its file. Nothing marks them, so the rule lists what is
data instead. Any other object in a field with `init=False` is made anew, as it is in a message to another node.
"""

from __future__ import annotations

import dataclasses
import sys
from collections import deque
from functools import lru_cache
from numbers import Number
from typing import Any, Final

import attrs

from transport.wire._builtins import SEQUENCES, type_of
from transport.wire._type_check import class_of

from ._process_format import codec_of

_DATA: Final = (*SEQUENCES, dict, deque, Number)


def has_own_resource(record: object) -> bool:
    """Return whether a field that the initializer of `record` can fill holds something other than data."""
    return not all(_is_data(type_of(getattr(record, name, None))) for name in _initialized_fields(type_of(record)))


@lru_cache(maxsize=1024)
def _initialized_fields(cls: Any) -> tuple[str, ...]:
    """Return the fields with `init=False` that a factory or a hook can fill, unless the class says how to pickle it."""
    # attrs and `dataclasses` generate the method for a class with slots. That of `object` has no module.
    defined_in: str = getattr(cls.__getstate__, "__module__", "")
    if defined_in.partition(".")[0] not in ("", "attr", "dataclasses"):
        return ()
    if attrs.has(cls):
        has_factory = {one.name: hasattr(one.default, "factory") for one in attrs.fields(cls) if not one.init}
    else:
        fields = dataclasses.fields(cls) if dataclasses.is_dataclass(cls) else ()
        has_factory = {one.name: one.default_factory is not dataclasses.MISSING for one in fields if not one.init}
    has_hook = hasattr(cls, "__post_init__") or hasattr(cls, "__attrs_post_init__")
    return tuple(name for name in has_factory if has_hook or has_factory[name])


@lru_cache(maxsize=1024)
def _is_data(cls: type[object]) -> bool:
    """Return whether `cls` is a container, number, record or serializable type, or an array or table in memory."""
    if issubclass(cls, getattr(sys.modules.get("numpy"), "memmap", ())):
        return False
    is_array = hasattr(cls, "__array__") or hasattr(cls, "__array_interface__")
    return is_array or issubclass(cls, _DATA) or bool(class_of(cls)) or codec_of(cls) is not None
