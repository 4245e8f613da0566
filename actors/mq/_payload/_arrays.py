"""Arrays as a layout and flat bytes, and back. numpy does it where the process has it, else `memoryview`."""

from __future__ import annotations

import importlib
import math
import struct
import sys
from typing import TYPE_CHECKING, Annotated, Any, Protocol

import msgspec

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer as Buffer

ORDER = "<" if sys.byteorder == "little" else ">"

PLAIN = frozenset("?bBchHiIlLqQfd")
"""The elements that a `memoryview` can be made of, as `struct` calls them."""

INSTEAD = {"e": ("H", ()), "F": ("f", (2,)), "D": ("d", (2,))}
"""Elements that only numpy has, and what shows their bits without it: a plain element, and dimensions to add."""


SENDABLE = "what can be sent is bytes, or a flat mapping of str to bool, int, float, str, bytes and arrays"


class Tensor(Protocol):
    """An array that is lent by DLPack, and has no buffer protocol."""

    def __dlpack__(self) -> object: ...


class UnsupportedValue(Exception):
    """A value cannot be sent: `problem` says why, and what to do."""

    def __init__(self, problem: str) -> None:
        super().__init__(problem)
        self.problem = problem


class CorruptPayload(Exception):
    """What was stored does not fit together."""


Letter = Annotated[str, msgspec.Meta(max_length=1)]


class Layout(msgspec.Struct, array_like=True, frozen=True, forbid_unknown_fields=True):
    """How the bytes of an array are to be read."""

    order: Letter
    element: Letter
    shape: Annotated[tuple[int, ...], msgspec.Meta(max_length=64)]  # no array has more dimensions
    numpy: bool


def flatten(value: object) -> tuple[Layout, memoryview]:
    """The layout of an array, and its bytes, which stay where they are. Raises Unfit."""
    numpy = _numpy()
    if numpy is not None and isinstance(value, (numpy.ndarray, numpy.generic)):
        return _flatten_numpy(numpy, value)
    try:
        view = memoryview(value)  # type: ignore[arg-type]  # pyright: ignore[reportArgumentType]
    except (TypeError, ValueError, BufferError):
        return _flatten_numpy(numpy, _borrow(numpy, value))
    element = view.format.removeprefix("@")
    if element not in PLAIN:
        raise UnsupportedValue(
            f"it is a buffer of format {view.format!r}; send one of plain numbers, or an array of numpy"
        )
    if not view.c_contiguous:
        raise UnsupportedValue("its elements do not lie one after the other; send a copy that is contiguous")
    # An empty view of several dimensions cannot be cast.
    return Layout(ORDER, element, view.shape or (), numpy=False), view.cast("B") if view.nbytes else memoryview(b"")


def restore(layout: Layout, data: bytes | memoryview) -> Buffer:
    """The array again: read-only, and on the memory of `data`. Raises Torn."""
    element, added = INSTEAD.get(layout.element, (layout.element, ()))
    if layout.order != ORDER or element not in PLAIN:
        raise CorruptPayload(f"this machine has no array elements {layout.order + layout.element!r}")
    if math.prod(layout.shape + added) * struct.calcsize(element) != len(data):
        raise CorruptPayload(f"{len(data)} bytes are no array of shape {layout.shape}")
    numpy = _numpy() if layout.numpy else None
    view: Any = memoryview(data).toreadonly()
    try:
        if numpy is not None:
            view = numpy.ndarray(layout.shape, layout.element, view)
        else:
            view = view.cast(element, layout.shape + added) if data else view.cast(element)
    except (TypeError, ValueError) as error:  # a negative length, or one that is too long beside a 0
        raise CorruptPayload(f"no array can have the shape {layout.shape}") from error
    restored: Buffer = view
    return restored


def _flatten_numpy(numpy: Any, value: Any) -> tuple[Layout, memoryview]:
    if type(value) not in (numpy.ndarray, numpy.memmap):  # a mask, for one, would be lost
        raise UnsupportedValue(f"it is a {type(value).__name__} of numpy; send its item() or numpy.asarray(...) of it")
    element = value.dtype.char
    if (element not in PLAIN and element not in INSTEAD) or numpy.dtype(element) != value.dtype:
        raise UnsupportedValue(
            f"its elements are {value.dtype}; convert them by astype(...), or send a view(...) of integers"
        )
    if not value.flags.c_contiguous:
        raise UnsupportedValue("its elements do not lie one after the other; send numpy.ascontiguousarray(...) of it")
    return Layout(ORDER, element, value.shape, numpy=True), memoryview(value.reshape(-1).view("B"))


def _borrow(numpy: Any, value: object) -> Any:
    """A tensor as an array of numpy, on the same memory if it is the processor's."""
    name = type(value).__name__
    if not hasattr(value, "__dlpack__"):
        raise UnsupportedValue(f"it is a {name}; {SENDABLE}")
    if numpy is None:
        raise UnsupportedValue(f"it is a {name}, which takes numpy to send; import numpy first")
    try:
        return numpy.asarray(value)
    except Exception as error:  # whatever the tensor's library raises
        raise UnsupportedValue(
            f"it is a {name} that numpy cannot read ({error}); convert it to an array of numpy"
        ) from error


def _numpy() -> Any:
    """numpy, if the program has imported it. Importing it again waits for a thread that is still about it."""
    return importlib.import_module("numpy") if sys.modules.get("numpy") is not None else None
