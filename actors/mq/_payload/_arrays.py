"""Serialize arrays as a layout and flat bytes, with NumPy if it is imported and `memoryview` otherwise."""

import importlib
import math
import struct
import sys
from collections.abc import Buffer
from typing import Annotated, Any

import msgspec

lazy from transport.wire._custom import NOT_STORABLE

ORDER = "<" if sys.byteorder == "little" else ">"

PLAIN = frozenset("?bBchHiIlLqQfd")
"""The `struct` format characters that `memoryview` supports."""

SUBSTITUTES = {"e": ("H", ()), "F": ("f", (2,)), "D": ("d", (2,))}
"""For NumPy-only element types: the substitute format and extra dimensions that expose their bits without NumPy."""


class UnsupportedValue(Exception):
    """A value cannot be serialized. The message explains why."""


class CorruptPayload(Exception):
    """A stored payload is inconsistent."""


FormatChar = Annotated[str, msgspec.Meta(max_length=1)]


class Layout(msgspec.Struct, array_like=True, frozen=True, forbid_unknown_fields=True):
    """The byte order, element type and shape of an array."""

    order: FormatChar
    element: FormatChar
    shape: Annotated[tuple[int, ...], msgspec.Meta(max_length=64)]  # the limit of NumPy and memoryview
    numpy: bool


def flatten(value: object) -> tuple[Layout, memoryview]:
    """Return an array's layout and bytes, without copying. Raises `UnsupportedValue`."""
    numpy = _numpy()
    if numpy is not None and isinstance(value, (numpy.ndarray, numpy.generic)):
        return _flatten_numpy(numpy, value)
    try:
        view = memoryview(value)  # type: ignore[arg-type]  # pyright: ignore[reportArgumentType]
    except TypeError, ValueError, BufferError:
        return _flatten_numpy(numpy, _as_numpy(numpy, value))
    element = view.format.removeprefix("@")
    if element not in PLAIN:
        raise UnsupportedValue(f"buffer format {view.format!r} is not supported; use a numeric buffer or a NumPy array")
    if not view.c_contiguous:
        raise UnsupportedValue("the buffer is not C-contiguous; use a contiguous copy")
    # An empty view of several dimensions cannot be cast.
    return Layout(ORDER, element, view.shape or (), numpy=False), view.cast("B") if view.nbytes else memoryview(b"")


def restore(layout: Layout, data: bytes | memoryview) -> Buffer:
    """Return a read-only array backed by `data`. Raises `CorruptPayload`."""
    element, added = SUBSTITUTES.get(layout.element, (layout.element, ()))
    if layout.order != ORDER or element not in PLAIN:
        raise CorruptPayload(f"unsupported array element type {layout.order + layout.element!r}")
    if math.prod(layout.shape + added) * struct.calcsize(element) != len(data):
        raise CorruptPayload(f"{len(data)} bytes do not match the array shape {layout.shape}")
    numpy = _numpy() if layout.numpy else None
    view: Any = memoryview(data).toreadonly()
    try:
        if numpy is not None:
            view = numpy.ndarray(layout.shape, layout.element, view)
        else:
            view = view.cast(element, layout.shape + added) if data else view.cast(element)
    except (TypeError, ValueError) as error:  # a negative dimension, or a huge one next to a 0
        raise CorruptPayload(f"invalid array shape {layout.shape}") from error
    restored: Buffer = view
    return restored


def _flatten_numpy(numpy: Any, value: Any) -> tuple[Layout, memoryview]:
    if type(value) not in (numpy.ndarray, numpy.memmap):  # a subclass's state, such as a mask, would be lost
        raise UnsupportedValue(f"NumPy type {type(value).__name__} is not supported; use item() or numpy.asarray(...)")
    element = value.dtype.char
    if (element not in PLAIN and element not in SUBSTITUTES) or numpy.dtype(element) != value.dtype:
        raise UnsupportedValue(f"dtype {value.dtype} is not supported; use astype(...) or an integer view(...)")
    if not value.flags.c_contiguous:
        raise UnsupportedValue("the array is not C-contiguous; use numpy.ascontiguousarray(...)")
    return Layout(ORDER, element, value.shape, numpy=True), memoryview(value.reshape(-1).view("B"))


def _as_numpy(numpy: Any, value: object) -> Any:
    """Convert a tensor to a NumPy array, without copying if it is in CPU memory."""
    name = type(value).__name__
    if getattr(type(value), "_is_reference", False):
        raise UnsupportedValue(NOT_STORABLE)
    if not hasattr(value, "__dlpack__"):
        raise UnsupportedValue(f"type {name} is not supported here; convert it, or use a field of a typed message")
    if numpy is None:
        raise UnsupportedValue(f"type {name} requires NumPy; import numpy first")
    try:
        return numpy.asarray(value)
    except Exception as error:  # tensor libraries raise various types
        raise UnsupportedValue(f"NumPy cannot read this {name} ({error}); convert it to a NumPy array") from error


def _numpy() -> Any:
    """Return NumPy if the program uses it. The import call waits for another thread that is still importing it."""
    return importlib.import_module("numpy") if sys.modules.get("numpy") is not None else None
