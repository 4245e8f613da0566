"""Typed messages: instances of attrs classes, dataclasses and Pydantic models, serialized by `transport.wire`.

The stored class name is only compared with the classes that the reader supplies. It is never imported or looked up.
"""

from __future__ import annotations

import dataclasses
import sys
from functools import lru_cache
from typing import TYPE_CHECKING, Any, ClassVar, Final, Protocol, TypeAlias, TypeVar, cast

import attrs
import msgspec

from actors.mq._errors import PayloadDamaged, PayloadRefused
from lifecycle._util._struct import Struct

from ._entries import Buffers, put_aside, take

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

T = TypeVar("T")

MAX_FIELD_BYTES: Final = 1022 * 1024
"""The limit of `transport.wire` for a message's serialized fields. Its first `bytes` field does not count."""

_BUILTIN_PAYLOADS: Final[tuple[type, ...]] = (bytes, str, bool, int, float, list, tuple, dict)


class _Dataclass(Protocol):
    __dataclass_fields__: ClassVar[dict[str, Any]]


class _PydanticModel(Protocol):
    def model_dump(self) -> dict[str, Any]: ...


TypedMessage: TypeAlias = attrs.AttrsInstance | _Dataclass | _PydanticModel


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


class _ClassCodec:
    """The serializer of one class. It uses the wire encoding of replies, which needs no per-connection name table."""

    def __init__(self, cls: type[object]) -> None:
        from transport import wire

        self._cls = cls
        self._invalid = (wire.MessageUnfit, wire.MessageRefused)
        self._messages = wire.Messages(longest=MAX_FIELD_BYTES)
        try:
            self._messages.add(cls, name=cls.__name__, answer=cls)
        except wire.ClassUnfit as error:
            raise PayloadRefused(error.field or None, f"{cls.__name__}: {error.problem}") from error

    def serialize(self, value: object) -> SerializedObject:
        try:
            return SerializedObject(self._cls.__name__, *self._messages.write_answer(self._cls, value))
        except self._invalid as error:
            field = ".".join(getattr(error.__cause__, "path", ()))
            raise PayloadRefused(field or None, self._describe(error.problem, field)) from error

    def deserialize(self, stored: SerializedObject) -> object:
        try:
            return self._messages.read_answer(self._cls, stored.fields, stored.body)
        except self._invalid as error:
            raise PayloadDamaged(self._describe(error.problem)) from error

    def _describe(self, problem: str, field: str = "") -> str:
        """Remove the parts of a wire error that do not apply to channels."""
        problem = problem.removeprefix("invalid reply: ").removeprefix(f"field {field!r}: ")
        return f"invalid {self._cls.__name__}: {problem.removesuffix(', or set `longest`')}"


_codec_for: Final = cast("Callable[[type[object]], _ClassCodec]", lru_cache(maxsize=1024)(_ClassCodec))


def is_message_class(cls: type) -> bool:
    """Return whether `cls` is an attrs class, a dataclass or a Pydantic model. Does not import Pydantic."""
    model = getattr(sys.modules.get("pydantic"), "BaseModel", ())
    return attrs.has(cls) or dataclasses.is_dataclass(cls) or issubclass(cls, model)


def check_payload_class(cls: object) -> None:
    """Raise TypeError unless a payload can be decoded as `cls`."""
    if isinstance(cls, type) and cls in _BUILTIN_PAYLOADS:
        return
    if not isinstance(cls, type) or not is_message_class(cls):
        names = ", ".join(builtin.__name__ for builtin in _BUILTIN_PAYLOADS)
        raise TypeError(f"expected an attrs class, a dataclass, a Pydantic model or one of {names} (got {cls!r})")
    try:
        _codec_for(cls)
    except PayloadRefused as error:
        raise TypeError(str(error.__cause__)) from error


def write_object(value: object, buffers: Buffers) -> ObjectEntry:
    """Encode a typed message, appending large data to `buffers`. Raises PayloadRefused."""
    stored = value if isinstance(value, SerializedObject) else _codec_for(type(value)).serialize(value)
    return ObjectEntry(stored.name, put_aside(stored.fields, buffers), put_aside(stored.body, buffers))


def read_object(entry: ObjectEntry, buffers: Buffers) -> SerializedObject:
    """Collect the parts of a typed message, popping large ones from `buffers`. Raises CorruptPayload."""
    return SerializedObject(entry.name, bytes(take(entry.fields, buffers)), bytes(take(entry.body, buffers)))


def decode_as(payload: object, classes: Sequence[type[T]]) -> T:
    """Return a payload as an instance of one of `classes`; see `Message.decode`."""
    for cls in classes:
        check_payload_class(cls)
    name = payload.name if isinstance(payload, SerializedObject) else type(payload).__name__
    for cls in classes:
        if type(payload) is cls:
            return payload
        if isinstance(payload, SerializedObject) and cls.__name__ == name and cls not in _BUILTIN_PAYLOADS:
            return cast("T", _codec_for(cls).deserialize(payload))
    raise PayloadDamaged(f"expected {' or '.join(cls.__name__ for cls in classes)}, got {name[:100]}")
