"""Make a message wait for the `finally` of the concurrent streams whose consumers had left before it arrived.

A consumer's next message thus sees the effect of that cleanup, as it does after a stream in the actor's own task.

Rejected:

- Holding only the consumer's messages. Senders outside the actors, such as the tasks of a web server, look alike.
- Holding all messages while any cleanup runs. With thousands of subscribers, one always does.
- Waiting without a limit. A cleanup may itself be waiting for one of the actor's messages.
"""

import logging
from collections import OrderedDict
from math import inf
from typing import Final, NamedTuple, final

from actors._model.stopping._policy import DEFAULT_TIMEOUT
lazy from actors._model.mailbox._queue import MessageQueue

lazy from ._call import RunningCall


class _Cleanup(NamedTuple):
    until: float
    control: int
    data: int
    """The position of the first message in each queue of the mailbox that must wait for it."""


@final
class Cleanups:
    """The cancelled streams of one actor that have not ended. It is true if there are any."""

    __slots__ = ("_box", "_control", "_data", "_running")

    def __init__(self, box: MessageQueue) -> None:
        self._box: Final = box
        self._running: OrderedDict[RunningCall, _Cleanup] = OrderedDict()
        self._control = self._data = 0
        """The position of the next message in each queue."""

    def __bool__(self) -> bool:
        return bool(self._running)

    def add(self, call: RunningCall) -> None:
        """Hold the messages that arrive from now on until `call` has ended."""
        box = self._box
        until = box.cell.system.clock_() + DEFAULT_TIMEOUT
        self._running[call] = _Cleanup(until, self._control + len(box.control), self._data + len(box.data))

    def remove(self, call: RunningCall) -> bool:
        """Note the end of a call, and return whether messages had to wait for it."""
        return self._running.pop(call, None) is not None

    @property
    def holds_next_message(self) -> bool:
        """Whether the next message must wait, even if it has yet to arrive."""
        if not self._running:
            return False
        box, oldest = self._box, next(iter(self._running.values()))
        return self._control >= oldest.control if box.control else not box.data or self._data >= oldest.data

    def count_next_message(self) -> None:
        """Note that the actor takes the next message."""
        if self._box.control:
            self._control += 1
        else:
            self._data += 1

    @property
    def until(self) -> float:
        """When to call `give_up`."""
        return next(iter(self._running.values())).until if self._running else inf

    def give_up(self) -> None:
        """Stop waiting for the cleanups that have had their time."""
        cell = self._box.cell
        overdue: RunningCall | None = None
        while self.until <= cell.system.clock_():
            overdue, _ = self._running.popitem(last=False)
        if overdue is not None and self._box.depth:
            text = "takes messages again, although %s is still running %g s after its consumer has left"
            cell.system.log_(cell, logging.WARNING, text, overdue.label(), DEFAULT_TIMEOUT)
