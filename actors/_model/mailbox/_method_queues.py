"""The queues in which the calls of concurrent methods wait for a slot, while other messages pass them.

Invariants:

- Every message first passes through the mailbox, which fixes the order of arrival. Its reader moves calls here.
- While a queue is full, the mailbox's fast path is off, and `offer` holds back further calls of that method. A call
  that the mailbox has accepted is never refused, so a queue can exceed its limit by those.
- An exclusive message is a *barrier*. It waits in `held` until the earlier calls have ended, and the later concurrent
  and exclusive messages wait behind it.
- A termination notice waits until the calls of the terminated actor have left these queues.

Design: `unload` returns all calls to the front of the mailbox. The code that stops or restarts an actor therefore needs
to know only the mailbox.

Rejected: Leaving the calls in the mailbox until a slot is free. The messages behind them would wait too, although a
running call may need one of those, such as the tick that refills a rate limiter.
"""

from collections import deque
from collections.abc import Callable
from typing import Final, final

from actors._errors import AskCycle
from actors._model.core._deadlock import check_accepted_ask
from actors._model.core._execution import PLAIN, Execution, execution_of
lazy from actors._model.core._reply import Ask

from ._envelopes import SystemEnvelope, is_abandoned, timer_of, uncharge
from ._notices import HeldNotices
from ._queue import MessageQueue
lazy from ._blocked_sends import BlockedSend
lazy from ._envelopes import MessageEnvelope
lazy from ._wakeups import DelayedWakeups

_DROPPING_POLICIES: Final = ("drop_newest", "drop_oldest")


@final
class MethodQueue(MessageQueue):
    """The waiting calls of one method. It has the mailbox's limit and policy, but room for at least one batch."""

    __slots__ = ("capacity", "execution", "owner")

    can_pop: bool
    held: HeldNotices | None
    on_drop: Callable[[], None] | None
    waiting: deque[BlockedSend] | None

    def __init__(self, owner: MethodQueues, execution: Execution) -> None:
        super().__init__(owner.box.spec, owner.box.cell)
        self.owner: Final = owner
        self.execution: Final = execution
        self.capacity: Final = max(self.spec.limit, execution.batch_size)
        self.on_drop = self._count_drop
        self.open()

    def add(self, item: MessageEnvelope) -> None:
        """Take over a call from the mailbox."""
        if (ask := item[2]) is not None:
            ask.deferred = True  # It no longer waits for the message loop.
        if self.can_pop and self.keys is None and len(self.data) + 1 < self.capacity:  # the common case
            self.data.append(item)
            return
        policy = self.spec.policy
        is_over_limit = len(self.data) >= self.capacity and self._room() <= 0
        if self.keys is not None and (index := self.keys.index_of(self.keys.key_of(item))) >= 0:
            self.keys.replace(index, item)
        elif is_over_limit and policy in _DROPPING_POLICIES and timer_of(item) is None:  # A dropped tick would return.
            self._apply_policy("drop_newest" if policy == "drop_newest" else "drop_oldest", item)
        else:
            self._enqueue(item)
        if len(self.data) >= self.capacity and policy not in _DROPPING_POLICIES:
            self.owner.full.add(self)
            self.owner.box.fast_path_limit = 0

    def next_call(self) -> MessageEnvelope | None:
        """Remove and return the oldest call whose caller still waits."""
        while (item := self.take()) is not None and (ask := item[2]) is not None and ask.abandoned:
            self.cell.skip(item)
        if self.owner.full:
            self.admit()
        return item

    def _room(self) -> int:
        return self.free() + self.capacity - self.spec.limit

    def must_wait(self, item: MessageEnvelope) -> bool:
        """Return whether a new call must wait for space in this full queue, or raise `MailboxFull`."""
        is_replacement = self.keys is not None and self.keys.index_of(self.keys.key_of(item)) >= 0
        if is_replacement or self._room() > 0:
            return False
        if self.spec.policy != "wait":
            raise self.full()
        return True

    def unblock(self) -> None:
        """Let the sends that wait for this queue wait for the mailbox instead."""
        if self.waiting:
            box, waiting, self.waiting = self.owner.box, self.waiting, None
            for parked in waiting:
                parked.mailbox = box
                if self is self.owner.held:
                    _leave_barrier(parked.item)
            box.waiting, box.can_pop = box.waiting or deque(), False
            box.waiting.extend(waiting)

    def holds_notice(self, notice: SystemEnvelope) -> bool:
        """Keep a termination notice and return True, if calls of its actor are waiting here."""
        if not (self.data or self.waiting):
            return False
        self.held, self.can_pop = self.held or HeldNotices(self), False
        return self.held.hold(notice)

    # -- the parts of a mailbox that belong to the real one

    def _count_drop(self) -> None:
        box = self.owner.box
        box.dropped += 1
        if box.on_drop is not None:
            box.on_drop()

    def _admit(self, wakeups: DelayedWakeups | None) -> None:
        owner = self.owner
        if len(self.data) < self.capacity and self in owner.full:
            owner.full.remove(self)
            self.unblock()
            owner.box.admit()
            owner.box.restore_fast_path()

    def put_control(self, item: MessageEnvelope) -> None:
        if type(item) is SystemEnvelope:  # The calls that it has waited for may have returned to the mailbox.
            self.owner.box.put_notice(item)
        else:
            self.owner.box.put_control(item)

    def note_backlog(self) -> None:
        pass


