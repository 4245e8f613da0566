"""Reject, at the sender, values that would not arrive as they were sent.

msgspec encodes a value by its runtime type and decodes it by the declared type. Where the two differ, the receiver
would get something else, such as a base class in place of a subclass, or would have to drop the message.
"""

from __future__ import annotations

import types
from collections.abc import Callable
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from typing import Any, Final, Literal, NamedTuple, Union, final
from uuid import UUID

import msgspec

from ._custom import CustomType
from ._type_check import (
    Kind,
    arguments_of,
    class_of,
    custom_of,
    field_kinds,
    has_init_logic,
    members,
    origin_of,
    sent_fields,
)

_LOSSLESS: Final = frozenset({types.NoneType, bool, int, float, str, bytes, date, timedelta, Decimal, UUID})

_CONTAINERS: Final[dict[Any, Any]] = {
    list: (list, tuple, set, frozenset),
    tuple: (list, tuple, set, frozenset),
    set: (set, frozenset, list, tuple),
    frozenset: (set, frozenset, list, tuple),
    dict: dict,
}
"""The runtime types that each declared container accepts. The declared container is the one that arrives."""


class InvalidValue(ValueError):
    """A value would arrive changed. `path` holds the names of the fields that lead to it."""

    def __init__(self, problem: str, *path: str) -> None:
        super().__init__(f"field {'.'.join(path)!r}: {problem}" if path else problem)
        self.problem = problem
        self.path = path


class _Rule(NamedTuple):
    """The check for one declared type. Values whose class is in `lossless` need no call to `check`."""

    lossless: frozenset[Any]
    check: Callable[[Any], None]


class CustomMember(NamedTuple):
    """A declared type that has registered hooks."""

    kind: Kind
    cls: type[Any]
    custom: CustomType

    def read(self, packed: bytes | msgspec.Raw) -> Any:
        """Deserialize one value."""
        return self.custom.structure(self.custom.decode(packed), self.kind)


@final
class CustomMembers:
    """The members of a union that have registered hooks. Calling it returns the one that a value belongs to, if any."""

    def __init__(self, kinds: list[Kind]) -> None:
        found = [CustomMember(one, origin_of(one) or one, custom) for one in kinds if (custom := custom_of(one))]
        self.members: list[CustomMember] = sorted(found, key=lambda one: -len(one.cls.__mro__))  # Subclasses first.
        others = tuple(one for one in kinds if not custom_of(one))
        self.others: Kind = Union[others] if others else None  # noqa: UP007
        """The union of the remaining members, or None if there are none."""
        self._other_classes = {origin_of(one) or one for one in others}

    def __call__(self, value: object) -> CustomMember | None:
        if type(value) in self._other_classes:
            return None
        return next((member for member in self.members if isinstance(value, member.cls)), None)


