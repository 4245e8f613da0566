"""What a payload store is: the protocol that every backend fulfils, and that the conformance suite proves."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol, runtime_checkable

import attrs

from leases._store._protocol import LeaseStore

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence

Parts = tuple[bytes | memoryview, ...]
"""A stored value: any number of buffers, which come back as they were, in number and content."""


@attrs.frozen
class PayloadUsage:
    """How many values there are, and how many bytes they have in all."""

    count: int
    bytes: int


@runtime_checkable
class PayloadStore(LeaseStore, Protocol):
    """Values under leases: each goes with its lease, and all of a lease go at once.

    A value is found by the lease that it was put under and its name, which is text of at least one character. What is
    put is as it was at that moment: buffers that may change later are copied, `bytes` need not be. What is got is
    read-only.

    Every call is a checkpoint, ends with the caller's cancel scope and has a limit of its own besides. Any call raises
    StoreUnavailable if the store could not be asked, or did not answer, and StoreClosed; PermissionRefused,
    LoginRefused, StoreBusy, ServerError; KeyRefused and ArgumentRefused for what cannot be a name or a lease. Putting,
    getting and deleting may be repeated: to do it twice is to do it once. So there is no unknown outcome, except of
    `grant` and `revoke`, which raise OutcomeUnknown if they were sent and not answered.
    """

    async def put(self, lease_id: int, values: Mapping[str, Parts]) -> None:
        """Store values. Raises LeaseNotFound, and never brings a lease back; StoreFull if there is no room (nothing
        else is pushed out); ValueTooLarge and KeyRefused before anything is stored. After another error, or
        cancelled, some may be stored."""
        ...

    async def get(self, lease_id: int, names: Collection[str]) -> dict[str, Parts]:
        """Values by their names. Those that are not there, or whose lease is gone, are missing in the answer. Raises
        RecordDamaged, and NewerFormat, for a value that this version did not write."""
        ...

    async def delete(self, lease_id: int, names: Collection[str]) -> int:
        """Delete values; how many were there. Asked again after a lost answer, it counts what was left."""
        ...

    async def usage(self, lease_id: int, prefix: str = "") -> PayloadUsage:
        """What there is under a lease, or under names that begin so. For people and metrics: it may read all names."""
        ...

    async def names(self, lease_id: int, prefix: str = "") -> Sequence[str]:
        """The names under a lease that begin so, in no order. For people and tests."""
        ...

    async def aclose(self) -> None:
        """Release connections and threads without changing stored data. This is idempotent."""
        ...


@runtime_checkable
class InstantPayloads(Protocol):
    """What a payload store has besides if it can answer at once: the same calls, with the same errors, that are no
    checkpoints. `isinstance(store, InstantPayloads)` tells."""

    def put_now(self, lease_id: int, values: Mapping[str, Parts]) -> None:
        """What `put` does."""
        ...

    def get_now(self, lease_id: int, names: Collection[str]) -> dict[str, Parts]:
        """What `get` does."""
        ...

    def delete_now(self, lease_id: int, names: Collection[str]) -> int:
        """What `delete` does."""
        ...
