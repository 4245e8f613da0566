"""The order and the timeouts in which a supervisor stops its children.

Independent children stop together, and then the others in reverse start order. A child that exceeds its share of the
deadline keeps running while the next one is stopped.

Rejected: A fixed timeout for every child. Timeouts add up, but a service manager allows one grace period, so by default
the children share the time that is left.
"""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING, final

import trio

from actors._core._recovery import drain_failed

if TYPE_CHECKING:
    from collections.abc import Callable

    from actors._core._cell import Cell
    from lifecycle import StopMode

    from ._child import AnyChild

DEFAULT_SHUTDOWN_TIMEOUT = 5.0
"""Seconds that a child gets to stop if there is no shutdown deadline and no `Child.shutdown`."""


@final
class ChildShutdown:
    """The shutdown of the live `children` of the supervisor `own`, which are in start order."""

    def __init__(self, own: Cell, children: dict[Cell, AnyChild]) -> None:
        self._own = own
        self._children = children
        self._stopping: list[Cell] = []
        self._wait: trio.CancelScope | None = None

    @property
    def _mode(self) -> StopMode:
        return self._own.ending or "stop"

    async def run(self, is_independent: Callable[[Cell], bool]) -> None:
        """Stop or drain the children. The caller kills those that are left."""
        independent = [cell for cell in reversed(self._children) if is_independent(cell)]
        ordered = [[cell] for cell in reversed(self._children) if not is_independent(cell)]
        steps = [independent, *ordered] if independent else ordered
        for done, cells in enumerate(steps):
            for cell in cells:
                cell.end(self._mode, after_dependents=True)
            self._stopping += cells
            for cell, until in [(cell, self._deadline(cell, len(steps) - done)) for cell in cells]:
                await self._wait_stopped(cell, until)
        if self._own.group.deadline.work < inf:
            for cell in self._stopping:
                await self._wait_stopped(cell, inf)  # the work deadline cancels them
        elif self._mode == "drain":
            self._report_unprocessed()

    def escalate(self) -> None:
        """Forward a stronger stop mode to the children that are already stopping."""
        if self._wait is not None:
            self._wait.cancel()

    def timeout(self, cell: Cell, start: float, remaining: int = 1) -> float:
        """Return the seconds that `cell` gets to stop from `start`, as the first of `remaining` steps."""
        spec = self._children.get(cell)
        if spec is not None and spec.shutdown is not None:
            return spec.shutdown
        work = self._own.group.deadline.work
        if work < inf:
            return (work - start) / remaining
        if spec is not None and spec.is_pool_member_ and self._own.ending == "drain":
            return inf  # A pool drains like a single actor, for as long as that takes.
        # Each child of a nested supervisor has its own timeout, which one for all of them would cut short.
        return inf if cell.as_supervisor is not None and cell.is_ready else DEFAULT_SHUTDOWN_TIMEOUT

    def _deadline(self, cell: Cell, remaining: int) -> float:
        """Return when to move on to the next child. A draining child's share of the time starts after its backoff."""
        start = trio.current_time()
        if cell.is_draining and cell.recovery is not None and cell.recovery.restart_at < cell.group.deadline.work:
            start = max(start, cell.recovery.restart_at)
        return start + self.timeout(cell, start, remaining)

    async def _wait_stopped(self, cell: Cell, until: float) -> None:
        mode = self._mode
        while cell.exit is None and trio.current_time() < until:
            with trio.CancelScope(deadline=until) as self._wait:
                await cell.wait_ended()
            if self._mode != mode:
                mode = self._mode
                for earlier in self._stopping:
                    earlier.end(mode, after_dependents=True)

    def _report_unprocessed(self) -> None:
        """Report the messages of the actors that are still running, at any depth."""
        cells = list(self._stopping)
        for cell in cells:
            if cell.as_supervisor is not None:
                cells += (child for child, _ in cell.as_supervisor.children)
            elif cell.exit is None and (unprocessed := cell.backlog() + (cell.current is not None)):
                drain_failed(cell, unprocessed)
