"""Serialize states, messages and replies to MessagePack, with the cattrs-based codec of `transport.wire`."""

from __future__ import annotations

from types import GenericAlias
from typing import TYPE_CHECKING, Any, Final, final

import attrs
import msgspec

from transport.wire import ClassUnfit, MessageRefused, Messages, MessageUnfit

if TYPE_CHECKING:
    from collections.abc import Iterator

MAX_VALUE_BYTES: Final = 1_000_000

_ARRAY_OF_ONE: Final = b"\x91"


@attrs.frozen
class _Carrier:
    """The message whose reply is the value. Replies may have any type and need no per-link name table."""


@final
class ValueCodec:
    """The codec of one type. The constructor and all methods raise `ValueError`."""

    __slots__ = ("_messages",)

    def __init__(self, annotation: object) -> None:
        self._messages = Messages(longest=MAX_VALUE_BYTES + len(_ARRAY_OF_ONE))
        try:
            # Inside a tuple, a bytes field is not split off as a frame body, so a value is one MessagePack document.
            self._messages.add(_Carrier, answer=GenericAlias(tuple, (annotation,)))
        except ClassUnfit as error:
            field = error.field.removeprefix("(answer)").lstrip(".")
            raise ValueError(f"field {field!r}: {error.problem}" if field else error.problem) from None

    def encode(self, value: object) -> bytes:
        try:
            return self._messages.write_answer(_Carrier, (value,))[0][1:]
        except MessageUnfit as error:
            raise _without_carrier(error) from error.__cause__

    def decode(self, data: bytes) -> Any:
        try:
            values: Any = self._messages.read_answer(_Carrier, _ARRAY_OF_ONE + data, b"")
        except MessageRefused as error:
            raise _without_carrier(error) from error.__cause__
        return values[0]


def _without_carrier(error: MessageUnfit | MessageRefused) -> ValueError:
    if error.__cause__ is None:  # Only the size check has no underlying error.
        return ValueError(f"its serialized size exceeds the limit of {MAX_VALUE_BYTES} bytes")
    return ValueError(error.problem.removeprefix("invalid reply: ").replace("[0]", "", 1).lstrip(".: "))


def dropped_fields(stored: bytes, rewritten: bytes) -> list[str]:
    """Return the paths of the fields that are in `stored` but not in `rewritten`."""
    before, after = (set(_field_paths(msgspec.msgpack.decode(data), "")) for data in (stored, rewritten))
    return sorted(before - after)


def _field_paths(value: Any, prefix: str) -> Iterator[str]:
    cls = value.__class__
    if cls is dict:
        for name, child in value.items():
            if name != "__unset__":  # Pydantic bookkeeping, not data.
                yield f"{prefix}{name}"
                yield from _field_paths(child, f"{prefix}{name}.")
    elif cls is list:  # Positions are left out, because the order of a set varies.
        for child in value:
            yield from _field_paths(child, prefix)
