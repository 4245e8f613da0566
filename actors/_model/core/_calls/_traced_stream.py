"""Show a whole stream to the tracer as one ask."""

import logging
from collections.abc import Callable
from contextvars import copy_context

import trio

from actors._model.core._trace_hooks import ask_traced
lazy from actors._model.telemetry._tracing import Tracer

lazy from ._stream_ask import StreamAsk


async def offer_traced(tracer: Tracer, ask: StreamAsk, offer: Callable[[], None]) -> None:
    """Call `offer` inside `tracer.traced`, which lasts until the stream has ended or its consumer has left.

    The consumer has no nursery, and may run on asyncio, so the tracer gets a system task. That ends with the request.
    """
    offered, ended, scope = trio.Event(), trio.Event(), trio.CancelScope()
    refusal: Exception | None = None
    failure: BaseException | None = None

    def on_end() -> None:
        nonlocal failure
        failure = ask.error  # The consumer takes it away, and may run first.
        ended.set()

    async def answer() -> None:
        await trio.lowlevel.checkpoint_if_cancelled()
        ask.on_end = on_end
        offer()
        offered.set()
        await ended.wait()
        if failure is not None:
            raise failure

    async def trace() -> None:
        nonlocal refusal
        try:
            with scope:
                await ask_traced(tracer, ask, answer())
        except Exception as error:
            if not offered.is_set():
                refusal = error
            elif error is not failure:
                ask.cell.system.log_(ask.cell, logging.ERROR, "has a tracer that raised %r", error, error=error)
        offered.set()

    trio.lowlevel.spawn_system_task(trace, name="traced stream", context=copy_context())
    try:
        await offered.wait()
    except BaseException:
        scope.cancel()
        raise
    if refusal is not None:
        raise refusal
