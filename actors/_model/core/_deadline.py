"""Read the effective deadline of a suspended task.

Trio's public API reports the deadline of the running task only, and calling it for every ask is slow. So the deadline
is read from the asker's cancel scopes on demand. Each system checks at startup that this works with the installed Trio.
If it does not, an asker records its deadline before it suspends, and later changes to its scopes are not seen.
"""

# pyright: reportPrivateUsage=false

from contextlib import suppress
from math import inf

import trio


def deadline_of(task: trio.lowlevel.Task) -> float:
    """Return the earliest deadline, on Trio's clock, that can cancel `task`; `-inf` if it is already cancelled."""
    recorded: object = task.custom_sleep_data
    if isinstance(recorded, float):
        return recorded
    try:
        return _read_cancel_scopes(task)
    except AttributeError, TypeError:
        return trio.current_effective_deadline() if task is trio.lowlevel.current_task() else inf


def record_deadline(task: trio.lowlevel.Task) -> None:
    """Save the deadline of the running task, which is about to suspend. Trio clears it when the task wakes up."""
    task.custom_sleep_data = float(trio.current_effective_deadline())


def can_read_deadlines() -> bool:
    """Return whether the private attributes exist and agree with Trio's public API."""
    scope = trio.CancelScope(deadline=trio.current_time() + 60, shield=True)
    with scope, suppress(AttributeError, TypeError):
        return _read_cancel_scopes(trio.lowlevel.current_task()) == trio.current_effective_deadline()
    return False


def _read_cancel_scopes(task: trio.lowlevel.Task) -> float:
    status = task._cancel_status
    if status.effectively_cancelled:
        return -inf
    until = inf
    while True:
        scope, parent = status._scope, status._parent
        if (deadline := scope.deadline) < until:
            until = deadline
        if parent is None or scope.shield:
            return until
        status = parent
