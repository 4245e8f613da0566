"""What a coordination store is: the protocol that every backend fulfils, and that the conformance suite proves."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol, runtime_checkable

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Sequence
    from contextlib import AbstractAsyncContextManager

    from ._transaction import Action, Compare, Get, List, TransactionResult
    from ._values import Batch, KeyValue, LeaseGrant, LeaseInfo, Page, StoreLimits, StoreStatus


class LeaseBackend(Protocol):
    """Where leases live, as far as keeping them alive goes: a coordination store, or a payload store."""

    @property
    def uid(self) -> str:
        """Names the backend, and no other: together with a lease id it says which lease is meant. No secret in it."""
        ...

    @property
    def limits(self) -> StoreLimits:
        """What the backend takes."""
        ...

    async def keep_alive(self, lease_ids: Collection[int]) -> dict[int, float]:
        """Give leases their whole TTL again. For each lease that was answered: its TTL in seconds, or 0 if the store
        has no such lease. A lease that is missing from the answer was not answered: ask again.

        An answer counts only if the store could have made a decision (a quorum was there) after the renewal.
        May be repeated freely. Raises StoreUnavailable if nothing could be asked. A checkpoint; cancellation leaves
        open which of the leases were renewed.
        """
        ...


class LeaseStore(LeaseBackend, Protocol):
    """Where leases are granted too. What `LeaseManager.grant` needs."""

    async def grant(self, ttl: int, *, lease_id: int = 0) -> LeaseGrant:
        """A new lease of so many seconds, under an id that the store chooses, or under this one. Raises TtlRefused
        below the limit, LeaseExists, StoreFull."""
        ...

    async def time_to_live(self, lease_id: int) -> LeaseInfo:
        """What is left of a lease. Raises LeaseNotFound."""
        ...

    async def revoke(self, lease_id: int) -> None:
        """End a lease now, and with it all that is bound to it, at once. Raises LeaseNotFound."""
        ...


class WatchStream(Protocol):
    """An open stream of the changes under a prefix."""

    async def receive(self) -> Batch:
        """The next changes. Raises WatchLost if the stream ended, Compacted if changes after the last received one
        can no longer be had. A checkpoint; cancellation loses nothing if it is called again."""
        ...


class CoordinationStore(LeaseStore, Protocol):
    """Keys with revisions, leases, transactions and watches, with etcd's meaning.

    Keys are text of at least one character, ordered as their UTF-8 bytes; values are bytes. Keys are relative to the
    prefix that the store was opened with. Every call is a checkpoint, ends with the caller's cancel scope and has a
    limit of its own besides.

    Any call raises StoreUnavailable if it had no effect, and StoreClosed, LoginRefused, PermissionRefused, NotAStore,
    CertificateRefused, StoreBusy, ServerError. A write (`put`, `create`, `delete`, `delete_prefix`, `transact`,
    `grant`, `revoke`) raises OutcomeUnknown if it was sent and not answered; one that is cancelled after it was sent is
    as unknown, and raises Cancelled. No write is ever repeated by the store, unless it is known to have had no effect.
    """

    async def status(self) -> StoreStatus:
        """Where the store stands; proves that it can take decisions (a linearizable read)."""
        ...

    async def get(self, key: str, *, revision: int = 0) -> KeyValue | None:
        """What a key holds now, or at a revision. Raises Compacted, or RevisionNotReached."""
        ...

    async def range(
        self, prefix: str, *, limit: int = 0, after: str = "", keys_only: bool = False, revision: int = 0
    ) -> Page:
        """What a prefix holds, in the order of the keys: at most `limit` keys (0: all) that come after the key `after`.
        The empty prefix means all keys. Raises Compacted, or RevisionNotReached."""
        ...

    async def count(self, prefix: str) -> int:
        """How many keys a prefix has."""
        ...

    async def put(self, key: str, value: bytes, *, lease: int) -> int:
        """Write a key, bound to a lease, or to `NO_LEASE`; the revision of the write. Raises LeaseNotFound,
        ValueTooLarge, KeyRefused, StoreFull."""
        ...

    async def create(self, key: str, value: bytes, *, lease: int) -> int:
        """Write a key that is not there; the revision of the write. Raises KeyExists, and what `put` raises."""
        ...

    async def delete(self, key: str, *, created_at: int = 0) -> bool:
        """Delete a key; whether it was there. With `created_at`, only the key that was created at that revision."""
        ...

    async def delete_prefix(self, prefix: str) -> int:
        """Delete all keys that begin so; how many went. The empty prefix is refused."""
        ...

    async def transact(
        self, compares: Sequence[Compare], then: Sequence[Action], otherwise: Sequence[Action] = ()
    ) -> TransactionResult:
        """Do `then` if all compares hold, else `otherwise`, at one revision. Raises LeaseNotFound, ValueTooLarge,
        KeyRefused, TransactionRefused (over the limits, or one key written twice), StoreFull."""
        ...

    async def commit(
        self, compares: Sequence[Compare], actions: Sequence[Action], otherwise: Sequence[Get | List] = ()
    ) -> TransactionResult:
        """Do `actions` if all compares hold, else nothing: raises CompareFailed then, and what `transact` raises.
        `otherwise` is what to read in that case, in the same transaction; the error has the answers."""
        ...

    async def grant(self, ttl: int, *, lease_id: int = 0) -> LeaseGrant:
        """A new lease of so many seconds, under an id that the store chooses, or under this one. Raises TtlRefused
        below the limit, LeaseExists, StoreFull."""
        ...

    async def time_to_live(self, lease_id: int, *, keys: bool = False) -> LeaseInfo:
        """What is left of a lease, and with `keys` what is bound to it. Raises LeaseNotFound."""
        ...

    async def revoke(self, lease_id: int) -> None:
        """End a lease now, and with it all keys that are bound to it, at one revision. Raises LeaseNotFound."""
        ...

    def watch(self, prefix: str, *, after: int) -> AbstractAsyncContextManager[WatchStream]:
        """A stream of all changes under a prefix with revisions greater than `after`. Entered, it is known to the
        store. Raises Compacted at entry or at the first `receive`, and RevisionNotReached at entry if the store has not
        reached `after`: it was restored or emptied. Leaving the block ends it at once."""
        ...

    async def compact(self, revision: int) -> None:
        """Forget what was before a revision: it can no longer be read or watched. Raises Compacted if that was done
        already, RevisionNotReached."""
        ...

    async def aclose(self) -> None:
        """Close connections and end threads; nothing that is stored changes. May be repeated."""
        ...


@runtime_checkable
class InstantStore(Protocol):
    """What a coordination store in this process can do besides: answer at once.

    A writer may also hold writes back, and give `before_next` a function that makes them: then many are one, and
    nobody can tell the difference.
    """

    @property
    def is_at_hand(self) -> bool:
        """Whether it answers at once now."""
        ...

    def commit_now(
        self, compares: Sequence[Compare], actions: Sequence[Action], otherwise: Sequence[Get | List] = ()
    ) -> TransactionResult | None:
        """What `commit` does, at once. None if it cannot be done at once: then nothing was done, and `commit` is to be
        called. It trusts its caller: that keys and values are within the limits is not looked at."""
        ...

    def holds_now(self, compares: Sequence[Compare]) -> bool:
        """Whether all compares hold, and there is room for some thousand small writes."""
        ...

    def before_next(self, call: Callable[[], None]) -> None:
        """Call it once, before anybody sees or changes the store again. It must not wait, nor raise."""
        ...

    def catch_up(self) -> bool:
        """Call now what `before_next` was given. Whether there was anything."""
        ...
