"""The order in which a supervisor stops its children. `_policy` says how long it waits for each.

Independent children stop together, and then the others in reverse start order. A graceful shutdown has its own order,
so it leaves children to this module only below an actor that stops early, or below a part of Tenure.
"""

import logging
from collections import deque
from collections.abc import Callable
from math import inf
from typing import final

import trio

from actors._model.core._recovery import drain_failed
lazy from actors._model.core._cell import Cell
lazy from actors._model.supervision._child import AnyChild
lazy from lifecycle import StopMode

from ._progress import ProgressMonitor, policy_of
lazy from ._policy import StopPolicy


@final
class ChildShutdown:
    """The shutdown of the live `children` of the supervisor `own`, which are in start order.

    It proceeds in *steps*. The first may stop all independent children, and each of the others stops one child.
    """

    def __init__(self, own: Cell, children: dict[Cell, AnyChild]) -> None:
        self._own = own
        self._children = children
        self._since = 0.0
        self._steps: deque[list[Cell]] = deque()
        """The children that have not been asked to stop."""
        self._stopping: list[Cell] = []
        """The children that have been asked to stop."""
        self._monitors: dict[Cell, ProgressMonitor] = {}
        """The stopping children whose progress can extend a wait."""
        self._next_poll = inf
        self._wait: trio.CancelScope | None = None

    @property
    def _policy(self) -> StopPolicy:
        """Read it again after each wait, because a shutdown can give a deadline to a drain that had none."""
        return policy_of(self._own, self._since)

    @property
    def _mode(self) -> StopMode:
        return self._own.ending or "stop"

    # -- the steps

    async def run(self, is_independent: Callable[[Cell], bool]) -> None:
        """Stop or drain the children. The caller kills those that are left."""
        independent = [cell for cell in reversed(self._children) if is_independent(cell)]
        self._steps = deque([cell] for cell in reversed(self._children) if not is_independent(cell))
        if independent:
            self._steps.appendleft(independent)
        self._since = trio.current_time()
        if self._own.child_group is not None:
            self._own.child_group.begin_stop_()
        self._next_poll = self._policy.next_poll(self._since)

        while self._steps:
            await self._stop_together(self._steps.popleft())
            await self._wait_for_overdue()

        if self._policy.has_deadline:
            for cell in self._stopping:
                await self._wait_stopped(cell, inf)  # The work deadline cancels them.
        else:
            self._report_unfinished()

    async def _stop_together(self, cells: list[Cell]) -> None:
        """Ask these children to stop, and wait for their share of the time."""
        for cell in cells:
            cell.end(self._mode, after_dependents=True)
        self._stopping += cells
        now, policy = trio.current_time(), self._policy
        share_ends = {cell: self._share_ends(cell, policy) for cell in cells}
        if self._may_extend(policy):
            for cell, until in share_ends.items():
                # An explicit timeout is never extended
                # (`test_explicit_timeout_is_not_extended_and_covers_a_silent_handler`).
                if until < inf and cell in self._children and not self._has_own_timeout(cell):
                    self._monitors[cell] = ProgressMonitor((cell,), now)
        for cell, until in share_ends.items():
            await self._wait_stopped(cell, until)

    def _has_own_timeout(self, cell: Cell) -> bool:
        """Return whether a live child has `Child.shutdown`."""
        return cell in self._children and self._children[cell].shutdown is not None

    def escalate(self) -> None:
        """Forward a stronger stop mode to the children that are already stopping."""
        if self._wait is not None:
            self._wait.cancel()

    async def _wait_stopped(self, cell: Cell, until: float) -> None:
        """Wait for a child to terminate, up to `until`. Meanwhile, poll for progress and forward a stronger mode."""
        mode = self._mode
        while cell.exit is None and trio.current_time() < until:
            poll_at = self._next_poll if self._monitors else inf
            with trio.CancelScope(deadline=min(until, poll_at)) as self._wait:
                await cell.wait_ended()
            if trio.current_time() >= poll_at:
                self._poll()
            if self._mode != mode:
                mode = self._mode
                for earlier in self._stopping:
                    earlier.end(mode, after_dependents=True)
        if cell.exit is not None:
            self._monitors.pop(cell, None)
        elif cell in self._monitors:
            self._monitors[cell].poll(trio.current_time())

    # -- a child's share of the time

    def timeout(self, cell: Cell, start: float) -> float:
        """Return the seconds that `cell` gets from `start` to halt for a restart."""
        return self._share(cell, start, policy_of(self._own, start))

    def _share(self, cell: Cell, start: float, policy: StopPolicy) -> float:
        spec = self._children.get(cell)
        if spec is not None and spec.shutdown is not None:
            return spec.shutdown
        if not policy.has_deadline:
            if spec is not None and spec.is_pool_member_ and self._own.ending == "drain":
                return inf  # A pool drains like a single actor, for as long as that takes.
            if cell.as_supervisor is not None and cell.is_ready:
                return inf  # Each of its children has its own timeout, which one for all of them would cut short.
        return policy.share(start, 1 + len(self._steps))

    def _share_ends(self, cell: Cell, policy: StopPolicy) -> float:
        """Return when to move on to the next child. A draining child's share of the time starts after its backoff."""
        start = trio.current_time()
        restart_at = -inf if cell.recovery is None else cell.recovery.restart_at
        if cell.is_draining and restart_at < cell.group.deadline.work:
            start = max(start, restart_at)
        return start + self._share(cell, start, policy)

    # -- more time for overdue children

    def _may_extend(self, policy: StopPolicy) -> bool:
        """Return whether progress can still earn a child more than its share."""
        if policy.has_deadline:  # The last child runs until the deadline anyway.
            return bool(self._steps) and trio.current_time() < policy.cutoff
        return self._mode == "drain"

    async def _wait_for_overdue(self) -> None:
        """Delay the next step for as long as the policy allows, or until no child is overdue.

        A stage with a long backlog still needs the actor that stops next
        (`test_backpressure_continues_in_the_drain_of_a_supervised_parent`).
        """
        while self._monitors and self._may_extend(policy := self._policy):
            self._poll()
            until = max(
                [self._handlers_end(policy), *(policy.stalls_at(each.progressed) for each in self._monitors.values())]
            )
            if until <= trio.current_time():
                return
            for cell in list(self._monitors):
                await self._wait_stopped(cell, until)

    def _handlers_end(self, policy: StopPolicy) -> float:
        """Return until when a drain waits for running handlers, before it checks them again."""
        if self._mode != "drain":
            return -inf
        now, timeout = trio.current_time(), self._own.system.within_
        ends = (
            policy.handler_waits_until(monitor.progressed, began, timeout)
            for monitor in self._monitors.values()
            for began in monitor.handler_starts(now)
        )
        return min(max(ends, default=-inf), policy.next_poll(now))

    def _poll(self) -> None:
        """Sample the progress of the stopping children."""
        now, policy = trio.current_time(), self._policy
        live = {cell: monitor for cell, monitor in self._monitors.items() if cell.exit is None}
        self._monitors = live if self._may_extend(policy) else {}
        for monitor in self._monitors.values():
            monitor.poll(now)
        self._next_poll = policy.next_poll(now, cost=trio.current_time() - now)

    def _report_unfinished(self) -> None:
        """Report the messages of the actors that are still running, at any depth."""
        cells = list(self._stopping)
        for cell in cells:  # The list grows during the loop.
            if cell.as_supervisor is not None:
                cells += (child for child, _ in cell.as_supervisor.children)
            elif cell.exit is None:
                log_timeout(cell)
                unprocessed = cell.backlog() + sum(1 for _ in cell.handling())
                if self._mode == "drain" and unprocessed:
                    drain_failed(cell, unprocessed)


def log_timeout(child: Cell) -> None:
    """Log the work in and below `child` that its supervisor is about to cancel, if there is any."""
    logs_its_own_children = child.halting and child.as_supervisor is not None
    if child.ending == "kill" or logs_its_own_children:
        return
    busy = [cell for cell in child.subtree() if _would_lose_work(cell)]
    if busy:
        text = "did not stop in time, so its work is cancelled (busy actors: %d, such as %s). Set Child(shutdown=)."
        child.system.log_(child, logging.WARNING, text, len(busy), busy[0].path)


def _would_lose_work(cell: Cell) -> bool:
    if cell.body.interrupt_on_stop:
        return False
    waits_for_its_tasks = cell.state == "stopping" and cell.has_tasks
    return cell.current is not None or cell.in_flight > 0 or waits_for_its_tasks
