"""Typed messages: instances of attrs classes, dataclasses and Pydantic models, serialized by `transport.wire`.

The stored class name is only compared with the classes that the reader supplies. It is never imported or looked up.
"""

import dataclasses
import sys
from collections.abc import Callable, Sequence
from functools import lru_cache
from typing import Any, ClassVar, Final, Protocol, cast

import attrs
import msgspec

from actors.mq._errors import PayloadDamaged, PayloadRefused
from lifecycle._util._annotations import runtime_class, union_members
from lifecycle._util._struct import Struct
lazy from transport import wire
lazy from transport.wire._generics import inferred_kind
lazy from transport.wire._renames import RenamedField
lazy from transport.wire._values import secret_marker

from ._entries import Buffers, put_aside, take

MAX_FIELD_BYTES: Final = 1022 * 1024
"""The limit of `transport.wire` for a message's serialized fields. Its first `bytes` field does not count."""

_BUILTIN_PAYLOADS: Final[tuple[type, ...]] = (bytes, str, bool, int, float, list, tuple, dict)


class _Dataclass(Protocol):
    __dataclass_fields__: ClassVar[dict[str, Any]]


class _PydanticModel(Protocol):
    def model_dump(self) -> dict[str, Any]: ...


TypedMessage = attrs.AttrsInstance | _Dataclass | _PydanticModel


class ObjectEntry(msgspec.Struct, array_like=True, tag=5, forbid_unknown_fields=True):
    """A class name, with the fields and body from `transport.wire`: each inline, or the size of its buffer."""

    name: str
    fields: bytes | int
    body: bytes | int


class SerializedObject(Struct, frozen=True):
    """The `Message.payload` of a typed message. It can be put into another channel without knowing its class."""

    name: str
    fields: bytes
    body: bytes

    def __repr__(self) -> str:
        return f"<serialized {self.name}; read it with message.decode({self.name})>"


class PayloadFieldRenamed(PayloadDamaged):
    """An intact message has a field under another name. Its dead letter shows the name of this class."""


@attrs.frozen
class _Carrier:
    """The request whose reply type is the class that a `_ClassCodec` serializes."""


class _ClassCodec:
    """The serializer of one class. It uses the wire encoding of replies, which needs no per-connection name table."""

    def __init__(self, kind: Any) -> None:
        cls: type[object] = runtime_class(kind) or kind
        self._cls = cls
        self._invalid = (wire.MessageUnfit, wire.MessageRefused)
        self._messages = wire.Messages(longest=MAX_FIELD_BYTES)
        self._messages.allows_references_ = False
        try:
            self._messages.add(_Carrier, name=cls.__name__, answer=kind)
        except wire.ClassUnfit as error:
            field = error.field.removeprefix("(answer)").removeprefix(".")
            cause = wire.ClassUnfit(cls.__name__, field, error.problem)
            raise PayloadRefused(field or None, f"{cls.__name__}: {error.problem}") from cause
        self._mark_secrets = secret_marker(kind)

    def serialize(self, value: object) -> SerializedObject:
        try:
            fields, body = self._messages.write_answer(_Carrier, value)
        except self._invalid as error:
            field = getattr(error.__cause__, "field", "")
            raise PayloadRefused(field or None, self._describe(error.problem, field)) from error
        if self._mark_secrets is not None and len(fields := self._mark_secrets(fields)) > MAX_FIELD_BYTES:
            problem = f"serialized fields are {len(fields)} bytes, limit is {MAX_FIELD_BYTES}"
            raise PayloadRefused(None, self._describe(f"{problem}; put large data into a field of bytes"))
        return SerializedObject(self._cls.__name__, fields, body)

    def deserialize(self, stored: SerializedObject) -> object:
        try:
            return self._messages.read_answer(_Carrier, stored.fields, stored.body)
        except self._invalid as error:
            cls = PayloadFieldRenamed if isinstance(error.__cause__, RenamedField) else PayloadDamaged
            raise cls(self._describe(error.problem)) from error

    def _describe(self, problem: str, field: str = "") -> str:
        """Remove the parts of a wire error that do not apply to channels."""
        problem = problem.removeprefix("invalid reply: ").removeprefix(f"field {field!r}").lstrip(": ")
        return f"invalid {self._cls.__name__}: {problem.removesuffix(', or set `longest`')}"


