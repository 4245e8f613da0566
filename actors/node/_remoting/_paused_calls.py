"""Keep the calls that wait for a slot of a remote actor from using up the credit of its other messages.

Design: A receiver withholds the credit of a message until its queue has space. If that is the queue of a method, the
receiver also reports the amount, by message class. The sender may use that much for other messages, and sends no more
of the class until the amount is 0. So each method has at most one further window waiting at the receiver. A sender
that ignores the reports stays correct, and merely has one window for all messages.
"""

from collections import Counter, deque
from collections.abc import Callable
from functools import lru_cache
from typing import Any, Final, final

from actors._errors import AskCycle
from actors._model.core._deadlock import check_accepted_ask
from actors._model.core._execution import execution_of
from actors._model.mailbox._queue import MessageQueue
from transport._framing._frame import Frame, Operation
lazy from actors._model.mailbox._blocked_sends import BlockedSend
lazy from transport.link._link import Link

from ._remote_cell import WINDOW, RemoteQueue, WithheldCredit
from ._wire_names import wire_name

MAX_PAUSED_CLASSES: Final = 1024
"""For one remote actor. Reports about further classes are ignored."""

_name_of: Final[Callable[[Any], str]] = lru_cache(maxsize=256)(wire_name)


@final
class HeldCredit:
    """The receiver's side: the credit of one actor that waiting calls hold."""

    def __init__(self, link: Link, target: int | str) -> None:
        self._link, self._target = link, target
        self._held: Counter[type[object]] = Counter()
        self._reported: Counter[type[object]] = Counter()
        self._at_barrier: Counter[type[object]] = Counter()
        """The part that waits behind an exclusive message."""

    def add(self, kind: type[object], change: int, *, at_barrier: bool) -> None:
        """Count a change, and report it if the class begins or ceases to wait, or before the credit runs out."""
        was_at_barrier = self._at_barrier[kind] > 0
        self._at_barrier[kind] += change if at_barrier else 0
        is_at_barrier = self._at_barrier[kind] > 0
        held, reported = self._held[kind] + change, self._reported[kind]
        self._held[kind] = held
        unreported = sum(abs(amount - self._reported[each]) for each, amount in self._held.items())
        if not (held and reported) or is_at_barrier != was_at_barrier or 4 * unreported >= WINDOW:
            self._reported[kind] = held
            self._link.press(
                Frame(Operation.HELD, held, self._target, int(is_at_barrier), body=_name_of(kind).encode())
            )


@final
class _BarrierQueue(MessageQueue):
    __slots__ = ()

    def on_sender_cancelled(self) -> None:
        super().on_sender_cancelled()
        if self.waiting:  # The others may have waited only for that message.
            self.cell.system.timers.call_after(0, self.cell.mailbox.admit)


@final
class PausedCalls:
    """The sender's side: the calls that other messages pass. All are older than the sends in `box.waiting`."""

    def __init__(self, box: RemoteQueue) -> None:
        self._box = box
        self._held: dict[str, int] = {}
        self._at_barrier: set[MessageQueue] = set()
        """The queues of the classes whose calls wait behind an exclusive message at the receiver."""
        self._queues: dict[str, MessageQueue] = {}
        """The waiting calls of each class. These queues have only blocked sends."""
        self._behind = _BarrierQueue(box.spec, box.cell)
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

    def report(self, name: str, held: int, *, at_barrier: bool) -> int:
        """Apply the receiver's report, and return the change in the credit for other messages."""
        before = self._held.pop(name, 0)
        if held and len(self._held) < MAX_PAUSED_CLASSES:
            self._held[name] = held
        if (queue := self._queue_of(name)) is not None:
            has_changed = at_barrier != (queue in self._at_barrier)
            (self._at_barrier.add if at_barrier else self._at_barrier.discard)(queue)
            for parked in list(queue.waiting or ()) if has_changed else ():
                self.note_waiting(parked)
        return self._held.get(name, 0) - before

    def note_waiting(self, parked: BlockedSend) -> None:
        """Tell the sender of a call that has entered one of the queues what it waits for. A deadlock fails an ask."""
        (message, _, ask), queue = parked.item, parked.mailbox
        is_held = queue is self._behind or queue in self._at_barrier
        if isinstance(parked.on_admitted, WithheldCredit):  # It is relayed.
            parked.on_admitted.let_others_pass(type(message), at_barrier=is_held)
        if ask is None or ask.abandoned or not (is_held or getattr(ask, "is_held", False)):
            return
        try:
            ask.note_barrier(is_held=is_held)
            if is_held:
                check_accepted_ask(ask)
        except AskCycle as cycle:
            ask.fail(cycle)
            ask.abandoned = True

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
            if name not in self._held:
                del self._queues[name]
                self._at_barrier.discard(queue)
        while behind := self._behind.waiting:
            kind = type(behind[0].item[0])
            if execution_of(kind).exclusive and not behind[0].is_cancelled:
                if self.depth > len(behind) or _name_of(kind) in self._held:
                    break
            elif (own := self._queue_of(_name_of(kind))) is not None:
                move(parked := behind.popleft(), own)
                self.note_waiting(parked)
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
