"""Decode class-valued fields whose sender tagged them differently from what the receiver declares.

A member of a union of several classes is sent as `[class name, fields]`, and a lone class as just its fields. The two
sides disagree while a field is being widened to a union, and for a value in the earliest form of a union. That form
omits the tag of a union's first class, and takes "first" from the spelling of the union that was registered first.
"""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Any, final

from ._custom import TYPE_KEY, VALUE_KEY, is_tagged
from ._type_check import (
    Kind,
    UnsupportedType,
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
    from collections.abc import Iterator, Set


@final
class UntaggedResolver:
    """Works out which member of a union an untagged value is, for one registry."""

    def __init__(self) -> None:
        self._registered: list[Kind] = []
        self._leading: dict[frozenset[Any], set[Any]] = {}

    def register(self, *kinds: Kind) -> None:
        """Take the unions in these types into account."""
        self._registered += kinds
        self._leading.clear()

    def resolve(self, classes: list[Any], fields: Set[str]) -> Any:
        """Return the member of `classes` that was sent with these field names. Raises `ValueError` if ambiguous."""
        union = frozenset(classes)
        if union not in self._leading:
            self._leading[union] = {order[0] for order in self._spellings(union) if frozenset(order) == union}
        matching = {cls for cls in classes if fields == set(sent_fields(cls))}
        # No class matches if the sender has another version of it, with more or fewer fields.
        candidates = (self._leading[union] | {classes[0]}) & (matching or union)
        if len(candidates) != 1:
            names = " | ".join(cls.__name__ for cls in classes)
            raise ValueError(
                f"ambiguous untagged member of {names}; upgrade the sender, or write the union in one order everywhere"
            )
        return candidates.pop()

    def _spellings(self, union: frozenset[Any]) -> Iterator[list[Any]]:
        """Yield the classes, in order, of each union that a peer running the same code may have registered.

        The peer may register messages that this node does not, so the search also covers the classes of every loaded
        module that defines or imports a member of `union`.
        """
        pending = list(self._registered)
        for module in list(sys.modules.values()):
            # Lazy modules are subclasses, and would be loaded by reading their attributes.
            names: dict[str, Any] = vars(module) if type(module) is type(sys) else {}
            if any(names.get(cls.__name__) is cls for cls in union):
                pending += [value for value in names.values() if issubclass(type(value), type) and class_of(value)]
        visited: dict[int, Kind] = {}  # By identity, because `A | B == B | A`.
        expanded: set[Any] = set()
        while pending:
            kind = pending.pop()
            if id(kind) in visited:
                continue
            visited[id(kind)] = kind
            try:
                kinds = members(kind)
                classes = [class_of(one) for one in kinds if class_of(one)]
                pending += [argument for one in kinds for argument in arguments_of(one)]
                yield classes
                for cls in set(classes) - expanded:
                    expanded.add(cls)
                    pending += [*getattr(cls, "__orig_bases__", ()), *field_kinds(cls).values()]
            except UnsupportedType:
                continue  # The peer cannot have registered this type either.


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
