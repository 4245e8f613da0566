"""Generate cattrs hooks for the types that msgspec cannot handle directly.

Writers convert objects to values that msgspec can encode. Readers receive values that msgspec has already validated
against the field types, so cattrs never coerces "no" to a bool or 1.9 to an int.
"""

from __future__ import annotations

import types
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final, NotRequired, TypeAlias, TypedDict, Union, cast, final

import msgspec
from cattrs import Converter
from cattrs.fns import identity
from cattrs.gen import make_dict_structure_fn, make_dict_unstructure_fn, override

from ._custom import TYPE_KEY, VALUE_KEY
from ._pydantic import is_model, read_model, write_model
from ._type_check import (
    Kind,
    TypeChecker,
    UnsupportedType,
    arguments_of,
    class_of,
    custom_of,
    field_kinds,
    is_tagged_union,
    members,
    nested_kinds,
    origin_of,
    required,
    unwrap,
)
from ._union_tags import UntaggedResolver
from ._value_check import CustomMembers

Writer: TypeAlias = Callable[[Any], Any]
Reader: TypeAlias = Callable[[Any, Any], Any]
"""The second argument is the type that cattrs passes to every hook. Readers ignore it."""
Fields: TypeAlias = dict[str, Any]


class UnionMismatch(ValueError):
    """A received value is not a member of the declared union."""


