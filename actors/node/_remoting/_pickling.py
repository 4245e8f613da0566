"""Pickle a value for a parent or its child process, and load it there.

Design: An object that its annotations can carry is serialized by them, also within a pickle. That lets refs and
registered types through, and such an object arrives as it does when it is a whole message. Everything else is left to
`pickle`, except for objects whose copy would be useless, such as a `trio.Event` that nobody could set.

Rejected: Pickling in a thread, so that the event loop need not wait. The value could change meanwhile.
"""

from __future__ import annotations

import io
import pickle
import sys
from collections import deque
from datetime import date, time, timedelta, tzinfo
from enum import Enum
from functools import lru_cache
from numbers import Number
from pathlib import PurePath
from types import BuiltinFunctionType, FunctionType
from typing import TYPE_CHECKING, Any, Final, final
from uuid import UUID

import attrs

from actors._core._ref import Ref
from actors._errors import NotABody
from transport.wire import MessageRefused, MessageUnfit
from transport.wire._codec import TypeCodec, build_codec
from transport.wire._custom import REGISTERED, call_with
from transport.wire._invalid import InvalidValue, WrongValue, explain
from transport.wire._pydantic import is_model
from transport.wire._type_check import UnsupportedType, class_of, custom_of
from transport.wire._union_tags import UntaggedResolver

from ._wire_names import UNGUARDED, import_path, main_module_name, resolve

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from transport.wire import Buffer
    from transport.wire._custom import References

MAX_BYTES: Final = 256 << 20
"""The limit for one message, one reply, or the arguments of an actor.

The event loop waits while a value is copied. A gigabyte could take so long that other nodes give up on this one.
"""

TOO_LARGE: Final = (
    f"it exceeds the limit of {MAX_BYTES >> 20} MiB for a child process; send it in parts, or send the path of a file"
)

_VALUES: Final = (
    Number, str, bytes, tuple, list, set, frozenset, dict, deque, range, Enum, date, time, timedelta, tzinfo, UUID,
    PurePath,
)  # fmt: skip
"""The classes whose instances are always pickled, with their subclasses."""

_DEFINITIONS: Final = (type, FunctionType, BuiltinFunctionType, type(lru_cache(len)))
"""What a pickle refers to by name, such as the class of a value."""

_LOCAL_BASES: Final = ("trio.", "asyncio.", "anyio.", "multiprocessing.connection.")
"""The modules of objects that pickle may accept, but that mean nothing in another process, even as a subclass."""

_LOCAL_CLASSES: Final = ("actors.", "lifecycle.", "leases.", "transport.")
"""The same for Tenure. Subclasses do not count here, because messages inherit from `Request` and `Call`."""


def dump(value: object, refs: References, fields: Mapping[str, object] | None = None, *, typed: bool = True) -> bytes:
    """Pickle `value`. Raises `MessageUnfit`, which names the one of its `fields` that is the cause, if any is.

    `typed` is False if the annotations of its own class need not be tried.
    """
    try:
        return b"".join(_pickle(value, refs, () if typed else (value.__class__,)))
    except Exception as error:
        problem = describe(error)
        if fields and not isinstance(error, _TooLarge):
            problem = _find_cause(fields, refs) or problem
        raise MessageUnfit(type(value).__qualname__, problem) from error


def load(pickled: Buffer, refs: References) -> object:
    """Unpickle the result of `dump`. Raises `MessageRefused`."""
    try:
        file = io.BytesIO(pickled) if isinstance(pickled, bytes) else io.BufferedReader(_ViewReader(pickled))
        return call_with(refs, _Unpickler(file).load)
    except Exception as error:
        raise MessageRefused("plain value", describe(error)) from error


def describe(error: Exception) -> str:
    """Return why a value could not be pickled or loaded."""
    if isinstance(error, NotABody) and error.found == UNGUARDED:
        return f"its class is {UNGUARDED}"
    if isinstance(error, NotABody):
        return "its class or function is not importable; define it at the top level of a module"
    return error.problem if isinstance(error, UnsupportedType) else explain(error)


def codec_of(kind: Any) -> TypeCodec | None:
    """Return the codec of an annotation, or None if it is not serializable."""
    try:
        return _cached_codec(kind, len(REGISTERED))
    except TypeError:  # `Annotated` can make an annotation unhashable.
        return _cached_codec.__wrapped__(kind, 0)


@lru_cache(maxsize=256)
def _cached_codec(kind: Any, registrations: int) -> TypeCodec | None:
    """A later `register_type` can change the result, so the number of `registrations` is in the key."""
    try:
        return build_codec("value", kind, UntaggedResolver(), allows_references=True)
    except UnsupportedType:
        return None


def _pickle(value: object, refs: References, untyped: Iterable[type[object]] = ()) -> list[memoryview]:
    output = _Output()
    call_with(refs, _Pickler(output, untyped).dump, value)
    return output.parts


