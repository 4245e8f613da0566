"""Keep a message from overtaking a reminder that was due before it.

Invariants:

- A call waits while its entity has a reminder that was due at `Call.made` and has not failed.
- A queued request that was made before that reminder was due goes first, unless that would reorder one process's
  requests. `_hosts._head_start` gives such requests the time to arrive.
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
- Counting it from `Call.made`. An outage would use it up.
- Running the reminder without the dispatcher. Its attempts would not be counted, or be counted twice.
"""

from collections.abc import Iterable
from math import inf, nextafter
from typing import Final, final

from ._attempts import scheduled_time
lazy from ._call import Call
lazy from ._committer import Turn
lazy from ._wakeup import Wakeup

MAX_CATCH_UP: Final = 10.0
"""Seconds."""


@final
class DueTimes:
    """The reminders of one entity that can hold other calls. None holds a call that has arrived before `first`."""

    __slots__ = ("_times", "changed", "first")

    def __init__(self, times: dict[bytes, float]) -> None:
        self._times = {message_id: (due, due) for message_id, due in times.items()}
        """By message ID, the earliest `arrived` and `made` of the calls that it holds."""
        self.first: float = min(times.values(), default=inf)
        self.changed: Wakeup | None = None
        """Exists while a call waits. It is set when a stored message arrives or a reminder is forgotten."""

    def has_any(self, message_ids: Iterable[bytes]) -> bool:
        return not self._times.keys().isdisjoint(message_ids)

    def holding(self, call: Call) -> dict[bytes, float]:
        """Return the due times of the reminders that must run before `call`, by message ID."""
        if call.arrived < self.first:
            return {}
        times = self._times.items()
        return {message_id: due for message_id, (start, due) in times if start <= call.arrived and due <= call.made}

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
            self._times[message.id] = holds_from, message.due
        self.forget(turn.consumed)

    def forget(self, message_ids: Iterable[bytes]) -> None:
        for message_id in message_ids:
            self._times.pop(message_id, None)
        self.first = min(self._times.values(), default=(inf,))[0]
        if self.changed is not None:
            self.changed.set()


def first_made_before(due: float, queued: Iterable[Call]) -> Call | None:
    """Return the first request that was made before `due`, and that follows no other request of its process."""
    passed: set[str] = set()
    for call in queued:
        if call.stored is not None:
            continue
        if call.made < due and call.sender not in passed:
            return call
        if call.sender is not None:
            passed.add(call.sender)
    return None
