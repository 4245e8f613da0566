"""Queue overflow policies: backpressure, coalescing and load shedding."""

from collections.abc import Callable, Hashable
from datetime import timedelta
from math import inf
from typing import Any, Literal

import attrs

from lifecycle._budgets._errors import queue_misused
from lifecycle._util._callables import check_synchronous
from lifecycle._util._durations import to_optional_seconds
from lifecycle._util._queue_policies import Coalesce as Coalesce, DropStale as DropStale


@attrs.frozen
class CoalesceLatest:
    """A policy that replaces all queued items with the new one when the queue's own budget is full."""


@attrs.frozen
class CloseSlowConsumer:
    """A policy that clears and closes the queue when its own budget is full or an item is `age` seconds old."""

    age: float | None = None
    """Defaults to the budget's `max_age`. Without either, there is no age limit."""


QueuePolicy = Literal["reject", "wait"] | Coalesce | CoalesceLatest | DropStale | CloseSlowConsumer
"""The overflow policy of a queue."""


def coalesce(key: Callable[[Any], Hashable]) -> Coalesce:
    """Return a policy that keeps only the newest item for each `key(item)`, at the position of the oldest.

    A full queue rejects new keys. `key` must not raise.
    """
    check_synchronous(key, "key")
    return Coalesce(key)


def coalesce_latest() -> CoalesceLatest:
    """Return a policy that keeps only the newest item when the queue's own budget is full.

    If the item still would not fit, it is rejected and the queue is unchanged.
    """
    return CoalesceLatest()


def drop_stale(age: float | timedelta | None = None) -> DropStale:
    """Return a policy that drops items after `age` seconds, by default the budget's `max_age`.

    Ages are checked on push, on receive and by `sweep()`.
    """
    age = to_optional_seconds(age)
    return DropStale(age)


def close_slow_consumer(age: float | timedelta | None = None) -> CloseSlowConsumer:
    """Return a policy that clears and closes the queue when its budget is full or an item is `age` seconds old.

    A full ancestor, an exhausted rate limit or an oversized item only rejects the push.
    """
    age = to_optional_seconds(age)
    return CloseSlowConsumer(age)


POLICY_NAMES: dict[type[object], str] = {
    Coalesce: "coalesce",
    CoalesceLatest: "coalesce_latest",
    DropStale: "drop_stale",
    CloseSlowConsumer: "close_slow_consumer",
}


def policy_name(policy: QueuePolicy) -> str:
    """Return the policy's name for errors and snapshots."""
    return policy if isinstance(policy, str) else POLICY_NAMES[type(policy)]


def effective_age(policy: DropStale | CloseSlowConsumer, path: str, maximum: float | None) -> float:
    """Return the effective age limit in seconds. `maximum` is the `max_age` of budget `path`."""
    age = policy.age
    if age is None:
        if maximum is None and isinstance(policy, DropStale):
            raise queue_misused(path, "drop_stale needs an age argument or a budget with max_age")
        return inf if maximum is None else maximum
    if not 0 < age < inf:
        raise queue_misused(path, "age must be a finite number of seconds above 0")
    if maximum is not None and age > maximum:
        raise queue_misused(path, "age exceeds the max_age of the budget; lower it or omit it")
    return age
