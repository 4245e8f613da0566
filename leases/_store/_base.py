"""Store operations that all backends implement as transactions."""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from typing import Literal

from leases._errors import CompareFailed, KeyExists, invalid_transaction

from ._transaction import Action, Answer, Compare, Delete, DeletePrefix, Get, List, Put, TransactionResult
from ._validation import check_binding, check_key, check_prefix, check_revision, check_value
from ._values import Page, StoreLimits

TransactionCall = Literal["put", "create", "delete", "delete_prefix", "count", "transact", "commit"]
"""The names of the store operations that are transactions."""


class StoreBase(ABC):
    """A base class that implements the transactional `CoordinationStore` methods.

    A backend provides `_transact`, and may override the rest. `_transact` receives the name of the public operation
    for error messages and concurrency limits, and must validate the whole transaction.
    """

    def __init__(self, uid: str, limits: StoreLimits) -> None:
        self._uid = uid
        self._limits = limits

    @property
    def uid(self) -> str:
        """The store's unique identifier, which scopes lease IDs and contains no secrets."""
        return self._uid

    @property
    def limits(self) -> StoreLimits:
        """The store's TTL and size limits."""
        return self._limits

    @abstractmethod
    async def _transact(
        self,
        operation: TransactionCall,
        compares: Sequence[Compare],
        then: Sequence[Action],
        otherwise: Sequence[Action] = (),
    ) -> TransactionResult:
        """Validate and execute a transaction, naming `operation` in errors. Must be a checkpoint."""

    async def transact(
        self, compares: Sequence[Compare], then: Sequence[Action], otherwise: Sequence[Action] = ()
    ) -> TransactionResult:
        """Atomically run `then` if all `compares` hold, or else `otherwise`.

        Raises `LeaseNotFound`, `ValueTooLarge`, `StoreFull`, or `LeaseContractViolation` if a key is invalid, there are
        too many operations or a key is written twice.
        """
        return await self._transact("transact", tuple(compares), tuple(then), tuple(otherwise))

    async def commit(
        self, compares: Sequence[Compare], actions: Sequence[Action], otherwise: Sequence[Get | List] = ()
    ) -> TransactionResult:
        """Atomically run `actions` if all `compares` hold, or else raise `CompareFailed`.

        On failure, the `otherwise` reads run in the same transaction, and the error carries their results. See
        `transact` for other errors.
        """
        compares, otherwise = tuple(compares), tuple(otherwise)
        if otherwise and changes_something(otherwise):
            raise invalid_transaction("`otherwise` in commit() accepts only Get and List; use `transact` to write")
        return succeeded(self.uid, compares, await self._transact("commit", compares, tuple(actions), otherwise))

    async def put(self, key: str, value: bytes, *, lease: int) -> int:
        """Write a key attached to `lease` (or `NO_LEASE`) and return the revision.

        Raises `LeaseNotFound`, `ValueTooLarge`, `LeaseContractViolation` or `StoreFull`.
        """
        result = await self._transact("put", (), (self._put(key, value, lease),))
        return result.revision

    async def create(self, key: str, value: bytes, *, lease: int) -> int:
        """Create a key and return the revision. Raises `KeyExists` if it exists; see `put` for other errors."""
        put = self._put(key, value, lease)
        result = await self._transact("create", (Compare.absent(key),), (put,))
        if not result.succeeded:
            raise KeyExists(self.uid, key)
        return result.revision

    async def delete(self, key: str, *, created_at: int = 0) -> bool:
        """Delete a key and return whether it was deleted. If given, `created_at` must match its creation revision."""
        check_key(key, self.limits)
        check_revision(created_at)
        compares = (Compare.created_at(key, created_at),) if created_at else ()
        result = await self._transact("delete", compares, (Delete(key),))
        return result.succeeded and deleted(result.answers[0]) > 0

    async def delete_prefix(self, prefix: str) -> int:
        """Delete all keys under `prefix`, which must not be empty, and return their number."""
        check_prefix(prefix, self.limits, empty=False)
        result = await self._transact("delete_prefix", (), (DeletePrefix(prefix),))
        return deleted(result.answers[0])

    async def count(self, prefix: str) -> int:
        """Return the number of keys under `prefix`."""
        check_prefix(prefix, self.limits)
        result = await self._transact("count", (), (List(prefix, limit=1, keys_only=True),))
        return listed(result.answers[0]).count

    def _put(self, key: str, value: bytes, lease: int) -> Put:
        check_key(key, self.limits)
        check_value(key, value, self.limits)
        check_binding(lease)
        return Put(key, value, lease=lease)


def succeeded(store: str, compares: Sequence[Compare], result: TransactionResult) -> TransactionResult:
    """Return `result`, or raise `CompareFailed` if its conditions did not hold."""
    if not result.succeeded:
        keys = tuple(dict.fromkeys(compare.key for compare in compares))
        raise CompareFailed(store, keys, result.revision, result.answers)
    return result


def changes_something(actions: Sequence[Action]) -> bool:
    """Return whether any action is a write. Only writes can have an unknown outcome."""
    return any(isinstance(action, (Put, Delete, DeletePrefix)) for action in actions)


def deleted(answer: Answer) -> int:
    """Narrow the result of a `Delete` or `DeletePrefix` to its count."""
    if not isinstance(answer, int):
        raise TypeError(f"Expected a count as the result of a delete, got {type(answer).__name__}")
    return answer


def listed(answer: Answer) -> Page:
    """Narrow the result of a `List` to a `Page`."""
    if not isinstance(answer, Page):
        raise TypeError(f"Expected a Page as the result of a list, got {type(answer).__name__}")
    return answer
