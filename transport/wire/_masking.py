"""Replace the secrets in a stored value with asterisks, by its schema and without its classes."""

from typing import Any, Final

from ._pydantic import UNSET
lazy from ._schema import Record, Shape

MASK: Final = "**********"

_SECRET_NAMES: Final = frozenset({"Secret", "SecretStr", "SecretBytes"})
"""A schema without `Shape.secret` has only the names of registered types."""


def mask_secrets(data: Any, shapes: list[Shape], records: list[Record]) -> Any:
    """Return plain `data`, which has one of `shapes`, with `MASK` wherever one of them allows a secret.

    A custom serializer can rename fields or reduce a class to a string. Within a type that has a secret, whatever the
    shapes do not describe is therefore masked too.
    """
    # Both loops stay here, because a function for each would double the stack frames per level of nesting.
    if data is None or not _holds_secret(shapes, records, set()):
        return data
    if any(map(_is_secret, shapes)):
        return MASK
    declared = [records[index] for shape in shapes for index in shape.records]

    if data.__class__ is dict:
        has_secret_keys = any(shape.keys and _is_secret(shape.keys) for shape in shapes)
        masked: dict[Any, Any] = {}
        for index, (key, value) in enumerate(data.items()):
            shown_key = f"{MASK} {index}" if has_secret_keys else key  # The index keeps masked keys distinct.
            if inner := _shapes_of_value(key, shapes, declared):
                masked[shown_key] = mask_secrets(value, inner, records)
            elif key != UNSET:  # That entry is dropped, because its markers repeat the keys of dictionaries.
                masked[shown_key] = MASK
        return masked

    if data.__class__ is list:
        named_tuples = [[*one.fields.values()] for one in declared if one.is_named_tuple]
        is_tagged = len(data) == 2 and any(one.name == data[0] for one in declared)  # [class name, fields]
        items: list[Any] = []
        for index, item in enumerate(data):
            inner = _shapes_of_item(index, shapes, named_tuples, is_tagged)
            is_described = bool(inner) or is_tagged  # A tag has no shape, but it is only a class name.
            items.append(mask_secrets(item, inner, records) if is_described else MASK)
        return items

    return MASK


def _shapes_of_value(key: Any, shapes: list[Shape], declared: list[Record]) -> list[Shape]:
    """Return the shapes that the value of `key` may have, in a dictionary or as a field of a `declared` class."""
    inner = [shape.value(key) for shape in shapes if shape.values]
    inner += [one.fields[key] for one in declared if key in one.fields]
    return _distinct(inner)


def _shapes_of_item(index: int, shapes: list[Shape], named_tuples: list[list[Shape]], is_tagged: bool) -> list[Shape]:
    """Return the shapes that the item at `index` of an array may have."""
    inner = [shape.item(index) for shape in shapes if shape.items or index < len(shape.positions)]
    inner += [fields[index] for fields in named_tuples if index < len(fields)]
    if is_tagged and index > 0:  # The instance after a tag has the shape of the union itself.
        inner += shapes
    return _distinct(inner)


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
