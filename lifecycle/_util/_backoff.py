"""Exponential backoff."""

from math import inf


def backoff_delay(attempt: int, initial: float, maximum: float = inf, factor: float = 2.0) -> float:
    """Return the seconds to wait before retry number `attempt`, counted from 1.

    The delay starts at `initial` and grows by `factor` (at least 1) up to `maximum`. No attempt number overflows.
    Callers apply jitter to the result, with their own random source.
    """
    if initial == 0 or factor == 1:
        return float(min(initial, maximum))
    try:
        return min(initial * float(factor) ** (attempt - 1), float(maximum))
    except OverflowError:
        return float(maximum)
