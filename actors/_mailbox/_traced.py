"""Mailboxes of a system with a tracer, which is told of every message that is told.

They send everything through `offer` (`fast_path_limit` is 0), so that a mailbox without a tracer pays nothing for it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, final

from actors._telemetry._tracing import TracedMessage

from ._queue import MessageQueue, TracedEnvelope

if TYPE_CHECKING:
    from actors._core._cell import Cell

    from ._queue import MessageEnvelope
    from ._settings import Mailbox

    _Base = MessageQueue
else:
    _Base = object


class TracingMixin(_Base):
    """What any mailbox has beside, under a tracer."""

    __slots__ = ()

    def offer(self, item: MessageEnvelope) -> bool:
        return super().offer(_with_trace(self.cell, item))

    async def send(self, item: MessageEnvelope) -> None:
        await super().send(_with_trace(self.cell, item))  # now, in the task of the sender: it may have to wait for room

    def open(self) -> None:
        super().open()
        self.fast_path_limit = 0

    def reopen(self) -> None:
        super().reopen()
        self.fast_path_limit = 0


def _with_trace(cell: Cell, item: MessageEnvelope) -> MessageEnvelope:
    """The same item, with what the tracer has said of it. It is asked once."""
    message, sender, ask = item
    tracer = cell.system.tracer
    if tracer is None or ask is not None or item.__class__ is not tuple:
        return item
    trace = TracedMessage(None if sender is None else sender.path, cell.path, message, is_told=True)
    if not tracer.telling(trace):
        return item
    told = TracedEnvelope(item)
    told.trace = trace
    return told


@final
class TracedMessageQueue(TracingMixin, MessageQueue):
    """A mailbox without a budget."""

    __slots__ = ()


def create_traced_mailbox(spec: Mailbox, cell: Cell) -> MessageQueue:
    """The mailbox of an actor."""
    system = cell.system
    if spec.budget is None:
        return TracedMessageQueue(spec, cell, system.slice, system.control_types)
    from ._budgeted import TracedBudgetedMessageQueue

    return TracedBudgetedMessageQueue(spec, spec.budget, cell, system.slice, system.control_types)
