"""The state of one metadata resource, and its recovery.

After its file is read, a resource adopts the stored generation or clears its fence.
"""

from __future__ import annotations

from hashlib import blake2b
from pathlib import Path
from typing import final

import attrs

from ._errors import fence_stands, target_taken
from ._pending_write import PendingWrite
from ._types import LAST_GENERATION, Durable, MetadataWrite, TargetConflict
lazy from ._queue import MetadataQueue


def digest_of(data: bytes) -> bytes:
    """Hash `data`, so that it can be compared later without being retained."""
    return blake2b(data, digest_size=16).digest()


@final
@attrs.define(eq=False, repr=False)
class ResourceState:
    """A resource's target file and its durable, pending and uncertain generations."""

    resource: str
    target: Path
    """The path as last submitted, cached to avoid resolving it again."""
    path: Path
    """Absolute, without symbolic links."""
    owner: MetadataQueue
    closed: bool = False
    """Whether admission ended for this resource alone."""
    durable: int | None = None
    digest: bytes = b""
    """The digest of the durable data."""
    last: PendingWrite | None = None
    """The last durable write, which backs the receipts of stale submissions."""
    in_flight: PendingWrite | None = None
    queued: PendingWrite | None = None
    highest: int = 0
    """The newest generation that is durable or pending: only a newer one needs a write."""
    fence: dict[int, bytes] = attrs.field(factory=dict[int, bytes])
    """Digests of the generations whose commit outcome is unknown."""
    unreadable: str | None = None
    """The name of the error with which the last load failed. Writes are refused while it is set."""
    reads: int = 0
    """The number of reads in progress."""

    @property
    def has_pending_io(self) -> bool:
        """Whether anything is pending."""
        return self.in_flight is not None or self.queued is not None or self.reads > 0

    @property
    def live(self) -> bool:
        """Whether a writer may still write it."""
        return self.has_pending_io or (self.owner.accepting and not self.closed)

    @property
    def empty(self) -> bool:
        """Whether the resource has no state worth retaining."""
        return self.durable is None and not self.fence and not self.unreadable and not self.has_pending_io

    def copy_for(self, owner: MetadataQueue) -> ResourceState:
        """Return a copy for a new writer. The previous writer keeps this object, which no longer changes."""
        entry = ResourceState(self.resource, self.target, self.path, owner)
        entry.durable, entry.digest, entry.last = self.durable, self.digest, self.last
        entry.highest = self.highest
        entry.fence = self.fence.copy()
        entry.unreadable = self.unreadable
        return entry

    def confirm(self, generation: int, digest: bytes, write: PendingWrite) -> None:
        """Record `generation` as durable. `write` backs the receipts of later, stale submissions."""
        self.durable, self.digest, self.last = generation, digest, write
        self.refresh()

    def refresh(self) -> None:
        """Recompute `highest`."""
        write = self.queued or self.in_flight
        self.highest = write.generation if write is not None else self.durable or 0


def begin_load(queue: MetadataQueue, resource: str, target: Path) -> ResourceState:
    """Bind a resource for reading, until `end_read`. Raises `OperationalError` if that is not possible."""
    found = queue.find(MetadataWrite(resource, LAST_GENERATION, target, b""))
    if isinstance(found, TargetConflict):
        raise target_taken(resource, found.why)
    found.reads += 1
    return found


def begin_clearing(queue: MetadataQueue, resource: str) -> ResourceState | None:
    """Bind a fenced resource for reading, even after admission has stopped. Return None if it is not fenced."""
    entry = queue.targets.get_(resource)
    if entry is None or not entry.fence:
        return None
    if entry.owner is not queue:
        bound = queue.targets.bind_(resource, entry.target, queue)
        if isinstance(bound, str):
            raise target_taken(resource, bound)
        entry = queue.known[resource] = bound
    if entry.in_flight or entry.queued:
        raise fence_stands(resource, max(entry.fence), "work in progress")
    entry.reads += 1
    return entry


def end_read(queue: MetadataQueue, entry: ResourceState) -> None:
    """Release a resource after a successful or failed read."""
    entry.reads -= 1
    queue.forget_if_empty(entry)


def loaded(queue: MetadataQueue, entry: ResourceState, generation: int, digest: bytes) -> None:
    """Record a newer generation found on disk as durable, unless the resource is fenced or has pending writes."""
    pending = entry.in_flight or entry.queued
    if not (entry.fence or pending or generation <= (entry.durable or 0)):
        _confirm(queue, entry, generation, digest)


def clear(queue: MetadataQueue, entry: ResourceState, found: tuple[int, bytes] | None) -> bool:
    """Clear the fence and return True if the file matches an uncertain write or the last durable state.

    `found` is the file's generation and digest, or None if there is no file.
    """
    if found is None:
        if entry.durable is not None:
            return False
    elif entry.fence.get(found[0]) == found[1]:
        _confirm(queue, entry, *found)
    elif found != (entry.durable, entry.digest):
        return False
    entry.fence = {}
    return True


def _confirm(queue: MetadataQueue, entry: ResourceState, generation: int, digest: bytes) -> None:
    write = PendingWrite(entry.resource, generation, b"", queue.waiter_count)
    write.settle(Durable(generation), durable=True, successor=None)
    entry.confirm(generation, digest, write)
