"""Copy the values of a child process's log record for the worker. Logging must not change the job.

Invariants:
- No pickling hook or finalizer of the application or its libraries runs, in either process. Pickling a streamed
  response reads it, a query set fetches its rows, and the finalizer of a copy can remove a file.
- The work for a large value ends at a limit. Such a value, like one with a hook, travels as text.
"""

from __future__ import annotations

import copyreg
import io
import pickle
import sys
from contextlib import suppress
from functools import lru_cache
from typing import Any, Final, final

from lifecycle._util._text import try_format

MAX_DEPTH: Final = 10
MAX_OBJECT_BYTES: Final = 1_000_000
MAX_RECORD_DATA: Final = 16_000_000
"""The characters and bytes of all values of a record. Each item of a container counts as `_ITEM_SIZE`."""
_ITEM_SIZE: Final = 32
_SMALL: Final = 1000
"""A field of this size is copied even beyond the limit, so that the record's own fields arrive."""

_HOOKS: Final = ("__reduce__", "__reduce_ex__", "__getstate__", "__setstate__", "__getnewargs__", "__getnewargs_ex__")
_DATA_LIBRARIES: Final = {"attr", "attrs", "msgspec", "pydantic", "pydantic_core"}
_TRUSTED: Final = (sys.stdlib_module_names | _DATA_LIBRARIES) - {"multiprocessing"}
"""The packages whose pickling hooks only read their object, and whose `repr` shows all of its content."""


def portable_fields(fields: dict[str, Any], message: str) -> dict[str, Any]:
    """Return a copy of a record's fields that can be pickled. `message` is its formatted message."""
    copier = _Copier()
    copied = {name: copier.copy(fields[name]) for name in ("msg", "args")}
    if copier.has_omitted:
        copied = {"msg": message, "args": ()}
    return {name: copied[name] if name in copied else copier.copy(value) for name, value in fields.items()}


@final
class _Copier:
    def __init__(self) -> None:
        self._left = MAX_RECORD_DATA
        self.has_omitted = False

    def copy(self, value: Any, parents: tuple[int, ...] = ()) -> Any:
        """Return a copy of which the worker loses only the parts that it cannot load."""
        kind: Any = type(value)  # pyright: ignore[reportUnknownVariableType]
        if value is None or kind in (int, float, bool):
            return value
        if kind not in (str, bytes, dict, list, tuple) or len(parents) == MAX_DEPTH or id(value) in parents:
            return self._pack(value)
        size = len(value) * (1 if kind in (str, bytes) else _ITEM_SIZE)
        if size > max(self._left, 0 if parents else _SMALL):
            return self._omit(value)
        self._left -= size
        if kind in (str, bytes):
            return value
        parents = (*parents, id(value))
        if kind is dict:
            return {self.copy(key, parents): self.copy(each, parents) for key, each in [*value.items()]}
        items = [self.copy(each, parents) for each in value]
        return items if kind is list else tuple(items)

    def _pack(self, value: object) -> _Packed:
        data = _LimitedBuffer()
        try:
            _DataPickler(data).dump(value)
        except Exception as error:
            data = _LimitedBuffer()
            if isinstance(error, _TooLargeError) and _is_trusted(type(value), "__repr__"):
                return self._omit(value)
        text, representation = (try_format(show, value) or object.__repr__(value) for show in (str, repr))
        if (size := data.tell() + len(text) + len(representation)) > max(self._left, _SMALL):
            return self._omit(value)
        self._left -= size
        return _Packed(data.getvalue(), text, representation)

    def _omit(self, value: object) -> _Packed:
        self.has_omitted = True
        text = f"<{type(value).__qualname__} that is too large to log from a child process>"
        return _Packed(b"", text, text)


class _TooLargeError(Exception):
    pass


@final
class _LimitedBuffer(io.BytesIO):
    def write(self, data: Any, /) -> int:
        if self.tell() + memoryview(data).nbytes > MAX_OBJECT_BYTES:
            raise _TooLargeError
        return super().write(data)


@final
class _DataPickler(pickle.Pickler):
    def persistent_id(self, obj: object) -> None:
        """Check an object before it is pickled. Unlike `reducer_override`, this is called for built-in types too."""
        kind = type(obj)
        if not _is_data(kind):
            raise pickle.PicklingError(kind)
        if _is_trusted(kind, "__sizeof__") and sys.getsizeof(obj) > MAX_OBJECT_BYTES:  # Its hook may copy it whole.
            raise _TooLargeError


@lru_cache(maxsize=1024)
def _is_data(kind: type) -> bool:
    """Return whether pickling an instance and dropping its copy runs only trusted code."""
    reducer = copyreg.dispatch_table.get(kind)
    has_finalizer = any("__del__" in vars(each) for each in kind.__mro__)
    is_registered = reducer is not None and _package_of(reducer, kind) not in _TRUSTED
    return not (has_finalizer or is_registered) and all(_is_trusted(kind, name) for name in _HOOKS)


@lru_cache(maxsize=4096)
def _is_trusted(kind: type, method: str) -> bool:
    owner = next((each for each in kind.__mro__ if method in vars(each)), None)
    return owner is None or _package_of(vars(owner)[method], owner) in _TRUSTED


def _package_of(function: object, owner: type) -> str:
    """Return where a method was written. Data classes and named tuples get theirs from a library."""
    return str(getattr(function, "__globals__", {}).get("__name__", owner.__module__)).partition(".")[0]


@final
class _Packed:
    """It is unpickled as its value, or else as the text of that."""

    def __init__(self, data: bytes, text: str, representation: str) -> None:
        self._arguments = data, text, representation

    def __reduce__(self) -> tuple[Any, ...]:
        return unpack, self._arguments


def unpack(data: bytes, text: str, representation: str) -> object:
    """Return a value of a record, or its text if it cannot be loaded or would be shown differently."""
    with suppress(Exception):
        if str(value := _Unpickler(io.BytesIO(data)).load()) == text or " at 0x" in text or isinstance(value, set):
            return value  # pyright: ignore[reportUnknownVariableType]
    vars(shown := _Text(text))["representation"] = representation
    return shown


class _Text(str):
    def __repr__(self) -> str:
        return str(vars(self)["representation"])


class _Unpickler(pickle.Unpickler):
    def find_class(self, module: str, name: str) -> Any:
        if module not in sys.modules and module.partition(".")[0] not in sys.stdlib_module_names:
            raise ImportError(module)  # After a deploy, its import would mix new code into the worker.
        return super().find_class(module, name)
