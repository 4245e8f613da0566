"""Errors raised by budgets and budgeted queues."""

from __future__ import annotations

from typing import Literal

from lifecycle._errors import ContractViolation, OperationalError
from lifecycle._util._error_classes import error_fields, export_errors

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
"""The validation rule that a `BudgetInvalid` error reports."""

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


@error_fields
class BudgetInvalid(ContractViolation, ValueError):
    """The name or limits of budget `path` are invalid.

    `rule` is the violated rule. `dimension` is the affected limit, or None.
    """

    path: str
    rule: BudgetRule
    dimension: Dimension | None = None

    def __str__(self) -> str:
        return f"Invalid budget {self.path!r}: " + _RULES[self.rule].format(what=self.dimension or "max_age")


@error_fields
class AmountInvalid(ContractViolation, ValueError):
    """A request to budget `path` had a count below 1 or a negative number of bytes."""

    path: str

    def __str__(self) -> str:
        return f"Invalid amount for budget {self.path!r}: count must be at least 1 and bytes at least 0"


@error_fields
class DifferentTree(ContractViolation, ValueError):
    """A permit cannot move to `target`, which is in another budget tree. It remains charged to `path`."""

    path: str
    target: str

    def __str__(self) -> str:
        return (
            f"Cannot move a permit from budget {self.path!r} to {self.target!r}, which is in another tree. Reserve "
            "from the target, then release this permit."
        )


class PermitSpent(ContractViolation):
    """A permit was used after being released or moved into a queue, or is too small to split."""

    def __str__(self) -> str:
        return "The permit was already released or moved, or is too small to split. Reserve a new one."


@error_fields
class QueueInvalid(ContractViolation, ValueError):
    """The queue on budget `path` was configured or used incorrectly. `problem` gives the details."""

    path: str
    problem: str

    def __str__(self) -> str:
        return f"Invalid use of the queue on budget {self.path!r}: {self.problem}"


class BudgetRefusal(OperationalError):
    """Base class for rejections by a full or closed budget or queue.

    `path` is the requested budget. `item` is the item that was not queued, or None if the call was not a push.
    """

    item: object = None

    def __init__(self, path: str, *more: object) -> None:
        super().__init__(path, *more)
        self.path = path


@error_fields
class BudgetExhausted(BudgetRefusal):
    """A budget has reached a limit.

    `exhausted` is the path of the full budget, possibly an ancestor of `path`, and `dimension` is the limit.
    `never_fits` is true if the request would fail even on an empty budget. `policy` is the queue's overflow policy.
    """

    path: str
    exhausted: str
    dimension: Dimension
    never_fits: bool = False
    policy: str = "reject"

    def __str__(self) -> str:
        who = f"Budget {self.exhausted!r}" + ("" if self.exhausted == self.path else f" (ancestor of {self.path!r})")
        if self.never_fits:
            return f"{who} can never admit this request, which exceeds its {self.dimension} limit. Split the request."
        return f"{who} has reached its {self.dimension} limit (policy {self.policy}). Shed load or retry later."


@error_fields
class BudgetClosed(BudgetRefusal):
    """A budget accepts no new reservations. `closed` is the closed key: `path` or one of its ancestors."""

    path: str
    closed: str

    def __str__(self) -> str:
        return f"Cannot reserve from budget {self.path!r}: key {self.closed!r} is closed. Existing permits stay valid."


@error_fields
class BudgetKeyInUse(BudgetRefusal):
    """A budget key with this name already exists. `generation` identifies the existing key."""

    path: str
    generation: int

    def __str__(self) -> str:
        return f"Budget key {self.path!r} is already registered (generation {self.generation}). Retire it first."


@error_fields
class BudgetKeysExhausted(BudgetRefusal):
    """Key `path` was rejected because the tree already has `capacity` keys."""

    path: str
    capacity: int

    def __str__(self) -> str:
        return f"Cannot register budget key {self.path!r}: the limit is {self.capacity} keys. Retire idle keys first."


@error_fields
class QueueClosed(BudgetRefusal):
    """A queue is closed. `slow_consumer` is true if its `close_slow_consumer` policy closed it."""

    path: str
    slow_consumer: bool = False

    def __str__(self) -> str:
        why = "its consumer was too slow" if self.slow_consumer else "close() was called"
        return f"The queue on budget {self.path!r} is closed because {why}"


class WaitExpired(BudgetRefusal):
    """The deadline passed while waiting for budget `path`."""

    def __str__(self) -> str:
        return f"Timed out waiting for capacity in budget {self.path!r}. Shed load or use a later deadline."


export_errors("lifecycle")
