"""Budget limits and their validation."""

import attrs

from lifecycle._errors import InvalidArgument
from lifecycle._util._durations import to_optional_seconds
from lifecycle._util._validation import is_integer, is_number

from ._errors import BudgetRule, Dimension, invalid_budget


@attrs.frozen
class Rate:
    """A token bucket rate limit: `per_second` on average, in bursts of up to `burst`."""

    per_second: float
    burst: int = 1


@attrs.frozen
class Reserve:
    """The part of a budget that only control work may use. With `rate=None`, no tokens are reserved."""

    count: int = 0
    bytes: int = 0
    rate: Rate | None = None


@attrs.frozen
class BudgetLimits:
    """The limits of a budget. None means that only the ancestors' limits apply."""

    count: int | None = None
    """Maximum units reserved at a time. A permit uses `Permit.count` units."""
    bytes: int | None = None
    """Maximum bytes reserved at a time."""
    rate: Rate | None = None
    """Maximum admission rate. Releasing a permit does not return its tokens."""
    control_reserve: Reserve = Reserve()
    """The part of each limit that is reserved for control work."""
    max_age: float | None = attrs.field(default=None, converter=to_optional_seconds)
    """Seconds after which a queued item is stale, for age-based queue policies."""

    def under(self, parent: BudgetLimits) -> BudgetLimits:
        """Return these limits with unset values inherited from `parent`."""
        return BudgetLimits(
            count=parent.count if self.count is None else self.count,
            bytes=parent.bytes if self.bytes is None else self.bytes,
            rate=parent.rate if self.rate is None else self.rate,
            control_reserve=self.control_reserve,
            max_age=parent.max_age if self.max_age is None else self.max_age,
        )


def check_name(path: str, name: str) -> None:
    """Raise `InvalidArgument` if `name` is blank or contains a slash."""
    if not name:
        raise invalid_budget(path, "name_blank")
    if "/" in name:
        raise invalid_budget(path, "name_has_slash")


def check_limits(path: str, own: BudgetLimits, parent: BudgetLimits | None) -> None:
    """Raise `InvalidArgument` if `own` is invalid or exceeds the effective limits of `parent`."""
    reserve = own.control_reserve
    _check_amount(path, "count", own.count, reserve.count, None if parent is None else parent.count)
    _check_amount(path, "bytes", own.bytes, reserve.bytes, None if parent is None else parent.bytes)
    _check_rate(path, own.rate, reserve.rate, None if parent is None else parent.rate)
    age = own.max_age
    if age is not None:
        if not is_number(age):
            raise invalid_budget(path, "not_a_number")
        if age <= 0:
            raise invalid_budget(path, "max_age_zero")
        if parent is not None and parent.max_age is not None and age > parent.max_age:
            raise invalid_budget(path, "child_max_age_exceeds_parent")


def _check_amount(path: str, what: Dimension, own: int | None, reserve: int, above: int | None) -> None:
    def refuse(rule: BudgetRule) -> InvalidArgument:
        return invalid_budget(path, rule, what)

    if not is_integer(reserve) or reserve < 0 or (own is not None and not is_integer(own)):
        raise refuse("not_a_number")
    if own is None:
        if reserve:
            raise refuse("reserve_without_capacity")
        return
    if own < 1:
        raise refuse("capacity_zero")
    if reserve > own:
        raise refuse("reserve_exceeds_capacity")
    if above is not None and own > above:
        raise refuse("child_exceeds_parent")


def _check_rate(path: str, own: Rate | None, reserve: Rate | None, above: Rate | None) -> None:
    for rate in (own, reserve):
        if rate is None:
            continue
        if not is_number(rate.per_second) or not is_integer(rate.burst):
            raise invalid_budget(path, "not_a_number", "rate")
        if rate.per_second <= 0 or rate.burst <= 0:
            raise invalid_budget(path, "rate_zero", "rate")
    if own is None:
        if reserve is not None:
            raise invalid_budget(path, "reserve_without_capacity", "rate")
        return
    if reserve is not None and _exceeds(reserve, own):
        raise invalid_budget(path, "reserve_exceeds_capacity", "rate")
    if above is not None and _exceeds(own, above):
        raise invalid_budget(path, "child_exceeds_parent", "rate")


def _exceeds(rate: Rate, other: Rate) -> bool:
    return rate.per_second > other.per_second or rate.burst > other.burst
