"""Serialize the messages between a parent and its child process, which need not be instances of message classes.

Invariants:

- Only the private link to a child process uses this. A node never unpickles what another node sends.
- A value arrives with its own class, whatever the recipient declares, as it does within one process.

Design: Built-in values and containers are pickled. Any other object among them is serialized like a field of its class,
which lets a ref through, and refuses an object whose copy would be useless, such as a `trio.Event`.

Rejected: A message class with one field for each declared type. It would turn `1` into `1.0` for an `Inbox[float]`,
refuse `True` and `2**64` for an `Inbox[int]`, and move a `datetime` to UTC.
"""

from __future__ import annotations

import io
import pickle
from collections import deque
from datetime import date, time, timedelta, tzinfo
from decimal import Decimal
from enum import Enum
from functools import lru_cache
from numbers import Number
from pathlib import PurePath
from types import BuiltinFunctionType, FunctionType
from typing import TYPE_CHECKING, Any, Final, final
from uuid import UUID

import attrs

from actors._core._message import declares_reply
from actors._errors import NotABody
from lifecycle._util._logs import get_logger
from lifecycle._util._text import encodable
from transport.wire import ClassNotAdded, ClassUnknown, MessageRefused, MessageUnfit
from transport.wire._codec import TypeCodec, build_codec
from transport.wire._custom import call_with
from transport.wire._generics import inferred_kind
from transport.wire._invalid import explain
from transport.wire._type_check import UnsupportedType, class_of
from transport.wire._union_tags import UntaggedResolver

from ._wire_names import UNGUARDED, import_path, main_module_name, resolve

if TYPE_CHECKING:
    from transport.wire import Buffer, NamesReceived, NamesSent
    from transport.wire._custom import References

    from ._message_types import MessageTypeRegistry

_log = get_logger("tenure.actors.node")

_VALUES: Final = (
    int, float, complex, str, bytes, tuple, list, set, frozenset, dict, deque, range, Enum, date, time, timedelta,
    tzinfo, Decimal, UUID, PurePath,
)  # fmt: skip
"""The classes whose instances are pickled, with their subclasses."""

_DEFINITIONS: Final = (type, FunctionType, BuiltinFunctionType)
"""What a pickle refers to by name, such as the class of a value."""

_UNSENDABLE: Final = b"!"
"""Begins a reply that has only the reason why it could not be serialized. No pickle begins like this."""


@attrs.frozen
class PlainValue:
    """The wire form of a message that is not an instance of a message class."""

    pickled: bytes


@final
class ProcessCodec:
    """The methods of `Messages` that a link calls, extended to plain values. They raise the same errors."""

    def __init__(self, types: MessageTypeRegistry) -> None:
        self._types = types
        self._messages = types.messages
        self._messages.add(PlainValue, name="plain value", answer=bytes)
        self._dropped_replies: set[type[object]] = set()

    def write(self, message: object, names: NamesSent, refs: References) -> tuple[bytes, bytes]:
        """Serialize a message."""
        try:
            return self._messages.write(message, names, refs)
        except ClassNotAdded:
            if not is_plain_value(message):
                raise
        return self._messages.write(PlainValue(_dump(message, refs)), names)

    def read(self, meta: bytes, body: Buffer, names: NamesReceived, refs: References) -> object:
        """Deserialize a message, and import its class if no annotation has named it."""
        try:
            message = self._messages.read(meta, body, names, refs)
        except ClassUnknown as unknown:
            try:
                self._types.add([_find(unknown.name)])
            except Exception as error:
                raise MessageRefused(unknown.name, _problem(error)) from error
            return self._messages.read(meta, body, names, refs)
        return _load(message.pickled, refs) if type(message) is PlainValue else message

    def write_answer(self, message: type[object], answer: object, refs: References) -> tuple[bytes, bytes]:
        """Serialize the reply to a message of this class."""
        if message in self._messages:
            if answer is None or declares_reply(message):
                return self._messages.write_answer(message, answer, refs)
            return self._messages.write_answer(PlainValue, _dump(answer, refs))
        try:
            pickled = _dump(answer, refs)
        except MessageUnfit as error:  # The link would reply None, as it does for a class that is no `Request`.
            pickled = _UNSENDABLE + encodable(error.problem).encode()
        return self._messages.write_answer(PlainValue, pickled)

    def read_answer(self, message: type[object], meta: bytes, body: Buffer, refs: References) -> object:
        """Deserialize the reply to a message of this class."""
        if message in self._messages and (not body or declares_reply(message)):  # A pickle is never empty.
            return self._messages.read_answer(message, meta, body, refs)
        if body[:1] == _UNSENDABLE:
            raise MessageRefused(message.__qualname__, f"its reply cannot be serialized ({bytes(body[1:]).decode()})")
        try:
            return _load(body, refs)
        except MessageRefused as error:
            if message not in self._messages:
                raise
            self._warn_dropped_reply(message, error)  # The caller may only be waiting for the handler to finish.
            return None

    def _warn_dropped_reply(self, message: type[object], error: MessageRefused) -> None:
        if message not in self._dropped_replies:
            self._dropped_replies.add(message)
            _log.warning(
                "Dropped the reply of a child process to %s, so its ask returns None. The class is not a Request[T],"
                " which would declare the reply's type, and the value could not be loaded (logged once): %s",
                message.__qualname__, error,
            )  # fmt: skip


