"""Mailboxes that report each `tell` and `send` to the system's tracer.

`fast_path_limit` stays 0, so every message goes through `offer` and the fast path needs no tracing check.
"""

from typing import TYPE_CHECKING, ClassVar, final

from actors._model.telemetry._tracing import TracedMessage
lazy from actors._model.core._cell import Cell

from ._envelopes import MarkedEnvelope, MessageEnvelope, TracedEnvelope
from ._queue import MessageQueue

if TYPE_CHECKING:
    _Base = MessageQueue
else:
    _Base = object


class TracingMixin(_Base):
    """A mixin that adds tracing to a message queue."""

    __slots__ = ()

    has_fast_path: ClassVar[bool] = False

    def offer(self, item: MessageEnvelope) -> bool:
        return super().offer(with_trace(self.cell, item))

    def offer_broadcast(self, item: MessageEnvelope, expects_gaps: bool = False) -> bool:
        return super().offer_broadcast(item if self.closed else with_trace(self.cell, item), expects_gaps)

    def overflow(self, item: MessageEnvelope) -> None:
        super().overflow(with_trace(self.cell, item) if self.is_gated else item)

    async def send(self, item: MessageEnvelope) -> None:
        await super().send(with_trace(self.cell, item))  # capture the sender's context before it blocks


def with_trace(cell: Cell, item: MessageEnvelope) -> MessageEnvelope:
    """Return `item` with trace data attached, if the tracer wants it. Already wrapped envelopes are unchanged."""
    message, sender, ask = item
    tracer = cell.system.tracer
    if tracer is None or ask is not None or item.__class__ not in (tuple, MarkedEnvelope):
        return item
    trace = TracedMessage(None if sender is None else sender.path, cell.path, message, is_told=True)
    if not tracer.telling(trace):
        return item
    told = TracedEnvelope(item)
    told.trace = trace
    if isinstance(item, MarkedEnvelope):
        told.mark = item.mark
    return told


@final
class TracedMessageQueue(TracingMixin, MessageQueue):
    """A traced message queue without a budget."""

    __slots__ = ()
