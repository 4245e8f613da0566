"""Metadata writer statistics."""

from __future__ import annotations

from typing import TYPE_CHECKING

from ._types import MetadataResource, MetadataSnapshot

if TYPE_CHECKING:
    from ._queue import MetadataQueue
    from ._resource import ResourceState


def snapshot(queue: MetadataQueue) -> MetadataSnapshot:
    return MetadataSnapshot(
        name=queue.name,
        accepting=queue.accepting,
        pending_operations=queue.operations,
        pending_bytes=queue.bytes,
        waiters=queue.waiter_count.waiters,
        max_operations=queue.settings.max_operations,
        max_bytes=queue.settings.max_bytes,
        submitted=queue.submitted,
        coalesced=queue.coalesced,
        written=queue.written,
        failed=queue.failed,
        resources=resources(queue),
    )


def resources(queue: MetadataQueue) -> tuple[MetadataResource, ...]:
    """Return the queue's registered resources, sorted by name."""
    known = sorted(queue.known.items())
    return tuple(_view(history) for name, history in known if queue.targets.get_(name) is history)


def _view(history: ResourceState) -> MetadataResource:
    in_flight, queued = history.in_flight, history.queued
    return MetadataResource(
        resource=history.resource,
        target=history.target,
        durable=history.durable,
        in_flight=None if in_flight is None else in_flight.generation,
        queued=None if queued is None else queued.generation,
        waiters=sum(slot.watching for slot in (in_flight, queued) if slot is not None),
        fenced=max(history.fence, default=None),
    )