def is_plain_value(message: object) -> bool:
    """Return whether `message` is anything but an instance of an attrs class, a dataclass or a Pydantic model."""
    return class_of(type(message)) is None


def _dump(value: object, refs: References) -> bytes:
    file = io.BytesIO()
    try:
        call_with(refs, _Pickler(file, pickle.HIGHEST_PROTOCOL).dump, value)
    except Exception as error:
        raise MessageUnfit(type(value).__qualname__, _problem(error)) from error
    return file.getvalue()


def _load(pickled: Buffer, refs: References) -> object:
    try:
        return call_with(refs, _Unpickler(io.BytesIO(pickled)).load)
    except Exception as error:
        raise MessageRefused("plain value", _problem(error)) from error


def _problem(error: Exception) -> str:
    if isinstance(error, NotABody) and error.found == UNGUARDED:
        return f"its class is {UNGUARDED}"
    if isinstance(error, NotABody):
        return "its class is not importable; define it at the top level of a module"
    return error.problem if isinstance(error, UnsupportedType) else explain(error)


class _Pickler(pickle.Pickler):
    def reducer_override(self, obj: Any, /) -> Any:
        """Return how to load `obj`, or `NotImplemented` to pickle it. Not called for the exact built-in types."""
        if isinstance(obj, _DEFINITIONS):
            return (_find, (import_path(obj),)) if obj.__module__ == "__main__" else NotImplemented
        if isinstance(obj, Number) and not isinstance(obj, Enum) and obj.__class__.__module__ != "__main__":
            return _read_number, (pickle.dumps(obj),)  # That of NumPy refers to other objects, such as its dtype.
        if isinstance(obj, _VALUES):
            return NotImplemented
        cls = obj.__class__
        if class_of(cls) and (kind := inferred_kind(obj)) is not cls:
            _codec(kind).write(obj)  # Only a check, because inferred type arguments would turn lists into tuples.
            return NotImplemented
        return _read_field, (cls, *_codec(cls).write(obj))


class _Unpickler(pickle.Unpickler):
    def find_class(self, module: str, name: str, /) -> Any:
        return _find(f"{module}.{name}") if module == main_module_name() else super().find_class(module, name)


def _find(path: str) -> Any:
    """Return a class or function. A child knows the parent's script by its file name, and the parent as `__main__`."""
    script = f"{main_module_name()}."
    if path.startswith(script):
        try:
            return resolve(f"__main__.{path.removeprefix(script)}")
        except NotABody:  # With `python -m package`, the package and its other modules have the same prefix.
            pass
    return resolve(path)


def _read_number(pickled: bytes) -> object:
    return _Unpickler(io.BytesIO(pickled)).load()


def _read_field(cls: Any, fields: bytes, body: bytes) -> object:
    return _codec(cls).read(fields, body)


@lru_cache(maxsize=256)
def _codec(kind: Any) -> TypeCodec:
    return build_codec("value", kind, UntaggedResolver(), allows_references=True)
