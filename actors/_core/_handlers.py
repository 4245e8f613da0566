"""The `@handles` decorator and the dispatch tables built from it."""

from __future__ import annotations

import inspect
from functools import partial, partialmethod
from types import CoroutineType, FunctionType
from typing import TYPE_CHECKING, Any, Generic, TypeVar, cast, final, overload

import attrs
import trio

from actors._errors import HandlerDoubled, HandlerMissing
from lifecycle._util._annotations import runtime_class, union_members
from lifecycle._util._callables import call_target, is_async, is_lambda, layers, resolved, wraps_async

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine

    from ._message import Asked
    from ._reply import DeferredReply

R = TypeVar("R")
S = TypeVar("S")
Q = TypeVar("Q")

COROUTINE: Any = CoroutineType
"""Typed as `Any`, so that comparing a reply's type with it narrows nothing."""

PLAIN_HANDLER = "A handler that is not an `async def`"
"""The role of a synchronous handler in the error of `refuse_coroutine`."""

_MARK = "__tenure_handles__"


@final
class _Handles(Generic[Q, R]):
    def __init__(self, message_type: type[object]) -> None:
        self._message_type = message_type

    @overload
    def __call__(self, fn: Callable[[S, Q], DeferredReply[R]], /) -> Callable[[S, Q], DeferredReply[R]]: ...
    @overload
    def __call__(self, fn: Callable[[S, Q], Coroutine[Any, Any, R]], /) -> Callable[[S, Q], Coroutine[Any, Any, R]]: ...
    @overload
    def __call__(
        self, fn: Callable[[S, Q], Coroutine[Any, Any, R | DeferredReply[R]]], /
    ) -> Callable[[S, Q], Coroutine[Any, Any, R | DeferredReply[R]]]: ...
    @overload
    def __call__(self, fn: Callable[[S, Q], R], /) -> Callable[[S, Q], R]: ...
    @overload
    def __call__(self, fn: Callable[[S, Q], R | DeferredReply[R]], /) -> Callable[[S, Q], R | DeferredReply[R]]: ...
    def __call__(self, fn: Callable[[S, Q], object], /) -> Callable[[S, Q], object]:
        setattr(fn, _MARK, self._message_type)
        if inspect.isfunction(fn):
            # The message loop is protected from KeyboardInterrupt so that it loses no message; user code is not.
            trio.lowlevel.disable_ki_protection(fn)
        return fn


@overload
def handles(message_type: type[Asked[Q, R]], /) -> _Handles[Q, R]: ...  # type: ignore[overload-overlap]  # pyright: ignore[reportOverlappingOverload]  # the first match wins
@overload
def handles(message_type: type[Q], /) -> _Handles[Q, None]: ...
def handles(message_type: object, /) -> object:
    """Mark a method of an `Actor` as the handler for `message_type` and its subclasses.

    A `def` handler cannot suspend, so `ask` can run it inline when the actor is idle. An `async def` handler may await,
    and the next message waits until it returns. A handler for a `Request[R]` returns an `R` or `context.later(msg)`.
    Dispatch ignores the arguments of a generic class. Raises `TypeError` if `message_type` is not a class.

    Other decorators can be above or below this one. A `def` handler that returns a coroutine must be annotated to
    return `Awaitable` or `Coroutine`.

    Example::

        class Fetch(Request[str]): ...

        class Fetcher(Actor[Fetch]):
            @handles(Fetch)
            async def fetch(self, msg: Fetch) -> str:
                await trio.sleep(0.01)
                return "done"

        fetcher = await system.spawn(Fetcher)
        assert await fetcher.ask(Fetch()) == "done"
    """
    members = union_members(message_type)
    if len(members) != 1 or runtime_class(members[0]) is None:
        raise TypeError(
            f"@handles requires a message class (got {message_type!r}). For a union, write one method per class."
        )
    return _Handles[Any, Any](members[0])


@attrs.define(eq=False)
class HandlerTable:
    """The handlers of an actor class by message class, built when the class is defined."""

    sync_handlers: dict[type[object], Callable[[Any, Any], Any]]
    async_handlers: dict[type[object], Callable[[Any, Any], Coroutine[Any, Any, Any]]]
    declared: list[object] = attrs.field(factory=list[object])
    """The arguments of `@handles`, such as `Batch[int]`."""
    is_context_checked: bool = False
    """Whether an instance was checked for an attribute named `context` of its own."""

    def takes(self, message_type: type[object]) -> bool:
        """Return whether `message_type` or one of its bases has a handler."""
        return any(base in self.sync_handlers or base in self.async_handlers for base in message_type.__mro__)

    def adopt(self, message_type: type[object]) -> bool:
        """Cache the nearest base class's handler under `message_type`. Return False if there is none."""
        for base in message_type.__mro__:
            if base in self.sync_handlers:
                self.sync_handlers[message_type] = self.sync_handlers[base]
                return True
            if base in self.async_handlers:
                self.async_handlers[message_type] = self.async_handlers[base]
                return True
        return False


