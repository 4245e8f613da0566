"""Check the options of streaming, concurrent and batched methods, and turn them into an `Execution`."""

import inspect
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, get_args
lazy from datetime import timedelta

from actors._errors import InvalidSetting
from actors._model.core._execution import PLAIN, Execution
from lifecycle._util._annotations import union_members
from lifecycle._util._callables import is_async_def, wraps_async
from lifecycle._util._durations import to_seconds
from lifecycle._util._validation import is_integer, is_number
lazy from lifecycle._util._annotation_reader import Annotation

_LISTS: Final = frozenset({"list", "List", "Sequence", "MutableSequence", "Collection", "Iterable", "Any"})


def method_options(concurrent: object, exclusive: object, ahead: object, *, control: bool) -> dict[str, Any]:
    """Return the arguments of `@method` for `Execution`, without the defaults. Raises `InvalidSetting`."""
    if not is_integer(ahead, 0):
        raise InvalidSetting(f"ahead must be a number of items, at least 0 (got {ahead!r})")
    if not isinstance(exclusive, bool):
        raise InvalidSetting(f"exclusive must be True or False (got {exclusive!r})")
    if exclusive and (concurrent is not None or control):
        raise InvalidSetting("An exclusive method waits for its turn, so it cannot have concurrent= or control=")
    return {name: value for name, value in (("exclusive", exclusive), ("ahead", ahead)) if value} | _slots(concurrent)


def batch_options(size: object, linger: float | timedelta, concurrent: object) -> dict[str, Any]:
    """Like `method_options`, for `@batched`."""
    if not is_integer(size, 1):
        raise InvalidSetting(f"@batched requires the largest size of a batch, as in @batched(100) (got {size!r})")
    if not is_number(seconds := to_seconds(linger), 0):
        raise InvalidSetting(f"linger must be a finite number of seconds or a timedelta, at least 0 (got {linger!r})")
    return {"batch_size": size, "linger": seconds} | _slots(concurrent)


def _slots(concurrent: object) -> dict[str, Any]:
    if concurrent is not None and not is_integer(concurrent, 1):
        raise InvalidSetting(f"concurrent must be a number of calls, at least 1 (got {concurrent!r})")
    return {} if concurrent is None else {"concurrent": concurrent}


def is_generator(fn: Callable[..., object]) -> bool:
    """Return whether a method streams. A decorator that is an `async def` returns one value, such as a list."""
    innermost = inspect.unwrap(fn, stop=lambda layer: inspect.isasyncgenfunction(layer) or is_async_def(layer))
    return inspect.isasyncgenfunction(innermost)


def execution_for(title: str, fn: Callable[..., object], options: Mapping[str, Any]) -> Execution:
    """Return the execution of a new message. Raise `TypeError` if the options do not suit the method."""
    streams = is_generator(fn)
    if streams and "batch_size" in options:
        raise TypeError(f"{title} cannot be both batched and a generator. Return a list.")
    if "ahead" in options and not streams:
        raise TypeError(f"{title} cannot have ahead=, because it is not an async generator.")
    if "concurrent" in options and not (streams or wraps_async(fn, guess=True)):
        raise TypeError(f"{title} must be an `async def` for concurrent=, because calls overlap only while they await.")
    return Execution(streams=streams, **options) if streams or options else PLAIN


def item_field(title: str, fields: Sequence[inspect.Parameter]) -> inspect.Parameter:
    """Return the field of a batched method's message, whose type is that of one item."""
    if len(fields) != 1 or fields[0].default is not fields[0].empty or fields[0].kind is fields[0].KEYWORD_ONLY:
        raise TypeError(f"{title} must take one parameter, the list of items. For several values, use a dataclass.")
    (field,) = fields
    if field.annotation is field.empty:
        return field
    annotation: Annotation = field.annotation
    if _LISTS.isdisjoint(annotation.outer_names()):
        raise TypeError(f"{title} gets a list, so annotate {field.name} as list[...] (got {annotation.text}).")
    return field.replace(annotation=annotation.part(item_type))


def item_type(container: object) -> object:
    """Return `X` for `list[X]`, `AsyncIterator[X]` and the like, or an alias of one. Return `Any` if it has none."""
    return next(iter(get_args(union_members(container)[0])), Any)
