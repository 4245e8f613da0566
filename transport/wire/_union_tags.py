"""Decode class-valued fields whose sender tagged them differently from what the receiver declares.

A member of a union of several classes is sent as `[class name, fields]`, and a lone class as just its fields. The two
sides disagree while a field is being widened to a union.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, final

from ._custom import TYPE_KEY, VALUE_KEY, is_tagged
from ._type_check import (
    Kind,
    arguments_of,
    class_of,
    custom_of,
    field_kinds,
    is_tagged_union,
    members,
    origin_of,
    sent_fields,
)

if TYPE_CHECKING:
    from collections.abc import Set


def untagged_class(classes: list[Any], fields: Set[str]) -> Any:
    """Return the member of a union that was sent without a tag, which is the first.

    Raises `ValueError` if only other members have exactly these field names.
    """
    matching = [cls for cls in classes if fields == set(sent_fields(cls))]
    if matching and classes[0] not in matching:
        names = " | ".join(cls.__name__ for cls in classes)
        raise ValueError(f"ambiguous untagged member of {names}; put the class that the sender declares first")
    return classes[0]


@final
class TagRemover:
    """Rewrites plain decoded data so that a field declared as one class accepts that class with a tag."""

    def __init__(self) -> None:
        self._fields: dict[Kind, dict[str, Kind]] = {}

    def remove(self, data: Any, kind: Kind) -> Any:
        """Return `data` without the tags that `kind` does not expect. Anything invalid is left to the decoder."""
        cls = data.__class__
        if cls is not list and cls is not dict:
            return data
        kinds = members(kind)
        if is_tagged(data) and any(map(custom_of, kinds)):
            names = [(origin_of(one) or one).__name__ for one in kinds if custom_of(one)]
            return data[VALUE_KEY] if names == [data[TYPE_KEY]] and not is_tagged_union(kinds) else data
        for one in kinds:
            origin, arguments = origin_of(one), arguments_of(one)
            if cls is dict and origin is dict:
                return {key: self.remove(value, arguments[1]) for key, value in data.items()}
            if cls is list and origin is tuple and Ellipsis not in arguments:
                return [self.remove(item, of) for item, of in zip(data, arguments, strict=True)]
            if cls is list and origin in (list, tuple, set, frozenset):
                return [self.remove(item, arguments[0]) for item in data]
        records = [one for one in kinds if class_of(one)]
        for record in records:
            if cls is dict:
                return self._remove_in_fields(data, record)
            if len(data) == 2 and data[0] == class_of(record).__name__:
                fields = self._remove_in_fields(data[1], record)
                return fields if len(records) == 1 else [data[0], fields]
        return data

    def _remove_in_fields(self, data: Any, record: Kind) -> dict[str, Any]:
        if record not in self._fields:
            self._fields[record] = field_kinds(record)
        kinds = self._fields[record]
        return {name: self.remove(value, kinds.get(name)) for name, value in data.items()}
