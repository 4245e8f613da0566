"""A pending write, shared by all submissions that were coalesced into it.

Coalescing updates the queued write in place. A receipt is only that write plus a generation, so nothing is registered
until a caller waits.

The written generation (`own_outcome`) and the generations it superseded (`superseded_outcome`) have separate outcomes.
If the write fails while a newer one is queued, the older generations, which were never attempted, wait for that
successor. They do so only once: if it also fails, they get the first failure. Otherwise a broken disk could keep a busy
resource's receipts open forever.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import final

import attrs

from lifecycle._util._error_observers import report_caught
from lifecycle._util._logs import get_logger
from lifecycle._util._restarts import next_serial
lazy from lifecycle._budgets._permit import Permit

from ._errors import MetadataWaitersFull
lazy from ._types import MetadataOutcome

_log = get_logger("tenure.lifecycle")

OutcomeCallback = Callable[["MetadataOutcome"], object]


@final
@attrs.define(eq=False, repr=False)
class WaiterCount:
    """The bounded count of a writer's receipt waiters."""

    writer: str
    limit: int
    waiters: int = 0


@final
@attrs.define(eq=False, repr=False)
class PendingWrite:
    """A queued or in-flight write. A newer generation and data can replace those of a queued one."""

    resource: str
    generation: int
    data: bytes
    waiter_count: WaiterCount
    serial: int = attrs.field(factory=next_serial)
    """Orders the first submission among the restarts of actors."""
    charge: Permit | None = None
    own_outcome: MetadataOutcome | None = None
    superseded_outcome: MetadataOutcome | None = None
    fallback: MetadataOutcome | None = None
    """The failure to report if the successor also fails."""
    predecessors: list[PendingWrite] | None = None
    """Earlier writes whose open receipts depend on this one."""
    watchers: dict[object, tuple[int, OutcomeCallback]] | None = None

    def outcome(self, generation: int) -> MetadataOutcome | None:
        """Return the outcome for `generation`, or None if it is pending."""
        return self.own_outcome if generation == self.generation else self.superseded_outcome

    @property
    def watching(self) -> int:
        """The number of waiters, including those inherited from predecessors."""
        writes = (self, *(self.predecessors or ()))
        return sum(len(write.watchers) for write in writes if write.watchers is not None)

    def watch(self, generation: int, on_done: OutcomeCallback) -> Callable[[], None]:
        """Call `on_done` once with the outcome of the pending `generation`, and return an unsubscribe function.

        Raises `MetadataWaitersFull`.
        """
        waiter_count = self.waiter_count
        if waiter_count.waiters >= waiter_count.limit:
            raise MetadataWaitersFull(waiter_count.writer, waiter_count.limit)
        token = object()
        if self.watchers is None:
            self.watchers = {}
        watchers = self.watchers
        watchers[token] = (generation, on_done)
        waiter_count.waiters += 1

        def unsubscribe() -> None:
            if watchers.pop(token, None) is not None:
                waiter_count.waiters -= 1

        return unsubscribe

    def inherit(self, predecessor: PendingWrite) -> None:
        """Take over the open receipts of `predecessor` and of its predecessors, and drop its data."""
        predecessor.data = b""
        followers, predecessor.predecessors = predecessor.predecessors, None
        if self.predecessors is None:
            self.predecessors = []
        self.predecessors.append(predecessor)
        self.predecessors += followers or ()

    def settle(self, outcome: MetadataOutcome, *, durable: bool, successor: PendingWrite | None) -> None:
        """Record the outcome. On failure, older generations move to `successor` if there is one."""
        predecessors, self.predecessors = self.predecessors, None
        self.own_outcome = outcome
        self._settle_superseded(outcome, durable, successor)
        for predecessor in predecessors or ():
            predecessor._settle_superseded(outcome, durable, successor)

    def _settle_superseded(self, outcome: MetadataOutcome, durable: bool, successor: PendingWrite | None) -> None:
        """Settle or forward the superseded generations, given the outcome of the write that replaced them."""
        if durable or successor is None or self.fallback is not None:
            self.superseded_outcome = outcome if durable or self.fallback is None else self.fallback
            if self.own_outcome is None:
                self.own_outcome = self.superseded_outcome  # superseded before it started
            self.data = b""
        else:
            self.fallback = outcome
            successor.inherit(self)
        self._notify()

    def _notify(self) -> None:
        watchers = self.watchers
        if watchers:
            for token, (generation, on_done) in list(watchers.items()):
                outcome = self.outcome(generation)
                if outcome is not None and watchers.pop(token, None) is not None:
                    self.waiter_count.waiters -= 1
                    try:
                        on_done(outcome)
                    except Exception as error:  # the other waiters and the writer must go on
                        report_caught(error, "a receipt callback")
                        _log.exception("receipt callback for metadata resource %r failed", self.resource)
