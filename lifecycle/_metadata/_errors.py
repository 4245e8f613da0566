"""Errors raised by the metadata writer. Messages never include the data."""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal

from lifecycle._errors import ContractViolation, OperationalError

if TYPE_CHECKING:
    from ._types import ConflictWhy


class MetadataRequestInvalid(ContractViolation):
    """A write to `resource` is invalid and was not accepted. `mistake` gives the details."""

    def __init__(self, resource: str, mistake: str) -> None:
        super().__init__(resource, mistake)
        self.resource = resource
        self.mistake = mistake

    def __str__(self) -> str:
        return f"Invalid metadata write for {self.resource!r}: {self.mistake}"


class GenerationConflict(ContractViolation):
    """A generation was submitted again with different data. The first submission stands."""

    def __init__(self, resource: str, generation: int) -> None:
        super().__init__(resource, generation)
        self.resource = resource
        self.generation = generation

    def __str__(self) -> str:
        return (
            f"Generation {self.generation} of {self.resource!r} was already submitted with different data. Use a new "
            "generation, or submit_next()."
        )


class GenerationsExhausted(OperationalError):
    """The generation of `resource` has reached its maximum. Generations do not wrap around."""

    def __init__(self, resource: str, last: int) -> None:
        super().__init__(resource, last)
        self.resource = resource
        self.last = last

    def __str__(self) -> str:
        return (
            f"Resource {self.resource!r} has reached the maximum generation, {self.last}. Retire it and create a new "
            "resource."
        )


class MetadataClosed(OperationalError):
    """The writer named `writer` has stopped accepting writes, either entirely or for `resource`."""

    def __init__(self, writer: str, resource: str) -> None:
        super().__init__(writer, resource)
        self.writer = writer
        self.resource = resource

    def __str__(self) -> str:
        return (
            f"Metadata writer {self.writer!r} rejected {self.resource!r}: the writer is shutting down or the resource "
            "is closed"
        )


class MetadataQueueFull(OperationalError):
    """A write was rejected because `limit` writes are already pending."""

    def __init__(self, writer: str, limit: int) -> None:
        super().__init__(writer, limit)
        self.writer = writer
        self.limit = limit

    def __str__(self) -> str:
        return (
            f"Metadata writer {self.writer!r} has reached its limit of {self.limit} pending writes. Wait for a "
            "receipt or increase max_operations."
        )


class MetadataBytesExceeded(OperationalError):
    """A write was rejected because it would raise the pending bytes to `requested`, above `limit`."""

    def __init__(self, writer: str, requested: int, limit: int) -> None:
        super().__init__(writer, requested, limit)
        self.writer = writer
        self.requested = requested
        self.limit = limit

    def __str__(self) -> str:
        return (
            f"Metadata writer {self.writer!r} would have {self.requested} bytes pending, over its limit of "
            f"{self.limit}. Wait for a receipt or increase max_bytes."
        )


class MetadataWaitersFull(OperationalError):
    """A wait was rejected because the writer already has `limit` waiters. The write continues."""

    def __init__(self, writer: str, limit: int) -> None:
        super().__init__(writer, limit)
        self.writer = writer
        self.limit = limit

    def __str__(self) -> str:
        return (
            f"Metadata writer {self.writer!r} has reached its limit of {self.limit} waiters. Check receipt.outcome "
            "later or increase max_waiters."
        )


class MetadataDeadlineExceeded(OperationalError):
    """The method `operation` was called after its deadline and had no effect."""

    def __init__(self, resource: str, operation: str) -> None:
        super().__init__(resource, operation)
        self.resource = resource
        self.operation = operation

    def __str__(self) -> str:
        return f"{self.operation}() for {self.resource!r} was called after its deadline and had no effect"


