"""Serialize generic message classes, whose instances do not record their type arguments."""

import dataclasses
import types
from collections import defaultdict
from functools import lru_cache
from typing import Any, Final, Literal, TypeVar, Union, final

import msgspec

lazy from transport._framing._frame import Buffer

from ._annotations import (
    Kind,
    UnsupportedType,
    arguments_of,
    class_of,
    custom_of,
    field_kinds,
    has_own_format,
    members,
    origin_of,
    sent_fields,
)
from ._builtins import MAPS, SEQUENCES, pack
from ._codec import TypeCodec
from ._custom import nearest
from ._invalid import TOO_DEEP
from ._pydantic import is_model
from ._size import check_size

_unpack_variants: Final = msgspec.msgpack.Decoder(dict[str, msgspec.Raw]).decode


def label_of(kind: Kind) -> str:
    """Return a name for a type that is the same in every process, whichever way the type is written."""
    labels: list[str] = []
    for one in members(kind):
        origin, arguments = origin_of(one), arguments_of(one)
        inner = sorted(map(repr, arguments)) if origin is Literal else map(label_of, arguments)
        labels.append(getattr(origin or one, "__name__", "...") + (f"[{', '.join(inner)}]" if arguments else ""))
    return " | ".join(sorted(labels))


@final
class Variants:
    """The codecs of one generic class, or of its replies, by the label of the parameterized class.

    The sender cannot tell which one the recipient declares, so it writes a map with each that fits the value. The
    receiver decodes the first one that it knows.
    """

    def __init__(self) -> None:
        self.codecs: dict[str, TypeCodec] = {}

    def as_codec(self) -> TypeCodec:
        """Return a codec that also covers the variants that are added later."""
        first = next(iter(self.codecs.values()))
        return TypeCodec(
            first.name, self._write, self._read, first.root, first.checker, self._untag, has_references=True
        )

    def _write(self, value: object) -> tuple[bytes, bytes]:
        fitting: list[tuple[int, str, bytes, bytes]] = []
        errors: list[Exception] = []
        for label, codec in list(self.codecs.items()):  # Writing a ref can add a variant.
            conversions = codec.checker.conversions
            try:
                fields, body = codec.write(value)
                fitting.append((codec.checker.conversions - conversions, label, fields, body))
            except Exception as error:
                errors.append(error)
        if not fitting:
            raise errors[0]
        fitting.sort()  # An exact match comes first.
        body = next((body for *_, body in fitting if body), b"")
        return pack({label: msgspec.Raw(fields) for _, label, fields, own in fitting if own in (b"", body)}), body

    def _untag(self, data: bytes) -> bytes:
        known = {label: fields for label, fields in _unpack_variants(data).items() if label in self.codecs}
        return pack({label: msgspec.Raw(self.codecs[label].untag(bytes(fields))) for label, fields in known.items()})

    def _read(self, data: bytes, body: Buffer) -> object:
        variants = _unpack_variants(data)
        for label, fields in variants.items():
            if label in self.codecs:
                return self.codecs[label].read(bytes(fields), body)
        raise ValueError(f"expected {' or '.join(self.codecs)}, got {' or '.join(variants)}")


@dataclasses.dataclass
class _Other:
    """A second class in a union, so that instances are tagged and the reader may declare any union that has them."""


def inferred_kind(value: object, max_bytes: int) -> Kind:
    """Return the class of `value`, with type arguments that fit its fields. Raises `UnsupportedType`.

    It lists the items of all fields, so it first raises `ValueError` if one that is not `bytes` exceeds `max_bytes`.
    """
    for name in sent_fields(type(value)):
        if not isinstance(field := getattr(value, name), bytes | bytearray | memoryview):
            check_size(field, max_bytes)
    try:
        return _parameterized(type(value), [value])
    except RecursionError:
        raise UnsupportedType(TOO_DEEP) from None


def _parameterized(cls: Any, instances: list[Any]) -> Kind:
    if not getattr(cls, "__parameters__", ()) or is_model(cls):
        return cls
    found: dict[Any, list[Any]] = defaultdict(list)
    generic = cls[cls.__parameters__]  # The bare class would have the defaults of its parameters.
    _collect(generic, instances, found)
    kinds = {one: _union_of(found[one], is_key=(one, "key") in found) for one in cls.__parameters__}
    # A `bytes` field would travel as the body, and a reader that declares `bytes | None` would see None.
    fields = _fields_of(generic).values()
    return cls[tuple(bytes | None if kind is bytes and one in fields else kind for one, kind in kinds.items())]


_fields_of: Final = lru_cache(maxsize=256)(field_kinds)


def _collect(kind: Kind, values: list[Any], found: dict[Any, list[Any]]) -> None:
    """Add to `found` the values at each place where `kind` has a type variable."""
    kinds = members(kind)
    for one in sorted(kinds, key=lambda one: isinstance(one, TypeVar)):  # A variable takes what no other member does.
        if isinstance(one, TypeVar):
            found[one] += values
            continue
        cls, arguments = origin_of(one) or one, arguments_of(one)
        accepted = SEQUENCES if cls in SEQUENCES else MAPS if cls in MAPS else cls if isinstance(cls, type) else ()
        matching: list[Any] = [value for value in values if isinstance(value, accepted)]
        values = [value for value in values if not isinstance(value, accepted)]
        if not matching or not getattr(one, "__parameters__", ()):
            continue
        if class_of(one):
            for name, field in _fields_of(one).items():
                _collect(field, [getattr(value, name) for value in matching], found)
        elif cls in MAPS:
            found[arguments[0], "key"] = []  # Keys have no tags.
            _collect(arguments[0], [key for value in matching for key in value], found)
            _collect(arguments[1], [item for value in matching for item in value.values()], found)
        elif cls is tuple and Ellipsis not in arguments:
            for index, argument in enumerate(arguments):
                _collect(argument, [item for value in matching for item in list(value)[index : index + 1]], found)
        elif cls in SEQUENCES:
            _collect(arguments[0], [item for value in matching for item in value], found)


def _union_of(values: list[Any], *, is_key: bool = False) -> Kind:
    groups: dict[Any, list[Any]] = defaultdict(list)
    for value in values:
        cls = value.__class__
        custom = None if has_own_format(cls) else nearest(cls)
        groups[custom.cls if custom else list if cls in SEQUENCES else dict if cls in MAPS else cls].append(value)
    kinds: list[Kind] = []
    for cls, group in groups.items():
        if cls is list and {type(one) for one in group} == {tuple} and len(set(map(len, group))) == 1:
            kinds.append(types.GenericAlias(tuple, tuple(_union_of(list(each)) for each in zip(*group, strict=True))))
        elif cls is list:
            kinds.append(types.GenericAlias(tuple, (_union_of([item for one in group for item in one]), ...)))
        elif cls is dict:
            keys, items = [key for one in group for key in one], [item for one in group for item in one.values()]
            kinds.append(types.GenericAlias(dict, (_union_of(keys, is_key=True), _union_of(items))))
        else:
            is_tagged = not is_key and (class_of(cls) or custom_of(cls))
            kinds += [_parameterized(cls, group) if class_of(cls) else cls, *([_Other] if is_tagged else [])]
    return Union[tuple(kinds) or (int,)]  # noqa: UP007 (any type fits where there is no value)
