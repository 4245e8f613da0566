"""Classify the callables that an application passes in: functions, decorated functions, partials and callable objects.

Only `is_async` is certain. Code that relies on `wraps_async` must also handle the other kind of result.
"""

import inspect
from collections.abc import Callable
from functools import partial, partialmethod
from types import CoroutineType, FunctionType, MethodType
from typing import Any, Final, cast, get_origin

from ._annotation_reader import read_signature

_MAX_LAYERS: Final = 32
_RUNS_EVENT_LOOP: Final = frozenset({"run", "run_until_complete", "async_to_sync"})
"""The names that show that a wrapper runs its coroutine to completion, as with `asyncio.run`."""


def call_target(fn: Any) -> Any:
    """Return the function or class whose code a call of `fn` enters first."""
    for _ in range(_MAX_LAYERS):
        if (inner := _delegate(fn)) is None:
            break
        fn = inner
    return fn


def layers(fn: Any, *, guess: bool = False) -> list[Any]:
    """Return `fn` and the callables that it wraps, outermost first.

    With `guess`, add those in the closure of a nested function and in the attributes of a callable object. That is
    where a decorator without `functools.wraps` keeps its function.
    """
    found = [fn]
    for one in found:  # The list grows during the loop.
        if isinstance(one, type):
            continue
        wrapped = None if type(one) is MethodType else getattr(one, "__wrapped__", None)
        for inner in (_delegate(one), wrapped, *(_captured(one) if guess and wrapped is None else ())):
            if inner is not None and len(found) < _MAX_LAYERS and not any(inner is known for known in found):
                found.append(inner)
    return found


def is_async(fn: object) -> bool:
    """Return whether a call of `fn` enters an `async def`, or a compiled or marked equivalent of one."""
    return is_async_def(fn) or inspect.iscoroutinefunction(call_target(fn))


def is_async_def(fn: object) -> bool:
    """Return whether `fn` itself is an `async def`. A compiled or marked function may return another awaitable."""
    return type(fn) is FunctionType and bool(fn.__code__.co_flags & inspect.CO_COROUTINE)


def wraps_async(fn: object, *, guess: bool = False) -> bool:
    """Return whether `fn` is async, or decorates an async function and can be expected to return its coroutine."""
    for one in layers(fn, guess=guess):
        if is_async(one):
            return True
        if type(one) is FunctionType and not _RUNS_EVENT_LOOP.isdisjoint(one.__code__.co_names) and not guess:
            break
    return False


def is_lambda(fn: object) -> bool:
    """Return whether a call of `fn` enters a lambda, which cannot declare that it returns a coroutine."""
    return getattr(call_target(fn), "__name__", None) == "<lambda>"


def name_of(fn: Any, *, qualified: bool = False) -> str:
    """Return a name for logs and metrics. A partial has that of its function, and an object that of its class."""
    attribute = "__qualname__" if qualified else "__name__"
    while not isinstance(name := getattr(fn, attribute, None), str):
        fn = fn.func if issubclass(fn.__class__, partial) else fn.__class__
    return name


def own_signature(fn: Callable[..., object], *, follow_wrapped: bool = False) -> inspect.Signature:
    """Return the `read_signature` of `fn`, or `(*args)` if Python cannot determine it."""
    try:
        return read_signature(fn, follow_wrapped=follow_wrapped)
    except TypeError, ValueError:
        return inspect.Signature([inspect.Parameter("args", inspect.Parameter.VAR_POSITIONAL)])


def signature_of(fn: Callable[..., object]) -> inspect.Signature:
    """Return the signature of `fn`, or that of the async function to which it passes `*args`."""
    for one in layers(fn, guess=True):
        if one is fn or (is_async(one) and name_of(one) != "__call__"):
            found = own_signature(one, follow_wrapped=True)
            if not passes_arguments(found):
                return found
    return own_signature(fn)


def passes_arguments(signature: inspect.Signature) -> bool:
    """Return whether a signature starts with `*args`, like that of a general-purpose decorator."""
    return any(first.kind is first.VAR_POSITIONAL for first in list(signature.parameters.values())[:1])


def synchronous[**P, T](fn: Callable[P, T], role: str) -> Callable[P, T]:
    """Return `fn` for a caller that cannot await. `role` names the argument in errors.

    Raises `TypeError` if `fn` is async. The returned function raises it if `fn` returns a coroutine.
    """
    check_synchronous(fn, role)

    def call(*args: P.args, **kwargs: P.kwargs) -> T:
        result = fn(*args, **kwargs)
        refuse_coroutine(result, fn, role)
        return result

    vars(call)["__wrapped__"] = fn
    return call


def check_synchronous(fn: object, role: str) -> None:
    """Raise `TypeError` if `fn` is async."""
    if is_async(fn):
        raise _cannot_await(fn, role)


def refuse_coroutine(result: object, fn: object, role: str) -> None:
    """If `fn` has returned a coroutine as its `result`, close that and raise `TypeError`."""
    if type(result) is CoroutineType:
        result.close()  # pyright: ignore[reportUnknownMemberType]
        raise _cannot_await(fn, role)


async def resolved(result: Any) -> Any:
    """Return the result of a function that may or may not be async, awaiting it if necessary."""
    return await result if inspect.isawaitable(result) else result


def _cannot_await(fn: object, role: str) -> TypeError:
    return TypeError(
        f"{role} must not return a coroutine, because nothing would await it, but {name_of(fn, qualified=True)} "
        "does. Run async code in an `async def` handler or in a task."
    )


def _delegate(fn: Any) -> Any:
    """Return the callable to which Python itself passes a call of `fn`, or None."""
    cls = cast("Any", type(fn))
    if cls is FunctionType or issubclass(cls, type):
        return None
    if isinstance(origin := get_origin(fn), type):  # Such as `Worker[int]`.
        return origin
    if cls in (MethodType, staticmethod, classmethod):
        return fn.__func__
    if issubclass(cls, partial | partialmethod):
        return fn.func
    # An `AsyncMock` declares itself async, although its `__call__` is not.
    if not callable(fn) or inspect.iscoroutinefunction(fn):
        return None
    return cls.__call__ if type(cls.__call__) is FunctionType else None


def _captured(fn: Any) -> list[Any]:
    values: list[Any] = []
    if type(fn) is not FunctionType:
        values += getattr(fn, "__dict__", {}).values()
    elif fn.__code__.co_qualname.rpartition(".")[0].endswith("<locals>"):  # A method is not a wrapper.
        for cell in fn.__closure__ or ():
            try:
                values.append(cell.cell_contents)
            except ValueError:  # The variable is not assigned yet.
                continue
    return [value for value in values if callable(value) and not isinstance(value, type)]
