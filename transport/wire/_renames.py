"""Refuse a message in which a field seems to have been renamed, because the new field would take its default.

A sender writes every field. So a deploy that adds or removes one makes it unknown or missing, and only a rename does
both. The received data is compared with the decoded value, which tells the class of each instance in it.
"""

from collections import deque
from functools import lru_cache
from typing import Any, Final, NamedTuple

from ._annotations import class_of, sent_fields
from ._builtins import type_of
from ._invalid import InvalidValue, Key
from ._nodes import (
    Node,
    Record,
    walk,
)
from ._pydantic import ROOT, UNSET, extra_names, is_model, is_root_model
from ._zones import unpack_plain

_CONTAINERS: Final = frozenset({dict, list})


class RenamedField(InvalidValue):
    """An instance has an unknown field, and lacks another."""


class _Names(NamedTuple):
    sent: frozenset[str]
    known: frozenset[str]
    """These also include the fields that may be ignored."""


def has_defaults(root: Node) -> bool:
    """Return whether a type needs `check_names`. A missing field without a default is an error anyway."""
    records = [node for node in walk(root) if isinstance(node, Record)]
    return any(is_model(one.cls) or not one.required.issuperset(one.fields) for one in records)


def check_names(data: bytes, value: object) -> None:
    """Raise `RenamedField` if that applies at any depth of `data`, which has been decoded as `value`."""
    _check(unpack_plain(data), value, [])


def _check(data: Any, value: Any, extras: list[str]) -> None:
    """`extras` has the names that the sender's enclosing model does not declare as fields either."""
    cls = type_of(value)
    parts: Any = ()
    if (names := _names_of(cls)) is not None:
        is_tagged = data.__class__ is list and len(data) == 2 and data[0] == cls.__name__
        fields = data[1] if is_tagged else data
        is_map = fields.__class__ is dict
        if is_map and UNSET in fields and is_model(cls):
            extras = extra_names(fields)
        if not names.sent and is_root_model(cls):
            return _check(fields.get(ROOT, fields) if is_map else fields, value.root, extras)
        if not is_map:
            return None
        if not fields.keys() >= names.sent:
            _check_instance(fields, value, names, extras)
        if _CONTAINERS.isdisjoint(map(type, fields.values())):
            return None
        parts = [(name, item, getattr(value, name, None)) for name, item in fields.items() if name in names.sent]
    elif data.__class__ is dict and issubclass(cls, dict | frozendict) and len(data) == len(value):
        if _CONTAINERS.isdisjoint(map(type, data.values())):
            return None
        # A key may have been converted, and Pydantic loads a `TypedDict` in the order of its class.
        pairs = zip(data.items(), value.values(), strict=True)
        parts = [(key, item, value.get(key, in_place)) for (key, item), in_place in pairs]
    elif data.__class__ is list and not _CONTAINERS.isdisjoint(map(type, data)):
        if issubclass(cls, set | frozenset):
            parts = [(at, item, _similar_item(item, value)) for at, item in enumerate(data)]
        elif issubclass(cls, list | tuple | deque) and len(data) == len(value):
            parts = zip(range(len(data)), data, value, strict=True)
    for key, item, decoded in parts:
        if item.__class__ in _CONTAINERS:
            try:
                _check(item, decoded, extras)
            except RenamedField as error:
                raise error.within(Key(key) if names is None else key) from None
    return None


def _check_instance(fields: dict[Any, Any], value: Any, names: _Names, extras: list[str]) -> None:
    missing = names.sent - fields.keys()
    if is_model(type_of(value)):
        missing -= value.model_fields_set  # A validator has taken the value from the old name.
    if missing and (unknown := fields.keys() - names.known.union(extras)):
        old, cls = min(map(str, unknown))[:50], type_of(value).__name__
        raise RenamedField(
            f"{cls} has the unknown field {old!r} and lacks {min(missing)!r}, as after a rename; keep both fields until"
            f" no such message is left, or list {old!r} in `removed_fields` to ignore it"
        )


def _similar_item(data: Any, items: Any) -> Any:
    """Return an item of a set that has the class which `data` was decoded as. A set has no order to pair them by."""
    if data.__class__ is dict:  # Only the members of a union within a model have no tag, and differ in their fields.
        return next((one for one in items if _may_have_fields(one, data)), next(iter(items), None))
    tagged = (one for one in items if data.__class__ is list and data[:1] == [type_of(one).__name__])
    return next(tagged, None)


def _may_have_fields(value: Any, fields: dict[Any, Any]) -> bool:
    names = _names_of(type_of(value))
    return names is not None and (fields.keys() >= names.sent or fields.keys() <= names.known)


@lru_cache(maxsize=1024)
def _names_of(cls: Any) -> _Names | None:
    if not class_of(cls):
        return None
    fields = sent = frozenset(sent_fields(cls))
    if is_model(cls):
        has_own_format = is_root_model(cls) or cls.__pydantic_decorators__.model_serializers
        sent = frozenset(name for name, one in cls.model_fields.items() if not (has_own_format or one.exclude))
    removed: Any = getattr(cls, "removed_fields", ())
    is_list = type_of(removed) in (tuple, list, set, frozenset)  # It may be an unrelated method or property.
    return _Names(sent, fields.union([UNSET], removed if is_list else ()))
