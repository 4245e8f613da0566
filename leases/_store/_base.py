"""Calls of a store that are transactions with a fixed shape, written once for all backends."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import TYPE_CHECKING, Literal

from leases._errors import CompareFailed, KeyExists, TransactionRefused

from ._transaction import Compare, Delete, DeletePrefix, List, Put
from ._validation import check_binding, check_key, check_prefix, check_revision, check_value
from ._values import Page

if TYPE_CHECKING:
    from collections.abc import Sequence

    from ._transaction import Action, Answer, Get, TransactionResult
    from ._values import StoreLimits

TransactionCall = Literal["put", "create", "delete", "delete_prefix", "count", "transact", "commit"]
"""The calls of a store that are transactions."""


class StoreBase(ABC):
    """A base for stores. A backend gives `uid`, `limits` and `_transact`, and gets from here all calls of
    `CoordinationStore` that can be said as one transaction; it may override each.

    The name of the call that the caller made goes to `_transact`, so that errors name it and limits can tell calls
    apart. Arguments are checked here before `_transact`, which checks the whole transaction.
    """

    @property
    @abstractmethod
    def uid(self) -> str:
        """Names the backend, and no other: together with a lease id it says which lease is meant. No secret in it."""

    @property
    @abstractmethod
    def limits(self) -> StoreLimits:
        """What the backend takes."""

    @abstractmethod
    async def _transact(
        self,
        operation: TransactionCall,
        compares: Sequence[Compare],
        then: Sequence[Action],
        otherwise: Sequence[Action] = (),
    ) -> TransactionResult:
        """Check the transaction, do it, and name `operation` in errors. A checkpoint."""

    async def transact(
        self, compares: Sequence[Compare], then: Sequence[Action], otherwise: Sequence[Action] = ()
    ) -> TransactionResult:
        """Do `then` if all compares hold, else `otherwise`, at one revision. Raises LeaseNotFound, ValueTooLarge,
        KeyRefused, TransactionRefused (over the limits, or one key written twice), StoreFull."""
        return await self._transact("transact", tuple(compares), tuple(then), tuple(otherwise))

    async def commit(
        self, compares: Sequence[Compare], actions: Sequence[Action], otherwise: Sequence[Get | List] = ()
    ) -> TransactionResult:
        """Do `actions` if all compares hold, else nothing: raises CompareFailed then, and what `transact` raises.
        `otherwise` is what to read in that case, in the same transaction; the error has the answers."""
        compares, otherwise = tuple(compares), tuple(otherwise)
        if otherwise and changes_something(otherwise):
            raise TransactionRefused("`otherwise` in commit() accepts only Get and List; use `transact` to write")
        return succeeded(self.uid, compares, await self._transact("commit", compares, tuple(actions), otherwise))

    async def put(self, key: str, value: bytes, *, lease: int) -> int:
        """Write a key, bound to a lease, or to `NO_LEASE`; the revision of the write. Raises LeaseNotFound,
        ValueTooLarge, KeyRefused, StoreFull."""
        result = await self._transact("put", (), (self._put(key, value, lease),))
        return result.revision

    async def create(self, key: str, value: bytes, *, lease: int) -> int:
        """Write a key that is not there; the revision of the write. Raises KeyExists, and what `put` raises."""
        put = self._put(key, value, lease)
        result = await self._transact("create", (Compare.absent(key),), (put,))
        if not result.succeeded:
            raise KeyExists(self.uid, key)
        return result.revision

    async def delete(self, key: str, *, created_at: int = 0) -> bool:
        """Delete a key; whether it was there. With `created_at`, only the key that was created at that revision."""
        check_key(key, self.limits)
        check_revision(created_at)
        compares = (Compare.created_at(key, created_at),) if created_at else ()
        result = await self._transact("delete", compares, (Delete(key),))
        return result.succeeded and deleted(result.answers[0]) > 0

    async def delete_prefix(self, prefix: str) -> int:
        """Delete all keys that begin so; how many went. The empty prefix is refused."""
        check_prefix(prefix, self.limits, empty=False)
        result = await self._transact("delete_prefix", (), (DeletePrefix(prefix),))
        return deleted(result.answers[0])

    async def count(self, prefix: str) -> int:
        """How many keys a prefix has."""
        check_prefix(prefix, self.limits)
        result = await self._transact("count", (), (List(prefix, limit=1, keys_only=True),))
        return listed(result.answers[0]).count

    def _put(self, key: str, value: bytes, lease: int) -> Put:
        check_key(key, self.limits)
        check_value(key, value, self.limits)
        check_binding(lease)
        return Put(key, value, lease=lease)


def succeeded(store: str, compares: Sequence[Compare], result: TransactionResult) -> TransactionResult:
    """The result of a commit. Raises CompareFailed if it was none."""
    if not result.succeeded:
        keys = tuple(dict.fromkeys(compare.key for compare in compares))
        raise CompareFailed(store, keys, result.revision, result.answers)
    return result


def changes_something(actions: Sequence[Action]) -> bool:
    """Whether one of the actions may change the store: otherwise a lost answer leaves nothing unknown."""
    return any(isinstance(action, (Put, Delete, DeletePrefix)) for action in actions)


def deleted(answer: Answer) -> int:
    """The answer of a `Delete` or a `DeletePrefix`: how many keys went."""
    if not isinstance(answer, int):
        raise TypeError(f"Expected a count as the result of a delete, got {type(answer).__name__}")
    return answer


def listed(answer: Answer) -> Page:
    """The answer of a `List`."""
    if not isinstance(answer, Page):
        raise TypeError(f"Expected a Page as the result of a list, got {type(answer).__name__}")
    return answer
