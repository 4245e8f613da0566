"""Time the restart of a child that has crashed while it drains."""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING

import trio

from actors._core._recovery import recovery_of

if TYPE_CHECKING:
    from actors._core._cell import Cell

    from ._policy import Restart, Strategy


def plan_restart_in_drain(cell: Cell, decision: Restart, strategy: Strategy) -> None:
    """Record when the child restarts, and whether its crash counts as a loss."""
    recovery, now, backoff = recovery_of(cell), trio.current_time(), strategy.backoff
    if decision.is_loss:
        recovery.add_loss(1, "more message", " after repeated crashes")
    # If the backoff does not fit, an early retry is the last chance for the mailbox.
    if now + decision.delay < cell.group.deadline.work:
        recovery.restart_at = now + decision.delay
    elif backoff is not None and backoff.paces_last_restarts_:
        recovery.restart_at = now + min(decision.delay, backoff.initial)
    else:
        recovery.restart_at = -inf
