"""Request tracing: who asked whom, and who told whom. For those who want it; without a tracer a message pays nothing
for it."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Any, Protocol, TypeVar

import attrs

if TYPE_CHECKING:
    from collections.abc import Awaitable
    from contextlib import AbstractContextManager

R = TypeVar("R")


@attrs.define(eq=False)
class TracedMessage:
    """One message, as a tracer sees it: the same object where it is sent and where it is handled. In another process it
    is another one, which has `traceparent` and no `note`."""

    asker: str | None
    """The path of the actor that sends it; None for a sender outside the actors."""
    target: str
    """The path of the actor that gets it."""
    message: object
    is_told: bool = False
    """Whether nobody waits for an answer."""
    note: object = None
    """The tracer's own: what goes with the message to `handling`."""
    traceparent: str | None = None
    """What goes with it to another process, if the tracer has set it: the span that the message belongs to, as W3C's
    *Trace Context* has it."""
    tracestate: str | None = None
    """The W3C `tracestate` header that is sent to other processes, if the tracer sets it."""
    baggage: str | None = None
    """The W3C `baggage` header that is sent to other processes, if the tracer sets it."""


class Tracer(Protocol):
    """What `open_system(tracer=...)` takes. A system with a tracer dispatches nothing inline."""

    async def traced(self, ask: TracedMessage, answer: Awaitable[R], /) -> R:
        """Await `answer` and return it, and note what happened around it. In the task of the asker."""
        ...

    def telling(self, told: TracedMessage, /) -> bool:
        """A message is sent for which nobody waits. Whether `handling` is to be called for it. In the task of the
        sender."""
        ...

    def handling(self, traced: TracedMessage, /) -> AbstractContextManager[object]:
        """Entered before the handler of the message and left after it, by its exception if it raises. In the actor's
        task; context variables that it sets are seen by the handler, and so by what this asks and tells."""
        ...


def clear_trace_context() -> None:
    """Drop the OpenTelemetry span and baggage that the current task inherited. Never imports OpenTelemetry.

    An actor outlives the request that spawned it, so it must not attribute later work to that request. This also
    applies without a tracer, because log records and instrumented libraries read the same context.
    """
    context: Any = sys.modules.get("opentelemetry.context")
    if context is not None and context.get_current():
        context.attach(context.Context())  # Never detached: the context ends with the task.
