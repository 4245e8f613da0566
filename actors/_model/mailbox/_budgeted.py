"""A mailbox that charges its messages to a budget.

`fast_path_limit` stays 0, so every message goes through `offer`. A permit is acquired before a message is queued, and
travels in its envelope. When processing ends, a handler wrapper (class actors) or the inbox (function actors) releases
it.
"""

from collections.abc import Callable
from typing import Any, ClassVar, assert_never, final

import trio

from actors._errors import MailboxFull
from lifecycle import BudgetClosed, BudgetExhausted, BudgetRefusal, Permit
from lifecycle._util._error_observers import report_caught
from lifecycle._util._rate_limited_log import INTERVAL
lazy from actors._mailbox._settings import Mailbox, NamedPolicy
lazy from actors._model.core._cell import Cell
lazy from lifecycle import Budget

from ._envelopes import BudgetedEnvelope, MessageEnvelope, TimerEnvelope, TracedEnvelope, mark_of
from ._overflow import ArrivalTimes, CoalescingKeys, displace, displace_oldest
from ._queue import MessageQueue
from ._traced import TracingMixin
lazy from ._blocked_sends import BlockedSend


class BudgetedMessageQueue(MessageQueue):
    """A message queue that holds a budget permit for each message."""

    __slots__ = ("_admitting", "_budget", "_dropped_on_arrival", "_exhausted", "_first", "_size", "_withdraw_request")

    charged: ClassVar[bool] = True
    has_fast_path: ClassVar[bool] = False

    def __init__(self, spec: Mailbox, budget: Budget, cell: Cell) -> None:
        super().__init__(spec, cell)
        self._budget: Budget = budget
        self._size: Callable[[Any], int] | None = spec.size
        self._first: BlockedSend | None = None
        self._withdraw_request: Callable[[], None] | None = None
        """Withdraws the permit request for `_first`, the oldest blocked send.

        That request exists only while the mailbox is below its limit.
        """
        self._admitting: bool = False
        self._exhausted: str = budget.path
        """The path of the budget that most recently blocked a message."""
        self._dropped_on_arrival: int = 0
        """The number of incoming messages that `drop_newest` or `drop_oldest` dropped without queuing them."""

    # -- enqueuing

    def _accept_control(self, item: MessageEnvelope) -> MessageEnvelope:
        return self._charge(super()._accept_control(item), control=True)

    def _apply_policy(self, policy: NamedPolicy, item: MessageEnvelope) -> bool:
        if policy == "wait":
            return self._put_or_wait(item)
        if policy == "reject":
            self._put(self._charge_within_limit(item))
        elif policy == "drop_newest":
            self._put_or_drop(item, oldest=False)
        elif policy == "drop_oldest":
            self._put_or_drop(item, oldest=True)
        else:
            assert_never(policy)
        return True

    def offer_quietly(self, item: MessageEnvelope) -> bool:
        dropped = self._dropped_on_arrival
        try:
            accepted = (not self.closed or self.accepts_late(item)) and self.offer(item)
        except MailboxFull:
            return False
        return accepted and self._dropped_on_arrival == dropped

    def _put(self, item: MessageEnvelope) -> None:
        self.data.append(item)
        self.wake()

    def _put_or_wait(self, item: MessageEnvelope) -> bool:
        hopeless = self._budget.permanent_error_(self._bytes(item))
        if hopeless is not None:
            raise self._budget_error(hopeless)
        self.admit()
        if self.waiting or len(self.data) >= self.spec.limit or self._budget.has_waiters_():
            self._exhausted = self._budget.path
            return False
        found = self._try_charge(item)
        if not isinstance(found, BudgetedEnvelope):
            self._exhausted = _exhausted(found)
            return False
        self._put(found)
        return True

    def _put_or_drop(self, item: MessageEnvelope, *, oldest: bool) -> None:
        if len(self.data) < self.spec.limit:
            found = self._try_charge(item)
            charged = (
                found if isinstance(found, BudgetedEnvelope) else self._charge_by_evicting(item) if oldest else None
            )
        else:
            charged = self._charge_by_evicting(item) if oldest else None
        if charged is None:
            self._dropped_on_arrival += 1
            displace(self, item, "displaced")
        else:
            self._put(charged)

    def _charge_by_evicting(self, item: MessageEnvelope) -> BudgetedEnvelope | None:
        """Evict as few of the oldest messages as needed to fit `item`. If it cannot fit, evict none and return None."""
        nbytes = self._bytes(item)
        permits = [old.permit for old in self.data if isinstance(old, BudgetedEnvelope)]
        if not permits or not self._budget.fits_(nbytes, permits):
            return None
        number = 1
        while not self._budget.fits_(nbytes, permits[:number]):
            number += 1
        permit = self._budget.offer_(nbytes, control=False, instead_of=permits[:number])
        assert isinstance(permit, Permit), "fits_() just confirmed the capacity"
        for _ in range(number):
            displace_oldest(self, "displaced")
        return _charged(item, permit)

    def _coalesce(self, keys: CoalescingKeys, item: MessageEnvelope) -> None:
        key = keys.key_of(item)
        index = keys.index_of(key)
        if index < 0:
            keys.append(key, self._charge_within_limit(item))
            return
        old = self.data[index]
        assert isinstance(old, BudgetedEnvelope)
        permit = self._budget.offer_(self._bytes(item), control=False, instead_of=(old.permit,))
        if not isinstance(permit, Permit):
            raise self._budget_error(permit)
        keys.replace(index, _charged(item, permit))

    def _put_timed(self, arrivals: ArrivalTimes, item: MessageEnvelope) -> None:
        now = trio.current_time()
        arrivals.drop_stale(now)
        arrivals.append(self._charge_within_limit(item), now)

    # -- charging

    def _bytes(self, item: MessageEnvelope) -> int:
        if self._size is None:
            return 0
        message, _, _ = item
        try:
            size: object = self._size(message)
        except Exception as error:
            report_caught(error, f"the size function of {self.cell.path}", self.cell.system)
            self._warn_of_size(message, f"raised {type(error).__qualname__}", error)
            return 0
        if not isinstance(size, int):  # pyright: ignore[reportUnnecessaryIsInstance]
            self._warn_of_size(message, f"returned {type(size).__qualname__} instead of int")
            return 0
        return max(0, size)

    def _warn_of_size(self, message: object, problem: str, error: Exception | None = None) -> None:
        text = (
            "actor %s: the size function of its mailbox %s for a message of type %s. The budget counts such messages as"
            " 0 bytes, so make the function handle them. (Logged at most once in %g s.)"
        )
        path, kind = self.cell.path, type(message).__qualname__
        self.cell.system.warnings_.warning("size", text, path, problem, kind, INTERVAL, exc_info=error, actor=path)

    def _try_charge(self, item: MessageEnvelope, control: bool = False) -> BudgetedEnvelope | BudgetRefusal:
        nbytes = self._bytes(item)
        found = self._budget.offer_(nbytes, control)
        if not isinstance(found, Permit) and self.abandoned_count:
            self._reclaim()
            found = self._budget.offer_(nbytes, control)
        return _charged(item, found) if isinstance(found, Permit) else found

    def _charge(self, item: MessageEnvelope, control: bool = False) -> BudgetedEnvelope:
        found = self._try_charge(item, control)
        if isinstance(found, BudgetedEnvelope):
            return found
        raise self._budget_error(found)

    def _charge_within_limit(self, item: MessageEnvelope) -> BudgetedEnvelope:
        if len(self.data) >= self.spec.limit:
            raise self.full()
        return self._charge(item)

    def full(self) -> MailboxFull:
        if len(self.data) >= self.spec.limit:
            return super().full()
        return self._full(self._exhausted)

    def _full(self, budget: str) -> MailboxFull:
        return MailboxFull(self.cell.path, self.spec.limit, len(self.data) + len(self.waiting or ()), budget)

    def _budget_error(self, refusal: BudgetRefusal) -> MailboxFull:
        error = self._full(_exhausted(refusal))
        error.__cause__ = refusal
        return error

    def free(self) -> int:
        return max(0, min(super().free(), self._budget.free_count_()))

    # -- backpressure

    def needs_receiver(self, item: MessageEnvelope) -> bool:
        if super().needs_receiver(item):
            return True
        # Other holders may release their permits, so count only those of the receiver and the blocked sender.
        _, sender, _ = item
        holders = {
            cell for cell in (self.cell, sender) if cell is not None and cell.mailbox.spec.budget is self._budget
        }
        permits = [
            held.permit
            for cell in holders
            for held in (cell.current, *cell.mailbox.data)
            if isinstance(held, BudgetedEnvelope) and not held.permit.control_
        ]
        nbytes = self._bytes(item) + sum(permit.bytes_ for permit in permits)
        return any(
            len(permits) >= node.data_count_limit or nbytes > node.data_bytes_limit for node in self._budget.chain_
        )

    def add_blocked_send(self, item: MessageEnvelope, on_admitted: Callable[[], None] | None = None) -> BlockedSend:
        parked = super().add_blocked_send(item, on_admitted)
        self.admit()
        return parked

    def admit(self) -> None:
        if self._admitting or self._withdraw_request is not None:
            return
        self._admitting = True
        try:
            while self.waiting and len(self.data) < self.spec.limit:
                parked = self.waiting[0]
                if parked.is_cancelled:
                    self.waiting.popleft().discard()
                    continue
                nbytes = self._bytes(parked.item)
                hopeless = self._budget.permanent_error_(nbytes)
                if hopeless is not None:
                    self._failed(hopeless)
                    continue
                timers = self.cell.system.timers
                waiter = self._budget.wait_(nbytes, self._granted, self._failed, timers.call_after)
                if not waiter.done:
                    self._withdraw_request, self._first = waiter.withdraw, parked
                    break
        finally:
            self._admitting = False

    def _granted(self, permit: Permit) -> None:
        self._withdraw_request = self._first = None
        assert self.waiting
        parked = self.waiting.popleft()
        _, _, ask = parked.item
        if ask is not None:
            ask.parked = False
        self._enqueue(_charged(parked.item, permit))
        parked.wake()
        self.admit()

    def _failed(self, refusal: BudgetRefusal) -> None:
        self._withdraw_request = self._first = None
        assert self.waiting
        parked = self.waiting.popleft()
        error = self._budget_error(refusal)
        message, sender, ask = parked.item
        if ask is not None:
            ask.parked = False
            ask.fail(error)
        elif parked.task is not None:
            parked.error = error
        else:  # a remote tell or a timer tick: no task to raise in
            self.cell.dead_letter(message, sender, "full")
        parked.wake()
        if self.held is not None:
            self.held.recheck()
        self.admit()

    def on_sender_cancelled(self) -> None:
        super().on_sender_cancelled()
        if self._first is not None and self._first.is_cancelled:
            self._withdraw()
            self.admit()

    def _withdraw(self) -> None:
        withdraw, self._withdraw_request, self._first = self._withdraw_request, None, None
        if withdraw is not None:
            withdraw()

    def take_blocked(self, matches: Callable[[MessageEnvelope], bool]) -> list[MessageEnvelope]:
        if self._first is not None and matches(self._first.item):
            self._withdraw()
        taken = super().take_blocked(matches)
        self.admit()
        return taken

    def gate(self) -> None:
        self._withdraw()  # The request may be for a send that is refused now.
        super().gate()
        self.admit()

    def close(self) -> None:
        self._withdraw()
        super().close()


@final
class TracedBudgetedMessageQueue(TracingMixin, BudgetedMessageQueue):
    """A budgeted message queue in a system with a tracer."""

    __slots__ = ()


def _exhausted(refusal: BudgetRefusal) -> str:
    if isinstance(refusal, BudgetExhausted):
        return refusal.exhausted
    return refusal.closed if isinstance(refusal, BudgetClosed) else refusal.path


def _charged(item: MessageEnvelope, permit: Permit) -> BudgetedEnvelope:
    charged = BudgetedEnvelope(item)
    charged.permit = permit
    if item.__class__ is tuple:
        return charged
    charged.mark = mark_of(item)
    if isinstance(item, TracedEnvelope):
        charged.trace = item.trace
    elif isinstance(item, TimerEnvelope):
        charged.timer = item.timer
    return charged
