"""Check the fields of a message for a parent or its child process one by one.

A message is pickled if its annotations cannot carry all of it. Each field whose own annotation is serializable must
still fit that, and is still converted to it, so that one parameter does not change the rules for another.
"""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final

from transport.wire import ClassUnfit, MessageUnfit
from transport.wire._builtins import type_of
from transport.wire._custom import call_with
from transport.wire._invalid import WrongValue, explain
from transport.wire._pydantic import is_model
from transport.wire._type_check import UnsupportedType, class_of, field_kinds, sent_fields

from ._message_types import answer_of
from ._pickling import MAX_BYTES, TOO_LARGE, codec_of

if TYPE_CHECKING:
    from transport.wire._custom import References


_STRINGS: Final = frozenset({str, bytes, bytearray})

_SAMPLE_SIZE: Final = 64


def refuse_huge_strings(value: Any) -> None:
    """Raise `MessageUnfit` if `value` or a field of it has strings over the limit, which a serializer would first copy.

    A full search, as by `check_size`, would take longer than serializing a list of numbers does.
    """
    for part in (value, *_read_fields(value).values()):
        if _estimated_size(part) > MAX_BYTES // 2 and _string_size(part) > MAX_BYTES:
            raise MessageUnfit(type(value).__qualname__, TOO_LARGE)


def _estimated_size(value: Any) -> int:
    """Estimate `_string_size` from a sample, because a pass over each long list would slow every message."""
    cls = type_of(value)
    if cls is not list and cls is not tuple:
        return _string_size(value)
    step = len(value) // _SAMPLE_SIZE + 1
    return _string_size(value[::step]) * step


def _string_size(value: Any) -> int:
    """Return the length of a string, or the total length of a list of strings. Return 0 for any other value."""
    cls = type_of(value)
    if cls in _STRINGS:
        return len(value)
    is_list_of_strings = (cls is list or cls is tuple) and _STRINGS.issuperset(map(type, value))
    return sum(map(len, value)) if is_list_of_strings else 0


def convert_fields(message: Any, refs: References) -> dict[str, object]:
    """Return the fields of a message that will be pickled, converted to their annotations. Raises `MessageUnfit`."""
    cls = message.__class__
    kinds = _field_kinds(cls)
    fields: dict[str, object] = {}
    for name, value in _read_fields(message).items():
        try:
            fields[name] = _convert(value, kinds.get(name, Any), refs)
        except WrongValue as error:
            raise MessageUnfit(cls.__qualname__, explain(error.within(name))) from error
    return fields


def convert_reply(message: Any, answer: object, refs: References) -> object:
    """Like `convert_fields`, for the reply to a message of this class."""
    try:
        return _convert(answer, _reply_kind(message), refs)
    except WrongValue as error:
        raise MessageUnfit(message.__qualname__, f"invalid reply: {explain(error)}") from error


def _convert(value: object, kind: Any, refs: References) -> object:
    """Return `value` as its annotation would deliver it. Raises `WrongValue`.

    It stays unchanged if the annotation cannot carry it, or names no type to convert it to.
    """
    if kind is Any or (codec := codec_of(kind)) is None or type(value) in codec.checker.lossless:
        return value
    try:
        return call_with(refs, lambda: codec.read(*codec.write(value)))
    except WrongValue:
        raise
    except (ValueError, RecursionError):
        return value


def _read_fields(message: Any) -> dict[str, object]:
    cls = message.__class__
    if (names := _field_names(cls)) and is_model(cls):  # Its attribute would warn if the field is deprecated.
        stored: dict[str, object] = message.__dict__
        return {name: stored.get(name) for name in names}
    return {name: getattr(message, name, None) for name in names}


@lru_cache(maxsize=256)
def _field_names(cls: type[object]) -> list[str]:
    return sent_fields(cls) if class_of(cls) else []


@lru_cache(maxsize=256)
def _field_kinds(cls: type[object]) -> dict[str, Any]:
    try:
        return field_kinds(cls)
    except UnsupportedType:  # A name is imported only for type checkers.
        return {}


@lru_cache(maxsize=256)
def _reply_kind(message: type[object]) -> Any:
    try:
        return answer_of(message)
    except ClassUnfit:
        return Any
