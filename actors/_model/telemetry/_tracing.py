"""The `Tracer` interface for optional request tracing."""

import sys
from collections.abc import Awaitable
from contextlib import AbstractContextManager
from typing import Any, Protocol

import attrs

from lifecycle._util._contents import class_only


@attrs.define(eq=False)
class TracedMessage:
    """The trace data of one message.

    Within a process, sender and handler see the same object. A remote handler gets a copy that has the W3C headers but
    no `note`.
    """

    asker: str | None
    """The sender's path, or None if the message was not sent by an actor."""
    target: str
    """The recipient's path."""
    message: object = attrs.field(repr=class_only)
    is_told: bool = False
    """Whether the message was sent with `tell` or `send`, so that no reply is expected."""
    note: object = attrs.field(default=None, repr=class_only)
    """Arbitrary data that the tracer passes from the sender to `handling`."""
    traceparent: str | None = None
    """The W3C `traceparent` header that is sent to other processes, if the tracer sets it."""
    tracestate: str | None = None
    """The W3C `tracestate` header that is sent to other processes, if the tracer sets it."""
    baggage: str | None = None
    """The W3C `baggage` header that is sent to other processes, if the tracer sets it."""


@attrs.frozen
class TracedJob:
    """The `message` of a `TracedMessage` that is an app's job. `attempt` is None at its enqueue."""

    name: str
    id: str
    attempt: int | None = None


class Tracer(Protocol):
    """The interface for `open_system(tracer=...)` and `App(tracer=...)`. A tracer disables inline dispatch.

    For a job, `telling` traces the enqueue, and `handling` wraps every attempt, in its thread or task. Only the W3C
    headers pass between them. The `message` has the job's `name`, `id` and `attempt`, which is None at the enqueue.
    """

    async def traced[R](self, ask: TracedMessage, answer: Awaitable[R], /) -> R:
        """Trace an ask: await `answer` and return its result. Runs in the caller's task."""
        ...

    def telling(self, told: TracedMessage, /) -> bool:
        """Trace a `tell` or `send`, and return whether to call `handling` for it. Runs in the sender's task."""
        ...

    def handling(self, traced: TracedMessage, /) -> AbstractContextManager[object]:
        """Return a context manager that wraps the handler and sees its exception, if any.

        It runs in the actor's task. Context variables that it sets are visible to the handler and its outgoing calls.
        """
        ...


def clear_trace_context() -> None:
    """Drop the OpenTelemetry span and baggage that the current task inherited. Never imports OpenTelemetry.

    An actor outlives the request that spawned it, so it must not attribute later work to that request. This also
    applies without a tracer, because log records and instrumented libraries read the same context.
    """
    context: Any = sys.modules.get("opentelemetry.context")
    if context is not None and context.get_current():
        context.attach(context.Context())  # Never detached: the context ends with the task.
