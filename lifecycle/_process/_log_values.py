"""Copy the values of a child process's log record for the parent. Logging must not change the program.

The standard `QueueHandler` is not enough. It replaces a record's arguments and exception with text, which the parent's
filters and structured handlers cannot use, and it pickles the `extra` fields with whatever hooks they have.

Invariants:
- No pickling hook or finalizer of the application or its libraries runs, in either process, unless it is known only to
  read. Pickling a streamed response reads it, a query set fetches its rows, and the finalizer of a copy can remove a
  file.
- The work for a large value ends at a limit. Such a value, like one with a hook, travels as text.

Design: Plain data, and objects that consist of it such as data classes and models, travel as copies. An object that
contains one with a hook or finalizer travels as text, and so does one whose pickle exceeds `MAX_OBJECT_BYTES`. Beyond
`MAX_RECORD_DATA`, a placeholder takes a value's place. The parent also falls back to the text if it has not imported
the value's module, or if the copy prints differently. Exceptions have rules of their own, in `_log_exceptions`.
"""

import copyreg
import gc
import io
import pickle
import sys
from collections.abc import Sized
from contextlib import suppress
from functools import lru_cache
from types import SimpleNamespace
from typing import Any, Final, final

from lifecycle._util._text import try_format

from ._log_exceptions import reduce_error, with_text
from ._main_script import MAIN, MAIN_ALIAS

MAX_DEPTH: Final = 10
MAX_OBJECT_BYTES: Final = 1_000_000
MAX_RECORD_DATA: Final = 16_000_000
"""The characters and bytes of all values of a record. Each item of a container counts as `_ITEM_SIZE`."""
_ITEM_SIZE: Final = 32
_SMALL: Final = 1000
"""A field of this size is copied even beyond the limit, so that the record's own fields arrive."""

_HOOKS: Final = ("__reduce__", "__reduce_ex__", "__getstate__", "__setstate__", "__getnewargs__", "__getnewargs_ex__")
_SHOWS_ALL: Final = sys.stdlib_module_names | {"attr", "attrs", "msgspec", "pydantic", "pydantic_core"}
"""The packages whose `repr` shows all of an object's content."""
_ONLY_READS: Final = (_SHOWS_ALL | {"dateutil", "numpy", "pendulum", "pytz"}) - {"multiprocessing"}
"""The packages whose pickling hooks only read their object."""


def portable_fields(fields: dict[str, Any], message: str) -> dict[str, Any]:
    """Return a copy of a record's fields that can be pickled. `message` is its formatted message."""
    copier = _Copier()
    copied = {name: copier.copy(fields[name]) for name in ("msg", "args")}
    if copier.has_omitted and (fields["args"] or type(fields["msg"]) is not dict):  # structlog needs its dictionary.
        copied = {"msg": message, "args": ()}
    return {name: copied[name] if name in copied else copier.copy(value) for name, value in fields.items()}


