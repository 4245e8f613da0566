"""Take types apart: the members of a union, the fields of a class, and the hooks that apply to a type."""

import dataclasses
import sys
import types
import typing
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum, Flag
from typing import Annotated, Any, Final, NotRequired, Required, Union
from uuid import UUID

import attrs

from lifecycle._util._annotation_reader import Annotation, annotations_of, explain_failure
from lifecycle._util._annotations import expand, is_alias, runtime_class, substitute, type_arguments, with_defaults

from ._builtins import MAPS
from ._custom import (
    INHERITING,
    REGISTERED,
    CustomType,
    SecretType,
    counter_type,
    nearest,
    secret_type,
)
from ._pydantic import is_model

SCALAR_TYPES: Final = frozenset(
    {types.NoneType, bool, int, float, str, bytes, datetime, date, time, timedelta, Decimal, UUID}
)
PLAIN_SCALARS: Final = frozenset({types.NoneType, bool, int, float, str, bytes})
"""With lists, and dictionaries that have string keys, these are the plain data that `Any` stands for."""

_BARE: Final[dict[Any, Any]] = {
    list: list[Any],
    tuple: tuple[Any, ...],
    set: set[Any],
    frozenset: frozenset[Any],
    dict: dict[str, Any],
    frozendict: frozendict[str, Any],
}
_QUALIFIERS: Final = ("Final", "Required", "NotRequired", "ReadOnly")
"""By name, because `typing_extensions` has its own."""

_NO_DEFAULT: Final = (attrs.NOTHING, dataclasses.MISSING)

type Kind = Any
"""A type annotation, such as `int`, `list[int]` or `int | None`."""


class UnsupportedType(Exception):
    """A type is not serializable. `Messages.add` converts this to `ClassUnfit`."""

    def __init__(self, problem: str, *path: str) -> None:
        super().__init__(problem, *path)
        self.problem = problem
        self.path = path


def origin_of(kind: Kind) -> Any:
    """Return `list` for `list[int]`, or None for a type without arguments."""
    return typing.get_origin(kind)


def arguments_of(kind: Kind) -> tuple[Kind, ...]:
    """Return `(int,)` for `list[int]`."""
    return typing.get_args(kind)


def unwrap(kind: Kind) -> Kind:
    """Strip `Annotated`, `NewType`, type aliases and qualifiers such as `Final` from a type."""
    while not _is_json_value(kind):
        if is_alias(origin_of(kind) or kind):
            _check_alias(kind, ())
        if (inner := _peel(kind)) is kind:
            return types.NoneType if kind is None else kind
        kind = inner
    return Any


def _peel(kind: Kind) -> Kind:
    """Remove the outermost of the layers that `unwrap` strips."""
    return expand(kind) if (inner := _unqualified(kind)) is kind else inner


def _unqualified(kind: Kind) -> Kind:
    """Remove the qualifiers that are valid only for a field or a key, and keep the constraints."""
    origin, arguments = origin_of(kind) or kind, arguments_of(kind)
    if origin is Annotated and arguments:
        return kind if (inner := _unqualified(arguments[0])) is arguments[0] else Annotated[(inner, *arguments[1:])]
    if type(origin).__name__.endswith("SpecialForm") and getattr(origin, "__name__", None) in _QUALIFIERS:
        return _unqualified(arguments[0]) if arguments else Any
    return kind


def _is_json_value(kind: Kind) -> bool:
    return is_alias(kind) and kind is getattr(sys.modules.get("pydantic.types"), "JsonValue", None)


def _check_alias(kind: Kind, enclosing: tuple[Kind, ...]) -> None:
    """Raise `UnsupportedType` for a type alias that cannot be evaluated, or contains itself without a class in
    between."""
    if not is_alias(kind):
        for argument in (origin_of(kind), *arguments_of(kind)) if arguments_of(kind) else ():
            _check_alias(argument, enclosing)
        return
    if _is_json_value(kind):
        return
    if kind in enclosing:
        raise UnsupportedType(f"the type alias {kind} is recursive; use Any for JSON, or a class that refers to itself")
    try:
        value = kind.__value__
    except Exception as error:
        raise UnsupportedType(explain_failure(error, f"the type alias {kind}")) from error
    _check_alias(value, (*enclosing, kind))


