"""Decode class-valued fields whose sender tagged them differently from what the receiver declares.

A member of a union of several classes is sent as `[class name, fields]`, and a lone class as just its fields. The two
sides disagree while a field is being widened to a union.
"""

from collections.abc import Set
from typing import Any

from ._annotations import sent_fields
from ._custom import TYPE_KEY, VALUE_KEY, is_tagged
from ._nodes import (
    PLAIN,
    Array,
    Custom,
    FixedTuple,
    Map,
    Node,
    Record,
    Union,
    members_of,
)


def untagged_class(classes: list[Any], fields: Set[str]) -> Any:
    """Return the member of a union that was sent without a tag, which is the first.

    Raises `ValueError` if only other members have exactly these field names.
    """
    matching = [cls for cls in classes if fields == set(sent_fields(cls))]
    if matching and classes[0] not in matching:
        names = " | ".join(cls.__name__ for cls in classes)
        raise ValueError(f"ambiguous untagged member of {names}; put the class that the sender declares first")
    return classes[0]


def remove_tags(data: Any, node: Node) -> Any:
    """Return plain `data` without the tags that `node` does not expect. Anything invalid is left to the decoder."""
    cls = data.__class__
    if cls is not list and cls is not dict:
        return data
    members = members_of(node)
    if is_tagged(data) and (names := [one.cls.__name__ for one in members if isinstance(one, Custom)]):
        expects_tag = isinstance(node, Union) and node.tags_customs
        return data[VALUE_KEY] if names == [data[TYPE_KEY]] and not expects_tag else data
    for one in members:
        if cls is dict and isinstance(one, Map):
            return {key: remove_tags(value, one.values) for key, value in data.items()}
        if cls is list and isinstance(one, FixedTuple):
            return [remove_tags(item, of) for item, of in zip(data, one.items, strict=True)]
        if cls is list and isinstance(one, Array):
            return [remove_tags(item, one.item) for item in data]
    records = [one for one in members if isinstance(one, Record)]
    for record in records:
        if cls is dict:
            return _remove_in_fields(data, record)
        if len(data) == 2 and data[0] == record.cls.__name__:
            fields = _remove_in_fields(data[1], record)
            return fields if len(records) == 1 else [data[0], fields]
    return data


def _remove_in_fields(data: Any, record: Record) -> dict[str, Any]:
    return {name: remove_tags(value, record.fields.get(name, PLAIN)) for name, value in data.items()}
