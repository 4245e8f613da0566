"""The errors of the metadata writer. None of them shows a byte of what was to be written."""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal

from lifecycle._errors import ContractViolation, OperationalError

if TYPE_CHECKING:
    from ._types import ConflictWhy


class MetadataRequestInvalid(ContractViolation):
    """A request breaks a rule. `resource` is its resource, `mistake` the rule; nothing was admitted."""

    def __init__(self, resource: str, mistake: str) -> None:
        super().__init__(resource, mistake)
        self.resource = resource
        self.mistake = mistake

    def __str__(self) -> str:
        return f"Invalid metadata write for {self.resource!r}: {self.mistake}"


class GenerationConflict(ContractViolation):
    """Two different contents were given the same generation. The first one stands, the second was not admitted."""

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
    """There is no generation after the last one of `resource`. They never start again at 1."""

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
    """The writer admits nothing more, or not for this resource. `writer` and `resource` are names."""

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
    """As many writes as allowed are pending. `limit` is that number; nothing was admitted."""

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
    """The pending bytes would pass the limit. `requested` is what they would come to; nothing was admitted."""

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
    """As many tasks as allowed wait for receipts. The write itself goes on; `limit` is that number."""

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
    """The deadline of the call had passed. `operation` is the call; it has had no effect."""

    def __init__(self, resource: str, operation: str) -> None:
        super().__init__(resource, operation)
        self.resource = resource
        self.operation = operation

    def __str__(self) -> str:
        return f"{self.operation}() for {self.resource!r} was called after its deadline and had no effect"


class MetadataTargetsFull(OperationalError):
    """As many resources as allowed are known. `capacity` is that number; nothing was admitted."""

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
    """A target cannot be read for this resource, since one of the two is bound otherwise. `why` says how."""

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
    """It is unknown whether `generation` was committed, so the resource takes no new content."""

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
"""Why a re-read did not clear a fence, see `FenceStands`."""


class FenceStands(OperationalError):
    """The re-read did not settle what the target holds; the fence stays.

    `why`: *work in progress* — a write is pending, whose end may settle it; *corrupt*, *missing* — the target is not
    what any write of this resource leaves; *unexpected* — it is a whole one, of `found`, a generation that it should
    not hold.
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
    """A write ended before its commit: the target is as it was. `step` is where. The cause is the `__cause__`."""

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
    """A write may or may not have been committed. `step` is where it ended. The cause is the `__cause__`."""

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
