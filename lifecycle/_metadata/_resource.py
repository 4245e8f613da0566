"""The state of one metadata resource."""

from __future__ import annotations

from hashlib import blake2b
from typing import TYPE_CHECKING, Protocol, final

if TYPE_CHECKING:
    from pathlib import Path

    from ._pending_write import PendingWrite


class ResourceOwner(Protocol):
    """The part of a writer that the registry needs."""

    @property
    def accepting(self) -> bool:
        """Whether the writer accepts submissions."""
        ...


def digest_of(data: bytes) -> bytes:
    """Hash `data`, so that it can be compared later without being retained."""
    return blake2b(data, digest_size=16).digest()


@final
class ResourceState:
    """A resource's target file and its durable, pending and uncertain generations."""

    __slots__ = (
        "closed", "digest", "durable", "fence", "highest", "in_flight", "last", "owner", "path", "queued", "reads",
        "resource", "target", "unreadable",
    )  # fmt: skip

    def __init__(self, resource: str, target: Path, path: Path, owner: ResourceOwner) -> None:
        self.resource: str = resource
        self.target: Path = target
        """The path as last submitted, cached to avoid resolving it again."""
        self.path: Path = path
        """Absolute, without symbolic links."""
        self.owner: ResourceOwner = owner
        self.closed: bool = False
        """Whether admission ended for this resource alone."""
        self.durable: int | None = None
        self.digest: bytes = b""
        """The digest of the durable data."""
        self.last: PendingWrite | None = None
        """The last durable write, which backs the receipts of stale submissions."""
        self.in_flight: PendingWrite | None = None
        self.queued: PendingWrite | None = None
        self.highest: int = 0
        """The newest generation that is durable or pending: only a newer one needs a write."""
        self.fence: dict[int, bytes] = {}
        """Digests of the generations whose commit outcome is unknown."""
        self.unreadable: str | None = None
        """The name of the error with which the last load failed. Writes are refused while it is set."""
        self.reads: int = 0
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

    def copy_for(self, owner: ResourceOwner) -> ResourceState:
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