def layers(kind: Kind) -> Iterator[Kind]:
    """Yield `kind`, and what is behind each of its unions and of the layers that `unwrap` strips."""
    yield kind
    if not _is_json_value(kind) and (inner := _peel(kind)) is not kind:
        yield from layers(inner)
    elif origin_of(kind) in (Union, types.UnionType):
        for member in arguments_of(kind):
            yield from layers(member)


def written_members(kind: Kind) -> list[Kind]:
    """Return the distinct members of a union, or a one-item list for any other type."""
    kind = unwrap(kind)
    if origin_of(kind) in (Union, types.UnionType):
        found = [one for member in arguments_of(kind) for one in written_members(member)]
        return [one for index, one in enumerate(found) if one not in found[:index]]
    return [kind]


def members(kind: Kind) -> list[Kind]:
    """Like `written_members`, but a bare container holds `Any`, and `Any` includes the other plain types."""
    kinds = [_with_item_types(one) for one in written_members(kind)]
    if Any in kinds:
        return [one for one in kinds if one not in (*PLAIN_SCALARS, _BARE[list], _BARE[dict])]
    return kinds


def _with_item_types(kind: Kind) -> Kind:
    origin, arguments = origin_of(kind) or kind, arguments_of(kind)
    if origin is frozendict and origin in REGISTERED:  # Stored data may depend on the application's own format.
        return kind
    if origin in MAPS and len(arguments) == 2 and arguments[0] is Any:
        return types.GenericAlias(origin, (str, arguments[1]))
    # `typing.Tuple` has no `__args__`, as opposed to `tuple[()]`.
    return _BARE[origin] if isinstance(origin, type) and origin in _BARE and not hasattr(kind, "__args__") else kind


def is_typed_dict(kind: Kind) -> bool:
    """Return whether an unwrapped type is a `TypedDict`, also one from `typing_extensions`."""
    cls = origin_of(kind) or kind
    return isinstance(cls, type) and dict in cls.__mro__ and hasattr(cls, "__required_keys__")


def class_of(kind: Kind) -> Any:
    """Return the attrs class, dataclass or Pydantic model behind `kind`, or None for any other type."""
    kind = unwrap(kind)
    found = origin_of(kind) or kind
    if is_model(found):
        return found
    if isinstance(found, type) and (attrs.has(found) or dataclasses.is_dataclass(found)):
        return found
    return None


def has_own_format(cls: type[Any]) -> bool:
    """Return whether Tenure defines how `cls` is serialized, so that no registered hooks apply to it."""
    is_enum = issubclass(cls, Enum) and not issubclass(cls, Flag)
    return is_enum or cls in SCALAR_TYPES or cls in (list, set, frozenset, tuple, dict) or class_of(cls) is not None


def custom_of(kind: Kind) -> CustomType | None:
    """Return the registered hooks that apply to the declared type `kind`, or None."""
    cls = runtime_class(unwrap(kind))
    if cls is Counter and nearest(cls) is None:
        return counter_type(*arguments_of(unwrap(kind))[:1])
    if cls is None or has_own_format(cls) or (custom := nearest(cls)) is None:
        return None
    if isinstance(custom, SecretType):
        return secret_type(unwrap(kind))
    if custom.cls is not cls and custom.cls in REGISTERED:
        INHERITING.add(cls)
    return custom


def field_kinds(kind: Kind) -> dict[str, Kind]:
    """Return the types of the serialized fields by name. Raises `UnsupportedType` if one cannot be determined.

    Encoders, decoders and schemas all get their types from here. msgspec reads a class itself, so `class_support` lets
    it handle only those for which it gets the same types.
    """
    if is_typed_dict(kind):
        return {name: _unqualified(hint) for name, hint in _key_kinds(kind).items()}
    annotations, kinds = _annotations_in(unwrap(kind)), dict[str, Kind]()
    for field in declared_fields(kind):
        if field.name in annotations and field.init:
            kinds[field.name] = _evaluate(field.name, *annotations[field.name])
        elif field.init:  # attr.ib(type=...)
            written = Annotation.of(Any if field.type is None else field.type, class_of(kind))
            kinds[field.name] = _evaluate(field.name, written, {})
    return {name: _unqualified(one) for name, one in kinds.items()}


