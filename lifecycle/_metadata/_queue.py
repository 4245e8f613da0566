"""The sans-I/O policy of the metadata writer: admission, ordering and outcomes.

Each resource has at most one write in flight and one queued; a newer submission replaces the queued one. Resources are
served round-robin. A started write holds its bytes, permit and target until `settle`, even if the task that started it
is cancelled.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, final

import attrs

from ._errors import (
    GenerationConflict,
    GenerationsExhausted,
    MetadataBytesExceeded,
    MetadataClosed,
    MetadataFenced,
    MetadataQueueFull,
    MetadataRequestInvalid,
    MetadataUnreadable,
)
from ._pending_write import PendingWrite, WaiterCount
from ._receipt import MetadataReceipt
from ._resource import digest_of
from ._types import (
    LAST_GENERATION,
    CommitOutcomeUnknown,
    Durable,
    FailedBeforeCommit,
    MetadataWrite,
    TargetConflict,
)

if TYPE_CHECKING:
    from lifecycle._budgets._budget import Budget

    from ._resource import ResourceState
    from ._targets import MetadataTargets
    from ._types import MetadataOutcome, MetadataSettings, Retirement


@attrs.frozen(eq=False)
class Work:
    """A write taken from the queue. It must be passed to `settle` or `withdraw`."""

    history: ResourceState
    slot: PendingWrite


@final
class MetadataQueue:
    """The pending writes of one writer. Not thread-safe.

    `on_ready` is called when work may be available, and `on_idle` when a closed queue has drained.
    """

    def __init__(
        self,
        name: str,
        settings: MetadataSettings,
        targets: MetadataTargets,
        *,
        budget: Budget | None = None,
        on_ready: Callable[[], object] = lambda: None,
        on_idle: Callable[[], object] = lambda: None,
    ) -> None:
        self.name = name
        self.settings = settings
        self.targets = targets
        self.accepting = True
        self.operations = 0
        self.bytes = 0
        self.running = 0
        self.submitted = 0
        self.coalesced = 0
        self.written = 0
        self.failed = 0
        self.waiter_count = WaiterCount(name, settings.waiters)
        self._max_bytes = settings.max_bytes
        self._budget = budget
        self._on_ready = on_ready
        self._on_idle = on_idle
        self.known: dict[str, ResourceState] = {}
        self._ready: deque[ResourceState] = deque()

    # -- admission

    def submit(self, request: MetadataWrite) -> MetadataReceipt | TargetConflict:
        """Queue a write, or attach it to one that supersedes it. Never blocks."""
        resource, generation, data = request.resource, request.generation, request.data
        history = self.known.get(resource)
        if history is None or history.target is not request.target or history.closed or not self.accepting:
            found = self.find(request)
            if isinstance(found, TargetConflict):
                return found
            history = found
        if history.unreadable:
            raise MetadataUnreadable(resource, history.unreadable)
        size = len(data)
        slot = history.queued
        if slot is not None and generation > slot.generation and not history.fence:
            # Fast path for a busy resource: replace the queued write, allocating only the receipt.
            self._check(request)
            total = self.bytes - len(slot.data) + size
            if total > self._max_bytes:
                raise MetadataBytesExceeded(self.name, total, self._max_bytes)
            if slot.charge is not None:
                slot.charge.resize(size)
            self.bytes = total
            self.submitted += 1
            self.coalesced += 1
            slot.generation = history.highest = generation
            slot.data = data
            return MetadataReceipt(generation, slot)
        try:
            self._check(request)
            if generation <= history.highest:
                return self._join(history, request)
            return self._enqueue(history, generation, data)
        finally:
            self.forget_if_empty(history)

    def submit_next(self, resource: str, target: Path, data: bytes) -> MetadataReceipt | TargetConflict:
        """Submit `data` with a new, highest generation."""
        history = self.known.get(resource) or self.targets.get_(resource)
        last = max(self.targets.last_generation, 0 if history is None else history.highest)
        if last >= LAST_GENERATION:
            raise GenerationsExhausted(resource, LAST_GENERATION)
        self.targets.last_generation = last + 1
        return self.submit(MetadataWrite(resource, last + 1, target, data))

    def _check(self, request: MetadataWrite) -> None:
        if type(request.data) is not bytes:
            raise MetadataRequestInvalid(request.resource, "data must be bytes, because it is retained without copying")
        if not 0 < request.generation <= LAST_GENERATION:
            raise MetadataRequestInvalid(request.resource, f"generation must be from 1 to {LAST_GENERATION}")

    def find(self, request: MetadataWrite) -> ResourceState | TargetConflict:
        """Return the state of the request's resource, binding it to its target if needed."""
        resource = request.resource
        if not self.accepting:
            raise MetadataClosed(self.name, resource)
        history = self.known.get(resource)
        if history is not None and history.target == request.target:
            history.target = request.target
        else:
            self._check(request)
            found = self.targets.bind_(resource, request.target, self)
            if isinstance(found, str):
                return TargetConflict(request, found)
            history = self.known[resource] = found
        if history.closed:
            raise MetadataClosed(self.name, resource)
        return history

    def _join(self, history: ResourceState, request: MetadataWrite) -> MetadataReceipt:
        generation = request.generation
        durable = history.durable
        if durable is not None and generation <= durable:
            if generation == durable and digest_of(request.data) != history.digest:
                raise GenerationConflict(history.resource, generation)
            assert history.last is not None
            return MetadataReceipt(generation, history.last)
        if history.fence:
            raise MetadataFenced(history.resource, max(history.fence))
        slot = history.in_flight
        if slot is None or generation > slot.generation:
            slot = history.queued
        assert slot is not None, "every generation up to the highest is durable or pending"
        if generation == slot.generation and request.data != slot.data:
            raise GenerationConflict(history.resource, generation)
        return MetadataReceipt(generation, slot)

    def _enqueue(self, history: ResourceState, generation: int, data: bytes) -> MetadataReceipt:
        if history.fence:
            raise MetadataFenced(history.resource, max(history.fence))
        if self.operations >= self.settings.max_operations:
            raise MetadataQueueFull(self.name, self.settings.max_operations)
        total = self.bytes + len(data)
        if total > self._max_bytes:
            raise MetadataBytesExceeded(self.name, total, self._max_bytes)
        slot = PendingWrite(history.resource, generation, data, self.waiter_count)
        if self._budget is not None:
            slot.charge = self._budget.reserve(len(data))
        history.queued = slot
        history.highest = generation
        self.bytes = total
        self.operations += 1
        self.submitted += 1
        if history.in_flight is None:
            self._ready.append(history)
            self._on_ready()
        return MetadataReceipt(generation, slot)

    # -- execution

    def take(self) -> Work | None:
        """Return the next write if one can start. It counts as running until it is settled or withdrawn."""
        if not self._ready or self.running >= self.settings.max_concurrent_writes:
            return None
        history = self._ready.popleft()
        slot = history.queued
        assert slot is not None
        history.queued = None
        history.in_flight = slot
        self.running += 1
        return Work(history, slot)

    def settle(self, work: Work, outcome: MetadataOutcome, digest: bytes = b"") -> None:
        """Record the outcome of a write whose thread has finished. `digest` identifies its data."""
        history, slot = work.history, work.slot
        successor = history.queued
        durable = isinstance(outcome, Durable)
        history.in_flight = None
        self.running -= 1
        if isinstance(outcome, Durable):
            self.written += 1
            history.fence = {}  # a later durable write resolves the uncertainty
            history.confirm(slot.generation, digest, slot)
        else:
            self.failed += 1
            if isinstance(outcome, CommitOutcomeUnknown):
                history.fence[slot.generation] = digest
            history.refresh()
        self._release(slot)
        if successor is not None:
            self._ready.append(history)  # at the back, so a busy resource cannot starve others
        slot.settle(outcome, durable=durable, successor=successor)
        self.forget_if_empty(history)
        if self._ready or not self.accepting:
            self._on_ready()
        if self.operations == 0 and not self.accepting:
            self._on_idle()

    def withdraw(self, work: Work) -> None:
        """Requeue a write that never started, or coalesce it into a newer queued write."""
        history, slot = work.history, work.slot
        newer = history.queued
        history.in_flight = None
        self.running -= 1
        if newer is None:
            history.queued = slot
        else:
            self.coalesced += 1
            self._release(slot)
            newer.inherit(slot)
        self._ready.appendleft(history)
        self._on_ready()

    def _release(self, slot: PendingWrite) -> None:
        self.operations -= 1
        self.bytes -= len(slot.data)
        charge, slot.charge = slot.charge, None
        if charge is not None:
            charge.release()

    def forget_if_empty(self, history: ResourceState) -> None:
        """Forget a resource without state, so that failed names do not accumulate."""
        if history.empty and not history.closed:
            self.targets.forget_(history)
            if self.known.get(history.resource) is history:
                del self.known[history.resource]

    # -- shutdown

    def stop_admission(self) -> None:
        """Reject new submissions. Pending writes continue. Idempotent."""
        if self.accepting:
            self.accepting = False
            self._on_ready()
            if self.operations == 0:
                self._on_idle()

    def close_resource(self, resource: str) -> bool:
        """Reject new submissions for `resource`, so that it can be retired.

        Return False if this writer does not know it.
        """
        history = self.known.get(resource)
        if history is None:
            return False
        history.closed = True
        return True

    def give_up(self) -> int:
        """Stop admission, fail all queued writes with `FailedBeforeCommit`, and return their number.

        Use this if the writer will not run again. Writes in flight are settled when they finish.
        """
        self.accepting = False
        queued = [history for history in self._ready if history.queued is not None]
        queued += [history for history in self.known.values() if history.in_flight and history.queued]
        self._ready.clear()
        for history in queued:
            slot = history.queued
            assert slot is not None
            history.queued = None
            self.failed += 1
            self._release(slot)
            history.refresh()
            outcome = FailedBeforeCommit(slot.generation, NEVER_BEGUN)
            slot.settle(outcome, durable=False, successor=None)
            self.forget_if_empty(history)
        self._on_ready()
        if self.operations == 0:
            self._on_idle()
        return len(queued)

    def retire(self, resource: str) -> Retirement:
        """Forget a resource, freeing its name and target for reuse."""
        history = self.targets.get_(resource)
        if history is None:
            return "not_found"
        if history.owner is not self:
            self.known.pop(resource, None)
            return "history_changed"
        if self.accepting and not history.closed:
            return "admission_open"
        if history.working:
            return "work_in_progress"
        if history.fence or history.unreadable:
            return "reconciliation_required"
        self.targets.forget_(history)
        self.known.pop(resource, None)
        return "retired"


NEVER_BEGUN = "never begun"
