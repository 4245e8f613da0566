"""Keep a message from overtaking a reminder that was due before it.

Invariants:

- A call waits while its entity has a reminder that was due at `Call.arrived` and has not failed.
- A chain of reminders holds a call only while their times ascend, and only with the reminders that it sets within
  `MAX_CATCH_UP` of the call's arrival, so the wait ends.

Design: An activation loads the due times with its state, and follows its own turns. It moves such a reminder to the
front of its queue. If that is not queued yet, it asks the dispatcher, which delivers this entity's messages ahead of
any backlog, and even during a handover or shutdown. Those include the earlier messages, so that a timeout does not
overtake the `JobEnded` that would have cancelled it. While a request is waiting for a reminder, that reminder waits for
at most 256 earlier messages.

Rejected:

- Returning the request to its source. A reminder whose handler takes longer than its period would starve it.
- Counting `MAX_CATCH_UP` from when the chain fell behind. The backlog of other entities uses it up before a call comes.
- Running the reminder without the dispatcher. Its attempts would not be counted, or be counted twice.
"""

from __future__ import annotations

from math import inf, nextafter
from typing import TYPE_CHECKING, Final, final

from ._attempts import scheduled_time

if TYPE_CHECKING:
    from collections.abc import Iterable

    from ._committer import Turn
    from ._wakeup import Wakeup

MAX_CATCH_UP: Final = 10.0
"""Seconds."""


@final
class DueTimes:
    """The times from which one entity's reminders hold other calls, by message ID. `first` is the lowest."""

    __slots__ = ("_times", "changed", "first")

    def __init__(self, times: dict[bytes, float]) -> None:
        self._times = times
        self.first: float = min(times.values(), default=inf)
        self.changed: Wakeup | None = None
        """Exists while a call waits. It is set when a stored message arrives or a reminder is forgotten."""

    def due_at(self, time: float) -> set[bytes]:
        return {message_id for message_id, due in self._times.items() if due <= time}

    def follow(self, turn: Turn, now: float) -> None:
        """Apply the changes of a successful turn."""
        handled = None if turn.call is None else turn.call.stored
        previous = -inf if handled is None or handled.reminder is None else scheduled_time(handled)
        for message in turn.added:
            if message.reminder is None or message.due is None:
                continue
            if previous == -inf:  # It begins a chain.
                holds_from = message.due
            elif message.due > previous:  # It holds no call that has waited for `MAX_CATCH_UP` already.
                holds_from = max(message.due, now - MAX_CATCH_UP)
            else:  # The chain makes no progress, so it holds only the calls that are still to come.
                holds_from = nextafter(now, inf)
            self._times[message.id] = holds_from
        self.forget(turn.consumed)

    def forget(self, message_ids: Iterable[bytes]) -> None:
        for message_id in message_ids:
            self._times.pop(message_id, None)
        self.first = min(self._times.values(), default=inf)
        if self.changed is not None:
            self.changed.set()
