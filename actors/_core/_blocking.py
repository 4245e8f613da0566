"""Keep an actor from continuing while a thread pool call that it began is still running.

A thread cannot be cancelled. If the actor went on, its next message or a new instance would use the same state beside
the thread, and a resource could close under it. Two rules prevent that:

- A cancellation by Tenure, such as after a caller's timeout, waits for the call, as it would for `trio.to_thread`.
- The actor's own cancel scopes end its wait at once. The actor then waits for the call before its next message, a hook,
  the exit of its resources and a restart.

Each wait ends at the call's `task_timeout`, and in a shutdown when only the time for cleanup is left.

The call of a background task runs beside handlers anyway, and often ends only when `finally` or the `stopping` hook
tells it to. So its task and the hook wait for it only briefly.
"""

from __future__ import annotations

from contextlib import contextmanager
from math import inf
from typing import TYPE_CHECKING, Protocol, final

from trio.lowlevel import current_task

from actors._stopping._progress import policy_of
from lifecycle import scope_until

from ._current import current_cell
from ._deadlock import must_await, owns_task

if TYPE_CHECKING:
    from collections.abc import Generator

    from ._cell import Cell


class LaneCall(Protocol):
    """The lane's side of a call whose thread has started."""

    times_out_at: float

    @property
    def released(self) -> bool:
        """Whether the function has returned."""
        ...

    async def wait_returned(self) -> None:
        """Wait until it has."""
        ...


@final
class BlockingCall:
    """The actor's side of one lane call. See `lifecycle._lanes._call.CallOwner`."""

    __slots__ = ("_cell", "_task", "blocks_messages", "hook_waits_until")

    def __init__(self, cell: Cell) -> None:
        self._cell = cell
        self._task = current_task()
        self.blocks_messages: bool = must_await(cell, self._task)
        self.hook_waits_until: float = inf

    def postpones_cancellation(self) -> bool:
        """Return whether the cancellation that has just reached the call's task comes from Tenure."""
        cell = self._cell
        if owns_task(cell, self._task):
            return cell.scope is not None and cell.scope.cancel_called
        return cell.child_group is not None and cell.child_group.stop_requested

    @contextmanager
    def waiting(self, until: float, *, briefly: bool = True) -> Generator[None]:
        """Open a shielded scope for a wait that ends at `until`. That for a task's call may end `briefly`."""
        cell = self._cell
        system, deadline = cell.system, cell.group.deadline
        now = system.now()
        if briefly and not self.blocks_messages:
            self.hook_waits_until = min(self.hook_waits_until, now + policy_of(cell, now).stall_timeout)
            until = min(until, self.hook_waits_until)
        reserve = cell.group.tree.cleanup_reserve(system.within_)
        # A kill moves the work deadline to its own time, but leaves as long for the cleanup as a shutdown has.
        with (
            system.cleanup(max(0.0, until - now)),
            scope_until(deadline, lambda: max(deadline.work, deadline.end - reserve)),
        ):
            yield

    def abandon(self, call: LaneCall) -> None:
        """Record that the task has stopped waiting for `call`, which is still running."""
        cell = self._cell
        if cell.exit is None:
            calls = cell.system.abandoned_calls_
            calls[cell] = [*(each for each in calls.get(cell, ()) if not each[0].released), (call, self)]
            if self.blocks_messages:
                cell.signal = cell.signal or "blocked"


def owner_of_call() -> BlockingCall | None:
    """Return the owner of a lane call that the running task makes, if that task belongs to an application's actor."""
    cell = current_cell()
    if cell is None or cell.exit is not None or (cell.target is not None and cell.target.is_internal_):
        return None
    return BlockingCall(cell)


def blocks_messages(cell: Cell) -> bool:
    """Return whether the actor must call `wait_before_message`."""
    return any(owner.blocks_messages for _, owner in cell.system.abandoned_calls_.get(cell, ()))


async def wait_before_message(cell: Cell) -> None:
    """Wait for the abandoned calls of handlers and hooks, and clear the `blocked` signal. Shielded."""
    abandoned = cell.system.abandoned_calls_
    for call, owner in abandoned.get(cell, ()):
        if owner.blocks_messages:
            await _wait(call, owner, briefly=False)
    abandoned[cell] = [(call, owner) for call, owner in abandoned.get(cell, ()) if not owner.blocks_messages]
    if cell.signal == "blocked":
        cell.signal = "leave" if cell.leave else None


async def wait_for_calls(cell: Cell, *, briefly: bool = False) -> None:
    """Wait for all abandoned calls, but with `briefly`, not long for those of background tasks. Shielded."""
    for call, owner in cell.system.abandoned_calls_.get(cell, ()):
        await _wait(call, owner, briefly=briefly)


async def _wait(call: LaneCall, owner: BlockingCall, *, briefly: bool) -> None:
    if not call.released:
        with owner.waiting(call.times_out_at, briefly=briefly):
            await call.wait_returned()
