"""Select the handlers that an actor's messages go to.

`bind` copies the handler tables of the current behavior to the cell, where the message loop reads them. Tracing and
budgets wrap the handlers here, so the loop has no check for either.
"""

from collections.abc import Callable
from functools import partial
from typing import Any, final

from actors._errors import InvalidSetting
from actors._model.mailbox._envelopes import MessageEnvelope, uncharge
from actors._model.mailbox._queue import NO_HANDLERS, NONE_INLINE

from ._execution import execution_of
lazy from ._actor import Actor
lazy from ._cell import Cell
lazy from ._trace_hooks import traced_async, traced_sync

type _Wrap = Callable[[Cell, Callable[[Any, Any], Any]], Callable[[Any, Any], Any]]


def bind(cell: Cell, target: Actor[Any]) -> None:
    """Dispatch subsequent messages to the handlers of `target`."""
    table = target.handlers_
    cell.target = target
    cell.sync_handlers = table.sync_handlers
    cell.async_handlers = table.async_handlers
    tracer = cell.system.tracer
    if tracer is not None:
        _wrap_handlers(cell, partial(traced_sync, tracer), partial(traced_async, tracer))
    if cell.mailbox.charged:
        _wrap_handlers(cell, _releasing_sync, _releasing_async)
    target.context = cell.context
    if cell.mailbox.inline is not NO_HANDLERS:
        dispatch_inline(cell)


def adopt_subclass(cell: Cell, item: MessageEnvelope) -> bool:
    """Register a base class's handler for this message class and requeue the message. Return False if none fits."""
    cell.current = None
    message, _, _ = item
    if cell.target is None or not cell.target.handlers_.adopt(type(message)):
        return False
    if cell.system.tracer is not None or cell.mailbox.charged:
        bind(cell, cell.target)  # the table in use is a copy
    cell.mailbox.put_back([item])
    return True


def _wrap_handlers(cell: Cell, wrap_sync: _Wrap, wrap_async: _Wrap) -> None:
    """Replace the actor's tables with copies, whose handlers are wrapped."""
    cell.sync_handlers = {message: wrap_sync(cell, fn) for message, fn in cell.sync_handlers.items()}
    calls = {} if cell.target is None else cell.target.handlers_.calls  # `RunningCall` does this itself.
    cell.async_handlers = {
        message: fn if execution_of(message) in calls else wrap_async(cell, fn)
        for message, fn in cell.async_handlers.items()
    }


def _releasing_sync(cell: Cell, fn: Callable[[Any, Any], Any]) -> Callable[[Any, Any], Any]:
    """Wrap a handler so that it releases its message's permit."""

    def handler(target: object, message: object) -> object:
        item = cell.current
        try:
            return fn(target, message)
        finally:
            if item is not None:
                uncharge(item)

    return handler


def _releasing_async(cell: Cell, fn: Callable[[Any, Any], Any]) -> Callable[[Any, Any], Any]:
    async def handler(target: object, message: object) -> object:
        item = cell.current
        try:
            return await fn(target, message)
        finally:
            if item is not None:
                uncharge(item)

    return handler


# -- behaviors


@final
class Behaviors:
    """The behaviors that `become` has replaced in the current incarnation."""

    __slots__ = ("original", "stack")

    def __init__(self, original: Actor[Any]) -> None:
        self.original: Actor[Any] = original
        """The instance that the factory created. Its hooks apply even after `become`."""
        self.stack: list[Actor[Any]] = []


def become(cell: Cell, behavior: Actor[Any], replace: bool) -> None:
    """See `ActorContext.become`."""
    if cell.target is None:
        raise InvalidSetting(f"become() requires a class actor, but {cell.path} is a function actor")
    if cell.behaviors is None:
        cell.behaviors = Behaviors(cell.target)
    if not replace:
        cell.behaviors.stack.append(cell.target)
    bind(cell, behavior)


def unbecome(cell: Cell) -> bool:
    """Restore the previous behavior. Return False if there is none."""
    if cell.behaviors is None or not cell.behaviors.stack:
        return False
    bind(cell, cell.behaviors.stack.pop())
    return True


# -- inline dispatch


def dispatch_inline(cell: Cell) -> None:
    """Allow callers to run synchronous handlers inline while the loop is parked, if the settings permit it."""
    target, box = cell.target, cell.mailbox
    if target is not None and not box.closed:
        if box.charged or box.is_gated or cell.namespace.term is not None:  # Only the message loop checks these.
            box.inline = NONE_INLINE
        else:
            box.inline = target.handlers_.sync_handlers if cell.body.inline and target.inline else NONE_INLINE
