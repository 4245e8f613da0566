"""Record which member of a union a value is, where its serialized form would be validated as another.

`Decimal("10.50")` is serialized as a string, which `float | Decimal` takes as a float. A marker names the class, so
that the reader passes an instance of it to Pydantic. Markers mirror the data, and exist only where they are needed:
`{"class": name, "zone": key, "items": {key or index: marker}, "keys": {key: marker}}`. A name can only select one of
the classes that the reader's model declares.
"""

from __future__ import annotations

from collections import deque
from contextlib import suppress
from datetime import time
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final, TypeAlias
from zoneinfo import ZoneInfo

from transport.wire._builtins import SEQUENCES, type_of

from ._classes import classes_of

if TYPE_CHECKING:
    from collections.abc import Callable, Set

Marker: TypeAlias = dict[str, Any]

_ARRAYS: Final = (*SEQUENCES, deque)


def find_markers(data: Any, classes: Set[type[Any]], order: Callable[[Any], Any]) -> Marker:
    """Mark the instances of `classes` in a dumped model. `order` is the sort key of the items of a set."""
    marker: Marker = {}
    cls = type_of(data)
    if issubclass(cls, dict):
        marker["keys"] = {key: found for key in data if (found := find_markers(key, classes, order))}
        marker["items"] = {key: found for key, one in data.items() if (found := find_markers(one, classes, order))}
    elif issubclass(cls, _ARRAYS):
        items = enumerate(sorted(data, key=order) if issubclass(cls, set | frozenset) else data)
        marker["items"] = {index: found for index, one in items if (found := find_markers(one, classes, order))}
    marker["class"] = next((base.__qualname__ for base in cls.__mro__ if base in classes), None)
    if isinstance(data, time) and marker["class"]:
        marker["zone"] = getattr(data.tzinfo, "key", None)
    return {name: value for name, value in marker.items() if value}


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
            built.add(found[0])
    return data


@lru_cache(maxsize=1024)
def _builder(model: Any, name: str) -> tuple[type[Any], Callable[[Any], Any]] | None:
    from pydantic import PydanticSchemaGenerationError, TypeAdapter

    found = [cls for cls in classes_of(model) if cls.__qualname__ == name]
    if len(found) != 1:
        return None
    try:
        return found[0], TypeAdapter[Any](found[0]).validate_python
    except PydanticSchemaGenerationError:  # A subclass of a built-in type, with `arbitrary_types_allowed`.
        return found[0], found[0]
