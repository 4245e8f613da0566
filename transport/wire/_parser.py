"""Parse an annotation into nodes, and refuse a type that cannot be serialized without loss."""

import typing
from collections import Counter
from datetime import date, datetime
from enum import Enum, Flag
from types import NoneType
from typing import Any, Final, Literal, TypeVar, TypeVarTuple, final
from uuid import UUID

import msgspec

from lifecycle._util._annotation_reader import explain_failure, inherited_annotations
from lifecycle._util._annotations import is_computed_alias, relies_on_defaults, runtime_class

from ._annotations import (
    SCALAR_TYPES,
    Kind,
    UnsupportedType,
    arguments_of,
    class_of,
    custom_of,
    declared_fields,
    field_kinds,
    is_typed_dict,
    layers,
    members,
    origin_of,
    required,
)
from ._builtins import MAPS, SEQUENCES
from ._classes import class_support
from ._custom import NOT_STORABLE, CustomType, ReferenceType, SecretType
from ._nodes import (
    PLAIN,
    Alias,
    Array,
    Custom,
    FixedTuple,
    Map,
    Node,
    Record,
    Scalar,
    Support,
    TypedMap,
    Union,
    has_records,
    union_of,
)
from ._pydantic import is_model

_KEY_TYPES: Final = frozenset({int, str, bytes, datetime, date, UUID})
"""The supported dict key types, in addition to enums and literals."""

_MAX_GENERIC_NESTING: Final = 16


def parse(annotation: Kind, *, allows_references: bool = True) -> Node:
    """Return the node of a type. Raises `UnsupportedType`."""
    return _Parser(allows_references).parse(annotation)


def is_builtin(node: Node) -> bool:
    """Return whether a type consists of built-in types and enums."""
    return node.support is not Support.NONE and not has_records(node)


@final
class _Parser:
    """Creates one node for each distinct annotation within a type."""

    def __init__(self, allows_references: bool) -> None:
        self._allows_references = allows_references
        self._nodes: dict[object, Node] = {}
        self._open: set[Kind] = set()
        """The classes whose fields are being parsed."""

    def parse(self, kind: Kind) -> Node:
        key = _key_of(kind)
        if (node := self._nodes.get(key)) is None:
            # Within a recursive class, the same annotation may be finished at a deeper level first.
            return self._nodes.setdefault(key, self._new_node(kind))
        if isinstance(node, Record | TypedMap) and kind in self._open:
            node.is_recursive = True
        return node

    def _new_node(self, kind: Kind) -> Node:
        kinds = members(kind)
        if Any in kinds and (others := [one for one in kinds if one is not Any]):
            raise UnsupportedType(f"{_text(others[0])} cannot be distinguished from Any in a union")
        if kinds[0] is kind:
            return self._member(kind)
        target = union_of([self.parse(one) for one in kinds])
        # msgspec does not know that `JsonValue` is `Any`, takes a computed alias for a class of its own, and ignores
        # the defaults of type parameters.
        is_misread = target is PLAIN or any(is_computed_alias(one) or relies_on_defaults(one) for one in layers(kind))
        support = Support.NONE if is_misread else target.support
        if not isinstance(target, Union):
            return Alias(kind, support, target)
        union = Union(kind, support, target.members)
        _check_union(union)
        return union

    def _member(self, kind: Kind) -> Node:
        """Parse a type that is neither a union nor an alias."""
        origin = origin_of(kind)
        if kind is Any:
            return PLAIN
        if isinstance(kind, type) and kind in SCALAR_TYPES:
            return Scalar(kind, Support.BOTH)
        if class_of(kind) is not None or is_typed_dict(kind):
            return self._with_fields(kind)
        if (hooks := custom_of(kind)) is not None:
            return self._custom(kind, hooks)
        if origin in MAPS or origin in SEQUENCES:
            return self._container(kind)
        if origin is Literal or (isinstance(kind, type) and issubclass(kind, Enum) and not issubclass(kind, Flag)):
            _check_by_msgspec(kind)
            return Scalar(kind, Support.BOTH)
        raise UnsupportedType(_unsupported_reason(kind))

    def _container(self, kind: Kind) -> Node:
        _check_arguments(kind)
        origin, arguments = origin_of(kind), arguments_of(kind)
        if origin in MAPS:
            _check_key(arguments[0])
            keys, values = map(self.parse, arguments)
            return Map(kind, min(keys.support, values.support), origin, keys, values)
        if origin is tuple and Ellipsis not in arguments:
            items = [self.parse(one) for one in arguments]
            return FixedTuple(kind, min((one.support for one in items), default=Support.BOTH), items)
        if origin in (set, frozenset):
            _check_hashable(arguments[0])
        item = self.parse(arguments[0])
        return Array(kind, item.support, origin, item)

    def _custom(self, kind: Kind, hooks: CustomType) -> Custom:
        if isinstance(hooks, ReferenceType):
            name = hooks.cls.__name__
            if not self._allows_references:
                raise UnsupportedType(NOT_STORABLE)
            if runtime_class(kind) is not hooks.cls:
                raise UnsupportedType(f"{_text(kind)} arrives as a {name}; declare the field as {name}")
        stored = self.parse(hooks.as_type)
        if isinstance(hooks, SecretType) and not is_builtin(stored):
            raise UnsupportedType(f"{_text(kind)} must hold a built-in type; make its secret fields SecretStr")
        if hooks.cls is Counter and not is_builtin(stored):
            raise UnsupportedType(f"the keys of {_text(kind)} must have a built-in type, or be an enum")
        return Custom(kind, Support.NONE, origin_of(kind) or kind, hooks, stored)

    def _with_fields(self, kind: Kind) -> Record | TypedMap:
        cls = origin_of(kind) or kind
        if sum(runtime_class(one) is cls for one in self._open) > _MAX_GENERIC_NESTING:
            raise UnsupportedType("the generic class contains itself with ever larger type arguments")
        node = (TypedMap if is_typed_dict(kind) else Record)(kind, Support.NONE, cls, {}, required(kind))
        if isinstance(node, Record):
            _check_no_init_var(kind)
            _check_not_of_trio(cls)

        # The fields may refer to the node. Its support is then still `NONE`, which is right for a whole cycle.
        self._nodes[_key_of(kind)] = node
        self._open.add(kind)
        for name, field in field_kinds(kind).items():
            try:
                node.fields[name] = self.parse(field)
            except UnsupportedType as unsupported:
                raise UnsupportedType(unsupported.problem, name, *unsupported.path) from unsupported
            except Exception as error:
                raise UnsupportedType(f"unsupported type ({error})", name) from error
        self._open.discard(kind)

        # msgspec would drop the keys that a `TypedDict` does not declare, and only Pydantic knows a model's fields.
        support = min((field.support for field in node.fields.values()), default=Support.BOTH)
        if isinstance(node, Record) and not is_model(cls) and support is not Support.NONE:
            node.support = min(support, class_support(kind))
        return node