_codec_for: Final = cast("Callable[[object], _ClassCodec]", lru_cache(maxsize=1024)(_ClassCodec))


def is_message_class(cls: type) -> bool:
    """Return whether `cls` is an attrs class, a dataclass or a Pydantic model. Does not import Pydantic."""
    model = getattr(sys.modules.get("pydantic"), "BaseModel", ())
    return attrs.has(cls) or dataclasses.is_dataclass(cls) or issubclass(cls, model)


def check_payload_class(declared: object) -> list[Any]:
    """Return the members of the type `declared`. Raise `TypeError` unless a payload can be decoded as each."""
    kinds = [declared] if type(declared) is type else union_members(declared)
    for kind in kinds:
        if kind in _BUILTIN_PAYLOADS:
            continue
        if (cls := runtime_class(kind)) is None or not is_message_class(cls):
            names = ", ".join(builtin.__name__ for builtin in _BUILTIN_PAYLOADS)
            raise TypeError(f"expected an attrs class, a dataclass, a Pydantic model or one of {names} (got {kind!r})")
        try:
            _codec_for(kind)
        except PayloadRefused as error:
            raise TypeError(str(error.__cause__)) from error
    return kinds


def write_object(value: object, buffers: Buffers) -> ObjectEntry:
    """Encode a typed message, appending large data to `buffers`. Raises `PayloadRefused`."""
    stored = value if isinstance(value, SerializedObject) else _codec_for(_kind_of(value)).serialize(value)
    return ObjectEntry(stored.name, put_aside(stored.fields, buffers), put_aside(stored.body, buffers))


def _kind_of(value: object) -> object:
    """Return the type as which to serialize `value`. A producer declares none, so type arguments are inferred."""
    if not getattr(type(value), "__parameters__", ()):
        return type(value)
    try:
        return inferred_kind(value, MAX_FIELD_BYTES)
    except ValueError as error:
        raise PayloadRefused(None, f"invalid {type(value).__name__}: {error}") from error
    except Exception as error:
        problem = f"cannot infer the type arguments of {type(value).__name__} ({error}); put a subclass that has them"
        raise PayloadRefused(None, problem) from error


def read_object(entry: ObjectEntry, buffers: Buffers) -> SerializedObject:
    """Collect the parts of a typed message, popping large ones from `buffers`. Raises `CorruptPayload`."""
    return SerializedObject(entry.name, bytes(take(entry.fields, buffers)), bytes(take(entry.body, buffers)))


def decode_as[T](payload: object, classes: Sequence[type[T]]) -> T:
    """Return a payload as an instance of one of `classes`; see `Message.decode`."""
    kinds = [kind for declared in classes for kind in check_payload_class(declared)]
    if not isinstance(payload, SerializedObject):
        if type(payload) in kinds:
            return cast("T", payload)
        name = type(payload).__name__
    else:
        name, typed = payload.name, [kind for kind in kinds if kind not in _BUILTIN_PAYLOADS]
        # Pydantic names a class `Page[int]`, but an instance may have been created from `Page`.
        matching = [kind for kind in typed if kind.__name__ == name]
        matching = matching or [kind for kind in typed if kind.__name__.startswith(f"{name}[")]
        for kind in matching:
            try:
                return cast("T", _codec_for(kind).deserialize(payload))
            except PayloadDamaged:
                if kind is matching[-1] or runtime_class(kind) is kind:  # Otherwise, other type arguments may fit.
                    raise
    raise PayloadDamaged(f"expected {' or '.join(kind.__name__ for kind in kinds)}, got {name[:100]}")