@final
class Hooks:
    """A cache of writers and readers by type. Its methods raise `UnsupportedType`."""

    def __init__(self, untagged: UntaggedResolver, *, for_storage: bool, allows_references: bool) -> None:
        self._untagged = untagged
        self._for_storage = for_storage
        self.encoding = TypeChecker(reading=False, allows_references=allows_references)
        self.decoding = TypeChecker(reading=True)
        self._converter = Converter(detailed_validation=False)
        self._writers: dict[Kind, Writer] = {}
        self._readers: dict[Kind, Reader] = {}

    def packs(self, kind: Kind) -> bool:
        """Return whether msgspec encodes `kind` without a writer."""
        if not self.encoding.is_simple(kind):
            return False
        return not (self._for_storage and any(origin_of(one) in (set, frozenset) for one in nested_kinds(kind)))

    def writer(self, kind: Kind) -> Writer:
        """Return a function that converts a value of `kind` to one that msgspec can encode."""
        if self.packs(kind):
            return identity
        if not _is_hashable(kind):
            return self._make_writer(kind)
        if kind not in self._writers:
            # A recursive type uses this placeholder while its writer is being built.
            self._writers[kind] = lambda value: self._writers[kind](value)
            self._writers[kind] = self._make_writer(kind)
        return self._writers[kind]

    def reader(self, kind: Kind) -> Reader:
        """Return a function that converts a value decoded as `self.unpacked(kind)` to `kind`."""
        if self.decoding.is_simple(kind):
            return _same
        if not _is_hashable(kind):
            return self._make_reader(kind)
        if kind not in self._readers:
            self._readers[kind] = lambda value, _: self._readers[kind](value, _)
            self._readers[kind] = self._make_reader(kind)
        return self._readers[kind]

    def write_fields(self, kind: Kind) -> Callable[[Any], Fields]:
        """Return a function that converts an instance to a dict of fields."""
        if is_model(kind):
            return partial(write_model, for_storage=self._for_storage)
        if self._for_storage and self.encoding.is_simple(kind):  # Its field names may be reserved by cattrs.
            writers = [(name, self.writer(field)) for name, field in field_kinds(kind).items()]
            return lambda value: {name: write(getattr(value, name)) for name, write in writers}
        hooks = {name: override(unstruct_hook=self.writer(field)) for name, field in field_kinds(kind).items()}
        return make_dict_unstructure_fn(kind, self._converter, **_by_name(hooks))

    def read_fields(self, kind: Kind) -> Callable[[Fields], Any]:
        """Return a function that builds an instance from a dict of fields."""
        if is_model(kind):
            return partial(read_model, kind)
        hooks = {name: override(struct_hook=self.reader(field)) for name, field in field_kinds(kind).items()}
        read = make_dict_structure_fn(kind, self._converter, **_by_name(hooks))
        return cast("Callable[[Fields], Any]", read)

    def unpack_fields(self, kind: Kind, bodies: Sequence[str] = ()) -> Callable[[bytes | msgspec.Raw], Fields]:
        """Return a decoder for the dict of fields. It drops unknown fields, and allows None for `bodies`."""
        return msgspec.msgpack.Decoder(self._fields(kind, bodies)).decode

    # ---------------------------------------------------------------- encoding

    def _make_writer(self, kind: Kind) -> Writer:
        kinds = members(kind)
        if any(map(custom_of, kinds)):
            return self._custom_writer(kinds)
        if len(kinds) > 1:
            return self._union_writer(kinds)
        kind = kinds[0]
        if class_of(kind) is not None:
            return self.write_fields(kind)
        origin, arguments = origin_of(kind), arguments_of(kind)
        if origin is dict:
            write_key, write_value = map(self.writer, arguments)
            if write_key is not identity:
                return lambda value: {write_key(key): write_value(one) for key, one in value.items()}
            return lambda value: {key: write_value(one) for key, one in value.items()}
        if origin is tuple and arguments[-1] is not Ellipsis:
            writers = [self.writer(one) for one in arguments]
            return lambda value: [write(one) for write, one in zip(writers, value, strict=True)]
        write_item = self.writer(arguments[0])
        if self._for_storage and origin in (set, frozenset):
            if unwrap(arguments[0]) in (int, str):
                return sorted
            return lambda value: sorted(map(write_item, value), key=msgspec.msgpack.encode)
        return lambda value: [write_item(one) for one in value]

    def _custom_writer(self, kinds: list[Kind]) -> Writer:
        """Return the writer of a registered type, or of a union that has one."""
        find = CustomMembers(kinds)
        writers = {custom: self.writer(custom.as_type) for custom in map(custom_of, kinds) if custom}
        write_other = self.writer(find.others) if find.others else identity
        tagged = is_tagged_union(kinds)

        def write(value: Any) -> Any:
            if (member := find(value)) is None:
                return write_other(value)
            data = writers[member.custom](member.custom.unstructure(value, member.kind))
            return {TYPE_KEY: member.cls.__name__, VALUE_KEY: data} if tagged else data

        return write

    def _union_writer(self, kinds: list[Kind]) -> Writer:
        """Tag every class of a union that has several. The order must not matter, because `A | B == B | A`."""
        classes = [one for one in kinds if class_of(one) is not None]
        containers = [
            (dict if origin_of(one) is dict else (list, tuple, set, frozenset), self.writer(one))
            for one in kinds
            if class_of(one) is None and not self.packs(one)
        ]
        writers = {class_of(one): self.writer(one) for one in classes}
        tagged = len(classes) > 1

        def write_one(value: Any) -> Any:
            cls = value.__class__
            if cls not in writers:
                for accepted, write in containers:
                    if isinstance(value, accepted):
                        return write(value)
                return value
            return (cls.__name__, writers[cls](value)) if tagged else writers[cls](value)

        return write_one

    # ---------------------------------------------------------------- decoding

    def unpacked(self, kind: Kind) -> Kind:
        """Return the intermediate type that msgspec decodes for `reader(kind)`."""
        if self.decoding.is_simple(kind):
            return kind
        kinds = members(kind)
        if len(kinds) > 1:
            is_optional = not any(class_of(one) for one in kinds) and not is_tagged_union(kinds)
            one = self.unpacked(_non_none_member(kinds)) if is_optional else msgspec.Raw
            return one if one is msgspec.Raw else one | None
        kind = kinds[0]
        if custom := custom_of(kind):
            return custom.as_type
        if class_of(kind) is not None:
            return msgspec.Raw if kind in self.decoding.recursive else self._fields(kind)
        origin, arguments = origin_of(kind), arguments_of(kind)
        if origin is dict:
            return _alias(dict, tuple(map(self.unpacked, arguments)))
        if origin is tuple and arguments[-1] is not Ellipsis:
            return _alias(tuple, tuple(self.unpacked(one) for one in arguments))
        return _alias(list, (self.unpacked(arguments[0]),))

    def _fields(self, kind: Kind, bodies: Sequence[str] = ()) -> Kind:
        if is_model(kind):
            return Fields
        fields = {name: self.unpacked(field) for name, field in field_kinds(kind).items()}
        fields |= dict.fromkeys(bodies, bytes | None)
        needed = required(kind)
        for name, field in fields.items():
            # msgspec supports Raw only in optional keys. The reader reports a missing one.
            if name not in needed or field is msgspec.Raw:
                fields[name] = NotRequired[field]
        return _typed_dict(class_of(kind).__name__, fields)

    def _make_reader(self, kind: Kind) -> Reader:
        kinds = members(kind)
        if len(kinds) > 1:
            return self._tagged_reader(kinds) if is_tagged_union(kinds) else self._union_reader(kinds)
        kind = kinds[0]
        if custom := custom_of(kind):
            return lambda value, _: custom.structure(value, kind)
        if class_of(kind) is not None:
            read_fields = self.read_fields(kind)
            if kind not in self.decoding.recursive:
                return lambda fields, _: read_fields(fields)
            unpack = self.unpack_fields(kind)
            return lambda raw, _: read_fields(unpack(raw))
        origin, arguments = origin_of(kind), arguments_of(kind)
        make: Callable[[list[Any]], Any] = origin
        if origin is dict:
            read_key, read_value = map(self.reader, arguments)
            if read_key is not _same:
                return lambda value, _: {read_key(key, _): read_value(one, _) for key, one in value.items()}
            return lambda value, _: {key: read_value(one, _) for key, one in value.items()}
        if origin is tuple and arguments[-1] is not Ellipsis:
            readers = [self.reader(one) for one in arguments]
            return lambda value, _: make([read(one, _) for read, one in zip(readers, value, strict=True)])
        read_item = self.reader(arguments[0])
        return lambda value, _: make([read_item(one, _) for one in value])

    def _tagged_reader(self, kinds: list[Kind]) -> Reader:
        """Return the reader of a union in which the values of registered types are tagged."""
        found = CustomMembers(kinds)
        named = {member.cls.__name__: member for member in found.members}
        others = found.others or types.NoneType
        read_other, unpack_other = self.reader(others), msgspec.msgpack.Decoder(self.unpacked(others)).decode

        def read(raw: msgspec.Raw, _: Any) -> Any:
            if memoryview(raw)[0] == _MAP_OF_TWO and (tagged := _unpack_map(raw)).keys() == {TYPE_KEY, VALUE_KEY}:
                name = _unpack_text(tagged[TYPE_KEY])
                if name not in named:
                    raise UnionMismatch(f"{name[:100]!r} is not in the union")
                return named[name].read(tagged[VALUE_KEY])
            try:
                if found.others is None:
                    raise UnionMismatch("the value matches none of the classes of the union")
                return read_other(unpack_other(raw), _)
            except (UnionMismatch, msgspec.ValidationError):
                if len(named) > 1:
                    raise
            return found.members[0].read(raw)  # The writer declared only the registered type.

        return read

    def _union_reader(self, kinds: list[Kind]) -> Reader:
        classes = [one for one in kinds if class_of(one) is not None]
        others = [one for one in kinds if class_of(one) is None]
        if not classes:
            one = _non_none_member(kinds)
            read = self.reader(one)
            if self.unpacked(one) is msgspec.Raw:
                return lambda raw, _: None if memoryview(raw)[0] == _NIL else read(raw, _)
            return lambda value, _: None if value is None else read(value, _)
        declared = [class_of(one) for one in classes]
        named = {class_of(one).__name__: self._class_reader(one) for one in classes}
        read_other = msgspec.msgpack.Decoder(Union[tuple(others)]).decode if others else None  # noqa: UP007

        def read_one(raw: msgspec.Raw, _: Any) -> Any:
            begin = memoryview(raw)[0]
            if 0x80 <= begin <= 0x8F or begin in _LONG_MAPS:
                cls = declared[0] if len(named) == 1 else self._untagged.resolve(declared, _unpack_map(raw).keys())
                return named[cls.__name__](raw)
            if len(named) > 1 and begin == _PAIR:
                name, fields = _unpack_choice(raw)
                if name not in named:
                    raise UnionMismatch(f"{name[:100]!r} is not in the union")
                return named[name](fields)
            if read_other is None:
                raise UnionMismatch("the value matches none of the classes of the union")
            return read_other(raw)

        return read_one

    def _class_reader(self, kind: Kind) -> Callable[[msgspec.Raw], Any]:
        """Return a function that builds an instance from its encoded fields."""
        if self.decoding.is_simple(kind):
            return msgspec.msgpack.Decoder(kind).decode
        unpack, read_fields = self.unpack_fields(kind), self.read_fields(kind)
        return lambda raw: read_fields(unpack(raw))


