"""Queue accounting, overflow policies, and the pushes that backpressure blocks."""

from collections import deque
from collections.abc import Callable, Collection, Hashable
from math import inf
from typing import final

import trio
from outcome import Value
from trio.lowlevel import reschedule

from lifecycle._budgets._errors import BudgetRefusal, QueueClosed, invalid_amount, queue_misused
from lifecycle._budgets._node import (
    BudgetNode,
    Chain,
    Obstacle,
    closed_node,
    commit,
    count_rejection,
    find_obstacle,
    free,
    recharge,
    rejection_error,
    uncharge,
)
from lifecycle._budgets._permit import Permit
from lifecycle._budgets._waiters import TaskWaiter
lazy from lifecycle._budgets._budget import Budget
lazy from lifecycle._budgets._tree import BudgetTree

from ._item import ENQUEUED, BudgetedItem, Pushed, QueueSnapshot, Rejected
from ._policies import CloseSlowConsumer, Coalesce, CoalesceLatest, DropStale, QueuePolicy, effective_age, policy_name

type Entry[T] = tuple[T, int, bool, float]
"""An item, its bytes, whether it is control work, and when it was pushed."""


@final
class PushWaiter[T](TaskWaiter):
    """A blocked push. Its item is queued within the call that frees the capacity."""

    __slots__ = ("_item", "_queue")

    def __init__(
        self, queue: QueueState[T], chain: Chain, item: T, nbytes: int, control: bool, deadline: float
    ) -> None:
        super().__init__(chain, 1, nbytes, control, deadline)
        self._queue: QueueState[T] = queue
        self._item: T = item

    def granted(self) -> None:
        now = self.chain[0].tree.clock()
        self._queue.accept_((self._item, self.bytes, self.control, now))
        self.wake()


