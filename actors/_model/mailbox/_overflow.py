"""The overflow policies that drop messages: `coalesce`, `drop_stale`, `drop_oldest` and `drop_newest`.

The first two keep data about each queued message, in an object that the queue creates when it opens. The caller checks
the limit, because a mailbox with a budget has more than one.
"""

from collections import deque
from collections.abc import Hashable
from typing import final

import trio

from actors._errors import MessageDropped
lazy from actors._mailbox._settings import CoalescePolicy, DropStalePolicy
lazy from actors._model.core._message import DeadReason

from ._envelopes import MessageEnvelope, timer_of, uncharge
lazy from ._queue import MessageQueue


@final
class CoalescingKeys:
    """Finds the queued message that has a key.

    Each key maps to the sequence number of its newest message. Unlike an index, that stays valid when the reader pops a
    message, so popping needs no bookkeeping.
    """

    __slots__ = ("_appended", "_box", "_numbers", "_policy")

    def __init__(self, box: MessageQueue, policy: CoalescePolicy) -> None:
        self._box = box
        self._policy = policy
        self._numbers: dict[Hashable, int] = {}
        self._appended = 0

    def key_of(self, item: MessageEnvelope) -> Hashable:
        """Return the message's key. If the key function fails, return a unique key instead of failing the sender."""
        message, _, _ = item
        try:
            key = self._policy.key(message)
            hash(key)
        except Exception:
            return object()
        return key

    def index_of(self, key: Hashable) -> int:
        """Return the index of the queued message with `key`, or a negative number if there is none."""
        number = self._numbers.get(key)
        return -1 if number is None else number - (self._appended - len(self._box.data))

    def append(self, key: Hashable, item: MessageEnvelope) -> None:
        """Queue a message, and wake the reader."""
        box = self._box
        if len(self._numbers) > 2 * box.spec.limit:  # Prune the keys of dequeued messages.
            taken = self._appended - len(box.data)
            self._numbers = {each: number for each, number in self._numbers.items() if number >= taken}
        self._numbers[key] = self._appended
        self._appended += 1
        box.data.append(item)
        box.wake()

    def replace(self, index: int, item: MessageEnvelope) -> None:
        """Put a message in the place of a queued one, which is dropped."""
        box = self._box
        old = box.data[index]
        box.data[index] = item
        if box.held is not None:
            box.held.replaced(index, old, item)
        displace(box, old, "displaced")

    def rebuild(self) -> None:
        """Number the messages again, after some were removed from the middle of the queue or put back."""
        self._numbers = {self.key_of(item): number for number, item in enumerate(self._box.data)}
        self._appended = len(self._box.data)


@final
class ArrivalTimes:
    """The time at which each queued message arrived, for `drop_stale`."""

    __slots__ = ("_box", "_max_age", "times")

    def __init__(self, box: MessageQueue, policy: DropStalePolicy) -> None:
        self.times: deque[float] = deque()
        """In the order of the queue. Code that changes the queue must change this too."""
        self._box = box
        self._max_age = policy.age

    def append(self, item: MessageEnvelope, now: float) -> None:
        """Queue a message, and wake the reader."""
        self._box.data.append(item)
        self.times.append(now)
        self._box.wake()

    def drop_stale(self, now: float) -> None:
        """Drop the messages that are too old, and admit blocked sends in their place."""
        while self.times and now - self.times[0] > self._max_age:
            self.times.popleft()
            displace_oldest(self._box, "stale")
        if self._box.waiting:
            self._box.admit()

    def take_fresh(self) -> MessageEnvelope | None:
        """Dequeue the first message that is not too old, or return None if there is none."""
        self.drop_stale(trio.current_time())
        if not self._box.data:
            return None
        self.times.popleft()
        return self._box.data.popleft()


def displace_oldest(box: MessageQueue, reason: DeadReason) -> None:
    """Drop the first message of the data queue."""
    item = box.data.popleft()
    box.cell.note_lower_load()
    if box.held is not None:
        box.held.popped(item)
    displace(box, item, reason)


def displace(box: MessageQueue, item: MessageEnvelope, reason: DeadReason) -> None:
    """Drop a message that is not in the queue. An ask fails, and a tell becomes a dead letter.

    A timer's message moves to the control queue instead, because sustained load would otherwise drop every tick. Ticks
    may fill only half of that queue, and the rest stays free for control messages.
    """
    message, sender, ask = item
    if ask is not None and ask.abandoned:
        box.cell.skip(item)
        return
    uncharge(item)
    if timer_of(item) is not None and box.keys is None and len(box.control) < box.spec.control_limit // 2:
        notices = [] if sender is None or sender.exit is None else box.pop_notices(sender)
        for each in (item, *notices):
            box.put_control(each)
        return
    box.dropped += 1
    if ask is not None:
        ask.fail(MessageDropped(box.cell.path, box.spec.policy_name))
    else:
        box.cell.dead_letter(message, sender, reason)
    if box.on_drop is not None:
        box.on_drop()
