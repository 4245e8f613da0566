"""Helpers for budget and queue tests."""

from lifecycle import Budget


class Clock:
    """A manually advanced clock."""

    def __init__(self) -> None:
        self.now = 100.0

    def __call__(self) -> float:
        return self.now


def held(budget: Budget) -> tuple[int, int]:
    """Return the count and bytes in use."""
    shot = budget.snapshot()
    return shot.current_count, shot.current_bytes


def state(*budgets: Budget) -> list[tuple[int, int, int, int]]:
    """Return the usage and admission counters that a permit can change."""
    shots = [budget.snapshot() for budget in budgets]
    return [(shot.current_count, shot.current_bytes, shot.control_count, shot.admitted_count) for shot in shots]