def _key_of(kind: Kind) -> object:
    try:
        hash(kind)
    except TypeError:  # `Annotated` may hold any object.
        return object()
    return kind, repr(kind)  # `A | B == B | A`, but a value without a tag is read as the first.


def _check_union(union: Union) -> None:
    """Raise `UnsupportedType` unless a reader can tell which member a value belongs to."""
    if union.tags_customs:
        _check_tagged_union(union)
        return
    if union.support is not Support.BOTH and union.optional is None:
        _check_union_with_hooks(union)
    if union.support is not Support.NONE:
        _check_by_msgspec(union.annotation)


def _check_tagged_union(union: Union) -> None:
    names = [one.cls.__name__ for one in union.members if isinstance(one, Custom)]
    _check_distinct(names)
    others = [one for one in union.members if not isinstance(one, Custom)]
    if any(isinstance(one, Map | TypedMap) for one in others):
        raise UnsupportedType(f"a dict cannot be distinguished from {names[0]} in a union")
    if others and isinstance(rest := union_of(others), Union):
        _check_union(rest)


def _check_union_with_hooks(union: Union) -> None:
    records = union.records
    if not records:  # A map, an array and a scalar can be told apart.
        if sum(isinstance(one, Map | TypedMap) for one in union.members) > 1:
            raise UnsupportedType("the dictionaries of the union cannot be distinguished; use dict[str, Any]")
        _check_by_msgspec(typing.Union[tuple(map(_without_items, union.members))])  # noqa: UP007
        return
    others = [one for one in union.members if not isinstance(one, Record) and one.annotation is not NoneType]
    for one in others:
        name = _text(one.annotation)
        if one.support is not Support.BOTH or isinstance(one, Map):
            raise UnsupportedType(f"{name} cannot be distinguished from the other types of the union")
        if len(records) > 1 and not isinstance(one, Scalar):  # An instance with its tag is an array.
            raise UnsupportedType(f"{name} cannot be distinguished from the classes of the union")
    _check_distinct([one.cls.__name__ for one in records])
    if others:
        _check_by_msgspec(union_of(others).annotation)


