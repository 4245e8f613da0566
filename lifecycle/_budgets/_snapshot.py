"""Budget statistics."""

import attrs

from ._limits import BudgetLimits


@attrs.frozen
class BudgetSnapshot:
    """A budget's usage and counters at one instant.

    Usage includes descendants. A rejection is counted only on the requested budget and on the one that rejected it.
    """

    path: str
    generation: int
    """The key's generation, or 0 if the budget is not a key."""
    limits: BudgetLimits
    closed: bool
    current_count: int
    """Units currently reserved: `admitted_count - released_count`."""
    current_bytes: int
    control_count: int
    """The part of `current_count` that is control work."""
    control_bytes: int
    admitted_count: int
    released_count: int
    rejected_count: int
    throttled_count: int
    """Rejections caused by the rate limit."""
    dropped_count: int
    """Queued items that were dropped as stale or cleared."""
    coalesced_count: int
    """Queued items that were replaced by newer ones."""
    closed_slow_consumer_count: int
    """Queues closed by the `close_slow_consumer` policy."""
    leaked_count: int
    """Units freed by garbage collection because their permit was never released."""
    waiting: int
    """Tasks and mailboxes waiting for a permit."""
