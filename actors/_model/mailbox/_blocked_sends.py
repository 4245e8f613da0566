"""Sends that wait for space in a full mailbox. `MessageQueue.waiting` holds them, oldest first."""

from __future__ import annotations

from collections.abc import Callable
from typing import final

import attrs
import trio
from trio.lowlevel import Abort, current_task, reschedule, wait_task_rescheduled

from actors._model.core._deadlock import Edge, TrackedWait
from actors._model.core._waits import RESUME
lazy from actors._model.core._calls._waits import call_edges

lazy from ._envelopes import MessageEnvelope
lazy from ._queue import MessageQueue
lazy from ._wakeups import DelayedWakeups


@final
@attrs.define(eq=False, repr=False, weakref_slot=False)
class BlockedSend:
    """A message waiting for mailbox space. `task` is the sender, or None for an ask, which waits for its reply."""

    mailbox: MessageQueue
    item: MessageEnvelope
    task: trio.lowlevel.Task | None = None
    error: Exception | None = None
    cancelled: bool = False
    is_bulk: bool = False
    is_wakeup_delayed: bool = False
    """See `_wakeups` for these two."""
    is_accepted: bool = False
    """Whether the message came from another node, where its send has completed. A drain then processes it."""
    on_admitted: Callable[[], None] | None = None
    """Called when the wait ends, for a sender without a local task: a remote node, a timer or a router."""
    notify_on_close: bool = False
    """Whether `on_admitted` is also called when the mailbox closes."""

    @property
    def is_cancelled(self) -> bool:
        """Whether the sender has been cancelled."""
        _, _, ask = self.item
        return self.cancelled if ask is None else ask.abandoned

    @property
    def is_last(self) -> bool:
        """Whether it is the newest of the waiting sends. A new one that is not has been admitted at once."""
        return bool(self.mailbox.waiting and self.mailbox.waiting[-1] is self)

    def abort(self, _: object) -> Abort:
        if self.is_wakeup_delayed:
            return Abort.FAILED
        self.cancelled = True
        self.task = None
        self.mailbox.on_sender_cancelled()
        return Abort.SUCCEEDED

    def withdraw(self, error: Exception) -> None:
        """Withdraw the message, and raise `error` in the task that waits."""
        self.error = error
        self.wake()
        self.abort(None)

    def wake(self) -> None:
        task, self.task = self.task, None
        if task is not None:
            reschedule(task, RESUME)
        elif self.on_admitted is not None:
            self.on_admitted()

    def wake_soon(self, wakeups: DelayedWakeups) -> None:
        """Like `wake`, but let the receiver continue first. Call this in its task, after the message is admitted."""
        if self.task is not None and self.is_bulk and wakeups.delay(self.task, self.mailbox):
            self.task = None
            self.is_wakeup_delayed = True
        else:
            self.wake()

    def discard(self) -> None:
        """Account for a cancelled send that has left `waiting`."""
        _, _, ask = self.item
        if ask is not None:
            self.mailbox.cell.skip(self.item)
        if self.on_admitted is not None:
            self.on_admitted()

    def refuse(self) -> None:
        """End the wait because the mailbox has closed. A waiting task gets `ActorStopped`."""
        cell, (_, _, ask) = self.mailbox.cell, self.item
        if ask is not None:
            cell.discard(self.item, "stopped")
        elif self.task is not None:
            self.error = cell.stopped_error("refused")
            self.wake()
        elif not self.cancelled:
            cell.discard(self.item, "stopped", is_late=True)


@trio.lowlevel.enable_ki_protection
async def send_when_space(box: MessageQueue, item: MessageEnvelope) -> None:
    """Wait until `box` has admitted `item`. The wait takes part in deadlock detection, and can be cancelled."""
    parked: BlockedSend | None = None

    def edges() -> list[Edge]:
        is_over = parked is not None and parked.task is None
        if is_over:
            return []
        if box.methods is not None and box.methods.full_queue(item) is not None:
            return call_edges(box.cell, item)
        return [(box.cell,)] if box.needs_receiver(item) else []

    with TrackedWait(edges) as wait:
        parked = wait.send = box.add_blocked_send(item)
        if parked.is_last:
            parked.task = task = current_task()
            wakeups = box.slice.wakeups if parked.mailbox is box else None
            parked.is_bulk = wakeups is not None and wakeups.note_blocked(task, box)
            await wait_task_rescheduled(parked.abort)
            if wakeups is not None:
                wakeups.note_resumed(task, box)
    if parked.error is not None:
        raise parked.error
