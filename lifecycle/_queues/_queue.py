"""The public queue API and its fast paths."""

from collections.abc import Callable
from math import inf
from typing import Self, cast, final

import trio
from trio.lowlevel import (
    Abort,
    checkpoint,
    checkpoint_if_cancelled,
    current_clock,
    current_task,
    wait_task_rescheduled,
)

from lifecycle._budgets._errors import (
    BudgetRefusal,
    QueueClosed,
    WaitExpired,
)
from lifecycle._budgets._node import closed_node, find_permanent_obstacle, free
from lifecycle._util._callables import synchronous
lazy from lifecycle._budgets._budget import Budget

from ._item import ENQUEUED, BudgetedItem, Pushed, QueueSnapshot, Rejected
from ._state import PushWaiter, QueueState
lazy from ._policies import QueuePolicy

SLICE_ITEMS = 64
"""Maximum items between yields to the scheduler."""

SLICE_SECONDS = 50e-6
"""Seconds after which the next call yields to the scheduler."""


def _no_clock() -> float:
    return inf


@final
class BudgetedQueue[T](QueueState[T]):
    """A FIFO queue that charges each item to `budget`: one unit plus `size(item)` bytes.

    The budget is the only limit, so give each queue its own child budget. `policy` selects the overflow behavior:
    "reject", "wait" (backpressure), or a policy such as `coalesce` or `drop_stale`. A rejected item is not charged.
    Items cannot be None.

    `push` and `recv` always check for cancellation first, and a cancelled call has no effect. They yield when they must
    wait, and at least every 64 items or 50 microseconds. Waiters on both sides are served in FIFO order. Use the queue
    only in the Trio thread.
    """

    __slots__ = ("_clock", "_end", "_left")

    def __init__(
        self, budget: Budget, *, policy: QueuePolicy = "reject", size: Callable[[T], int] | None = None
    ) -> None:
        super().__init__(budget, policy, None if size is None else synchronous(size, "size"))
        self._left: int = 0
        self._end: float = 0.0
        self._clock: Callable[[], float] = _no_clock

    def __repr__(self) -> str:
        return f"<BudgetedQueue on {self._leaf.path!r}, {self._name}, {len(self._items)} queued>"

    def __len__(self) -> int:
        return len(self._items)

    def __bool__(self) -> bool:
        return True

    @property
    def path(self) -> str:
        """The path of the queue's budget."""
        return self._leaf.path

    @property
    def closed(self) -> bool:
        """Whether the queue rejects pushes. It may still contain items."""
        return self._closed

    def snapshot(self) -> QueueSnapshot:
        """Return the current depth and counters."""
        return self._snapshot()

    # -- pushing

    @trio.lowlevel.enable_ki_protection
    def try_push(self, item: T, *, control: bool = False) -> Pushed | Rejected[T]:
        """Push without waiting. Return `Rejected`, with the item, if the policy cannot admit it.

        With the `wait` policy, free capacity is used even if larger pushes are waiting. An item passed directly to a
        waiting receiver must also fit the budget.
        """
        size = self._size
        nbytes = 0 if size is None else size(item)
        if self._fast_path and not (control or self._receivers) and nbytes >= 0 and item is not None:
            chain = self._chain
            for node in chain:
                if node.used >= node.fast_count_limit or node.bytes + nbytes > node.fast_bytes_limit:
                    break
            else:
                for node in chain:
                    node.used += 1
                    node.bytes += nbytes
                    node.admitted += 1
                self._items.append((item, nbytes, False, self._tree.clock()))
                return ENQUEUED
        self._check(item, nbytes)
        return self._offer(item, nbytes, control)

    @trio.lowlevel.enable_ki_protection
    async def push(self, item: T, *, control: bool = False, deadline: float = inf) -> Pushed:
        """Push an item. With the `wait` policy, wait for capacity first (backpressure).

        Raises the error that `try_push` would return. With `wait`, also raises `WaitExpired` once `deadline` (on Trio's
        clock) has passed, even if capacity is free. A closed queue and an item that can never fit fail immediately.
        A cancelled push queues nothing.
        """
        left = self._left - 1
        if left > 0 and self._clock() < self._end:
            self._left = left
            await checkpoint_if_cancelled()
        else:
            await self._new_slice()
        if not self._waits:
            result = self.try_push(item, control=control)
            if isinstance(result, Rejected):
                raise result.error
            return result
        size = self._size
        nbytes = 0 if size is None else size(item)
        special = control or self._tree.busy or deadline != inf or nbytes < 0 or item is None
        if not special and self._fast_path and not self._receivers and self._put(item, nbytes):
            return ENQUEUED
        self._check(item, nbytes)
        return await self._push_waiting(item, nbytes, control, deadline)

    def _put(self, item: T, nbytes: int) -> bool:
        """Try the fast path. Return False, with nothing changed, if it does not apply."""
        chain = self._chain
        for node in chain:
            if node.used >= node.fast_count_limit or node.bytes + nbytes > node.fast_bytes_limit:
                return False
        for node in chain:
            node.used += 1
            node.bytes += nbytes
            node.admitted += 1
        self._items.append((item, nbytes, False, self._tree.clock()))
        return True

    async def _push_waiting(self, item: T, nbytes: int, control: bool, deadline: float) -> Pushed:
        if self._closed:
            raise self._reject(item, QueueClosed(self.path, self._slow)).error
        found = closed_node(self._chain) or find_permanent_obstacle(self._chain, 1, nbytes, control)
        if found is not None:
            raise self._refuse(item, found, nbytes, control).error
        waiter = PushWaiter(self, self._chain, item, nbytes, control, deadline)
        self._tree.enter(waiter)
        if not waiter.done:
            self._pushers[waiter] = None
            self._waited += 1
        try:
            await waiter.wait()
        except BudgetRefusal as error:
            error.item = item
            self._expired += isinstance(error, WaitExpired)
            raise
        finally:
            self._pushers.pop(waiter, None)
        return ENQUEUED

    # -- receiving

    @trio.lowlevel.enable_ki_protection
    def try_recv(self) -> T | None:
        """Return the next item and release its charge, or return None if the queue is empty."""
        if self._fast_path and self._items:
            item, nbytes, control, _ = self._items.popleft()
            self._received += 1
            if control:
                free(self._chain, 1, nbytes, True)
                return item
            for node in self._chain:
                node.used -= 1
                node.bytes -= nbytes
            if self._tree.busy:
                self._tree.settle(self._chain)
            return item
        return cast("T | None", self._take(keeps_charge=False))

    @trio.lowlevel.enable_ki_protection
    def try_recv_budgeted(self) -> BudgetedItem[T] | None:
        """Return the next item, charged until it is closed, or None if the queue is empty."""
        return cast("BudgetedItem[T] | None", self._take(keeps_charge=True))

    @trio.lowlevel.enable_ki_protection
    async def recv(self) -> T | None:
        """Wait for the next item and release its charge. Return None once the queue is closed and empty.

        A cancelled call removes no item.
        """
        left = self._left - 1
        if left > 0 and self._fast_path and self._items and self._clock() < self._end:
            self._left = left
            await checkpoint_if_cancelled()
            item, nbytes, control, _ = self._items.popleft()
            self._received += 1
            if control:
                free(self._chain, 1, nbytes, True)
                return item
            for node in self._chain:
                node.used -= 1
                node.bytes -= nbytes
            if self._tree.busy:
                self._tree.settle(self._chain)
            return item
        return cast("T | None", await self._recv(keeps_charge=False))

    @trio.lowlevel.enable_ki_protection
    async def recv_budgeted(self) -> BudgetedItem[T] | None:
        """Wait for the next item, which stays charged until it is closed. Otherwise like `recv`."""
        return cast("BudgetedItem[T] | None", await self._recv(keeps_charge=True))

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        item = await self.recv()
        if item is None:
            raise StopAsyncIteration
        return item

    async def _recv(self, keeps_charge: bool) -> T | BudgetedItem[T] | None:
        left = self._left - 1
        if self._items and left > 0 and self._clock() < self._end:
            self._left = left
            await checkpoint_if_cancelled()
        elif self._items or self._closed:
            await self._new_slice()
        else:
            await checkpoint_if_cancelled()
        found = self._take(keeps_charge)
        if found is not None or self._closed:
            return found
        task = current_task()
        self._receivers[task] = keeps_charge

        def abort(_: object) -> Abort:
            del self._receivers[task]
            return Abort.SUCCEEDED

        received: T | BudgetedItem[T] | None = await wait_task_rescheduled(abort)
        self._renew()
        return received

    async def _new_slice(self) -> None:
        await checkpoint()
        self._renew()

    def _renew(self) -> None:
        # Use Trio's clock so that runs in virtual time are deterministic.
        self._clock = current_clock().current_time
        self._left = SLICE_ITEMS
        self._end = self._clock() + SLICE_SECONDS

    # -- maintenance

    def sweep(self) -> int:
        """Apply the age limit and return the number of items dropped. An idle queue does not do this by itself."""
        dropped = self._dropped
        self._drop_aged()
        return self._dropped - dropped

    def clear(self) -> int:
        """Drop all items and return their number."""
        return self._drop_all()

    def close(self) -> None:
        """Reject further pushes and fail blocked ones with `QueueClosed`. Idempotent.

        Queued items can still be received, after which `recv` returns None.
        """
        self._close()
