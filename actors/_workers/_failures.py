"""The classification of what a job's handler raises."""

from __future__ import annotations

import inspect
from math import inf
from typing import Final, TypeAlias, cast

import trio

import lifecycle
from actors._errors import ActorStopped, DoNotRetry, NoMembers, SystemStopped
from lifecycle import leaves
from lifecycle._util._exceptions import is_from_signal, with_ordinary_errors

PauseOn: TypeAlias = type[Exception] | tuple[type[Exception], ...]

VALID_PAUSE_ON: Final = "a subclass of Exception other than DoNotRetry, or a tuple of them"


def is_interruption(error: BaseException) -> bool:
    """Return whether an exception stops the current task from outside, as opposed to being a failure of its job."""
    if isinstance(error, trio.Cancelled):  # one that no scope would catch was kept and raised again by the handler
        return trio.current_effective_deadline() == -inf
    if isinstance(error, (KeyboardInterrupt, GeneratorExit)):
        return with_ordinary_errors(error) is error
    return is_from_signal(error)


def is_refusal_by_shutdown(error: BaseException) -> bool:
    """Return whether a shutdown can cause this single error. Near its deadline, actors stop before the last jobs."""
    match error:
        case ActorStopped() | SystemStopped():
            return True
        case NoMembers():
            return error.is_drained_
        case (
            lifecycle.MetadataClosed()
            | lifecycle.ScheduleNotRunning()
            | lifecycle.LaneClosed()
            | lifecycle.GroupClosed()
        ):
            return True
        case lifecycle.MetadataWriteFailed():  # A write that the stopping writer has given up has no cause.
            return error.__cause__ is None or is_refusal_by_shutdown(error.__cause__)
        case lifecycle.LaneTimedOut():
            return error.by_deadline
        case _:  # Channels, tubes and nodes are higher layers, and a program for tubes may have its own `leases.py`.
            mark = inspect.getattr_static(error, "is_refusal_by_shutdown_", False)
            return (mark.__get__(error) if isinstance(mark, property) else mark) is True


def has_only_refusals(error: BaseException) -> bool:
    """Return whether a shutdown can cause every part of an exception, which may be a group."""
    return all(map(is_refusal_by_shutdown, leaves(error)))


def is_permanent(error: BaseException) -> bool:
    """Return whether a failure is, or contains, a `DoNotRetry`."""
    return any(isinstance(one, DoNotRetry) for one in leaves(error))


def is_pause_on(value: object) -> bool:
    """Return whether `value` is a valid `pause_on`."""
    classes = cast("tuple[object, ...]", value) if isinstance(value, tuple) else (value,)
    return all(
        isinstance(one, type) and issubclass(one, Exception) and not issubclass(one, DoNotRetry) for one in classes
    )


def is_listed(error: BaseException, pause_on: PauseOn) -> bool:
    """Return whether `pause_on` lists an exception, or every part of a group, and no part is a `DoNotRetry`."""
    is_match = isinstance(error, pause_on) or all(isinstance(one, pause_on) for one in leaves(error))
    return is_match and not is_permanent(error)
