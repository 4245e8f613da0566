"""The exceptions that a handler declares with `@handles(raises=)`. Each fails one request, and the actor continues.

Design: The handler table holds a wrapper, so the message loop has no check and other handlers pay nothing. The method
itself is not replaced. Its other decorators therefore see the exception in whichever order they are written, so that a
transaction still rolls back, and a direct call such as `super().get(msg)` raises as usual.
"""

import logging
from collections.abc import Callable, Coroutine
from functools import wraps
from typing import Any, Final, cast
from weakref import WeakKeyDictionary

from lifecycle._util._error_observers import report_caught
from lifecycle._util._exception_tree import leaves
from lifecycle._util._exceptions import split_cancelled
lazy from actors._model.mailbox._envelopes import MessageEnvelope

from ._deferred import deferred_of
lazy from ._actor import Actor
lazy from ._cell import Cell

type ErrorClasses = tuple[type[Exception], ...]

_DECLARED: Final[WeakKeyDictionary[type[object], ErrorClasses]] = WeakKeyDictionary()
"""What any handler in this process has declared, by message class. The ref of a remote actor has no handler table."""


def check_raises(raises: object) -> ErrorClasses:
    """Return the argument `raises` as a tuple. Raise `TypeError` unless it has only subclasses of `Exception`."""
    classes = cast("tuple[object, ...]", raises) if isinstance(raises, tuple) else (raises,)
    for cls in classes:
        if not (isinstance(cls, type) and issubclass(cls, BaseException)):
            raise TypeError(
                f"raises= requires an exception class or a tuple of them, such as (KeyError, ValueError) (got {cls!r})"
            )
        if not issubclass(cls, Exception):
            raise TypeError(
                f"raises= requires subclasses of Exception (got {cls.__qualname__}). A cancellation or a request to"
                " exit must pass through the handler, so remove that class."
            )
    return cast("ErrorClasses", classes)


def declare(message_type: type[object], raises: ErrorClasses) -> None:
    """Record that a handler of `message_type` expects these exceptions."""
    _DECLARED[message_type] = tuple(dict.fromkeys((*_DECLARED.get(message_type, ()), *raises)))


def declared_for(message: object) -> ErrorClasses:
    """Return the exceptions that the handlers in this process have declared for the message's class or its bases."""
    return tuple(cls for base in type(message).__mro__ for cls in _DECLARED.get(base, ()))


def catching_sync(handler: Callable[[Any, Any], Any], raises: ErrorClasses) -> Callable[[Any, Any], Any]:
    """Wrap a `def` handler, so that the exceptions in `raises` fail its request."""

    @wraps(handler)
    def call(actor: Actor[Any], message: object) -> object:
        cell = actor.context.cell_
        item = cell.current
        try:
            return handler(actor, message)
        except Exception as error:
            if not _fail_if_declared(cell, item, error, raises):
                raise
        return None

    return call


def catching_async(
    handler: Callable[[Any, Any], Coroutine[Any, Any, Any]], raises: ErrorClasses
) -> Callable[[Any, Any], Coroutine[Any, Any, Any]]:
    """Like `catching_sync`, for an async handler."""

    @wraps(handler)
    async def call(actor: Actor[Any], message: object) -> object:
        cell = actor.context.cell_
        item = cell.current
        try:
            return await handler(actor, message)
        except (Exception, BaseExceptionGroup) as raised:
            # A nursery that is cancelled while one of its tasks fails raises both in one group.
            cancelled, error = split_cancelled(raised)
            if error is None or not _fail_if_declared(cell, item, error, raises):
                raise
        if cancelled is not None:
            raise cancelled
        return None

    return call


def _fail_if_declared(cell: Cell, item: MessageEnvelope | None, raised: BaseException, raises: ErrorClasses) -> bool:
    """Fail the request `item` and return True, if `raised` is declared or is a group of declared exceptions.

    The caller gets the first member of such a group. Its `except` clause then works however many tasks have failed.
    """
    if item is None or not (errors := declared_errors(raised, raises)):
        return False
    is_received = deferred_of(cell).fail_request(item, errors[0])
    for error in errors[1:] if is_received else errors:
        log_unreceived(cell, type(item[0]), error)
    return True


def declared_errors(raised: BaseException, raises: ErrorClasses) -> list[BaseException]:
    """Return `raised`, or the members of a group from a nursery. Return nothing unless all of them are declared."""
    is_from_nursery = type(raised) is ExceptionGroup and ExceptionGroup not in raises  # `Exception` matches it too.
    errors = [raised] if isinstance(raised, raises) and not is_from_nursery else leaves(raised)
    return [*errors] if all(isinstance(error, raises) for error in errors) else []


def log_unreceived(cell: Cell, message_type: type[object], error: BaseException) -> None:
    """Log a declared exception that no caller gets."""
    report_caught(error, cell.path, cell.system, excuse="declared")
    text = "raised %r while handling %s, and no caller received it"
    cell.system.log_(cell, logging.WARNING, text, error, message_type.__qualname__, error=error)
