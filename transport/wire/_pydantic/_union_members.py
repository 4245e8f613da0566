"""Record which member of a union a value is, where its serialized form would be validated as another.

`Decimal("10.50")` is serialized as a string, which `float | Decimal` takes as a float. A marker names the class, so
that the reader passes an instance of it to Pydantic. Markers mirror the data, and exist only where they are needed:
`{"class": name, "zone": key, "maxlen": limit, "items": {key or index: marker}, "keys": {key: marker}}`. A name can
only select one of the classes that the reader's model declares.
"""

import dataclasses
from collections import deque
from collections.abc import Callable, Set
from contextlib import suppress
from datetime import time
from functools import lru_cache
from typing import Any, Final
from zoneinfo import ZoneInfo

lazy from pydantic import PydanticSchemaGenerationError, TypeAdapter

from transport.wire._builtins import SEQUENCES, type_of

from ._classes import classes_of, is_model, is_root_model
from ._compare import fields_of

type Marker = dict[str, Any]

_ARRAYS: Final = (*SEQUENCES, deque)


def find_markers(fields: Any, model: Any, classes: Set[type[Any]], order: Callable[[Any], Any]) -> Marker:
    """Mark the instances of `classes` in `fields`, the dump of `model`. `order` is the sort key within a set."""
    declared = classes_of(type_of(model)) | classes

    def find(data: Any, original: Any = None) -> Marker:
        marker: Marker = {}
        while is_root_model(type_of(original)) and data is not fields:
            original = original.root
        # A serializer may have dropped the `maxlen` of a deque.
        cls = deque if type_of(original) is deque and type_of(data) is list else type_of(data)
        parts = _parts(original) if deque in classes else {}
        if issubclass(cls, dict):
            marker["keys"] = {key: found for key in data if (found := find(key))}
            marker["items"] = {key: found for key, one in data.items() if (found := find(one, parts.get(key)))}
        elif issubclass(cls, _ARRAYS):
            items = enumerate(sorted(data, key=order) if issubclass(cls, set | frozenset) else data)
            marker["items"] = {at: found for at, one in items if (found := find(one, parts.get(at)))}
        # Only the nearest declared class counts, or a `datetime` would be marked as a `date`.
        base: Any = next((base for base in cls.__mro__ if base in declared), None)
        if base in classes:
            marker["class"] = _name(type_of(model), base)
            marker["zone"] = getattr(data.tzinfo, "key", None) if issubclass(cls, time) else None
            marker["maxlen"] = getattr(original, "maxlen", None) if cls is deque else None
        return {name: value for name, value in marker.items() if value not in (None, {})}

    return find(fields, model)


def _parts(value: Any) -> dict[Any, Any]:
    """Return the fields or items of a value, by their keys in its dump."""
    cls = type_of(value)
    if is_model(cls):
        return {"__root__": value.root} if is_root_model(cls) else fields_of(value)
    if dataclasses.is_dataclass(cls):
        return {field.name: getattr(value, field.name, None) for field in dataclasses.fields(value)}
    if issubclass(cls, dict):
        return dict(value)
    return dict(enumerate(list[Any](value))) if issubclass(cls, _ARRAYS) else {}


@lru_cache(maxsize=1024)
def _name(model: Any, cls: type[Any]) -> str:
    """Leave out the module, so that the class can move, unless the model declares another class of that name."""
    return (
        _full_name(cls)
        if sum(one.__qualname__ == cls.__qualname__ for one in classes_of(model)) > 1
        else cls.__qualname__
    )


def _full_name(cls: type[Any]) -> str:
    return f"{cls.__module__}:{cls.__qualname__}"


def restore_classes(data: Any, marker: Marker | None, model: Any, built: set[type[Any]]) -> Any:
    """Return plain `data` with instances of the marked classes, and add those classes to `built`."""
    if not marker:
        return data
    keys, items = marker.get("keys", {}), marker.get("items", {})
    if data.__class__ is dict:
        data = {
            restore_classes(key, keys.get(key), model, built): restore_classes(one, items.get(key), model, built)
            for key, one in data.items()
        }
    elif data.__class__ is list:
        data = [restore_classes(one, items.get(index), model, built) for index, one in enumerate(data)]
    with suppress(Exception):  # The field's type may have changed since it was marked.
        if "class" in marker and (found := _builder(model, marker["class"])) is not None:
            data = found[1](data)
            data = data.replace(tzinfo=ZoneInfo(marker["zone"])) if "zone" in marker else data
            data = deque[Any](data, marker["maxlen"]) if "maxlen" in marker else data
            built.add(found[0])
    return data


@lru_cache(maxsize=1024)
def _builder(model: Any, name: str) -> tuple[type[Any], Callable[[Any], Any]] | None:
    found = [cls for cls in classes_of(model) if name in (cls.__qualname__, _full_name(cls))]
    if len(found) != 1:
        return None
    try:
        return found[0], TypeAdapter[Any](found[0]).validate_python
    except PydanticSchemaGenerationError:  # A subclass of a built-in type, with `arbitrary_types_allowed`.
        return found[0], found[0]
