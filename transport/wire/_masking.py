"""Replace the secrets in a stored value with asterisks, by its schema and without its classes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from ._pydantic import UNSET

if TYPE_CHECKING:
    from ._schema import Record, Shape

MASK: Final = "**********"

_SECRET_NAMES: Final = frozenset({"Secret", "SecretStr", "SecretBytes"})
"""A schema without `Shape.secret` has only the names of registered types."""


def mask_secrets(data: Any, shapes: list[Shape], records: list[Record]) -> Any:
    """Return plain `data`, which has one of `shapes`, with `MASK` wherever one of them allows a secret.

    A custom serializer can rename fields or reduce a class to a string. Within a type that has a secret, whatever the
    shapes do not describe is therefore masked too.
    """
    if data is None or not _holds_secret(shapes, records, set()):
        return data
    if any(map(_is_secret, shapes)):
        return MASK
    declared = [records[index] for shape in shapes for index in shape.records]
    if data.__class__ is dict:
        has_secret_keys = any(shape.keys and _is_secret(shape.keys) for shape in shapes)
        masked: dict[Any, Any] = {}
        for index, (key, value) in enumerate(data.items()):
            inner = [shape.value(key) for shape in shapes if shape.values]
            inner += [one.fields[key] for one in declared if key in one.fields]
            if inner or key != UNSET:  # Its markers repeat the keys of dictionaries.
                shown = mask_secrets(value, _distinct(inner), records) if inner else MASK
                masked[f"{MASK} {index}" if has_secret_keys else key] = shown
        return masked
    if data.__class__ is not list:
        return MASK
    tuples = [[*one.fields.values()] for one in declared if one.is_named_tuple]
    is_tagged = len(data) == 2 and any(one.name == data[0] for one in declared)
    items: list[Any] = []
    for index, item in enumerate(data):
        inner = [shape.item(index) for shape in shapes if shape.items or index < len(shape.positions)]
        inner += [one[index] for one in tuples if index < len(one)] + (shapes if is_tagged and index else [])
        items.append(mask_secrets(item, _distinct(inner), records) if inner or is_tagged else MASK)
    return items


def _holds_secret(shapes: list[Shape], records: list[Record], seen: set[int]) -> bool:
    """Return whether there is a secret at any depth of `shapes`, apart from the records in `seen`."""
    for shape in shapes:
        inner = [*filter(None, (shape.items, shape.keys, shape.values)), *shape.positions, *shape.fields.values()]
        inner += [field for index in shape.records if index not in seen for field in records[index].fields.values()]
        seen.update(shape.records)
        if _is_secret(shape) or _holds_secret(inner, records, seen):
            return True
    return False


def _is_secret(shape: Shape) -> bool:
    return shape.secret or not _SECRET_NAMES.isdisjoint((shape.custom, *shape.tagged))


def _distinct(shapes: list[Shape]) -> list[Shape]:
    return [*{id(shape): shape for shape in shapes}.values()]
