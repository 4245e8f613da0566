"""The parsed form of a serializable type: a graph of nodes, from which its checks, writers and readers are built.

`Node` lists every kind of node. `_parser` creates them, so a node is always a supported type.
"""

import typing
from collections.abc import Sequence
from enum import IntEnum
from types import NoneType
from typing import Any, Final, final

import msgspec

from lifecycle._util._struct import Struct

from ._annotations import Kind, origin_of
from ._builtins import type_of
from ._custom import CustomType
from ._zones import DATETIME


class Support(IntEnum):
    """The directions in which msgspec handles a type without hooks. A container has the least support of its parts."""

    NONE = 0
    DECODES = 1
    BOTH = 2


class _Node(Struct, eq=False):
    annotation: Kind
    """The annotation as it is written, which msgspec gets if it supports the type."""
    support: Support


@final
class Plain(_Node, eq=False):
    """`Any`, which stands for plain data such as JSON."""


@final
class Scalar(_Node, eq=False):
    """A built-in scalar type, an enum or a `Literal`."""


@final
class Custom(_Node, eq=False):
    """A class that `hooks` convert to the type `stored`."""

    cls: type[Any]
    hooks: CustomType
    stored: Node

    def read(self, packed: bytes | msgspec.Raw) -> Any:
        """Deserialize one value."""
        return self.hooks.structure(self.hooks.decode(packed), self.annotation)


@final
class Array(_Node, eq=False):
    """A list, a set, a frozenset, or a tuple of any length."""

    cls: type[Any]
    item: Node


@final
class FixedTuple(_Node, eq=False):
    """A tuple with a type for each position."""

    items: list[Node]


@final
class Map(_Node, eq=False):
    """A `dict` or a `frozendict`."""

    cls: type[Any]
    keys: Node
    values: Node


class _WithFields(_Node, eq=False):
    cls: Any
    fields: dict[str, Node]
    required: set[str]
    is_recursive: bool = False
    """Set for at least one node of each cycle."""


@final
class TypedMap(_WithFields, eq=False):
    """A `TypedDict`. The keys that it does not declare are kept as plain data."""


@final
class Record(_WithFields, eq=False):
    """An attrs class, a dataclass, or a Pydantic model, which has no `fields` because Pydantic serializes them."""


@final
class Alias(_Node, eq=False):
    """Another spelling of `target`, such as a `NewType`, a bare `list`, or `Annotated`, which may add constraints."""

    target: Node


@final
class Union(_Node, eq=False):
    """Two or more types, of which none is `Plain`, an `Alias` or a `Union`."""

    members: list[Node]

    @property
    def records(self) -> list[Record]:
        """The classes with fields. If there are several, each value has the name of its class as a tag."""
        return [one for one in self.members if isinstance(one, Record)]

    @property
    def optional(self) -> Node | None:
        """`X` if the union is `X | None`."""
        others = [one for one in self.members if one.annotation is not NoneType]
        return others[0] if len(others) == 1 else None

    @property
    def tags_customs(self) -> bool:
        """Whether it has a `Custom` member whose values need a tag."""
        return self.optional is None and any(isinstance(one, Custom) for one in self.members)


type Node = Plain | Scalar | Custom | Array | FixedTuple | Map | TypedMap | Record | Alias | Union

PLAIN: Final = Plain(Any, Support.BOTH)


def union_of(members: Sequence[Node]) -> Node:
    """Return the union of some members of a union, or the only one."""
    if len(members) == 1:
        return members[0]
    # msgspec cannot tell classes apart.
    has_tags = sum(isinstance(one, Record) for one in members) > 1
    support = Support.NONE if has_tags else min(one.support for one in members)
    return Union(typing.Union[tuple(one.annotation for one in members)], support, [*members])  # noqa: UP007


def members_of(node: Node) -> list[Node]:
    """Return the members of a union, or a one-item list for any other type. None of them is an `Alias`."""
    return node.members if isinstance(node, Union) else [node.target if isinstance(node, Alias) else node]


def walk(root: Node) -> list[Node]:
    """Return `root` and the nodes at any depth of it, each once."""
    nodes, seen = [root], {root}
    for node in nodes:  # The list grows during the loop.
        for part in _parts(node):
            if part not in seen:
                seen.add(part)
                nodes.append(part)
    return nodes


def _parts(node: Node) -> list[Node]:
    match node:
        case Plain() | Scalar():
            return []
        case Custom(stored=part) | Array(item=part) | Alias(target=part):
            return [part]
        case FixedTuple(items=parts) | Union(members=parts):
            return parts
        case Map():
            return [node.keys, node.values]
        case TypedMap() | Record():
            return [*node.fields.values()]


def has_datetime(node: Node) -> bool:
    """Return whether a type is written with a `datetime` at any depth, except within Pydantic models."""
    return any(one.annotation in DATETIME for one in walk(node))


def has_records(node: Node) -> bool:
    """Return whether a type has a class with fields at any depth."""
    return any(isinstance(one, Record) for one in walk(node))


def list_keys(node: Node) -> bool | set[str]:
    """Return the keys of a mapping that are declared as sequences, in the form that `builtin_dict` takes."""
    if isinstance(node, TypedMap):
        return {name for name, field in node.fields.items() if _allows_sequence(field)}
    return isinstance(node, Map) and _allows_sequence(node.values)


def _allows_sequence(node: Node) -> bool:
    return any(isinstance(one, Array | FixedTuple) for one in members_of(node))


@final
class CustomMembers:
    """The `Custom` members of a type. Calling it returns the one that a value belongs to, if any."""

    def __init__(self, node: Node) -> None:
        found = [one for one in members_of(node) if isinstance(one, Custom)]
        self.members: list[Custom] = sorted(found, key=lambda one: -len(one.cls.__mro__))  # Subclasses first.
        others = [one for one in members_of(node) if not isinstance(one, Custom)]
        self.others: Node | None = union_of(others) if others else None
        """The union of the remaining members."""
        self._other_classes = {origin_of(one.annotation) or one.annotation for one in others}

    def __call__(self, value: object) -> Custom | None:
        if type_of(value) in self._other_classes:
            return None
        return next((member for member in self.members if isinstance(value, member.cls)), None)
