"""What budgets and queues refuse, and why."""

from __future__ import annotations

from typing import Literal

from lifecycle._errors import ContractViolation, OperationalError

Dimension = Literal["count", "bytes", "rate"]
"""What a budget limits: how many at a time, how many bytes at a time, how many per second."""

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
"""The rules for the limits of a budget."""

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


class BudgetInvalid(ContractViolation):
    """A budget was described in a way that breaks a rule. `path` is its place, `rule` which rule, `dimension` of what
    (None where the rule is about no dimension)."""

    def __init__(self, path: str, rule: BudgetRule, dimension: Dimension | None = None) -> None:
        super().__init__(path, rule, dimension)
        self.path = path
        self.rule: BudgetRule = rule
        self.dimension: Dimension | None = dimension

    def __str__(self) -> str:
        return f"Invalid budget {self.path!r}: " + _RULES[self.rule].format(what=self.dimension or "max_age")


class AmountInvalid(ContractViolation):
    """A share was asked for that is none: `count` must be a whole number of at least 1, `bytes` of at least 0. `path`
    is the budget."""

    def __init__(self, path: str) -> None:
        super().__init__(path)
        self.path = path

    def __str__(self) -> str:
        return f"Invalid amount for budget {self.path!r}: count must be at least 1 and bytes at least 0"


class DifferentTree(ContractViolation):
    """A permit was to be moved to a budget of another tree. `path` is where it stays, `target` where it was to go."""

    def __init__(self, path: str, target: str) -> None:
        super().__init__(path, target)
        self.path = path
        self.target = target

    def __str__(self) -> str:
        return (
            f"Cannot move a permit from budget {self.path!r} to {self.target!r}, which is in another tree. Reserve "
            "from the target, then release this permit."
        )


class PermitSpent(ContractViolation):
    """A permit was used that holds nothing any more: it was released, or moved into a queue."""

    def __str__(self) -> str:
        return "The permit was already released or moved, or is too small to split. Reserve a new one."


class QueueInvalid(ContractViolation):
    """A queue was described or used in a way that cannot work. `path` is its budget, `problem` what is wrong."""

    def __init__(self, path: str, problem: str) -> None:
        super().__init__(path, problem)
        self.path = path
        self.problem = problem

    def __str__(self) -> str:
        return f"Invalid use of the queue on budget {self.path!r}: {self.problem}"


class BudgetRefusal(OperationalError):
    """Root of what an overloaded or closed budget or queue answers. `path` is the budget that was asked; `item` what
    was to be pushed (None where nothing was): it is not in the queue."""

    item: object = None

    def __init__(self, path: str, *more: object) -> None:
        super().__init__(path, *more)
        self.path = path


class BudgetExhausted(BudgetRefusal):
    """There is no room. `exhausted` is the path of the budget that has none, which may be one above `path`;
    `dimension` of what; `never_fits` is true if there would be none if all were free. `policy` is that of the queue."""

    def __init__(
        self, path: str, exhausted: str, dimension: Dimension, never_fits: bool = False, policy: str = "reject"
    ) -> None:
        super().__init__(path, exhausted, dimension, never_fits, policy)
        self.exhausted = exhausted
        self.dimension: Dimension = dimension
        self.never_fits = never_fits
        self.policy = policy

    def __str__(self) -> str:
        who = f"Budget {self.exhausted!r}" + ("" if self.exhausted == self.path else f" (ancestor of {self.path!r})")
        if self.never_fits:
            return f"{who} can never admit this request, which exceeds its {self.dimension} limit. Split the request."
        return f"{who} has reached its {self.dimension} limit (policy {self.policy}). Shed load or retry later."


class BudgetClosed(BudgetRefusal):
    """A budget takes nothing more. `closed` is the path of the key that was closed, `path` itself or one above."""

    def __init__(self, path: str, closed: str) -> None:
        super().__init__(path, closed)
        self.closed = closed

    def __str__(self) -> str:
        return f"Cannot reserve from budget {self.path!r}: key {self.closed!r} is closed. Existing permits stay valid."


class BudgetKeyInUse(BudgetRefusal):
    """A key was to be registered under a name that another one has. `generation` is that of the other."""

    def __init__(self, path: str, generation: int) -> None:
        super().__init__(path, generation)
        self.generation = generation

    def __str__(self) -> str:
        return f"Budget key {self.path!r} is already registered (generation {self.generation}). Retire it first."


class BudgetKeysExhausted(BudgetRefusal):
    """A tree has as many keys as it may. `path` is the key that was refused, `capacity` the limit."""

    def __init__(self, path: str, capacity: int) -> None:
        super().__init__(path, capacity)
        self.capacity = capacity

    def __str__(self) -> str:
        return f"Cannot register budget key {self.path!r}: the limit is {self.capacity} keys. Retire idle keys first."


class QueueClosed(BudgetRefusal):
    """A queue takes no more items. `slow_consumer` is true if it closed itself because nobody emptied it in time."""

    def __init__(self, path: str, slow_consumer: bool = False) -> None:
        super().__init__(path, slow_consumer)
        self.slow_consumer = slow_consumer

    def __str__(self) -> str:
        why = "its consumer was too slow" if self.slow_consumer else "close() was called"
        return f"The queue on budget {self.path!r} is closed because {why}"


class WaitExpired(BudgetRefusal):
    """The deadline that was given for a wait had come. `path` is the budget."""

    def __str__(self) -> str:
        return f"Timed out waiting for capacity in budget {self.path!r}. Shed load or use a later deadline."