@final
class ValueChecker:
    """The checks for one supported type. `check(value)` raises `InvalidValue`."""

    def __init__(self, kind: Kind) -> None:
        self._records: dict[Kind, Callable[[Any], None]] = {}
        self.conversions = 0
        """Counts the checked scalars that will arrive as another type, such as 1 for a `float`."""
        self.check = self._rule(kind).check
        self.has_init_logic = any(has_init_logic(class_of(record)) for record in self._records)
        """Whether decoding runs user code that may change a field, which only a trial decode can show."""

    def _rule(self, kind: Kind) -> _Rule:
        kinds = members(kind)
        if any(map(custom_of, kinds)):
            return self._custom_rule(CustomMembers(kinds))
        records = {class_of(one): self._record(one) for one in kinds if class_of(one)}
        if len(kinds) == len(records) == 1:
            return _Rule(frozenset(), *records.values())
        containers = [
            (_CONTAINERS[origin_of(one)], self._container(one)) for one in kinds if origin_of(one) in _CONTAINERS
        ]
        scalars = [one for one in kinds if not class_of(one) and origin_of(one) not in _CONTAINERS]
        lossless = frozenset(one for one in scalars if one in _LOSSLESS or isinstance(one, type(Enum)))
        literals = {value for one in scalars if origin_of(one) is Literal for value in arguments_of(one)}
        decode = msgspec.msgpack.Decoder(Union[tuple(scalars)]).decode if scalars else None  # noqa: UP007
        expected = " | ".join(one.__name__ if isinstance(one, type) else str(one) for one in kinds)

        def check(value: Any) -> None:
            cls = value.__class__
            if cls in lossless or (cls is str and value in literals):
                return None
            if cls in records:
                return records[cls](value)
            for accepted, check_items in containers:
                if isinstance(value, accepted):
                    return check_items(value)
            if decode is not None and _round_trips(value, decode):
                self.conversions += cls not in scalars and not (cls is int and value in literals)
                return None
            if len(records) > 1 and class_of(cls):
                raise InvalidValue(f"{cls.__qualname__} is not in the union {expected}")
            raise InvalidValue(f"this {cls.__qualname__} value cannot be serialized exactly as {expected}")

        return _Rule(lossless, check)

    def _custom_rule(self, find: CustomMembers) -> _Rule:
        others = self._rule(find.others) if find.others else None
        checks = {member.custom: self._rule(member.custom.as_type).check for member in find.members}

        def check(value: Any) -> None:
            if (member := find(value)) is None:
                if others is not None:
                    return others.check(value)
                expected = " | ".join(one.cls.__name__ for one in find.members)
                raise InvalidValue(f"expected {expected}, got {type(value).__qualname__}")
            name = member.custom.cls.__name__
            try:
                checks[member.custom](data := member.custom.unstructure(value, member.kind))
                is_same = member.custom.is_same(value, member.read(msgspec.msgpack.encode(data)))
            except InvalidValue as error:
                raise InvalidValue(f"the unstructure hook of {name} returned an invalid value: {error}") from None
            except ValueError as error:
                raise InvalidValue(str(error)) from error
            if not is_same:
                raise InvalidValue(f"the hooks of {name} do not restore an equal {type(value).__qualname__} value")
            return None

        return _Rule(others.lossless if others else frozenset(), check)

    def _record(self, kind: Kind) -> Callable[[Any], None]:
        if kind in self._records:
            return self._records[kind]
        cls = class_of(kind)
        fields: list[tuple[str, frozenset[Any], Callable[[Any], None]]] = []

        def check(record: Any) -> None:
            if record.__class__ is not cls:
                found = record.__class__.__qualname__
                raise InvalidValue(f"expected exactly {cls.__qualname__}, got {found}; declare a union to allow both")
            for name, lossless, check_field in fields:
                value = getattr(record, name)
                if type(value) not in lossless:
                    try:
                        check_field(value)
                    except InvalidValue as error:
                        raise InvalidValue(error.problem, name, *error.path) from error.__cause__

        self._records[kind] = check  # Before the fields, which may refer to this class.
        for name, field in field_kinds(kind).items():
            rule = self._rule(field)
            fields.append((name, rule.lossless, rule.check))
        return check

    def _container(self, kind: Kind) -> Callable[[Any], None]:
        origin, arguments = origin_of(kind), arguments_of(kind)
        rules = [self._rule(one) for one in arguments if one is not Ellipsis]

        def check_dict(value: Any) -> None:
            _check_each(value, rules[0])
            _check_each(value.values(), rules[1])

        def check_fixed_tuple(value: Any) -> None:
            if len(value) != len(rules):
                raise InvalidValue(f"expected {len(rules)} items, got {len(value)}")
            for item, rule in zip(value, rules, strict=True):
                rule.check(item)

        def check_set(value: Any) -> None:
            _check_each(value, rules[0])
            if value.__class__ is not origin and len(set(value)) != len(value):
                raise InvalidValue("expected a set, got a sequence with duplicates")

        if origin is dict:
            return check_dict
        if origin is tuple and Ellipsis not in arguments:
            return check_fixed_tuple
        if origin in (set, frozenset):
            return check_set
        return lambda value: _check_each(value, rules[0])


def _check_each(values: Any, rule: _Rule) -> None:
    lossless, check = rule
    if not lossless.issuperset(map(type, values)):
        for value in values:
            check(value)


def _round_trips(value: Any, decode: Callable[[bytes], Any]) -> bool:
    """Return whether a scalar is decoded to an equal one. An aware datetime is equal if it is the same instant."""
    try:
        decoded = decode(msgspec.msgpack.encode(value))
    except (msgspec.MsgspecError, TypeError, ValueError, OverflowError):
        return False
    if isinstance(value, datetime) and value.utcoffset() is not None:
        return not decoded - value  # `==` between zones is always false in a repeated daylight-saving hour.
    if isinstance(value, datetime | time) and value.tzinfo is not None and value.utcoffset() is None:
        return False  # The zone has no offset without a date, so it is dropped, and `==` does not notice.
    return bool(decoded == value)


def check_unchanged(sent: Any, decoded: Any, *path: str) -> None:
    """Raise `InvalidValue` if a trial decode of `sent` changed a serialized field."""
    cls = sent.__class__
    if cls in _LOSSLESS and sent == decoded:
        return
    if decoded.__class__ is cls and class_of(cls):
        for name in sent_fields(cls):
            check_unchanged(getattr(sent, name), getattr(decoded, name), *path, name)
    elif issubclass(cls, dict) and len(sent) == len(decoded):
        check_unchanged(list(sent.items()), list(decoded.items()), *path)
    elif issubclass(cls, _CONTAINERS[list]) and len(sent) == len(decoded):
        if issubclass(sent.__class__, set | frozenset) or decoded.__class__ in (set, frozenset):
            # Items that compare by identity, or contain NaN, are left over and are paired by their contents.
            sent, decoded = set(sent) - set(decoded), set(decoded) - set(sent)
            sent, decoded = sorted(sent, key=_sort_key), sorted(decoded, key=_sort_key)
        for one, other in zip(sent, decoded, strict=True):
            check_unchanged(one, other, *path)
    elif sent != decoded and _sort_key(sent) != _sort_key(decoded):
        raise InvalidValue(
            "a converter or initializer would change the value again on the receiver; make it idempotent", *path
        )


def _sort_key(value: object) -> bytes:
    return msgspec.msgpack.encode(value, enc_hook=repr)
