"""The `@handles` decorator and the dispatch tables built from it."""

from __future__ import annotations

import inspect
from typing import TYPE_CHECKING, Any, Generic, TypeVar, final, get_args, get_origin, overload

import attrs
import trio

from actors._errors import HandlerDoubled, HandlerMissing

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine

    from ._message import Asked
    from ._reply import Later

R = TypeVar("R")
S = TypeVar("S")
Q = TypeVar("Q")

_MARK = "__tenure_handles__"


@final
class _Handles(Generic[Q, R]):
    def __init__(self, message_type: type[object]) -> None:
        self._message_type = message_type

    @overload
    def __call__(self, fn: Callable[[S, Q], Later[R]], /) -> Callable[[S, Q], Later[R]]: ...
    @overload
    def __call__(self, fn: Callable[[S, Q], Coroutine[Any, Any, R]], /) -> Callable[[S, Q], Coroutine[Any, Any, R]]: ...
    @overload
    def __call__(
        self, fn: Callable[[S, Q], Coroutine[Any, Any, R | Later[R]]], /
    ) -> Callable[[S, Q], Coroutine[Any, Any, R | Later[R]]]: ...
    @overload
    def __call__(self, fn: Callable[[S, Q], R], /) -> Callable[[S, Q], R]: ...
    @overload
    def __call__(self, fn: Callable[[S, Q], R | Later[R]], /) -> Callable[[S, Q], R | Later[R]]: ...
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
    Raises `TypeError` if `message_type` is not a class.
    """
    if not inspect.isclass(message_type):
        raise TypeError(
            f"@handles requires a message class (got {message_type!r}). For a union, write one method per class."
        )
    return _Handles[Any, Any](message_type)


@attrs.frozen(eq=False)
class HandlerTable:
    """The handlers of an actor class by message class, built when the class is defined."""

    sync_handlers: dict[type[object], Callable[[Any, Any], Any]]
    async_handlers: dict[type[object], Callable[[Any, Any], Coroutine[Any, Any, Any]]]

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
    for name in _method_names(cls):
        fn = getattr(cls, name)
        if not callable(fn):
            continue  # a subclass has disabled the handler
        message_type = getattr(fn, _MARK, None)
        if message_type is None:
            message_type = _inherited_mark(cls, name)
        if message_type is None:
            continue
        if message_type in found:
            raise HandlerDoubled(cls, message_type, (found[message_type][0], name))
        found[message_type] = (name, fn)
    sync_handlers: dict[type[object], Any] = {}
    async_handlers: dict[type[object], Any] = {}
    for message_type, (_, fn) in found.items():
        (async_handlers if _is_async(fn) else sync_handlers)[message_type] = fn
    return HandlerTable(sync_handlers, async_handlers)


def check_complete(cls: type[object], protocol: object, table: HandlerTable) -> None:
    """Raise `HandlerMissing` if a message class in `Actor[...]` has no handler."""
    missing = tuple(t for t in message_classes(protocol) if not table.takes(t))
    if missing:
        raise HandlerMissing(cls, missing)


def message_classes(protocol: object) -> tuple[type[object], ...]:
    """Return the classes in a union of message types, ignoring members that are not classes."""
    if isinstance(protocol, type):
        return () if protocol is object else (protocol,)
    origin = get_origin(protocol)
    if isinstance(origin, type) and not get_args(protocol):
        return (origin,)
    classes: list[type[object]] = []
    for part in get_args(protocol):
        classes.extend(message_classes(get_origin(part) if isinstance(get_origin(part), type) else part))
    return tuple(classes)


def _method_names(cls: type[object]) -> list[str]:
    names: dict[str, None] = {}
    for base in reversed(cls.__mro__):
        for name, value in vars(base).items():
            if callable(value):
                names[name] = None
    return list(names)


def _is_async(fn: Any) -> bool:
    """Return whether `fn` is a coroutine function or wraps one with `functools.wraps`."""
    return inspect.iscoroutinefunction(fn) or inspect.iscoroutinefunction(inspect.unwrap(fn))


def _inherited_mark(cls: type[object], name: str) -> type[object] | None:
    """Return the message class of the overridden method, so that an override needs no decorator."""
    for base in cls.__mro__:
        mark = getattr(vars(base).get(name), _MARK, None)
        if isinstance(mark, type):
            return mark
    return None
