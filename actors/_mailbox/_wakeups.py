"""Wake the blocked senders of a fast receiver together, so that backpressure does not multiply the cost of a message.

Each message that the receiver takes from a full mailbox admits one blocked send. If that sender is woken at once, it
finds the mailbox full again, because the other senders have taken the space, and blocks with its next message. So each
message costs a task switch, which is several times the cost of a small handler. If the senders sleep a little longer,
the receiver empties much of the mailbox, and they then send many messages without blocking.

Invariants:

- Only the wakeup is delayed. The message is in the mailbox, and the send can no longer fail or be cancelled.
- A wakeup is delayed only while the receiver is runnable, and until the first task step that ends after `MAX_DELAY`.

Design: The receiver can suspend in any `await` of a handler, which only the scheduler sees. So this is a Trio
instrument, which is installed only while there are delayed wakeups. Installing it costs as much as a few task
switches, so a receiver must first show that it is fast, by admitting `MIN_STREAK` sends before any sender has run.

A system that counts its time slices does not use this, because stored replays of tests depend on the order of tasks.

Rejected: A longer time slice for an overloaded receiver. It would delay every other task too.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

import trio
from trio.lowlevel import Task, add_instrument, current_task, remove_instrument, reschedule

from actors._core._reply import RESUME

if TYPE_CHECKING:
    from collections.abc import Callable

MIN_STREAK: Final = 3

MAX_DELAY: Final = 0.0009
"""In seconds."""

MAX_SLICES: Final = 18
"""The same limit in time slices of the receivers, for a clock that a test has frozen."""


@final
class DelayedWakeups(trio.abc.Instrument):
    """The senders of one system whose messages have been admitted, and that have yet to be woken."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._senders: dict[Task, list[Task]] = {}
        """By the task of their receiver."""
        self._runnable: set[Task] = set()
        """The receivers that have been scheduled during their current step."""
        self._deadline = 0.0
        self._slices_left = 0
        self._rotation = 0

    def delay(self, sender: Task, streak: int) -> bool:
        """Take over the wakeup of `sender` if that is worthwhile, and return whether it is.

        Call this in the task of the receiver, which has admitted `streak` sends since any sender last ran.
        """
        receiver = current_task()
        if (senders := self._senders.get(receiver)) is not None:
            senders.append(sender)
            return True
        if streak < MIN_STREAK:
            return False
        if not self._senders:
            self._deadline = self._clock() + MAX_DELAY
            self._slices_left = MAX_SLICES
            add_instrument(self)
        self._senders[receiver] = [sender]
        return True

    def task_scheduled(self, task: Task) -> None:
        if task in self._senders:
            self._runnable.add(task)

    def after_task_step(self, task: Task) -> None:
        if task in self._senders:
            self._slices_left -= 1
            if task in self._runnable:  # It has only yielded.
                self._runnable.remove(task)
            else:
                self._wake(task)
        if not self._slices_left or self._clock() >= self._deadline:
            for receiver in list(self._senders):
                self._wake(receiver)

    def _wake(self, receiver: Task) -> None:
        senders = self._senders.pop(receiver)
        # The first sender to run can fill the whole mailbox, so they take turns at being first.
        self._rotation += 1
        first = self._rotation % len(senders)
        for sender in senders[first:] + senders[:first]:
            reschedule(sender, RESUME)
        if not self._senders:
            remove_instrument(self)