def compile_handlers(cls: type[object]) -> HandlerTable:
    """Collect the `@handles` methods of `cls` and its bases. Raise `HandlerDoubled` for duplicates."""
    found: dict[type[object], tuple[str, Any]] = {}
    methods, table = _methods(cls), HandlerTable({}, {})
    # A mark below a decorator that hides it comes last, because a helper may also refer to a handler.
    for guess in (False, True):
        for name, method in list(methods.items()):
            message_type = runtime_class(annotation := _mark(cls, name, guess))
            if message_type is None or (guess and message_type in found):
                continue
            if message_type in found:
                raise HandlerDoubled(cls, message_type, (found[message_type][0], name))
            found[message_type] = (name, method)
            table.declared.append(annotation)
            del methods[name]
    for message_type, (name, method) in found.items():
        fn = _as_function(name, method)
        if wraps_async(method, guess=True) or is_lambda(method) or _returns_awaitable(method):
            table.async_handlers[message_type] = fn if is_async(method) else _awaiting(fn)
        else:
            table.sync_handlers[message_type] = fn
    return table


def check_complete(cls: type[object], protocol: object, table: HandlerTable) -> None:
    """Raise `HandlerMissing` if a message class in `Actor[...]` has no handler."""
    missing = tuple(t for t in message_classes(protocol) if not table.takes(t))
    if missing:
        raise HandlerMissing(cls, missing)


def message_classes(protocol: object) -> tuple[type[object], ...]:
    """Return the classes in a union of message types, ignoring `object` and members that are not classes."""
    classes = (runtime_class(annotation) for annotation in union_members(protocol))
    return tuple(dict.fromkeys(cls for cls in classes if cls is not None and cls is not object))


def message_annotations(*protocols: object) -> list[Any]:
    """Return the message classes with their type arguments, for serialization. Concrete arguments win over none."""
    found = [one for union in protocols for one in union_members(union) if runtime_class(one) not in (None, object)]
    concrete = {runtime_class(one) for one in found if not getattr(one, "__parameters__", ())}
    kept = [one for one in found if not getattr(one, "__parameters__", ()) or runtime_class(one) not in concrete]
    return [one for index, one in enumerate(kept) if one not in kept[:index]]


def _methods(cls: type[object]) -> dict[str, Any]:
    """Return the methods by name, unbound. A subclass disables one by setting it to None."""
    attributes = {name: value for base in reversed(cls.__mro__) for name, value in vars(base).items()}
    return {
        name: value
        for name, value in attributes.items()
        if callable(value) or value.__class__ in (partialmethod, classmethod)
    }


def _mark(cls: type[object], name: str, guess: bool) -> object:
    """Return the message class of a method or of one that it overrides, so that an override needs no decorator."""
    for method in (vars(base)[name] for base in cls.__mro__ if name in vars(base)):
        for layer in layers(method, guess=True) if guess else (method,):
            if runtime_class(mark := getattr(layer, _MARK, None)):
                return mark
    return None


def _as_function(name: str, method: Any) -> Callable[[Any, Any], Any]:
    """Return a function of the actor and the message. A descriptor decides for itself how it is bound."""
    if method.__class__ in (FunctionType, partial) or not hasattr(method.__class__, "__get__"):
        return cast("Callable[[Any, Any], Any]", method)
    return trio.lowlevel.disable_ki_protection(lambda actor, message: getattr(actor, name)(message))


def _returns_awaitable(method: object) -> bool:
    """Return whether a plain `def` is annotated as returning a coroutine. Compares text, which needs no imports."""
    try:
        annotation = getattr(call_target(method), "__annotations__", {}).get("return")
    except NameError:  # Python 3.14 evaluates annotations here.
        return False
    return str(annotation).strip("'\"").partition("[")[0].rpartition(".")[2] in ("Awaitable", "Coroutine")


def _awaiting(fn: Callable[[Any, Any], Any]) -> Callable[[Any, Any], Coroutine[Any, Any, Any]]:
    """Adapt a handler that need not return a coroutine each time, such as one behind a cache."""

    @trio.lowlevel.disable_ki_protection
    async def call(actor: object, message: object) -> Any:
        return await resolved(fn(actor, message))

    return call