@final
class _Copier:
    def __init__(self) -> None:
        self._left = MAX_RECORD_DATA
        self._packing: set[int] = set()
        self.has_omitted = False

    def copy(self, value: Any, parents: tuple[int, ...] = ()) -> Any:
        """Return a copy of which the parent loses only the parts that it cannot load."""
        kind: Any = type(value)  # pyright: ignore[reportUnknownVariableType]
        if value is None or kind in (int, float, bool):
            return value
        if kind not in (str, bytes, dict, list, tuple) or len(parents) == MAX_DEPTH or id(value) in parents:
            return self._pack(value)
        size = len(value) * (1 if kind in (str, bytes) else _ITEM_SIZE)
        if size > max(self._left, 0 if parents else _SMALL) or (self._packing and size > MAX_OBJECT_BYTES // 2):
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
        if _has_large_text(value):
            return self._omit(value)
        data = _LimitedBuffer()
        if id(value) not in self._packing:  # An exception's attributes can lead back to it.
            self._packing.add(id(value))
            try:
                _DataPickler(data, self).dump(value)
            except Exception:
                data = _LimitedBuffer()
            self._packing.remove(id(value))
        text, representation = (try_format(show, value) or object.__repr__(value) for show in (str, repr))
        if (size := data.tell() + len(text) + len(representation)) > max(self._left, _SMALL):
            return self._omit(value)
        self._left -= size
        return _Packed(data.getvalue(), text, representation)

    def _omit(self, value: object) -> _Packed:
        self.has_omitted = True
        text = f"<{type(value).__qualname__} that is too large to log from a child process>"
        return _Packed(b"", text, text)


def _has_large_text(value: object) -> bool:
    """Return whether the `repr` of a value would show more than a record may have. No code of the value runs."""
    size, seen, todo = 0, set[int](), [value]
    while todo and size <= MAX_RECORD_DATA:
        kind: type = type(each := todo.pop())
        if id(each) not in seen and _shows_content(kind):
            seen.add(id(each))
            size += sys.getsizeof(each) if _comes_from(kind, "__sizeof__") in _SHOWS_ALL else 0
            if size <= MAX_RECORD_DATA:
                todo += each.args if isinstance(each, BaseException) else gc.get_referents(each)
    return size > MAX_RECORD_DATA


@lru_cache(maxsize=1024)
def _shows_content(kind: type) -> bool:
    is_model = any(hasattr(kind, name) for name in ("__dataclass_fields__", "__struct_fields__", "__pydantic_fields__"))
    return hasattr(kind, "__attrs_attrs__") or (
        _comes_from(kind, "__repr__") in _SHOWS_ALL
        and (is_model or issubclass(kind, (Sized, BaseException, SimpleNamespace)))
    )


@final
class _LimitedBuffer(io.BytesIO):
    def write(self, data: Any, /) -> int:
        if self.tell() + memoryview(data).nbytes > MAX_OBJECT_BYTES:
            raise pickle.PicklingError
        return super().write(data)


@final
class _DataPickler(pickle.Pickler):
    def __init__(self, file: io.BytesIO, copier: _Copier) -> None:
        super().__init__(file)
        self._copier = copier

    def persistent_id(self, obj: Any) -> None:
        """Check an object before it is pickled. Unlike `reducer_override`, this is called for built-in types too."""
        kind: type = type(obj)  # pyright: ignore[reportUnknownVariableType]
        if kind is not _Packed and not _is_data(kind):
            raise pickle.PicklingError
        package = _comes_from(kind, "__sizeof__")
        size = getattr(obj, "nbytes", 0) if package == "numpy" else sys.getsizeof(obj) if package in _SHOWS_ALL else 0
        if size > 4 * MAX_OBJECT_BYTES:  # A hook may copy it whole. Memory is larger than a pickle.
            raise pickle.PicklingError

    def reducer_override(self, obj: Any) -> Any:
        """Keep the class and the data of an exception, which filters read."""
        return reduce_error(obj, self._copier.copy) if isinstance(obj, BaseException) else NotImplemented


@lru_cache(maxsize=1024)
def _is_data(kind: type) -> bool:
    """Return whether pickling an instance and dropping its copy runs only code that reads it."""
    if any("__del__" in vars(each) for each in kind.__mro__):
        return False
    reducer = copyreg.dispatch_table.get(kind)
    packages = {_comes_from(kind, name) for name in _HOOKS} | ({_package_of(reducer, kind)} if reducer else set[str]())
    return issubclass(kind, BaseException) or packages <= _ONLY_READS


@lru_cache(maxsize=4096)
def _comes_from(kind: type, method: str) -> str:
    owner = next((each for each in kind.__mro__ if method in vars(each)), None)
    return "builtins" if owner is None else _package_of(vars(owner)[method], owner)


def _package_of(function: object, owner: type) -> str:
    """Return where a method was written. Data classes and named tuples get theirs from a library."""
    return str(getattr(function, "__globals__", {}).get("__name__", owner.__module__)).partition(".")[0]


@final
class _Packed:
    """A value that is pickled separately from its record, so that the parent can fall back to its text."""

    def __init__(self, data: bytes, text: str, representation: str) -> None:
        self._arguments = data, text, representation

    def __reduce__(self) -> tuple[Any, ...]:
        return unpack, self._arguments


def unpack(data: bytes, text: str, representation: str) -> object:
    """Return a value of a record, or its text if it cannot be loaded or would be shown differently."""
    with suppress(Exception):
        value: object = _Unpickler(io.BytesIO(data)).load()
        shown_now = try_format(str, value)
        may_differ = " at 0x" in text or isinstance(value, set)  # by an address, or by the order of its items
        if shown_now == text or (may_differ and shown_now is not None):
            return value  # pyright: ignore[reportUnknownVariableType]
        if isinstance(value, BaseException):
            return with_text(value, text)
    vars(shown := _Text(text))["representation"] = representation
    return shown


class _Text(str):
    def __repr__(self) -> str:
        return str(vars(self)["representation"])


class _Unpickler(pickle.Unpickler):
    def find_class(self, module: str, name: str) -> Any:
        module = MAIN if module == MAIN_ALIAS else module
        if module not in sys.modules and module.partition(".")[0] not in sys.stdlib_module_names:
            raise ImportError(module)  # After a deploy, its import would mix new code into the parent.
        return super().find_class(module, name)
