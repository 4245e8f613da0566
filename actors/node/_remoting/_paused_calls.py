"""Keep the calls that wait for a slot of a remote actor from using up the credit of its other messages.

Design: A receiver withholds the credit of a message until its queue has space. If that is the queue of a method, the
receiver also reports the amount, by message class. The sender may use that much for other messages, and sends no more
of the class until the amount is 0. So each method has at most one further window waiting at the receiver. A sender
that ignores the reports stays correct, and merely has one window for all messages.
"""

from collections import Counter, deque
from functools import lru_cache
from typing import Final, final

from actors._model.core._execution import execution_of
from actors._model.mailbox._queue import MessageQueue
from transport._framing._frame import Frame, Operation
lazy from actors._model.mailbox._blocked_sends import BlockedSend
lazy from transport.link._link import Link

from ._remote_cell import WINDOW, RemoteQueue
from ._wire_names import wire_name

MAX_PAUSED_CLASSES: Final = 1024
"""For one remote actor. Reports about further classes are ignored."""

_name_of: Final = lru_cache(maxsize=256)(wire_name)


@final
class HeldCredit:
    """The receiver's side: the credit of one actor that waiting calls hold."""

    def __init__(self, link: Link, target: int | str) -> None:
        self._link, self._target = link, target
        self._held: Counter[type[object]] = Counter()
        self._reported: Counter[type[object]] = Counter()

    def add(self, kind: type[object], change: int) -> None:
        """Count a change, and report it if it pauses or resumes the class, or before the sender runs out of credit."""
        held, reported = self._held[kind] + change, self._reported[kind]
        self._held[kind] = held
        unreported = sum(abs(amount - self._reported[each]) for each, amount in self._held.items())
        if not (held and reported) or 4 * unreported >= WINDOW:
            self._reported[kind] = held
            self._link.press(Frame(Operation.HELD, held, self._target, body=_name_of(kind).encode()))


@final
class PausedCalls:
    """The sender's side: the calls that other messages pass. All are older than the sends in `box.waiting`."""

    def __init__(self, box: RemoteQueue) -> None:
        self._box = box
        self._held: dict[str, int] = {}
        self._queues: dict[str, MessageQueue] = {}
        """The waiting calls of each class. These queues have only blocked sends."""
        self._behind = MessageQueue(box.spec, box.cell)
        """An exclusive message that waits for those, and the later concurrent and exclusive ones."""

    @property
    def parts(self) -> tuple[MessageQueue, ...]:
        """The queues, in the order in which their calls may be sent."""
        return (*self._queues.values(), self._behind)

    @property
    def depth(self) -> int:
        """The number of waiting calls."""
        return sum(len(queue.waiting or ()) for queue in self.parts)

    @property
    def is_over(self) -> bool:
        """Whether no class is paused and no call waits."""
        return not (self._held or self.depth)

    def report(self, name: str, held: int) -> int:
        """Apply the receiver's report, and return the change in the credit for other messages."""
        before = self._held.pop(name, 0)
        if held and len(self._held) < MAX_PAUSED_CLASSES:
            self._held[name] = held
        return self._held.get(name, 0) - before

    def queue_for(self, message: object) -> MessageQueue | None:
        """Return the queue in which a message must wait, if any."""
        execution = execution_of(type(message))
        if self._behind.waiting and (execution.concurrent or execution.exclusive):
            return self._behind
        if execution.exclusive:
            return self._behind if self.depth or _name_of(type(message)) in self._held else None
        return self._queue_of(_name_of(type(message)))

    def _queue_of(self, name: str) -> MessageQueue | None:
        queue = self._queues.get(name)
        if name not in self._held:
            return queue if queue is not None and queue.waiting else None
        return queue or self._queues.setdefault(name, MessageQueue(self._box.spec, self._box.cell))

    def admit(self) -> bool:
        """Send the calls that are no longer paused. Return False if one of them waits for credit or for the link."""
        for name, queue in list(self._queues.items()):
            while queue.waiting and name not in self._held:
                if not self._box.try_send(queue.waiting):
                    return False
        while behind := self._behind.waiting:
            kind = type(behind[0].item[0])
            if execution_of(kind).exclusive and not behind[0].is_cancelled:
                if self.depth > len(behind) or _name_of(kind) in self._held:
                    break
            elif (own := self._queue_of(_name_of(kind))) is not None:
                move(behind.popleft(), own)
                continue
            if not self._box.try_send(behind):
                return False
        return True

    def unload(self) -> None:
        """Return all calls to the front of `box.waiting`."""
        box = self._box
        later, box.waiting = box.waiting or (), deque()
        for queue in self.parts:
            while queue.waiting:
                move(queue.waiting.popleft(), box)
        box.waiting.extend(later)


def move(parked: BlockedSend, queue: MessageQueue) -> None:
    """Append a blocked send that has left its queue to another."""
    if queue.waiting is None:
        queue.waiting = deque()
    parked.mailbox = queue
    queue.waiting.append(parked)
