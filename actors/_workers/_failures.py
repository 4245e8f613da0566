"""The classification of what a job's handler raises."""

from __future__ import annotations

from math import inf

import trio

from actors._errors import ActorStopped, DoNotRetry, NoMembers, SystemStopped
from lifecycle import leaves
from lifecycle._util._exceptions import is_from_signal, with_ordinary_errors


def is_interruption(error: BaseException) -> bool:
    """Return whether an exception stops the current task from outside, as opposed to being a failure of its job."""
    if isinstance(error, trio.Cancelled):  # one that no scope would catch was kept and raised again by the handler
        return trio.current_effective_deadline() == -inf
    if isinstance(error, (KeyboardInterrupt, GeneratorExit)):
        return with_ordinary_errors(error) is error
    return is_from_signal(error)


def is_refusal_by_shutdown(error: BaseException) -> bool:
    """Return whether a shutdown can cause this single error. Near its deadline, actors stop before the last jobs."""
    is_drained_group = isinstance(error, NoMembers) and error.is_drained_
    return is_drained_group or isinstance(error, (ActorStopped, SystemStopped))


def is_permanent(error: BaseException) -> bool:
    """Return whether a failure is, or contains, a `DoNotRetry`."""
    return any(isinstance(one, DoNotRetry) for one in leaves(error))
