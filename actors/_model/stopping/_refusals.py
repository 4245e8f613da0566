"""Recognize the errors that a shutdown causes, which are no failures of the work that meets them."""

import inspect

import lifecycle
from actors._errors import ActorStopped, NoMembers, SystemStopped
from lifecycle import leaves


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


def ends_outside_call(error: BaseException) -> bool:
    """Like `has_only_refusals`, for code outside the actors, whose remote calls a shutdown can also cut off.

    A node closes its links before the main function is cancelled. For a job, an unknown outcome stays a failure.
    """
    return all(
        is_refusal_by_shutdown(each) or inspect.getattr_static(each, "is_cut_off_here_", False) is True
        for each in leaves(error)
    )
