"""Find out quickly that a message has every field, so that `check_names` need not search it.

msgspec does not tell whether it has used a default. The outline of a type is another type for msgspec, in which the
fields with defaults are required, and all other data is skipped.
"""

import re
import types
import typing
from collections.abc import Callable
from functools import cache
from typing import Any, Final, final

import msgspec

from ._nodes import Alias, Array, Custom, FixedTuple, Map, Node, Record, TypedMap, Union, walk
from ._pydantic import is_model
from ._renames import has_defaults
from ._zones import decoder
lazy from ._annotations import Kind

_is_refused_name: Final = re.compile(r'["\\\x00-\x1f]').search
"""A `Struct` cannot have a field with these characters, but a `TypedDict` can."""


def outline_decoder(root: Node) -> Callable[[bytes], object] | None:
    """Return a function that raises if a field may be missing from the data, or None if the type has no outline."""
    for node in walk(root):
        if isinstance(node, Record | TypedMap) and (is_model(node.cls) or any(map(_is_refused_name, node.fields))):
            return None
    return decoder(_Outlines().of(root))


@final
class _Outlines:
    def __init__(self) -> None:
        self._has_defaults = cache(has_defaults)
        self._structs: dict[Node, Kind] = {}

    def of(self, node: Node) -> Kind:
        return self._expanded(node) if self._has_defaults(node) else msgspec.Raw

    def _expanded(self, node: Node) -> Kind:
        """Unlike `Raw`, the result can be a member of a union."""
        match node:
            case Alias():
                return self._expanded(node.target)
            case Array():
                return types.GenericAlias(list, self.of(node.item))
            case FixedTuple():
                return types.GenericAlias(tuple, tuple(map(self.of, node.items)))
            case Map():
                return types.GenericAlias(dict, (Any, self.of(node.values)))
            case Record() | TypedMap():
                return self._structs.get(node) or self._struct(node)
            case Union():  # The tag of a registered type would look like an instance, so such a value is searched.
                outlines = [self._member(one, node) for one in node.members if not isinstance(one, Custom)]
                return typing.Union[tuple(outlines)]  # noqa: UP007
            case _:
                return node.annotation

    def _member(self, member: Node, union: Union) -> Kind:
        outline = self._expanded(member)
        if isinstance(member, Record) and len(union.records) > 1:
            return msgspec.defstruct(
                "Tagged", [("fields", outline)], array_like=True, tag=member.cls.__name__, gc=False
            )
        return outline

    def _struct(self, node: Record | TypedMap) -> Kind:
        """Each annotation names a class attribute, which is set afterward because it may refer to the class."""
        is_class = isinstance(node, Record)
        checked = [
            name
            for name, field in node.fields.items()
            if self._has_defaults(field) or (is_class and name not in node.required)
        ]
        names = {f"field{index}": name for index, name in enumerate(checked)}
        default = msgspec.NODEFAULT if is_class else None
        fields = [(field, f"type_of_{field}", default) for field in names]
        self._structs[node] = struct = msgspec.defstruct("Outline", fields, rename=names, gc=False)
        for field, name in names.items():
            setattr(struct, f"type_of_{field}", self.of(node.fields[name]))
        return struct