def with_needed_defaults(kind: Kind) -> Kind:
    """Return `Page[str]` for the bare `class Page[T = str]`, unless no field depends on its type parameters."""
    if (filled := with_defaults(kind)) is kind or class_of(kind) is None:
        return kind
    with suppress(UnsupportedType):  # Building its codec reports that.
        if field_kinds(filled) != field_kinds(kind[kind.__parameters__]):
            return filled
    return kind


def _key_kinds(kind: Kind) -> dict[str, Kind]:
    cls, filling = origin_of(kind) or kind, type_arguments(kind)
    own = annotations_of(cls)  # They include the inherited ones, with the type variables of the bases.
    inherited: dict[str, Kind] = {}
    for base in filter(is_typed_dict, getattr(cls, "__orig_bases__", ())):
        written = annotations_of(origin_of(base) or base)
        kinds = _key_kinds(substitute(base, filling))
        inherited |= {name: one for name, one in kinds.items() if own[name].is_same(written[name])}
    return {name: inherited[name] if name in inherited else _evaluate(name, one, filling) for name, one in own.items()}


def sent_fields(kind: Kind) -> list[str]:
    """Return the names of the fields that are serialized."""
    if is_model(class_of(kind)):
        return list(class_of(kind).model_fields)
    return [field.name for field in declared_fields(kind) if field.init]


def required(kind: Kind) -> set[str]:
    """Return the names of the fields without a default, or the required keys of a `TypedDict`."""
    if is_typed_dict(kind):
        declared = (origin_of(kind) or kind).__required_keys__
        return {name for name, field in _key_kinds(kind).items() if _is_required(field, name in declared)}
    return {
        field.name
        for field in declared_fields(kind)
        if any(field.default is nothing for nothing in _NO_DEFAULT)
        and getattr(field, "default_factory", dataclasses.MISSING) is dataclasses.MISSING
    }


def _is_required(kind: Kind, by_default: bool) -> bool:
    """Python does not see `Required` and `NotRequired` in an annotation that is a string."""
    while (origin := origin_of(kind)) is Annotated or _unqualified(kind) is not kind:
        if origin in (Required, NotRequired):
            return origin is Required
        kind = (*arguments_of(kind), Any)[0]
    return by_default


def declared_fields(kind: Kind) -> tuple[Any, ...]:
    """Return the field objects of an attrs class or a dataclass, including those that are not serialized."""
    cls = class_of(kind)
    if is_model(cls):
        return ()  # Pydantic serializes and checks the fields itself.
    return tuple(attrs.fields(cls)) if attrs.has(cls) else dataclasses.fields(cls)


def _annotations_in(kind: Kind) -> dict[str, tuple[Annotation, dict[Any, Kind]]]:
    """Return the annotations of a class and its bases, each with the type arguments of the class that has it."""
    cls = origin_of(kind) or kind
    if not isinstance(cls, type) or cls in (object, typing.Generic, typing.Protocol) or is_model(cls):
        return {}
    filling = type_arguments(kind)
    found: dict[str, tuple[Annotation, dict[Any, Kind]]] = {}
    for base in reversed(cls.__dict__.get("__orig_bases__", cls.__bases__)):
        if origin_of(base) not in (typing.Generic, typing.Protocol):
            found |= _annotations_in(substitute(base, filling))
    return found | {name: (one, filling) for name, one in annotations_of(cls).items()}


def _evaluate(name: str, annotation: Annotation, filling: dict[Any, Kind]) -> Kind:
    try:
        return substitute(annotation.evaluate(), filling)
    except Exception as error:
        raise UnsupportedType(explain_failure(error), name) from error
