"""The protocols that payload store backends implement."""

from collections.abc import Collection, Mapping, Sequence
from typing import Protocol, runtime_checkable

import attrs

from leases._store._protocol import LeaseStore

Parts = tuple[bytes | memoryview, ...]
"""A stored value: a tuple of buffers whose boundaries and content are preserved."""


@attrs.frozen
class PayloadUsage:
    """The number of stored values and their total size in bytes."""

    count: int
    bytes: int


@runtime_checkable
class PayloadStore(LeaseStore, Protocol):
    """A store for values that expire together with their lease.

    A value is identified by a lease ID and a non-empty name. `put` copies mutable buffers, and `get` returns read-only
    ones. Every call is a cancellable checkpoint and also has its own timeout.

    Any call can raise `StoreUnavailable`, `StoreClosed`, `PermissionRefused`, `LoginRefused`, `StoreBusy` or
    `ServerError`, and `LeaseContractViolation` for an invalid name or lease ID. `put`, `get` and `delete` are
    idempotent. Only `grant` and `revoke` raise `OutcomeUnknown` after a lost reply.
    """

    async def put(self, lease_id: int, values: Mapping[str, Parts]) -> None:
        """Store values under an existing lease.

        Raises `LeaseNotFound` (the lease is never recreated) or `StoreFull` (nothing is evicted). `ValueTooLarge` and
        `LeaseContractViolation` are raised before anything is stored. After any other error or cancellation, some
        values may have been stored.
        """
        ...

    async def get(self, lease_id: int, names: Collection[str]) -> dict[str, Parts]:
        """Return values by name, omitting missing and expired ones.

        Raises `RecordDamaged` or `NewerFormat` for an unreadable value.
        """
        ...

    async def delete(self, lease_id: int, names: Collection[str]) -> int:
        """Delete values and return how many existed. A retry after a lost reply counts only those that remained."""
        ...

    async def usage(self, lease_id: int, prefix: str = "") -> PayloadUsage:
        """Return the count and size of a lease's values under `prefix`. For diagnostics: it may scan all names."""
        ...

    async def names(self, lease_id: int, prefix: str = "") -> Sequence[str]:
        """Return the names of a lease's values under `prefix`, in any order. For diagnostics and tests."""
        ...

    async def aclose(self) -> None:
        """Release connections and threads without changing stored data. This is idempotent."""
        ...


@runtime_checkable
class InstantPayloads(Protocol):
    """A `PayloadStore` that can also read synchronously, with the same errors. Test for support with `isinstance`."""

    def get_now(self, lease_id: int, names: Collection[str]) -> dict[str, Parts]:
        """Return values like `get`, without a checkpoint."""
        ...