def _find_cause(fields: Mapping[str, object], refs: References) -> str | None:
    """The errors of `pickle` have no path. Searching afterward costs valid values nothing."""
    for name, value in fields.items():
        try:
            _pickle(value, refs)
        except InvalidValue as error:
            return explain(error.within(name))
        except Exception as error:
            return f"field {name!r}: {describe(error)}"
    return None


class _TooLarge(Exception):
    def __str__(self) -> str:
        return TOO_LARGE


@final
class _Output:
    """A file that keeps its parts without a copy, so that a value over the limit is refused before it is copied."""

    def __init__(self) -> None:
        self.parts: list[memoryview] = []
        self._size = 0

    def write(self, data: Any, /) -> None:
        part = pickle.PickleBuffer(data).raw()  # An array can have several dimensions, and be in Fortran order.
        self._size += len(part)
        if self._size > MAX_BYTES:
            raise _TooLarge
        self.parts.append(part)


@final
class _ViewReader(io.RawIOBase):
    """A file with the content of a view, which `BytesIO` would copy while the event loop waits."""

    def __init__(self, view: memoryview) -> None:
        self._left = view

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any, /) -> int:
        size = min(len(buffer), len(self._left))
        buffer[:size], self._left = self._left[:size], self._left[size:]
        return size


class _Pickler(pickle.Pickler):
    def __init__(self, output: _Output, untyped: Iterable[type[object]]) -> None:
        super().__init__(output, pickle.HIGHEST_PROTOCOL)
        self._untyped = set(untyped)
        """The classes whose annotations could not carry an instance. Trying each node of a graph would take long."""

    def reducer_override(self, obj: Any, /) -> Any:
        """Return how to load `obj`, or `NotImplemented` to pickle it. Not called for the exact built-in types."""
        cls: Any = obj.__class__
        if cls in self._untyped or isinstance(obj, _VALUES):
            return NotImplemented
        if isinstance(obj, _DEFINITIONS):
            return _reduce_definition(obj)
        if Ref in cls.__mro__:
            cls = Ref  # A pool arrives as a plain ref.
        if (written := _write_typed(obj, cls)) is not None:
            return _read_field, (cls, *written)
        if cls is getattr(sys.modules.get("numpy"), "ndarray", None):
            return _reduce_array(obj)
        _refuse_if_local(cls)
        self._untyped.add(cls)
        return NotImplemented


def _reduce_definition(definition: Any) -> Any:
    if "<" in definition.__qualname__:
        name = definition.__qualname__
        raise pickle.PicklingError(f"{name} is not importable; define it with a name at the top level of a module")
    return (_find, (import_path(definition),)) if definition.__module__ == "__main__" else NotImplemented


def _write_typed(value: object, cls: Any) -> tuple[bytes, bytes] | None:
    """Serialize `value` by the annotations of its class, or return None if they cannot carry it."""
    # An instance does not record its type arguments, and inferred ones would turn its lists into tuples.
    is_generic = class_of(cls) and getattr(cls, "__parameters__", ()) and not is_model(cls)
    if is_generic or (codec := codec_of(cls)) is None:
        return None
    try:
        return codec.write(value)
    except (InvalidValue, RecursionError) as error:
        if isinstance(error, WrongValue) or custom_of(cls):  # Registered hooks are the program's choice of a format.
            raise
        return None


def _refuse_if_local(cls: type[object]) -> None:
    has_local_base = any(f"{base.__module__}.".startswith(_LOCAL_BASES) for base in cls.__mro__)
    is_setting = attrs.has(cls) and attrs.inspect(cls).is_frozen  # A `Mailbox` is only data.
    is_part_of_tenure = f"{cls.__module__}.".startswith(_LOCAL_CLASSES) and not is_setting
    if (has_local_base or is_part_of_tenure) and not issubclass(cls, BaseException):
        name = f"{cls.__module__.partition('._')[0]}.{cls.__qualname__}"
        raise pickle.PicklingError(f"{name} works only in its own process; send a message or a Ref instead")


def _reduce_array(array: Any) -> Any:
    if array.nbytes > MAX_BYTES:  # NumPy would first copy one that is not contiguous.
        raise _TooLarge
    if array.flags.writeable:
        return NotImplemented
    # The recipient may change its own copy, as with `ProcessPoolExecutor`. This protocol would keep it read-only.
    return array.copy("K").__reduce_ex__(pickle.HIGHEST_PROTOCOL)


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
    """Only a process of 0.8.0 or earlier sends a number in this form."""
    return _Unpickler(io.BytesIO(pickled)).load()


def _read_field(cls: Any, fields: bytes, body: bytes) -> object:
    if (codec := codec_of(cls)) is None:
        raise UnsupportedType(f"only the sender can serialize {cls.__qualname__}; call register_type at import time")
    return codec.read(fields, body)


LOADERS: Final = (_find, _read_number, _read_field)
"""The functions that a pickle names. `_process_codec` gives them their released names."""