class QueueState[T]:
    """A queue's items, charges and waiters.

    Receivers wait only while the queue is empty, so an item goes either to the first receiver or into the queue.
    """

    __slots__ = (
        "_age", "_chain", "_close_on_full", "_closed", "_coalesced", "_dropped", "_expired", "_fast_path", "_items",
        "_keys", "_latest", "_name", "_pushers", "_received", "_receivers", "_rejected", "_removed", "_replaced",
        "_size", "_slow", "_throttled", "_tree", "_waited", "_waits",
    )  # fmt: skip

    def __init__(self, budget: Budget, policy: QueuePolicy, size: Callable[[T], int] | None) -> None:
        chain = budget.chain_
        self._chain: Chain = chain
        self._tree: BudgetTree = chain[0].tree
        self._size: Callable[[T], int] | None = size
        self._items: deque[Entry[T]] = deque()
        self._receivers: dict[trio.lowlevel.Task, bool] = {}
        """Tasks that wait for an item, and whether they want to keep its charge."""
        self._pushers: dict[PushWaiter[T], None] = {}
        self._closed: bool = False
        self._slow: bool = False
        """Whether the slow consumer policy closed the queue."""
        # The policy.
        self._name: str = policy_name(policy)
        self._waits: bool = policy == "wait"
        self._latest: bool = isinstance(policy, CoalesceLatest)
        self._close_on_full: bool = isinstance(policy, CloseSlowConsumer)
        self._keys: tuple[Callable[[T], Hashable], dict[Hashable, int]] | None = (
            (policy.key, {}) if isinstance(policy, Coalesce) else None
        )
        self._age: float = inf
        """Seconds after which an item is stale."""
        if isinstance(policy, (DropStale, CloseSlowConsumer)):
            self._age = effective_age(policy, chain[-1].path, chain[-1].effective_limits.max_age)
        self._fast_path: bool = self._keys is None and self._age == inf
        """Whether the fast path applies: the queue is open and has no coalescing keys or age limit."""
        # `_received + _removed` is the sequence number of the front item. Replacing an item does not change it.
        self._received: int = 0
        self._removed: int = 0
        self._replaced: int = 0
        self._dropped: int = 0
        self._coalesced: int = 0
        self._rejected: int = 0
        self._throttled: int = 0
        self._waited: int = 0
        self._expired: int = 0

    @property
    def _leaf(self) -> BudgetNode:
        return self._chain[-1]

    # -- pushing

    def _check(self, item: T, nbytes: int) -> None:
        if item is None:
            raise queue_misused(self._leaf.path, "None cannot be queued, because recv() returns it for a closed queue")
        if nbytes < 0:
            raise invalid_amount(self._leaf.path)

    def _offer(self, item: T, nbytes: int, control: bool) -> Pushed | Rejected[T]:
        """Queue the item or apply the overflow policy."""
        if self._closed:
            return self._reject(item, QueueClosed(self._leaf.path, self._slow))
        self._tree.collect()
        if (closed := closed_node(self._chain)) is not None:
            return self._refuse(item, closed, nbytes, control)
        dropped = self._drop_aged()
        if self._closed:
            return self._reject(item, QueueClosed(self._leaf.path, self._slow))
        place = None if self._keys is None else self._index_of(self._keys[0](item))
        entry = (item, nbytes, control, self._tree.clock())
        if place is not None:
            return self._replace(place, entry)
        found = find_obstacle(self._chain, 1, nbytes, control)
        if found is None:
            commit(self._chain, 1, nbytes, control)
            self.accept_(entry)
            return Pushed("dropped_stale", dropped) if dropped else ENQUEUED
        if found[0] is self._leaf and found[1] in ("count", "bytes"):
            if self._latest and self._items:
                return self._replace_all(entry)
            if self._close_on_full and self._leaf.never_admits(1, nbytes, control) is None:
                self._close_slow()
                return self._reject(item, QueueClosed(self._leaf.path, slow_consumer=True))
        return self._refuse(item, found, nbytes, control)

    def accept_(self, entry: Entry[T]) -> None:
        """Deliver an already charged item to the longest-waiting receiver, or queue it."""
        if self._receivers:
            self._hand_over(entry)
            return
        if self._keys is not None:
            key_of, numbers = self._keys
            numbers[key_of(entry[0])] = self._received + self._removed + len(self._items)
            if len(numbers) > 2 * len(self._items) + 64:  # prune keys of dequeued items
                first = self._received + self._removed
                self._keys = key_of, {key: number for key, number in numbers.items() if number >= first}
        self._items.append(entry)

    def _hand_over(self, entry: Entry[T]) -> None:
        task = next(iter(self._receivers))
        keeps_charge = self._receivers.pop(task)
        self._received += 1
        item, nbytes, control, since = entry
        if keeps_charge:
            reschedule(task, Value(BudgetedItem(item, Permit(self._chain, 1, nbytes, control), since)))
        else:
            reschedule(task, Value(item))
            free(self._chain, 1, nbytes, control)

    def _reject(self, item: T, error: BudgetRefusal) -> Rejected[T]:
        error.item = item
        return Rejected(item, error)

    def _refuse(self, item: T, found: Obstacle, nbytes: int, control: bool) -> Rejected[T]:
        count_rejection(self._leaf, found)
        self._rejected += 1
        self._throttled += found[1] == "rate"
        return self._reject(item, rejection_error(self._leaf, found, 1, nbytes, control, self._name))

    # -- the policies

    def _index_of(self, key: Hashable) -> int | None:
        """Return the index of the queued item with `key`, or None."""
        assert self._keys is not None
        number = self._keys[1].get(key, -1)
        place = number - self._received - self._removed
        return place if place >= 0 else None

    def _replace(self, place: int, entry: Entry[T]) -> Pushed | Rejected[T]:
        """Replace the item with the same key, if the new charge fits."""
        if (rejected := self._charge_instead(entry, (self._items[place],))) is not None:
            return rejected
        self._items[place] = entry
        self._replaced += 1
        self._count_coalesced(1)
        self._settle()
        return Pushed("coalesced", 1)

    def _replace_all(self, entry: Entry[T]) -> Pushed | Rejected[T]:
        """Replace all queued items, if the new charge then fits."""
        if (rejected := self._charge_instead(entry, self._items)) is not None:
            return rejected
        replaced = len(self._items)
        self._items.clear()
        self._items.append(entry)
        self._removed += replaced
        self._count_coalesced(replaced)
        self._settle()
        return Pushed("coalesced", replaced)

    def _charge_instead(self, entry: Entry[T], old: Collection[Entry[T]]) -> Rejected[T] | None:
        """Replace the charges of `old` with that of `entry`, or keep them and reject it."""
        item, nbytes, control, _ = entry
        for _, old_bytes, old_control, _ in old:
            uncharge(self._chain, 1, old_bytes, old_control)
        found = find_obstacle(self._chain, 1, nbytes, control)
        if found is not None:
            for _, old_bytes, old_control, _ in old:
                recharge(self._chain, 1, old_bytes, old_control)
            return self._refuse(item, found, nbytes, control)
        commit(self._chain, 1, nbytes, control)
        return None

    def _count_coalesced(self, number: int) -> None:
        self._coalesced += number
        self._leaf.coalesced += number

    def _drop_aged(self) -> int:
        """Apply the age limit, which may close the queue. Return the number of stale items dropped."""
        if self._age == inf or not self._items:
            return 0
        now = self._tree.clock()
        if now - self._items[0][3] < self._age:
            return 0
        if self._close_on_full:
            self._close_slow()
            return 0
        number = 0
        while number < len(self._items) and now - self._items[number][3] >= self._age:
            number += 1
        return self._drop([self._items.popleft() for _ in range(number)])

    def _close_slow(self) -> None:
        self._slow = True
        self._leaf.closed_slow += 1
        self._drop_all()
        self._close()

    # -- receiving

    def _take(self, keeps_charge: bool) -> T | BudgetedItem[T] | None:
        """Remove and return the next fresh item, or None."""
        self._drop_aged()
        if not self._items:
            return None
        item, nbytes, control, since = self._items.popleft()
        self._received += 1
        if keeps_charge:
            return BudgetedItem(item, Permit(self._chain, 1, nbytes, control), since)
        free(self._chain, 1, nbytes, control)
        return item

    def _drop(self, entries: list[Entry[T]]) -> int:
        """Release and count entries that were removed without being delivered."""
        number = len(entries)
        self._removed += number
        self._dropped += number
        self._leaf.dropped += number
        for _, nbytes, control, _ in entries:
            uncharge(self._chain, 1, nbytes, control)
        self._settle()
        return number

    def _drop_all(self) -> int:
        entries = list(self._items)
        self._items.clear()
        return self._drop(entries)

    def _settle(self) -> None:
        if self._tree.busy:
            self._tree.settle(self._chain)

    # -- shutdown

    def _close(self) -> None:
        if self._closed:
            return
        self._closed = True
        self._fast_path = False
        for pusher in list(self._pushers):
            if not pusher.done:
                self._tree.fail(pusher, QueueClosed(self._leaf.path, self._slow))
        receivers, self._receivers = self._receivers, {}
        for task in receivers:
            reschedule(task, Value(None))

    def _snapshot(self) -> QueueSnapshot:
        self._tree.collect()
        oldest = min((entry[3] for entry in self._items), default=None)
        return QueueSnapshot(
            path=self._leaf.path,
            policy=self._name,
            depth=len(self._items),
            reserved_count=self._leaf.used,
            retained_bytes=self._leaf.bytes,
            oldest_age=None if oldest is None else self._tree.clock() - oldest,
            pushed_count=self._received + self._removed + self._replaced + len(self._items),
            received_count=self._received,
            throttled_count=self._throttled,
            rejected_count=self._rejected,
            dropped_count=self._dropped,
            coalesced_count=self._coalesced,
            closed_slow_consumer_count=int(self._slow),
            waiters=sum(not pusher.done for pusher in self._pushers),
            wait_count=self._waited,
            deadline_exceeded_count=self._expired,
            closed=self._closed,
        )
