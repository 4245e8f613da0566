"""The classification and description of what a job's handler raises."""

from __future__ import annotations

from math import inf
from typing import Final

import trio

from actors._errors import DoNotRetry
from lifecycle import leaves
from lifecycle._util._exceptions import with_ordinary_errors
from lifecycle._util._text import describe_error, printable

MAX_ERROR_LENGTH: Final = 1000


def is_interruption(error: BaseException) -> bool:
    """Return whether an exception stops the current task from outside, as opposed to being a failure of its job."""
    if isinstance(error, trio.Cancelled):  # one that no scope would catch was kept and raised again by the handler
        return trio.current_effective_deadline() == -inf
    return isinstance(error, (KeyboardInterrupt, GeneratorExit)) and with_ordinary_errors(error) is error


def is_permanent(error: BaseException) -> bool:
    """Return whether a failure is, or contains, a `DoNotRetry`."""
    return any(isinstance(one, DoNotRetry) for one in leaves(error))


def describe_failure(error: BaseException) -> str:
    """Return the types and texts of an exception and its direct cause, or of a group's members, in a storable form."""
    return printable("; ".join(map(_with_cause, leaves(error)[:10])), MAX_ERROR_LENGTH)


def _with_cause(error: BaseException) -> str:
    text, cause = describe_error(error, MAX_ERROR_LENGTH), error.__cause__
    return text if cause is None else f"{text} (caused by {describe_error(cause, MAX_ERROR_LENGTH)})"
