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
    history = queue.targets.get_(resource)
    if history is None or not history.fence:
        return None
    if history.owner is not queue:
        bound = queue.targets.bind_(resource, history.target, queue)
        if isinstance(bound, str):
            raise MetadataTargetTaken(resource, bound)
        history = queue.known[resource] = bound
    if history.in_flight or history.queued:
        raise FenceStands(resource, max(history.fence), "work in progress")
    history.reads += 1
    return history


def end_read(queue: MetadataQueue, history: ResourceState) -> None:
    """Release a resource after a successful or failed read."""
    history.reads -= 1
    queue.forget_if_empty(history)


def loaded(queue: MetadataQueue, history: ResourceState, generation: int, digest: bytes) -> None:
    """Record a newer generation found on disk as durable, unless the resource is fenced or has pending writes."""
    pending = history.in_flight or history.queued
    if not (history.fence or pending or generation <= (history.durable or 0)):
        _confirm(queue, history, generation, digest)


def clear(queue: MetadataQueue, history: ResourceState, found: tuple[int, bytes] | None) -> bool:
    """Clear the fence and return True if the file matches an uncertain write or the last durable state.

    `found` is the file's generation and digest, or None if there is no file.
    """
    if found is None:
        if history.durable is not None:
            return False
    elif history.fence.get(found[0]) == found[1]:
        _confirm(queue, history, *found)
    elif found != (history.durable, history.digest):
        return False
    history.fence = {}
    return True


def _confirm(queue: MetadataQueue, history: ResourceState, generation: int, digest: bytes) -> None:
    slot = PendingWrite(history.resource, generation, b"", queue.waiter_count)
    slot.settle(Durable(generation), durable=True, successor=None)
    history.confirm(generation, digest, slot)
