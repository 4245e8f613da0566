"""FIFO waiters for budget capacity.

A waiter joins the queue of the node that blocks it, ordered by a tree-wide ticket. A release serves the affected
queues, lowest ticket first, until their heads no longer fit. No waiter overtakes an earlier one of its class (data or
control) anywhere on its chain, so small requests cannot starve a large one. Capacity is granted within the call that
frees it, so wakeups cannot be lost.
"""

from collections.abc import Callable
from math import inf
from typing import final

import trio
from trio.lowlevel import Abort, current_task, reschedule, wait_task_rescheduled

from ._errors import BudgetRefusal, WaitExpired
from ._permit import Permit
lazy from ._node import BudgetNode, Chain


class BudgetWaiter:
    """A pending reservation. `granted`, `failed` and `blocked_until` are called synchronously and must not raise."""

    __slots__ = (
        "blocked_on",
        "bytes",
        "chain",
        "control",
        "count",
        "deadline",
        "done",
        "paused",
        "ticket",
    )

    def __init__(self, chain: Chain, count: int, nbytes: int, control: bool, deadline: float = inf) -> None:
        self.chain: Chain = chain
        self.count: int = count
        self.bytes: int = nbytes
        self.control: bool = control
        self.deadline: float = deadline
        self.ticket: int = -1
        self.blocked_on: BudgetNode | None = None
        """The node whose queue holds this waiter."""
        self.paused: bool = False
        """Whether the waiter keeps its position but cannot accept a grant now."""
        self.done: bool = False

    def granted(self) -> None:
        """Handle success. The budget has already been charged."""
        raise NotImplementedError

    def failed(self, error: BudgetRefusal) -> None:
        """Handle failure. Nothing was charged."""
        raise NotImplementedError

    def blocked_until(self, seconds: float) -> None:
        """Arrange to call `BudgetTree.retry` in `seconds`, when rate tokens are due. `inf` needs no timer."""
        raise NotImplementedError


class TaskWaiter(BudgetWaiter):
    """A waiter that suspends a Trio task."""

    __slots__ = ("_scope", "_seconds", "_task", "error")

    def __init__(self, chain: Chain, count: int, nbytes: int, control: bool, deadline: float) -> None:
        super().__init__(chain, count, nbytes, control, deadline)
        self.error: BudgetRefusal | None = None
        self._task: trio.lowlevel.Task | None = None
        self._scope: trio.CancelScope | None = None
        self._seconds: float = inf

    def failed(self, error: BudgetRefusal) -> None:
        self.error = error
        self.wake()

    def blocked_until(self, seconds: float) -> None:
        self._seconds = seconds
        if self._scope is not None:
            self._scope.deadline = self._until()

    def wake(self) -> None:
        task, self._task = self._task, None
        if task is not None:
            reschedule(task)

    async def wait(self) -> None:
        """Wait for the result. A cancelled wait reserves nothing; a grant that precedes the cancellation wins."""
        tree = self.chain[0].tree
        try:
            while not self.done:
                with trio.CancelScope(deadline=self._until()) as self._scope:
                    self._task = current_task()
                    await wait_task_rescheduled(self._abort)
                if not self.done:  # the timer fired
                    self.paused = False
                    tree.retry(self)
        finally:
            self._scope = None
            if not self.done:
                tree.withdraw(self)
        if self.error is not None:
            try:
                raise self.error
            finally:
                self.error = None  # break the reference cycle through the traceback

    def _until(self) -> float:
        return self.deadline if self._seconds == inf else min(self.deadline, trio.current_time() + self._seconds)

    def _abort(self, _: object) -> Abort:
        # The task cannot tell cancellation from its timer until it runs, so it keeps its position until then.
        self._task = None
        self.paused = True
        return Abort.SUCCEEDED


@final
class PermitWaiter(TaskWaiter):
    """The waiter behind `Budget.acquire`."""

    __slots__ = ("permit",)

    permit: Permit

    def granted(self) -> None:
        self.permit = Permit(self.chain, self.count, self.bytes, self.control)
        self.wake()


@final
class CallbackWaiter(BudgetWaiter):
    """A waiter that uses callbacks instead of a task, for mailboxes. Created by `Budget.wait_`."""

    __slots__ = ("_call_after", "_on_failed", "_on_granted", "_timed")

    def __init__(
        self,
        chain: Chain,
        nbytes: int,
        on_granted: Callable[[Permit], object],
        on_failed: Callable[[BudgetRefusal], object],
        call_after: Callable[[float, Callable[[], None]], object],
    ) -> None:
        super().__init__(chain, 1, nbytes, control=False)
        self._on_granted: Callable[[Permit], object] = on_granted
        self._on_failed: Callable[[BudgetRefusal], object] = on_failed
        self._call_after: Callable[[float, Callable[[], None]], object] = call_after
        self._timed: bool = False

    def granted(self) -> None:
        self._on_granted(Permit(self.chain, self.count, self.bytes, self.control))

    def failed(self, error: BudgetRefusal) -> None:
        self._on_failed(error)

    def blocked_until(self, seconds: float) -> None:
        if seconds != inf and not self._timed:
            self._timed = True
            self._call_after(seconds, self._retry)

    def withdraw(self) -> None:
        """Cancel the wait."""
        self.chain[0].tree.withdraw(self)

    def _retry(self) -> None:
        self._timed = False
        self.chain[0].tree.retry(self)


def expired(waiter: BudgetWaiter) -> WaitExpired | None:
    """Return an error if the waiter's deadline has passed. Checked before capacity, so the deadline wins ties."""
    if waiter.deadline != inf and trio.current_time() >= waiter.deadline:
        return WaitExpired(waiter.chain[-1].path)
    return None
