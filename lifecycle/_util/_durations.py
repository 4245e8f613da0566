"""Convert `timedelta` arguments to seconds. Any other value passes through, for the caller to validate.

These are separate functions, not overloads, so that type checkers derive `__init__` from an attrs converter.
"""

from datetime import timedelta
from typing import cast


def to_seconds(value: float | timedelta) -> float:
    """Return a duration in seconds."""
    return value.total_seconds() if isinstance(value, timedelta) else value


def to_optional_seconds(value: float | timedelta | None) -> float | None:
    """Like `to_seconds`, but allow None."""
    return value.total_seconds() if isinstance(value, timedelta) else value


def to_whole_seconds(value: int | timedelta) -> int:
    """Return a duration in whole seconds. A fraction is not rounded, so that the caller's integer check rejects it."""
    if not isinstance(value, timedelta):
        return value
    return cast("int", value.total_seconds()) if value.microseconds else int(value.total_seconds())


def to_optional_whole_seconds(value: int | timedelta | None) -> int | None:
    """Like `to_whole_seconds`, but allow None."""
    return None if value is None else to_whole_seconds(value)
