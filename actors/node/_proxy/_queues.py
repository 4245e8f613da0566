"""The method queues of a proxy, and the limits for the calls that it has in flight.

A proxy keeps the calls that have no slot, and an exclusive message until the earlier calls have ended. They then
survive the death of the process, and do not take the place of the messages that may pass them.

Only the real actor can end the linger of a batch. So neither an exclusive message nor a drain waits here for a batch.
"""

from collections import Counter
from typing import Final, final

from actors._model.core._execution import Execution, execution_of
from actors._model.mailbox._method_queues import MethodQueue, MethodQueues
lazy from actors._model.mailbox._envelopes import MessageEnvelope

lazy from ._window import ForwardedMessage, InFlightWindow


@final
class ProxyQueues(MethodQueues):
    """Exists from the first concurrent, batched or exclusive message of an incarnation."""

    __slots__ = ("_counts", "_window", "beside")

    def __init__(self, window: InFlightWindow) -> None:
        super().__init__(window.cell.mailbox)
        self._window: Final = window
        self._counts: Counter[Execution] = Counter()
        """The messages in flight beside the window, by method. No count is 0."""
        self.beside = 0
        """Their sum."""

    @property
    def is_running(self) -> bool:
        has_forwarded_all = self.box.cell.ending == "drain" and not self.box.queued
        return self.beside > 0 and not has_forwarded_all

    @property
    def has_earlier_calls(self) -> bool:
        return any(not each.batch_size for each in self._counts) or any(queue.data for queue in self.queues.values())

    @property
    def further_forwarded(self) -> int:
        return self.beside - (0 < self.beside == len(self._window))

    @property
    def has_only_subscriptions(self) -> bool:
        return 0 < self.beside == len(self._window) and all(each.is_subscription for each in self._counts)

    @property
    def has_full_batches(self) -> bool:
        """Whether a batched method of the message loop has all that it may, so that the later messages wait."""
        return any(each.batch_size and not (each.concurrent or self._has_slot(each)) for each in self._counts)

    def fill(self, queue: MethodQueue) -> None:
        self.box.wake()

    def _has_slot(self, execution: Execution) -> bool:
        return self._counts[execution] < max(execution.width, self._window.limit)

    def next_call(self) -> MessageEnvelope | None:
        """Remove and return a call of a method that has a free slot."""
        if (item := self._next_queued()) is None and self.held.data:
            self.advance()
            return self._next_queued()
        return item

    def _next_queued(self) -> MessageEnvelope | None:
        for execution, queue in self.queues.items():
            if queue.data and self._has_slot(execution) and (item := queue.next_call()) is not None:
                return item
        return None

    def begin(self, forwarded: ForwardedMessage) -> None:
        """Count a message that goes beside the window, because others may pass it while the remote actor has it."""
        execution = execution_of(type(forwarded.message))
        waits_for_batches = execution.exclusive and any(each.concurrent for each in self._counts)
        if execution.width or waits_for_batches:
            forwarded.is_beside = True
            self._counts[execution] += 1
            self.beside += 1

    def end(self, forwarded: ForwardedMessage) -> None:
        """Free the slot of a message."""
        execution = execution_of(type(forwarded.message))
        if forwarded.is_beside:
            self._counts[execution] -= 1
            self.beside -= 1
            if not self._counts[execution]:
                del self._counts[execution]
        if execution.exclusive:
            self.pass_barrier()
        self.box.cell.note_lower_load()
