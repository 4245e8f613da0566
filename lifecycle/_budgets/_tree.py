"""Waiter scheduling and leaked-permit recovery for a budget tree."""

from collections import deque
from collections.abc import Callable
from typing import final

import trio

from ._errors import BudgetClosed, BudgetRefusal
from ._node import BudgetNode, Chain, commit, free
from ._waiters import BudgetWaiter, expired

type Charge = tuple[Chain, int, int, bool]
"""The charge of a permit: chain, count, bytes and control flag."""


@final
class BudgetTree:
    """State shared by all budgets in a tree."""

    __slots__ = (
        "_due", "_leaked", "_serving", "_ticket", "_token", "_waiting", "busy", "clock", "generation", "idle_waiters",
        "key_capacity", "keys",
    )  # fmt: skip

    def __init__(self, clock: Callable[[], float], key_capacity: int) -> None:
        self.clock: Callable[[], float] = clock
        self.key_capacity: int = key_capacity
        self.keys: int = 0
        self.generation: int = 0
        self.busy: bool = False
        """Whether a release must take the slow path because there are waiters or leaked permits."""
        self.idle_waiters: int = 0
        """The number of tasks waiting for a node to become empty."""
        self._ticket: int = 0
        self._waiting: dict[BudgetWaiter, None] = {}
        self._due: list[tuple[BudgetNode, bool]] = []
        self._serving: bool = False
        self._leaked: deque[Charge] = deque()
        self._token: trio.lowlevel.TrioToken | None = None

    # -- after a release

    def settle(self, nodes: Chain) -> None:
        """Grant capacity released at `nodes` to waiters: control work first, then in arrival order."""
        for node in nodes:
            if node.data_waiters:
                self._due.append((node, False))
            if node.control_waiters:
                self._due.append((node, True))
            if node.idle is not None and node.used == 0:
                node.idle.unpark_all()
        if self._serving:
            return  # reentrant call from a grant; the outer loop handles it
        self._serving = True
        try:
            while self._due:
                self._serve()
        finally:
            self._serving = False
            self.update_busy()

    def update_busy(self) -> None:
        self.busy = bool(self._waiting or self.idle_waiters or self._leaked)

    def _serve(self) -> None:
        front: BudgetWaiter | None = None
        wait_queues: list[tuple[BudgetNode, bool]] = []
        for key in self._due:
            queue = key[0].waiters(key[1])
            if queue and key not in wait_queues:
                wait_queues.append(key)
                first = queue[0]
                if front is None or (not first.control, first.ticket) < (not front.control, front.ticket):
                    front = first
        self._due = wait_queues
        if front is not None and not self._attempt(front):
            assert front.blocked_on is not None
            if (front.blocked_on, front.control) in wait_queues:
                wait_queues.remove((front.blocked_on, front.control))

    # -- waiting

    def enter(self, waiter: BudgetWaiter) -> None:
        """Grant the request now, or queue it."""
        self._ticket += 1
        waiter.ticket = self._ticket
        if self._leaked:
            self.collect()
        self._waiting[waiter] = None
        self.busy = True
        self._attempt(waiter)
        if not waiter.done and self._token is None:
            self._token = trio.lowlevel.current_trio_token()

    def retry(self, waiter: BudgetWaiter) -> None:
        """Recheck a waiter whose timer fired."""
        error = expired(waiter)
        if error is not None:
            self.fail(waiter, error)
        elif waiter.blocked_on is not None:
            self.settle((waiter.blocked_on,))

    def withdraw(self, waiter: BudgetWaiter) -> None:
        """Remove a waiter, which may unblock those behind it."""
        if not waiter.done:
            blocked_on = self._leave(waiter)
            if blocked_on is not None:
                self.settle((blocked_on,))
            self.update_busy()

    def fail(self, waiter: BudgetWaiter, error: BudgetRefusal) -> None:
        """Remove a waiter and deliver `error` to it."""
        blocked_on = self._leave(waiter)
        waiter.failed(error)
        if blocked_on is not None:
            self.settle((blocked_on,))
        self.update_busy()

    def close(self, node: BudgetNode) -> None:
        """Fail every waiter whose chain includes the closed `node`."""
        for waiter in [waiter for waiter in self._waiting if node in waiter.chain]:
            if not waiter.done:
                self.fail(waiter, BudgetClosed(waiter.chain[-1].path, node.path))

    def waiting_for(self, node: BudgetNode) -> int:
        """Count the waiters whose chain includes `node`."""
        return sum(node in waiter.chain for waiter in self._waiting)

    def _attempt(self, waiter: BudgetWaiter) -> bool:
        """Try to grant a request. Return True if the waiter finished or moved to another node's queue."""
        if waiter.paused:
            return False
        error = expired(waiter)
        if error is not None:
            self._leave(waiter)
            waiter.failed(error)
            return True
        blocked: BudgetNode | None = None
        seconds: float | None = None
        for node in waiter.chain:
            if _has_earlier_waiter(node, waiter):
                blocked = node
                break
            dimension = node.refuses(waiter.count, waiter.bytes, waiter.control)
            if dimension is None:
                continue
            blocked = node
            if dimension == "rate" and node.rate is not None:
                seconds = node.rate.seconds_until(waiter.count, waiter.control)
            break
        if blocked is not None:
            return self._enqueue(waiter, blocked, seconds)
        self._leave(waiter)
        commit(waiter.chain, waiter.count, waiter.bytes, waiter.control)
        waiter.granted()
        return True

    def _enqueue(self, waiter: BudgetWaiter, node: BudgetNode, seconds: float | None) -> bool:
        moved = waiter.blocked_on is not node
        if moved:
            self._dequeue(waiter)
            queue = node.waiters(waiter.control)
            position = len(queue)
            while position and queue[position - 1].ticket > waiter.ticket:
                position -= 1
            queue.insert(position, waiter)
            waiter.blocked_on = node
        waiter.blocked_until(float("inf") if seconds is None else seconds)
        return moved

    def _leave(self, waiter: BudgetWaiter) -> BudgetNode | None:
        waiter.done = True
        self._waiting.pop(waiter, None)
        return self._dequeue(waiter)

    def _dequeue(self, waiter: BudgetWaiter) -> BudgetNode | None:
        blocked_on, waiter.blocked_on = waiter.blocked_on, None
        if blocked_on is not None:
            blocked_on.waiters(waiter.control).remove(waiter)
        return blocked_on

    # -- leaked permits

    def report_leak(self, share: Charge) -> None:
        """Queue the charge of a garbage-collected permit for release. Thread-safe and reentrant."""
        self._leaked.append(share)
        self.busy = True
        if self._token is not None:
            try:
                self._token.run_sync_soon(self.collect, idempotent=True)
            except trio.RunFinishedError:
                pass

    def collect(self) -> None:
        """Release the charges of leaked permits."""
        while self._leaked:
            chain, count, nbytes, control = self._leaked.popleft()
            chain[-1].leaked += count
            free(chain, count, nbytes, control)


def _has_earlier_waiter(node: BudgetNode, waiter: BudgetWaiter) -> bool:
    """Return whether another waiter at `node` must be served first."""
    queue = node.waiters(waiter.control)
    if queue and queue[0].ticket < waiter.ticket:
        return True
    return not waiter.control and bool(node.control_waiters)