class MetadataTargetsFull(OperationalError):
    """A new resource was rejected because the registry already has `capacity` resources."""

    def __init__(self, resource: str, capacity: int) -> None:
        super().__init__(resource, capacity)
        self.resource = resource
        self.capacity = capacity

    def __str__(self) -> str:
        return (
            f"Cannot register metadata resource {self.resource!r}: the limit is {self.capacity} resources. Retire "
            "unused ones or increase the registry's capacity."
        )


class MetadataTargetTaken(OperationalError):
    """A read was rejected because the resource or its file is bound elsewhere. `why` gives the reason."""

    def __init__(self, resource: str, why: ConflictWhy) -> None:
        super().__init__(resource, why)
        self.resource = resource
        self.why: ConflictWhy = why

    def __str__(self) -> str:
        return f"Cannot load metadata resource {self.resource!r}: {self.why}. Retire the unused resource first."


class MetadataAlreadyRunning(ContractViolation):
    """`start` or `run` was called on a writer that is already running. `writer` is its name."""

    def __init__(self, writer: str) -> None:
        super().__init__(writer)
        self.writer = writer

    def __str__(self) -> str:
        return f"Metadata writer {self.writer!r} is already running. Call start() or run() only once."


class MetadataFenced(OperationalError):
    """A resource rejects new writes because it is unknown whether `generation` was committed."""

    def __init__(self, resource: str, generation: int) -> None:
        super().__init__(resource, generation)
        self.resource = resource
        self.generation = generation

    def __str__(self) -> str:
        return (
            f"Resource {self.resource!r} is fenced because the outcome of writing generation {self.generation} is "
            "unknown. Call clear_fence() to check the file."
        )


class MetadataUnreadable(OperationalError):
    """A write was refused because `load` could not read the file of `resource`. `problem` names its error."""

    def __init__(self, resource: str, problem: str) -> None:
        super().__init__(resource, problem)
        self.resource = resource
        self.problem = problem

    def __str__(self) -> str:
        return (
            f"Refusing to overwrite {self.resource!r}: its file could not be loaded ({self.problem}). "
            "Repair or move the file and call load() again, or call allow_overwrite() to discard it."
        )


FenceReason = Literal["work in progress", "corrupt", "missing", "unexpected"]
"""The reason that `clear_fence` failed. See `FenceStands`."""


class FenceStands(OperationalError):
    """`clear_fence` could not reconcile the file, so the resource stays fenced.

    `why` is "work in progress" if a pending write may still resolve the fence, "corrupt" or "missing" if the file is in
    a state that no write leaves, or "unexpected" if it is valid but its generation `found` matches no known write.
    """

    def __init__(self, resource: str, generation: int, why: FenceReason, found: int | None = None) -> None:
        super().__init__(resource, generation, why, found)
        self.resource = resource
        self.generation = generation
        self.why: FenceReason = why
        self.found = found

    def __str__(self) -> str:
        holds = "" if self.found is None else f" (found generation {self.found})"
        return (
            f"Cannot clear the fence of {self.resource!r} at generation {self.generation}; file status: "
            f"{self.why}{holds}. Wait for pending writes or repair the file, then call clear_fence() again."
        )


class MetadataWriteFailed(OperationalError):
    """A write failed at `step` and left the file unchanged. See `__cause__`."""

    def __init__(self, resource: str, generation: int, step: str) -> None:
        super().__init__(resource, generation, step)
        self.resource = resource
        self.generation = generation
        self.step = step

    def __str__(self) -> str:
        return (
            f"Failed to write generation {self.generation} of {self.resource!r} ({self.step}). The file is unchanged. "
            "Fix the cause and submit it again."
        )


class MetadataCommitUnknown(OperationalError):
    """A write failed at `step` and may or may not have been committed. See `__cause__`."""

    def __init__(self, resource: str, generation: int, step: str) -> None:
        super().__init__(resource, generation, step)
        self.resource = resource
        self.generation = generation
        self.step = step

    def __str__(self) -> str:
        return (
            f"The outcome of writing generation {self.generation} of {self.resource!r} is unknown ({self.step}), so "
            "the resource is fenced. Call clear_fence() to check the file."
        )
