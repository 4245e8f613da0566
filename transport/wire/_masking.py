"""Replace the secrets in a stored value with asterisks, by its schema and without its classes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from ._schema import Record, Shape

MASK: Final = "**********"

_SECRET_NAMES: Final = frozenset({"Secret", "SecretStr", "SecretBytes"})
"""A schema without `Shape.secret` has only the names of registered types."""


def mask_secrets(data: Any, shapes: list[Shape], records: list[Record]) -> Any:
    """Return plain `data`, which has one of `shapes`, with `MASK` wherever one of them allows a secret."""
    if data is None or not shapes:
        return data
    if any(map(_is_secret, shapes)):
        return MASK
    declared = [records[index] for shape in shapes for index in shape.records]
    if data.__class__ is dict:
        has_secret_keys = any(shape.keys and _is_secret(shape.keys) for shape in shapes)
        masked: dict[Any, Any] = {}
        for index, (key, value) in enumerate(data.items()):
            inner = [shape.value(key) for shape in shapes] + [one.fields[key] for one in declared if key in one.fields]
            masked[f"{MASK} {index}" if has_secret_keys else key] = mask_secrets(value, _distinct(inner), records)
        return masked
    if data.__class__ is not list:
        return data
    tuples = [[*one.fields.values()] for one in declared if one.is_named_tuple]
    items: list[Any] = []
    for index, item in enumerate(data):
        inner = [shape.item(index) for shape in shapes] + [one[index] for one in tuples if index < len(one)]
        is_after_tag = index == 1 and any(one.name == data[0] for one in declared)
        items.append(mask_secrets(item, _distinct(inner + shapes if is_after_tag else inner), records))
    return items


def _is_secret(shape: Shape) -> bool:
    return shape.secret or not _SECRET_NAMES.isdisjoint((shape.custom, *shape.tagged))


def _distinct(shapes: list[Shape]) -> list[Shape]:
    return [*{id(shape): shape for shape in shapes}.values()]
