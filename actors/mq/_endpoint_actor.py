"""The base class of the producer and consumer actors.

Their public handlers are synchronous and return a `DeferredReply`, and subclasses rely on that. Ordinarily the actor
would then take its next message at once, which gives neither ordering nor backpressure. Here each handler is dispatched
through an async wrapper that returns only when the operation behind the `DeferredReply` has finished.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, ClassVar, TypeVar

import trio

from actors._core._actor import Actor
from actors._core._handlers import HandlerTable

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Coroutine

    from actors._core._message import Request
    from actors._core._reply import DeferredReply

    Operation = Callable[[], Awaitable[None]]
    AsyncHandler = Callable[[Any, Any], Coroutine[Any, Any, Any]]

M_contra = TypeVar("M_contra", contravariant=True)
R = TypeVar("R")


class EndpointActor(Actor[M_contra]):
    """An actor that finishes each deferred operation before it takes the next message."""

    handlers_: ClassVar[HandlerTable]
    schedule_: Callable[[Operation], None] | None = None  # set while a wrapper runs a handler

    def __init_subclass__(cls, **kwargs: object) -> None:
        super().__init_subclass__(**kwargs)
        handlers = {message: _wrap_sync(fn) for message, fn in cls.handlers_.sync_handlers.items()}
        handlers |= {message: _wrap_async(fn) for message, fn in cls.handlers_.async_handlers.items()}
        cls.handlers_ = HandlerTable({}, handlers)

    def defer_(self, msg: Request[R], operation: Callable[[DeferredReply[R]], Awaitable[None]]) -> DeferredReply[R]:
        """Schedule `operation`, which must complete the returned reply to the current message `msg`."""
        cell = self.context.cell_
        envelope = cell.current
        reply = self.context.later(msg)

        async def run() -> None:
            await operation(reply)
            cell.current = None

        if self.schedule_ is None:  # called by a custom message loop or by another behavior
            self.context.start_soon(operation, reply)
        else:
            # While the message is current, abandoning its ask cancels the operation, and a crash or a kill reports it.
            cell.current = envelope
            self.schedule_(run)
        return reply


def _wrap_sync(handler: Callable[[Any, Any], Any]) -> AsyncHandler:
    async def dispatch(actor: EndpointActor[Any], msg: object) -> object:
        operations: list[Operation] = []
        actor.schedule_ = operations.append
        try:
            result = handler(actor, msg)
        finally:
            actor.schedule_ = None
        for operation in operations:
            await operation()
        return result

    return dispatch


def _wrap_async(handler: AsyncHandler) -> AsyncHandler:
    """Wrap an async override. It may wait for its operation, which therefore needs a task of its own."""

    async def dispatch(actor: EndpointActor[Any], msg: object) -> object:
        result = None
        try:
            async with trio.open_nursery() as nursery:
                actor.schedule_ = nursery.start_soon
                result = await handler(actor, msg)
        except BaseExceptionGroup as group:
            if len(group.exceptions) != 1:
                raise
            error = group.exceptions[0]
            raise error from error.__cause__  # noqa: ASYNC123 (supervisors choose a directive by exception class)
        finally:
            actor.schedule_ = None
        return result

    return dispatch
