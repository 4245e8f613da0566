"""Task outcomes and their counters."""

from typing import Literal

import attrs

Outcome = Literal["completed", "cancelled", "failed", "panicked", "aborted"]
"""The outcome of a finished task."""


@attrs.frozen
class Outcomes:
    """Task counts by outcome.

    Each finished or leaked task is in exactly one count. `timed_out` is an additional count that overlaps `aborted` and
    `leaked`.
    """

    completed: int = 0
    """Tasks that returned before any stop request."""
    cancelled: int = 0
    """Tasks that were cancelled by a stop request or returned after one."""
    failed: int = 0
    """Tasks that reported a failure."""
    panicked: int = 0
    """Tasks that raised an unhandled exception."""
    timed_out: int = 0
    """Tasks that exceeded the shutdown deadline. Each is also `aborted` or `leaked`."""
    aborted: int = 0
    """Tasks that were cancelled individually or at the deadline, and finished."""
    leaked: int = 0
    """Tasks still running at the deadline: shielded, waiting for a thread, or ignoring cancellation."""

    def __add__(self, other: Outcomes) -> Outcomes:
        return Outcomes(
            self.completed + other.completed,
            self.cancelled + other.cancelled,
            self.failed + other.failed,
            self.panicked + other.panicked,
            self.timed_out + other.timed_out,
            self.aborted + other.aborted,
            self.leaked + other.leaked,
        )

    @property
    def total(self) -> int:
        """Tasks counted; equals the number accepted once a shutdown is over."""
        return self.completed + self.cancelled + self.failed + self.panicked + self.aborted + self.leaked

    def is_healthy(self) -> bool:
        """Return whether no task failed, panicked, timed out or leaked."""
        return not (self.failed or self.panicked or self.timed_out or self.leaked)

    def nonzero(self) -> dict[str, int]:
        """Return the nonzero counts by name, in field order."""
        return {name: count for name in OUTCOME_NAMES if (count := getattr(self, name))}


NO_OUTCOMES = Outcomes()

OUTCOME_NAMES: tuple[str, ...] = tuple(field.name for field in attrs.fields(Outcomes))


class OutcomeCounts:
    """The mutable counterpart of `Outcomes`."""

    __slots__ = ("aborted", "cancelled", "completed", "failed", "leaked", "panicked", "timed_out")

    def __init__(self) -> None:
        self.completed: int = 0
        self.cancelled: int = 0
        self.failed: int = 0
        self.panicked: int = 0
        self.timed_out: int = 0
        self.aborted: int = 0
        self.leaked: int = 0

    def snapshot(self) -> Outcomes:
        """Return an immutable copy of the counts."""
        return Outcomes(
            self.completed, self.cancelled, self.failed, self.panicked, self.timed_out, self.aborted, self.leaked
        )

    def add(self, outcome: Outcome, timed_out: bool = False) -> None:
        """Count one finished task. `timed_out` means that the shutdown deadline stopped it."""
        if outcome == "completed":
            self.completed += 1
        elif outcome == "cancelled":
            self.cancelled += 1
        elif outcome == "aborted":
            self.aborted += 1
        elif outcome == "panicked":
            self.panicked += 1
        else:
            self.failed += 1
        if timed_out:
            self.timed_out += 1

    def merge(self, other: OutcomeCounts | Outcomes) -> None:
        """Add the counts of `other`."""
        self.completed += other.completed
        self.cancelled += other.cancelled
        self.failed += other.failed
        self.panicked += other.panicked
        self.timed_out += other.timed_out
        self.aborted += other.aborted
        self.leaked += other.leaked

    def is_healthy(self) -> bool:
        """Return whether no task failed, panicked, timed out or leaked."""
        return not (self.failed or self.panicked or self.timed_out or self.leaked)
