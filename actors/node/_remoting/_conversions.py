"""Select the objects within a pickle that arrive as their annotation would deliver them, and not as exact copies.

Design: Objects are selected by identity and not by class, because one class can occur both in an annotated parameter
and inside an object that must be copied exactly. A selection is made on first use, since most pickles need none.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping
from enum import Enum
from functools import cached_property, lru_cache, partial
from typing import TYPE_CHECKING, Any, final

from transport.wire._builtins import COLLECTION_DICTS, builtin_scalar, converted_multidicts, is_scalar_subclass, type_of
from transport.wire._invalid import WrongValue
from transport.wire._type_check import class_of, custom_of

from ._process_format import Reason, Written, choose_format, codec_of, has_shared_node, write_if_fit
from ._value_walk import declared_parts_of, items_of, serialized_parts_of, walk

if TYPE_CHECKING:
    from transport.wire._codec import TypeCodec


@final
class Conversions:
    """The parts of one value that annotations apply to."""

    def __init__(self, *annotated: object, converts_plain_data: bool = False) -> None:
        self.converts_plain_data = converts_plain_data
        """Whether a field without a type is converted too, because its message is pickled only to avoid a loss."""
        self.has_checked = False
        """Whether a value fits its annotation, and is pickled only because that would lose something."""
        self.annotated: list[object] = list(annotated)
        """Values whose records are sent by their own annotations, also from within lists and dictionaries."""
        self._unvisited: list[object] = []
        self._serialized_parts: dict[int, object] = {}
        self._declared_parts: dict[int, object] = {}
        self._multidicts: dict[int, Any] = {}
        """What the checks made of each `MultiDict`. Only its annotation says whether the values become lists."""

    def try_annotation(self, value: object, kind: Any, codec: TypeCodec, whole: object = None) -> Written | Reason:
        """Apply `choose_format` to a part of a message. Raises `WrongValue` if it contradicts its annotation."""
        token = converted_multidicts.set(self._multidicts)
        try:
            chosen = choose_format(value, (kind,), partial(write_if_fit, codec, value), whole)
            if chosen is Reason.OMITTED_FIELD:  # It has not been written, and so not checked.
                codec.checker.check(value)
        except WrongValue:
            raise
        except (ValueError, RecursionError):
            return Reason.UNFIT
        finally:
            converted_multidicts.reset(token)
        if chosen is Reason.OMITTED_FIELD or chosen is Reason.FLATTENED_DICT:
            self.has_checked = True
            self._unvisited.append(value)
        return chosen

    def is_checked(self, value: object) -> bool:
        """Return whether `value` is a part that the annotation of a checked value describes."""
        if self._unvisited:
            self._serialized_parts |= walk(self._unvisited, serialized_parts_of)
            self._declared_parts |= walk(self._unvisited, declared_parts_of)
            self._unvisited.clear()
        return id(value) in self._serialized_parts

    def is_annotated(self, record: object) -> bool:
        """Return whether `choose_format` decides about this record. Any other one is pickled."""
        return id(record) in self._annotated_records

    def as_builtin(self, value: Any) -> Any:
        """Return the built-in number, string, list or dictionary that an annotation would deliver, or else `value`.

        Programs pass these on to `json.dumps`, which must not fail because a `Counter` is sent beside them.
        """
        cls = type_of(value)
        if _keeps_class(cls):
            return value
        if not self.is_checked(value):
            # A field with `init=False` is copied exactly, except for the numbers that it derives from other fields.
            is_numpy_scalar = issubclass(cls, getattr(sys.modules.get("numpy"), "generic", ()))
            return builtin_scalar(value) if is_numpy_scalar and id(value) in self._declared_parts else value
        if issubclass(cls, Mapping):
            return self._multidicts.get(id(value)) or dict(value.items())
        return list(value) if issubclass(cls, list) else builtin_scalar(value)

    @cached_property
    def _annotated_records(self) -> dict[int, object]:
        parts = walk(self.annotated, items_of)
        classes = {cls for cls in set(map(type, parts.values())) if class_of(cls) and codec_of(cls) is not None}
        # The items of a list can share a node, which none of them shows by itself.
        unshared = {cls for cls in classes if not has_shared_node(self.annotated, cls)}
        return {key: part for key, part in parts.items() if type(part) in unshared}


@lru_cache(maxsize=1024)
def _keeps_class(cls: type[Any]) -> bool:
    """Return whether the instances of `cls` are never converted to a built-in type, and so need no walk."""
    has_own_format = issubclass(cls, Enum) or class_of(cls) is not None or custom_of(cls) is not None
    is_convertible = issubclass(cls, Mapping | list) or is_scalar_subclass(cls)
    return cls in COLLECTION_DICTS or has_own_format or not is_convertible
