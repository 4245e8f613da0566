"""Wrappers that call the tracer around asks and handlers."""

from collections.abc import Callable, Coroutine
from contextlib import ExitStack
from typing import Any, Self, final

from actors._model.telemetry._tracing import TracedMessage, Tracer
lazy from actors._model.mailbox._envelopes import MessageEnvelope

lazy from ._cell import Cell
lazy from ._inbox import Inbox
lazy from ._reply import Ask


async def ask_traced(tracer: Tracer, ask: Ask, answer: Coroutine[Any, Any, Any]) -> Any:
    """Await `answer` inside `tracer.traced`."""
    ask.trace = TracedMessage(None if ask.sender is None else ask.sender.path, ask.cell.path, ask.message)
    try:
        return await tracer.traced(ask.trace, answer)
    finally:
        answer.close()  # a tracer that raises may never have awaited it


def trace_of(item: MessageEnvelope | None) -> TracedMessage | None:
    """Return the trace data of a message, if any."""
    if item is None:
        return None
    _, _, ask = item
    return getattr(item if ask is None else ask, "trace", None)


def traced_sync(tracer: Tracer, cell: Cell, fn: Callable[[Any, Any], Any]) -> Callable[[Any, Any], Any]:
    """Wrap a handler in `tracer.handling`."""

    def handler(target: object, message: object) -> object:
        trace = trace_of(cell.current)
        if trace is None:
            return fn(target, message)
        with tracer.handling(trace):
            return fn(target, message)

    return handler


def traced_async(tracer: Tracer, cell: Cell, fn: Callable[[Any, Any], Any]) -> Callable[[Any, Any], Any]:
    async def handler(target: object, message: object) -> object:
        trace = trace_of(cell.current)
        if trace is None:
            return await fn(target, message)
        with tracer.handling(trace):
            return await fn(target, message)

    return handler


@final
class TracedInbox:
    """An inbox proxy that processes each message inside `tracer.handling`. Exiting `span` ends the last one."""

    def __init__(self, tracer: Tracer, cell: Cell, inbox: Inbox[Any], span: ExitStack) -> None:
        self._tracer = tracer
        self._cell = cell
        self._inbox = inbox
        self._span = span

    def __getattr__(self, name: str) -> Any:
        return getattr(self._inbox, name)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Any:
        self._span.close()
        message = await self._inbox.__anext__()
        trace = trace_of(self._cell.current)
        if trace is not None:
            self._span.enter_context(self._tracer.handling(trace))
        return message
