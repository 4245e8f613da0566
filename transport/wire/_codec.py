"""Build the codec for one type. One `bytes` field travels as the raw body, and the rest as MessagePack."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final, TypeAlias

import msgspec

from lifecycle._util._struct import Struct

from ._hooks import Hooks
from ._type_check import Kind, UnsupportedType, class_of, field_kinds, unwrap
from ._union_tags import TagRemover, UntaggedResolver
from ._value_check import ValueChecker, check_unchanged

if TYPE_CHECKING:
    from transport._framing._frame import Buffer

Write: TypeAlias = Callable[[Any], tuple[bytes, bytes]]
Read: TypeAlias = "Callable[[bytes, Buffer], Any]"


class TypeCodec(Struct, frozen=True):
    """The serializer and deserializer of one type."""

    name: str
    write: Write
    """Returns the packed fields and the body. May raise any exception for an invalid value."""
    read: Read
    """The inverse of `write`. May raise any exception for invalid input."""
    check: Callable[[Any], None]
    """Raises `InvalidValue` for a value that would arrive changed. Call it before `write`."""
    checker: ValueChecker
    untag: Callable[[bytes], bytes]
    """Removes union tags from fields that are declared as one class here, for a second attempt to `read`."""
    packs: bool = False
    """Whether `pack` can replace `write` as a fast path."""
    unpack: Callable[[bytes], Any] | None = None
    """A fast path for `read`, if msgspec can decode the type directly."""
    has_references: bool = False
    """Whether a value may contain a ref, so that the functions must run in `call_with`."""


def build_codec(
    name: str, kind: Kind, untagged: UntaggedResolver, *, for_storage: bool = False, allows_references: bool = False
) -> TypeCodec:
    """Build the codec for `kind`. Raises `UnsupportedType`.

    With `for_storage`, bytes stay in the fields, and a value is written as it would be after loading, with sorted sets.
    """
    try:
        # Hooks are not shared, so a codec never depends on what was registered, or rejected, before it.
        hooks = Hooks(untagged, for_storage=for_storage, allows_references=allows_references)
        return _build_codec(name, kind, hooks, not for_storage)
    except UnsupportedType:
        raise
    except Exception as error:
        raise UnsupportedType(f"unsupported type ({type(error).__name__}: {error})") from error


def _build_codec(name: str, kind: Kind, hooks: Hooks, has_body: bool) -> TypeCodec:
    packs, unpacks = hooks.packs(kind), hooks.decoding.is_simple(kind)
    checker, remover = ValueChecker(kind), TagRemover()

    def untag(data: bytes) -> bytes:
        return pack(remover.remove(msgspec.msgpack.decode(data), kind))

    if has_body and unwrap(kind) is bytes:
        return TypeCodec(name, _write_body, _read_body, checker.check, checker, untag)
    fields = field_kinds(kind) if has_body and class_of(kind) else {}
    bodies = [field for field, of in fields.items() if unwrap(of) is bytes]
    write, read = _with_body(unwrap(kind), bodies, hooks) if bodies else _without_body(kind, hooks)
    if checker.has_init_logic:
        write, packs = _with_trial_decode(write, read, normalizes=not has_body), False
    unpack = msgspec.msgpack.Decoder(kind).decode if unpacks and not bodies else None
    has_references = hooks.encoding.has_references
    return TypeCodec(name, write, read, checker.check, checker, untag, packs and not bodies, unpack, has_references)


def _with_trial_decode(write: Write, read: Read, *, normalizes: bool) -> Write:
    def write_verified(value: Any) -> tuple[bytes, bytes]:
        written = write(value)
        decoded = read(*written)
        rewritten = write(decoded)
        if rewritten != written:  # Equal values may still differ here, for example in the order of a set.
            check_unchanged(value, decoded)
        return rewritten if normalizes else written

    return write_verified


def _without_body(kind: Kind, hooks: Hooks) -> tuple[Write, Read]:
    write, read = hooks.writer(kind), hooks.reader(kind)
    unpack = msgspec.msgpack.Decoder(hooks.unpacked(kind)).decode
    return lambda value: (pack(write(value)), b""), lambda data, _: read(unpack(data), kind)


def _with_body(kind: Kind, bodies: list[str], hooks: Hooks) -> tuple[Write, Read]:
    """Build a codec that sends the first `bytes` field as the body, with nil as its placeholder.

    The reader fills whichever of these fields is nil, so a later version of the class may reorder them.
    """
    write_fields, read_fields = hooks.write_fields(kind), hooks.read_fields(kind)
    unpack = hooks.unpack_fields(kind, bodies)
    first = bodies[0]

    def write(value: Any) -> tuple[bytes, bytes]:
        fields = write_fields(value)
        body = fields[first]
        if body.__class__ is not bytes:
            raise TypeError(f"the field {first!r} must be bytes, got {body.__class__.__qualname__}")
        fields[first] = None
        return pack(fields), body

    def read(data: bytes, body: Buffer) -> Any:
        fields = unpack(data)
        for field in bodies:
            if fields.get(field, b"") is None:
                fields[field] = bytes(body)
        return read_fields(fields)

    return write, read


def _write_body(value: Any) -> tuple[bytes, bytes]:
    if value.__class__ is not bytes:
        raise TypeError(f"expected bytes, got {value.__class__.__qualname__}")
    return _NIL, value


def _read_body(data: bytes, body: Buffer) -> bytes:
    _unpack_nothing(data)
    return bytes(body)


pack: Final = msgspec.msgpack.Encoder().encode
_unpack_nothing: Final = msgspec.msgpack.Decoder(type(None)).decode
_NIL: Final = b"\xc0"
