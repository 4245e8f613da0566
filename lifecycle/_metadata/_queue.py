"""The sans-I/O policy of the metadata writer: admission, ordering and outcomes.

Each resource has at most one write in flight and one queued; a newer submission replaces the queued one. Resources are
served round-robin. A started write holds its bytes, permit and target until `settle`, even if the task that started it
is cancelled.
"""

from collections import deque
from collections.abc import Callable
from pathlib import Path
from typing import final

import attrs

from lifecycle._errors import InvalidArgument, OperationalError
lazy from lifecycle._budgets._budget import Budget

from ._errors import (
    MetadataClosed,
    MetadataFenced,
    MetadataQueueFull,
    generation_conflict,
    overwrite_refused,
    too_many_bytes,
)
from ._pending_write import PendingWrite, WaiterCount
from ._receipt import MetadataReceipt
from ._resource import ResourceState, digest_of
from ._types import (
    LAST_GENERATION,
    CommitOutcomeUnknown,
    Durable,
    FailedBeforeCommit,
    MetadataOutcome,
    MetadataSettings,
    MetadataWrite,
    Retirement,
    TargetConflict,
)
lazy from ._targets import MetadataTargets


@attrs.frozen(eq=False)
class Work:
    """A write taken from the queue. It must be passed to `settle` or `withdraw`."""

    entry: ResourceState
    write: PendingWrite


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
        self.accepting: bool = True
        self.operations: int = 0
        self.bytes: int = 0
        self.running: int = 0
        self.submitted: int = 0
        self.coalesced: int = 0
        self.written: int = 0
        self.failed: int = 0
        self.waiter_count: WaiterCount = WaiterCount(name, settings.waiters)
        self._max_bytes = settings.max_bytes
        self._budget = budget
        self._on_ready = on_ready
        self._on_idle = on_idle
        self.known: dict[str, ResourceState] = {}
        self._ready: deque[ResourceState] = deque()
        self._takes_before_priority = 0

    # -- admission

    def submit(self, request: MetadataWrite) -> MetadataReceipt | TargetConflict:
        """Queue a write, or attach it to one that supersedes it. Never blocks."""
        resource, generation, data = request.resource, request.generation, request.data
        entry = self.known.get(resource)
        if entry is None or entry.target is not request.target or entry.closed or not self.accepting:
            found = self.find(request)
            if isinstance(found, TargetConflict):
                return found
            entry = found
        if entry.unreadable:
            raise overwrite_refused(resource, entry.unreadable)
        size = len(data)
        write = entry.queued
        if write is not None and generation > write.generation and not entry.fence:
            # Fast path for a busy resource: replace the queued write, allocating only the receipt.
            self._check(request)
            total = self.bytes - len(write.data) + size
            if total > self._max_bytes:
                raise too_many_bytes(self.name, size, total, self._max_bytes)
            if write.charge is not None:
                write.charge.resize(size)
            self.bytes = total
            self.submitted += 1
            self.coalesced += 1
            write.generation = entry.highest = generation
            write.data = data
            return MetadataReceipt(generation, write)
        try:
            self._check(request)
            if generation <= entry.highest:
                return self._join(entry, request)
            return self._enqueue(entry, generation, data)
        finally:
            self.forget_if_empty(entry)

    def submit_next(self, resource: str, target: Path, data: bytes) -> MetadataReceipt | TargetConflict:
        """Submit `data` with a new, highest generation."""
        entry = self.known.get(resource) or self.targets.get_(resource)
        last = max(self.targets.last_generation, 0 if entry is None else entry.highest)
        if last >= LAST_GENERATION:
            raise OperationalError(
                f"Resource {resource!r} has reached the maximum generation, {LAST_GENERATION}. Retire it and create a "
                "new resource."
            )
        self.targets.last_generation = last + 1
        return self.submit(MetadataWrite(resource, last + 1, target, data))

    def _check(self, request: MetadataWrite) -> None:
        if type(request.data) is not bytes:
            raise InvalidArgument(
                f"Invalid metadata write for {request.resource!r}: data must be bytes, because it is retained without "
                "copying"
            )
        if not 0 < request.generation <= LAST_GENERATION:
            raise InvalidArgument(
                f"Invalid metadata write for {request.resource!r}: generation must be from 1 to {LAST_GENERATION}"
            )

    def find(self, request: MetadataWrite) -> ResourceState | TargetConflict:
        """Return the state of the request's resource, binding it to its target if needed."""
        resource = request.resource
        if not self.accepting:
            raise MetadataClosed(self.name, resource)
        entry = self.known.get(resource)
        if entry is not None and entry.target == request.target:
            entry.target = request.target
        else:
            self._check(request)
            found = self.targets.bind_(resource, request.target, self)
            if isinstance(found, str):
                return TargetConflict(request, found)
            entry = self.known[resource] = found
        if entry.closed:
            raise MetadataClosed(self.name, resource)
        return entry

    def _join(self, entry: ResourceState, request: MetadataWrite) -> MetadataReceipt:
        generation = request.generation
        durable = entry.durable
        if durable is not None and generation <= durable:
            if generation == durable and digest_of(request.data) != entry.digest:
                raise generation_conflict(entry.resource, generation)
            assert entry.last is not None
            return MetadataReceipt(generation, entry.last)
        if entry.fence:
            raise MetadataFenced(entry.resource, max(entry.fence))
        write = entry.in_flight
        if write is None or generation > write.generation:
            write = entry.queued
        assert write is not None, "every generation up to the highest is durable or pending"
        if generation == write.generation and request.data != write.data:
            raise generation_conflict(entry.resource, generation)
        return MetadataReceipt(generation, write)

    def _enqueue(self, entry: ResourceState, generation: int, data: bytes) -> MetadataReceipt:
        if entry.fence:
            raise MetadataFenced(entry.resource, max(entry.fence))
        if self.operations >= self.settings.max_operations:
            raise MetadataQueueFull(
                f"Metadata writer {self.name!r} has reached its limit of {self.settings.max_operations} pending "
                "writes. Wait for a receipt or increase max_operations."
            )
        total = self.bytes + len(data)
        if total > self._max_bytes:
            raise too_many_bytes(self.name, len(data), total, self._max_bytes)
        write = PendingWrite(entry.resource, generation, data, self.waiter_count)
        if self._budget is not None:
            write.charge = self._budget.reserve(len(data))
        entry.queued = write
        entry.highest = generation
        self.bytes = total
        self.operations += 1
        self.submitted += 1
        if entry.in_flight is None:
            self._ready.append(entry)
            self._on_ready()
        return MetadataReceipt(generation, write)

    # -- execution

    def prioritize(self, entry: ResourceState) -> None:
        """Make the write of `entry` the next one to start, if it is ready.

        Only every second write can jump the queue like this, so that frequent loads cannot starve the other resources.
        """
        if not self._takes_before_priority and entry in self._ready:
            self._ready.remove(entry)
            self._ready.appendleft(entry)
            self._takes_before_priority = 2

    def take(self, entry: ResourceState | None = None) -> Work | None:
        """Return the next write, or that of `entry`, if it can start. It runs until it is settled or withdrawn."""
        if not self._ready or self.running >= self.settings.max_concurrent_writes:
            return None
        if entry is None:
            entry = self._ready.popleft()
        elif entry in self._ready:
            self._ready.remove(entry)
        else:
            return None
        self._takes_before_priority = max(self._takes_before_priority - 1, 0)
        write = entry.queued
        assert write is not None
        entry.queued = None
        entry.in_flight = write
        self.running += 1
        return Work(entry, write)

    def settle(self, work: Work, outcome: MetadataOutcome, digest: bytes = b"") -> None:
        """Record the outcome of a write whose thread has finished. `digest` identifies its data."""
        entry, write = work.entry, work.write
        successor = entry.queued
        durable = isinstance(outcome, Durable)
        entry.in_flight = None
        self.running -= 1
        if isinstance(outcome, Durable):
            self.written += 1
            entry.fence = {}  # a later durable write resolves the uncertainty
            entry.confirm(write.generation, digest, write)
        else:
            self.failed += 1
            if isinstance(outcome, CommitOutcomeUnknown):
                entry.fence[write.generation] = digest
            entry.refresh()
        self._release(write)
        if successor is not None:
            self._ready.append(entry)  # at the back, so a busy resource cannot starve others
        write.settle(outcome, durable=durable, successor=successor)
        self.forget_if_empty(entry)
        if self._ready or not self.accepting:
            self._on_ready()
        if self.operations == 0 and not self.accepting:
            self._on_idle()

    def withdraw(self, work: Work) -> None:
        """Requeue a write that never started, or coalesce it into a newer queued write."""
        entry, write = work.entry, work.write
        newer = entry.queued
        entry.in_flight = None
        self.running -= 1
        if newer is None:
            entry.queued = write
        else:
            self.coalesced += 1
            self._release(write)
            newer.inherit(write)
        self._ready.appendleft(entry)
        self._on_ready()

    def _release(self, write: PendingWrite) -> None:
        self.operations -= 1
        self.bytes -= len(write.data)
        charge, write.charge = write.charge, None
        if charge is not None:
            charge.release()

    def forget_if_empty(self, entry: ResourceState) -> None:
        """Forget a resource without state, so that failed names do not accumulate."""
        if entry.empty and not entry.closed:
            self.targets.forget_(entry)
            if self.known.get(entry.resource) is entry:
                del self.known[entry.resource]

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
        entry = self.known.get(resource)
        if entry is None:
            return False
        entry.closed = True
        return True

    def give_up(self) -> int:
        """Stop admission, fail all queued writes with `FailedBeforeCommit`, and return their number.

        Use this if the writer will not run again. Writes in flight are settled when they finish.
        """
        self.accepting = False
        queued = [entry for entry in self._ready if entry.queued is not None]
        queued += [entry for entry in self.known.values() if entry.in_flight and entry.queued]
        self._ready.clear()
        for entry in queued:
            write = entry.queued
            assert write is not None
            entry.queued = None
            self.failed += 1
            self._release(write)
            entry.refresh()
            outcome = FailedBeforeCommit(write.generation, NEVER_BEGUN)
            write.settle(outcome, durable=False, successor=None)
            self.forget_if_empty(entry)
        self._on_ready()
        if self.operations == 0:
            self._on_idle()
        return len(queued)

    def retire(self, resource: str) -> Retirement:
        """Forget a resource, freeing its name and target for reuse."""
        entry = self.targets.get_(resource)
        if entry is None:
            return "not_found"
        if entry.owner is not self:
            self.known.pop(resource, None)
            return "history_changed"
        if self.accepting and not entry.closed:
            return "admission_open"
        if entry.has_pending_io:
            return "work_in_progress"
        if entry.fence or entry.unreadable:
            return "reconciliation_required"
        self.targets.forget_(entry)
        self.known.pop(resource, None)
        return "retired"


NEVER_BEGUN = "never begun"
