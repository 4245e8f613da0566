"""Update a resource after reading its file: adopt the stored generation or clear the fence."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ._errors import FenceStands, MetadataTargetTaken
from ._pending_write import PendingWrite
from ._types import LAST_GENERATION, Durable, MetadataWrite, TargetConflict

if TYPE_CHECKING:
    from pathlib import Path

    from ._queue import MetadataQueue
    from ._resource import ResourceState


def begin_load(queue: MetadataQueue, resource: str, target: Path) -> ResourceState:
    """Bind a resource for reading, until `end_read`. Raises `MetadataTargetTaken` or the errors of `submit`."""
    found = queue.find(MetadataWrite(resource, LAST_GENERATION, target, b""))
    if isinstance(found, TargetConflict):
        raise MetadataTargetTaken(resource, found.why)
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
            raise MetadataTargetTaken(resource, bound)
        entry = queue.known[resource] = bound
    if entry.in_flight or entry.queued:
        raise FenceStands(resource, max(entry.fence), "work in progress")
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