def explain(error: Exception) -> str:
    """Return a short description of a serialization error."""
    if isinstance(error, KeyError) and error.args:
        return f"Object missing required field `{error.args[0]}`"[:MAX_ERROR_LENGTH]
    return str(error)[:MAX_ERROR_LENGTH] or type(error).__name__


_alias: Final = cast("Callable[[type, tuple[Kind, ...]], Kind]", types.GenericAlias)
_typed_dict: Final = cast("Callable[[str, dict[str, Kind]], Kind]", TypedDict)


def _by_name(hooks: dict[str, Any]) -> Any:
    """Reject field names that collide with the parameters of the cattrs generator functions."""
    for name in ("cl", "converter"):
        if name in hooks:
            raise UnsupportedType("this field name is reserved by cattrs; rename the field", name)
    return hooks


def _is_hashable(kind: Kind) -> bool:
    try:
        hash(kind)
    except TypeError:  # `Annotated` may hold any object.
        return False
    return True


def _same(value: Any, _: Any) -> Any:
    return value


def _non_none_member(kinds: list[Kind]) -> Kind:
    return next(one for one in kinds if one is not types.NoneType)


MAX_ERROR_LENGTH: Final = 300
"""Maximum characters in an error description, which may contain text from a peer."""

_unpack_choice: Final = msgspec.msgpack.Decoder(tuple[str, msgspec.Raw]).decode
_unpack_map: Final = msgspec.msgpack.Decoder(dict[str, msgspec.Raw]).decode
_unpack_text: Final = msgspec.msgpack.Decoder(str).decode
_MAP_OF_TWO: Final = 0x82
_NIL: Final = 0xC0
_PAIR: Final = 0x92
_LONG_MAPS: Final = (0xDE, 0xDF)