def _check_distinct(names: list[str]) -> None:
    if len(set(names)) < len(names):
        raise UnsupportedType("two classes of the union have the same name")


def _without_items(node: Node) -> Kind:
    if isinstance(node, Scalar):
        return node.annotation
    return dict if isinstance(node, TypedMap) else origin_of(node.annotation)


def _check_no_init_var(kind: Kind) -> None:
    for name, annotation in inherited_annotations(class_of(kind)).items():
        if "InitVar" in annotation.outer_names() and not is_model(class_of(kind)):
            raise UnsupportedType("an InitVar is not stored, so it cannot be serialized", name)


def _check_not_of_trio(cls: type[object]) -> None:
    """`trio.Event` and `trio.Lock` are attrs classes that take no arguments, so a new, unrelated one would arrive."""
    is_of_trio = any(base.__module__.partition(".")[0] == "trio" for base in cls.__mro__)
    if is_of_trio and not all(field.init for field in declared_fields(cls)):
        raise UnsupportedType(f"{_text(cls)} belongs to the event loop of its process; send a message instead")


def _check_hashable(kind: Kind) -> None:
    for one in members(kind):
        origin = origin_of(one) or one
        if getattr(origin, "__hash__", None) is None:
            raise UnsupportedType(f"{_text(one)} is unhashable and cannot be a set item")
        if origin in (tuple, frozendict):
            for item in arguments_of(one):
                _check_hashable(item)


def _check_key(kind: Kind) -> None:
    custom = custom_of(kind)
    for one in members(custom.as_type if custom else kind):
        is_enum = isinstance(one, type) and issubclass(one, Enum)
        if custom_of(one):
            raise UnsupportedType(f"the dict keys cannot be a union that has the registered type {_text(one)}")
        if one not in _KEY_TYPES and not is_enum and origin_of(one) is not Literal:
            raise UnsupportedType(
                f"unsupported dict keys of {_text(one)}; use int, str, bytes, datetime, date, UUID or an enum, "
                "or register the type as one of these with transport.wire.register_type()"
            )


def _check_arguments(kind: Kind) -> None:
    """Raise `UnsupportedType` unless a container type has the right number of item types."""
    origin, arguments = origin_of(kind), arguments_of(kind)
    if origin is not tuple:
        valid = len(arguments) == (2 if origin in MAPS else 1)
    else:
        valid = Ellipsis not in arguments or (len(arguments) == 2 and arguments[0] is not Ellipsis)
    if not valid or getattr(kind, "__unpacked__", False):
        raise UnsupportedType(f"unsupported type arguments in {kind}")


def _check_by_msgspec(kind: Kind) -> None:
    try:
        msgspec.msgpack.Decoder(kind)
    except TypeError as error:
        raise UnsupportedType(str(error).partition("\n")[0]) from error


def _text(kind: Kind) -> str:
    return kind.__qualname__ if isinstance(kind, type) and not arguments_of(kind) else str(kind)


def _unsupported_reason(kind: Kind) -> str:
    name, cls = _text(kind), runtime_class(kind)
    if isinstance(kind, TypeVar | TypeVarTuple):
        try:
            _ = kind.__default__
        except Exception as error:
            return explain_failure(error, f"the default of the type variable {kind.__name__}")
        return (
            f"the type variable {kind.__name__} has no value; in a job or a method that is generic itself, replace it "
            "with a concrete type, a union or Any; for a generic class, use a concrete type where it is declared, as "
            "in Actor[Batch[int]], or a subclass such as `class IntBatch(Batch[int])`"
        )
    if kind is object:
        return f"{name} is not supported; use a concrete type, or Any for JSON and other plain data"
    if isinstance(kind, type) and issubclass(kind, Flag):
        return f"{name} is a flag enum; use int, or register it with transport.wire.register_type()"
    if getattr(origin_of(kind), "__module__", "") == "collections.abc":
        return f"{name} is abstract; use list, tuple, set, frozenset, dict or frozendict"
    if cls is not None and cls.__module__.startswith("pydantic"):
        remedy = f"declare a built-in type such as str, or call transport.wire.register_type({cls.__name__}, ...)"
        return f"{name} is supported only in a field of a Pydantic model; {remedy}"
    reason = f"{name} is not an attrs class, a dataclass, a Pydantic model or a supported built-in type"
    return f"{reason}; call transport.wire.register_type({cls.__name__}, ...) at import time" if cls else reason
