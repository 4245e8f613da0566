"""The overflow policies that both budgeted queues and actor mailboxes accept."""

from collections.abc import Callable, Hashable
from typing import Any

import attrs


@attrs.frozen
class Coalesce:
    """A policy that replaces the queued item with the same `key(item)`, even if the queue is not full."""

    key: Callable[[Any], Hashable]


@attrs.frozen
class DropStale:
    """A policy that drops items queued for `age` seconds or more, and rejects pushes if the queue is still full."""

    age: float | None = None
    """Defaults to the budget's `max_age`."""