class MethodQueues:
    """The method queues of one mailbox, for one incarnation. A subclass runs or forwards their calls."""

    __slots__ = ("_is_exclusive_running", "_released", "box", "full", "held", "queues")

    def __init__(self, box: MessageQueue) -> None:
        self.box: Final = box
        self.queues: Final[dict[Execution, MethodQueue]] = {}
        self.full: Final[set[MethodQueue]] = set()
        self.held: Final = MethodQueue(self, PLAIN)
        """A barrier that waits for the earlier calls, and the concurrent and exclusive messages behind it."""
        self._released: MessageEnvelope | None = None
        """A barrier that has returned to the front of the mailbox, because its turn has come."""
        self._is_exclusive_running = False
        box.open()
        box.methods, box.can_pop = self, False

    # -- implemented by subclasses

    @property
    def is_running(self) -> bool:
        """Whether a call that has left its queue has not ended."""
        raise NotImplementedError

    def fill(self, queue: MethodQueue) -> None:
        """Arrange that a call of `queue` begins, if it has a free slot."""
        raise NotImplementedError

    def end_lingers(self) -> None:
        """Stop waiting for the further items of batches."""

    @property
    def needs_offer(self) -> bool:
        """Whether the mailbox's fast path must stay off."""
        return bool(self.full)

    @property
    def further_forwarded(self) -> int:
        """The calls that a proxy has in flight, besides the message that it shows as the current one."""
        return 0

    @property
    def has_only_subscriptions(self) -> bool:
        """Whether a proxy has concurrent streams in flight, and nothing else."""
        return False

    # -- inspection

    @property
    def all(self) -> tuple[MethodQueue, ...]:
        """The queues, in the order in which their calls may begin."""
        return (*self.queues.values(), self.held)

    @property
    def depth(self) -> int:
        """The number of waiting calls."""
        return sum(len(queue.data) for queue in self.all)

    @property
    def has_barrier(self) -> bool:
        """Whether an exclusive message has yet to begin."""
        return bool(self.held.data) or self._released is not None

    @property
    def has_earlier_calls(self) -> bool:
        """Whether an exclusive message must wait."""
        return self.is_running or any(queue.data for queue in self.queues.values())

    def queue_of(self, execution: Execution) -> MethodQueue:
        """Return the queue of a concurrent method, creating it on first use."""
        if (queue := self.queues.get(execution)) is None:
            queue = self.queues[execution] = MethodQueue(self, execution)
        return queue

    def obeys_barrier(self, item: MessageEnvelope) -> bool:
        """Return whether `item` waits behind a barrier. An earlier call may be waiting for the actor's own ask."""
        message, sender, ask = item
        execution = execution_of(type(message))
        is_own_ask = ask is not None and sender is not None and sender.local_actor is self.box.cell
        return execution.exclusive or (execution.concurrent > 0 and not is_own_ask)

    # -- sending

    def full_queue(self, item: MessageEnvelope) -> MethodQueue | None:
        """Return the queue in which `item` would wait, if that is full."""
        if self.held in self.full and self.obeys_barrier(item):
            return self.held
        queue = self.queues.get(execution_of(type(item[0])))
        return queue if queue in self.full else None

    def is_needed_by_calls(self, item: MessageEnvelope) -> bool:
        """Return whether a running call may be waiting for `item`, as for its own ask or the tick of a timer."""
        sender = item[1]
        is_own = sender is not None and sender.local_actor is self.box.cell
        return is_own and self.is_running and not self.obeys_barrier(item)

    def offer(self, item: MessageEnvelope) -> bool | None:
        """Return the result of `MessageQueue.offer`, or None to leave the message to the mailbox."""
        if not self.full:
            return None
        if execution_of(type(item[0])).exclusive and self.held not in self.full:
            self.unblock()  # It must not pass the calls that wait for space.
            self.box.admit()
        queue = self.full_queue(item)
        return False if queue is not None and queue.must_wait(item) else None

    def unblock(self) -> None:
        """Let all blocked sends wait for the mailbox instead."""
        for queue in self.all:
            queue.unblock()

    def forget(self, ask: Ask) -> None:
        """Count an abandoned ask, which may be in any queue. See `MessageQueue.forget`."""
        execution = execution_of(type(ask.message))
        if self._released is not None and self._released[2] is ask:
            self._released = None
        for queue in filter(None, (self.queues.get(execution), self.held if self.held.data else None)):
            queue.forget(ask)
        self.advance()

    # -- reading

    def take(self) -> MessageEnvelope | None:
        """Dequeue the next message that need not wait for calls. After an exclusive one, call `pass_barrier`."""
        while (item := self.box.take()) is not None:
            if not self.set_aside(item):
                return item
        return None

    def set_aside(self, item: MessageEnvelope) -> bool:
        """Keep a message from the mailbox if it must wait for calls, and return whether it must."""
        if type(item) is SystemEnvelope:
            return item.about is not None and any(queue.holds_notice(item) for queue in self.all)
        is_exclusive = execution_of(type(item[0])).exclusive
        if item is self._released:
            self._released = None
        elif self.has_barrier or (is_exclusive and self.has_earlier_calls):
            if not self.obeys_barrier(item):
                return False
            self._add_held(item)
            return True
        if is_exclusive:
            self._is_exclusive_running = True
            self.on_exclusive()
        return False

    def on_exclusive(self) -> None:
        """Prepare to call `pass_barrier`, because `take` returns an exclusive message."""

    def _add_held(self, item: MessageEnvelope) -> None:
        ask = item[2]
        if ask is not None and ask.abandoned:
            self.box.cell.skip(item)
            return
        try:
            if ask is not None:
                ask.note_barrier(is_held=True)
                check_accepted_ask(ask)  # Its sender could not know of a barrier that was still in the mailbox.
        except AskCycle as cycle:
            assert ask is not None
            uncharge(item)
            ask.fail(cycle)
            return
        is_first = not self.held.data
        self.held.add(item)
        if is_first:
            self.end_lingers()
        self.advance()  # The overflow policy may have dropped the barrier.

    def pass_barrier(self) -> None:
        """Let the calls behind an exclusive message begin, because that has ended."""
        if self._is_exclusive_running:
            self._is_exclusive_running = False
            self.advance()

    def advance(self) -> None:
        """Release the held messages whose turn has come. Call it whenever the last running call has ended."""
        held = self.held
        while held.data and self._released is None and not self._is_exclusive_running:
            if held.arrivals is not None:
                held.free()  # The first message may be stale, and `take` would then return another.
                if not held.data:
                    return
            is_exclusive = execution_of(type(held.data[0][0])).exclusive
            if is_exclusive and not is_abandoned(held.data[0]) and self.has_earlier_calls:
                return
            if (item := held.take()) is None:
                return
            _leave_barrier(item)
            if is_abandoned(item):
                self.box.cell.skip(item)
            elif is_exclusive:
                self._released = _undeferred(item)
                self.box.put_first(item)
                self.box.wake()
            else:
                queue = self.queue_of(execution_of(type(item[0])))
                queue.add(item)
                self.fill(queue)
            held.admit()

    def unload(self) -> None:
        """Return all calls to the front of the mailbox, whose reader may queue them again."""
        box = self.box
        items: list[MessageEnvelope] = []
        self.unblock()
        self.full.clear()
        released, self._released = self._released, None
        for item in self.held.data:
            _leave_barrier(item)
        for queue in self.all:
            if queue is self.held and released is not None:
                items += box.pop_control(lambda item: item is released)
            queue.remove_all(lambda _: True, items.append)
            if queue.held is not None:
                queue.held.recheck()
        if items:
            box.put_back([*map(_undeferred, items)])
        self.end_lingers()
        box.admit()
        box.restore_fast_path()


def _leave_barrier(item: MessageEnvelope) -> None:
    if (ask := item[2]) is not None:
        ask.note_barrier(is_held=False)


def _undeferred(item: MessageEnvelope) -> MessageEnvelope:
    if (ask := item[2]) is not None:
        ask.deferred = False
    return item
