"""Errors raised by budgets and budgeted queues."""

from typing import Literal

from lifecycle._errors import ContractViolation, InvalidArgument, OperationalError
from lifecycle._util._error_classes import export_errors

Dimension = Literal["count", "bytes", "rate"]
"""The kind of limit: concurrent count, concurrent bytes, or admissions per second."""

BudgetRule = Literal[
    "name_blank",
    "name_has_slash",
    "name_in_use",
    "not_a_number",
    "capacity_zero",
    "rate_zero",
    "max_age_zero",
    "reserve_exceeds_capacity",
    "reserve_without_capacity",
    "child_exceeds_parent",
    "child_max_age_exceeds_parent",
]
"""The validation rule that `invalid_budget` reports."""

_RULES: dict[BudgetRule, str] = {
    "name_blank": "the name must not be blank",
    "name_has_slash": "the name must not contain a slash, which is the path separator",
    "name_in_use": "the parent already has a child with this name",
    "not_a_number": "the {what} limit must be a finite number (a non-negative integer for count, bytes and burst)",
    "capacity_zero": "the {what} limit must be at least 1, or None for no limit",
    "rate_zero": "the rate and burst must be greater than 0",
    "max_age_zero": "max_age must be greater than 0 seconds",
    "reserve_exceeds_capacity": "control_reserve exceeds the {what} limit",
    "reserve_without_capacity": "control_reserve sets {what}, so the budget needs its own {what} limit",
    "child_exceeds_parent": "the {what} limit exceeds that of an ancestor; lower it or omit it",
    "child_max_age_exceeds_parent": "max_age exceeds that of an ancestor; lower it or omit it",
}


def invalid_budget(path: str, rule: BudgetRule, dimension: Dimension | None = None) -> InvalidArgument:
    return InvalidArgument(f"Invalid budget {path!r}: " + _RULES[rule].format(what=dimension or "max_age"))


def invalid_amount(path: str) -> InvalidArgument:
    return InvalidArgument(f"Invalid amount for budget {path!r}: count must be at least 1 and bytes at least 0")


def permit_spent() -> ContractViolation:
    return ContractViolation("The permit was already released. Reserve a new one.")


def queue_misused(path: str, problem: str) -> InvalidArgument:
    return InvalidArgument(f"Invalid use of the queue on budget {path!r}: {problem}")


class BudgetRefusal(OperationalError):
    """Base class for rejections by a full or closed budget or queue.

    `path` is the requested budget. `item` is the item that was not queued, or None if the call was not a push.
    """

    item: object = None

    def __init__(self, path: str, *more: object) -> None:
        super().__init__(path, *more)
        self.path = path

    def __str__(self) -> str:
        return str(self.args[-1])  # A cause without a class of its own passes its message last.


class BudgetExhausted(BudgetRefusal):
    """A budget has reached a limit.

    `exhausted` is the path of the full budget, possibly an ancestor of `path`, and `dimension` is the limit.
    `never_fits` is true if the request would fail even on an empty budget. `policy` is the queue's overflow policy.
    """

    def __init__(
        self, path: str, exhausted: str, dimension: Dimension, never_fits: bool = False, policy: str = "reject"
    ) -> None:
        super().__init__(path, exhausted, dimension, never_fits, policy)
        self.exhausted = exhausted
        self.dimension = dimension
        self.never_fits = never_fits
        self.policy = policy

    def __str__(self) -> str:
        who = f"Budget {self.exhausted!r}" + ("" if self.exhausted == self.path else f" (ancestor of {self.path!r})")
        if self.never_fits:
            return f"{who} can never admit this request, which exceeds its {self.dimension} limit. Split the request."
        return f"{who} has reached its {self.dimension} limit (policy {self.policy}). Shed load or retry later."


class BudgetClosed(BudgetRefusal):
    """A budget accepts no new reservations. `closed` is the closed key: `path` or one of its ancestors."""

    def __init__(self, path: str, closed: str) -> None:
        super().__init__(path, closed)
        self.closed = closed

    def __str__(self) -> str:
        return f"Cannot reserve from budget {self.path!r}: key {self.closed!r} is closed. Existing permits stay valid."


class QueueClosed(BudgetRefusal):
    """A queue is closed. `slow_consumer` is true if its `close_slow_consumer` policy closed it."""

    def __init__(self, path: str, slow_consumer: bool = False) -> None:
        super().__init__(path, slow_consumer)
        self.slow_consumer = slow_consumer

    def __str__(self) -> str:
        why = "its consumer was too slow" if self.slow_consumer else "close() was called"
        return f"The queue on budget {self.path!r} is closed because {why}"


class WaitExpired(BudgetRefusal):
    """The deadline passed while waiting for budget `path`."""

    def __str__(self) -> str:
        return f"Timed out waiting for capacity in budget {self.path!r}. Shed load or use a later deadline."


export_errors("lifecycle")
