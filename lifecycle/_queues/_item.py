"""Push results, received items and queue statistics."""

from types import TracebackType
from typing import Literal, Self, final

import attrs

from lifecycle._budgets._errors import BudgetRefusal
from lifecycle._budgets._permit import Permit
from lifecycle._util._contents import class_only


@attrs.frozen
class Pushed:
    """The result of an accepted push. Always truthy."""

    kind: Literal["enqueued", "coalesced", "dropped_stale"] = "enqueued"
    """`coalesced` if the item replaced others; `dropped_stale` if stale items were dropped first."""
    displaced: int = 0
    """The number of items replaced or dropped."""

    def __bool__(self) -> Literal[True]:
        return True


ENQUEUED = Pushed()


@attrs.frozen(eq=False)
class Rejected[T]:
    """The result of a rejected push. Always falsy."""

    item: T = attrs.field(repr=class_only)
    """The rejected item."""
    error: BudgetRefusal
    """The reason: `BudgetExhausted`, `BudgetClosed` or `QueueClosed`."""

    def __bool__(self) -> Literal[False]:
        return False


@final
class BudgetedItem[T]:
    """A received item that stays charged to the queue's budget until it is closed. Usable as a context manager."""

    __slots__ = ("_enqueued_at", "_item", "_permit")

    def __init__(self, item: T, permit: Permit, enqueued_at: float, /) -> None:
        self._item = item
        self._permit = permit
        self._enqueued_at = enqueued_at

    def __repr__(self) -> str:
        return f"<BudgetedItem {type(self._item).__qualname__}, {self._permit!r}>"

    @property
    def item(self) -> T:
        """The item itself."""
        return self._item

    @property
    def enqueued_at(self) -> float:
        """The time of the push, on the budget's clock."""
        return self._enqueued_at

    @property
    def permit(self) -> Permit:
        """The item's permit, which can be resized during processing."""
        return self._permit

    def close(self) -> None:
        """Release the charge. Idempotent."""
        self._permit.release()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, exc_type: type[BaseException] | None, exc: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._permit.release()


@attrs.frozen
class QueueSnapshot:
    """A queue's state and counters at one instant."""

    path: str
    """The path of the queue's budget."""
    policy: str
    depth: int
    """Items that are queued."""
    reserved_count: int
    """Units reserved in the budget, including received items that are still charged."""
    retained_bytes: int
    """Bytes that the budget holds."""
    oldest_age: float | None
    """Seconds since the oldest queued item was pushed; None if there is none."""
    pushed_count: int
    received_count: int
    throttled_count: int
    """Pushes rejected by the rate limit."""
    rejected_count: int
    """Pushes rejected by the budget, including throttled ones."""
    dropped_count: int
    """Items dropped: stale, cleared, or by closing."""
    coalesced_count: int
    """Items replaced by newer ones."""
    closed_slow_consumer_count: int
    waiters: int
    """Pushes currently blocked by backpressure."""
    wait_count: int
    """Pushes that have ever waited."""
    deadline_exceeded_count: int
    """Pushes that timed out."""
    closed: bool
