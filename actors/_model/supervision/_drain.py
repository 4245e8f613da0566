"""Time the restart of a child that has crashed while it drains."""

from math import inf

import trio

from actors._model.core._losses import CRASHED, REPEATED_CRASHES
from actors._model.core._recovery import recovery_of
lazy from actors._model.core._cell import Cell

lazy from ._policy import Restart, Strategy

MAX_PACE = 1.0
"""The most seconds between the attempts of a child whose server is down, so that it can use the time that is left."""


def plan_restart_in_drain(cell: Cell, decision: Restart, strategy: Strategy) -> None:
    """Record when the child restarts, and whether its crash counts as a loss."""
    recovery, now, backoff = recovery_of(cell), trio.current_time(), strategy.backoff
    is_each_crash_reported = (CRASHED.noun, CRASHED.detail) in (recovery.losses or ())  # as it is after a signal
    if decision.is_loss and not is_each_crash_reported:
        cell.system.losses.record(cell, REPEATED_CRASHES)
    delay, (earlier_delay, earlier_handled) = decision.delay, recovery.last_restart
    if backoff is not None and backoff.paces_last_restarts_ and delay and cell.handled == earlier_handled:
        # It has handled nothing since its last restart. Only the last attempts before the deadline come faster.
        delay = max(delay, min(2 * earlier_delay, MAX_PACE, (cell.group.deadline.work - now) / 8))
    recovery.last_restart = delay, cell.handled
    # If the backoff does not fit, an early retry is the last chance for the mailbox.
    if now + delay < cell.group.deadline.work:
        recovery.restart_at = now + delay
    elif backoff is not None and backoff.paces_last_restarts_:
        recovery.restart_at = now + min(delay, backoff.initial)
    else:
        recovery.restart_at = -inf
