"""A pending write, shared by all submissions that were coalesced into it.

Coalescing updates the queued write in place. A receipt is only that write plus a generation, so nothing is registered
until a caller waits.

The written generation (`own`) and the generations it superseded (`older`) have separate outcomes. If the write fails
while a newer one is queued, the older generations, which were never attempted, wait for that successor. They do so only
once: if it also fails, they get the first failure. Otherwise a broken disk could keep a busy resource's receipts open
forever.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import TYPE_CHECKING, final

from ._errors import MetadataWaitersFull

if TYPE_CHECKING:
    from lifecycle._budgets._permit import Permit

    from ._types import MetadataOutcome

_log = logging.getLogger("tenure.lifecycle")

Tell = Callable[["MetadataOutcome"], object]


@final
class WaiterCount:
    """The bounded count of a writer's receipt waiters."""

    __slots__ = ("limit", "waiters", "writer")

    def __init__(self, writer: str, limit: int) -> None:
        self.writer: str = writer
        self.limit: int = limit
        self.waiters: int = 0


@final
class PendingWrite:
    """A queued or in-flight write. A newer generation and data can replace those of a queued one."""

    __slots__ = (
        "charge", "data", "desk", "elders", "fallback", "generation", "older", "own", "resource", "watchers",
    )  # fmt: skip

    def __init__(self, resource: str, generation: int, data: bytes, desk: WaiterCount) -> None:
        self.resource: str = resource
        self.generation: int = generation
        self.data: bytes = data
        self.desk: WaiterCount = desk
        self.charge: Permit | None = None
        self.own: MetadataOutcome | None = None
        self.older: MetadataOutcome | None = None
        self.fallback: MetadataOutcome | None = None
        """The failure to report if the successor also fails."""
        self.elders: list[PendingWrite] | None = None
        """Earlier writes whose open receipts depend on this one."""
        self.watchers: dict[object, tuple[int, Tell]] | None = None

    def outcome(self, generation: int) -> MetadataOutcome | None:
        """Return the outcome for `generation`, or None if it is pending."""
        return self.own if generation == self.generation else self.older

    @property
    def watching(self) -> int:
        """The number of waiters, including those inherited from predecessors."""
        slots = (self, *(self.elders or ()))
        return sum(len(slot.watchers) for slot in slots if slot.watchers is not None)

    def watch(self, generation: int, tell: Tell) -> Callable[[], None]:
        """Call `on_done` once with the outcome of the pending `generation`, and return an unsubscribe function.

        Raises `MetadataWaitersFull`.
        """
        desk = self.desk
        if desk.waiters >= desk.limit:
            raise MetadataWaitersFull(desk.writer, desk.limit)
        token = object()
        if self.watchers is None:
            self.watchers = {}
        watchers = self.watchers
        watchers[token] = (generation, tell)
        desk.waiters += 1

        def take_back() -> None:
            if watchers.pop(token, None) is not None:
                desk.waiters -= 1

        return take_back

    def inherit(self, elder: PendingWrite) -> None:
        """Take over the open receipts of `predecessor` and of its predecessors, and drop its data."""
        elder.data = b""
        followers, elder.elders = elder.elders, None
        if self.elders is None:
            self.elders = []
        self.elders.append(elder)
        self.elders += followers or ()

    def settle(self, outcome: MetadataOutcome, *, durable: bool, heir: PendingWrite | None) -> None:
        """Record the outcome. On failure, older generations move to `successor` if there is one."""
        elders, self.elders = self.elders, None
        self.own = outcome
        self._older(outcome, durable, heir)
        for elder in elders or ():
            elder._older(outcome, durable, heir)

    def _older(self, outcome: MetadataOutcome, durable: bool, heir: PendingWrite | None) -> None:
        """Settle or forward the superseded generations, given the outcome of the write that replaced them."""
        if durable or heir is None or self.fallback is not None:
            self.older = outcome if durable or self.fallback is None else self.fallback
            if self.own is None:
                self.own = self.older  # superseded before it started
            self.data = b""
        else:
            self.fallback = outcome
            heir.inherit(self)
        self._tell()

    def _tell(self) -> None:
        watchers = self.watchers
        if watchers:
            for token, (generation, tell) in list(watchers.items()):
                outcome = self.outcome(generation)
                if outcome is not None and watchers.pop(token, None) is not None:
                    self.desk.waiters -= 1
                    try:
                        tell(outcome)
                    except Exception:  # the other waiters and the writer must go on
                        _log.exception("receipt callback for metadata resource %r failed", self.resource)
