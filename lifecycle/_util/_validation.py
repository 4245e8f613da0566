"""Checks for numeric settings. `is_integer` and `is_number` reject booleans, which Python treats as integers."""

from collections.abc import Iterator
from math import inf, isfinite
from typing import TypeGuard


def is_integer(value: object, minimum: float = -inf, maximum: float = inf) -> TypeGuard[int]:
    """Return whether `value` is an integer from `minimum` to `maximum`, inclusive."""
    return isinstance(value, int) and not isinstance(value, bool) and minimum <= value <= maximum


def is_number(
    value: object, minimum: float = -inf, maximum: float = inf, *, allow_inf: bool = False
) -> TypeGuard[float]:
    """Return whether `value` is an integer or float from `minimum` to `maximum`, inclusive.

    NaN and integers too large for a float are rejected. So is infinity, unless `allow_inf` is true.
    """
    if isinstance(value, bool) or not isinstance(value, (int, float)):
        return False
    try:
        return (isfinite(value) or allow_inf) and minimum <= value <= maximum
    except OverflowError:
        return False


def is_finite(value: float) -> bool:
    """Return whether `value` is a finite number of any type, including `bool`."""
    try:
        return isfinite(value)
    except TypeError, OverflowError:
        return False


def integer_errors(name: str, value: object, minimum: int) -> Iterator[str]:
    """Yield a message unless the setting `name` is an integer of at least `minimum`."""
    # Check the type too, because settings often come from a file or the environment.
    if not is_integer(value):
        yield f"{name} must be an integer, not {type(value).__name__}"
    elif value < minimum:
        yield f"{name} must be at least {minimum}, not {value}"


def describe_number(value: object) -> str:
    """Format an invalid setting for an error message. Only the type of a non-number is shown: it could be a secret."""
    return str(value) if isinstance(value, float) or is_number(value) else type(value).__name__
