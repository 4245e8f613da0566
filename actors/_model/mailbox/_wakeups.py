"""Wake the blocked senders of a fast receiver together, so that backpressure does not multiply the cost of a message.

Each message that the receiver takes from a full mailbox admits one blocked send. If that sender is woken at once, it
finds the mailbox full again, because the other senders have taken the space, and blocks with its next message. So each
message costs a task switch, which is several times the cost of a small handler. If the senders sleep a little longer,
the receiver empties much of the mailbox, and they then send many messages without blocking.

Invariants:

- Only the wakeup is delayed. The message is in the mailbox, and the send can no longer fail or be cancelled.
- A wakeup is delayed only while the receiver is runnable, and until the first task step that ends after `MAX_DELAY`.
- Only a *bulk* sender is delayed: one that has blocked again without yielding since its last wakeup. Any other sender
  would gain nothing, and would pay the delay for each message.
- The woken senders fill the free space without yielding, which delays all other tasks. So they are woken before that
  would take longer than `MAX_REFILL`, judging by their recent speed.

Design: The receiver can suspend in any `await` of a handler, which only the scheduler sees. So this is a Trio
instrument, which is installed only while there are delayed wakeups. Installing it costs as much as a few task
switches, so a receiver must first show that it is fast, by admitting `MIN_STREAK` sends before any sender has run.

A system that counts its time slices does not use this, because stored replays of tests depend on the order of tasks.

Rejected:

- A longer time slice for an overloaded receiver. It would delay every other task too.
- Also delaying a lone sender. It may collect the receiver's results between its sends, and their buffer would overflow.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple, final

import trio
from trio.lowlevel import Task, add_instrument, current_task, remove_instrument, reschedule

from actors._model.core._waits import RESUME

lazy from ._queue import MessageQueue

MIN_STREAK: Final = 3

MAX_DELAY: Final = 0.0009
MAX_REFILL: Final = 0.0008
BLOCKING_COST: Final = 0.00002
"""In seconds. The last is the most that resuming and blocking again should add to the measured time of a sender."""

MAX_SEND_COST: Final = 0.000005
"""Senders that need more seconds for a message are woken at once, because a task switch adds little to that."""

DECAY: Final = 0.99
"""What remains of the earlier measurements of a mailbox's senders with each new one."""

MAX_SLICES: Final = 18
"""`MAX_DELAY` in time slices of the receivers, for a clock that a test has frozen."""


@final
class BulkSenders:
    """Statistics of the bulk senders of one mailbox, created when the first one blocks."""

    __slots__ = ("admitted_streak", "seconds", "sends")

    def __init__(self) -> None:
        self.admitted_streak: int = 0
        """The blocked sends that the reader has admitted since a blocked sender last resumed."""
        self.seconds: float = 0.0
        self.sends: float = 0.0
        """The time that they have lately needed, and the messages that they have produced in it."""


class _Resumed(NamedTuple):
    """The state of a mailbox when a blocked sender resumed."""

    box: MessageQueue
    time: float
    depth: int


@final
class DelayedWakeups(trio.abc.Instrument):
    """The senders of one system whose messages have been admitted, and that have yet to be woken."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._senders: dict[Task, tuple[MessageQueue, BulkSenders, list[Task]]] = {}
        """With their mailbox, by the task of its receiver."""
        self._runnable: set[Task] = set()
        """The receivers that have been scheduled during their current step."""
        self._deadline = 0.0
        self._slices_left = 0
        self._rotation = 0

    def note_resumed(self, sender: Task, box: MessageQueue) -> None:
        """Record that `sender` runs again after its send to `box` was blocked."""
        if box.bulk_senders is not None:
            box.bulk_senders.admitted_streak = 0
        # Trio clears this attribute whenever it schedules the task, so it lasts for exactly this step.
        sender.custom_sleep_data = _Resumed(box, self._clock(), len(box.data))

    def note_blocked(self, sender: Task, box: MessageQueue) -> bool:
        """Record that `sender` is about to block on `box`, and return whether it is a bulk sender."""
        resumed = sender.custom_sleep_data
        if not isinstance(resumed, _Resumed) or resumed.box is not box:
            return False
        bulk = box.bulk_senders = box.bulk_senders or BulkSenders()
        bulk.seconds = bulk.seconds * DECAY + max(self._clock() - resumed.time - BLOCKING_COST, 0.0)
        bulk.sends = bulk.sends * DECAY + max(len(box.data) - resumed.depth, 0) + 1
        return True

    def delay(self, sender: Task, box: MessageQueue) -> bool:
        """Take over the wakeup of a bulk sender if that is worthwhile, and return whether it is.

        Call this in the task of the receiver, which has just admitted the send.
        """
        receiver = current_task()
        if (delayed := self._senders.get(receiver)) is not None:
            delayed[2].append(sender)
            return True
        bulk = box.bulk_senders
        assert bulk is not None
        bulk.admitted_streak += 1
        if bulk.admitted_streak < MIN_STREAK or bulk.seconds / bulk.sends > MAX_SEND_COST:
            return False
        if not self._senders:
            self._deadline = self._clock() + MAX_DELAY
            self._slices_left = MAX_SLICES
            add_instrument(self)
        self._senders[receiver] = box, bulk, [sender]
        return True

    def task_scheduled(self, task: Task) -> None:
        if task in self._senders:
            self._runnable.add(task)

    def after_task_step(self, task: Task) -> None:
        if (delayed := self._senders.get(task)) is not None:
            box, bulk, senders = delayed
            self._slices_left -= 1
            is_suspended = task not in self._runnable  # One that has only yielded is scheduled already.
            self._runnable.discard(task)
            sends = box.spec.limit - len(box.data) + len(senders)
            if is_suspended or sends * bulk.seconds / bulk.sends >= MAX_REFILL:
                self._wake(task)
        if not self._slices_left or self._clock() >= self._deadline:
            for receiver in list(self._senders):
                self._wake(receiver)

    def _wake(self, receiver: Task) -> None:
        _, _, senders = self._senders.pop(receiver)
        # The first sender to run can fill the whole mailbox, so they take turns at being first.
        self._rotation += 1
        first = self._rotation % len(senders)
        for sender in senders[first:] + senders[:first]:
            reschedule(sender, RESUME)
        if not self._senders:
            remove_instrument(self)
