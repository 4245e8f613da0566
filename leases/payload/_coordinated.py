"""A payload store that keeps small values in a coordination store."""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence

import attrs

from leases._store._builtin_payloads import PayloadsOnStore
from leases._store._payload_frame import encode_frame
from leases._store._payload_validation import check_names, check_values, contiguous
from leases._store._transaction import Action, Delete, Get, Put, TransactionResult
from leases._store._validation import check_lease_id
from leases._store._values import NO_LEASE, KeyValue, LeaseGrant, StoreLimits
from leases.payload._store import Parts, PayloadUsage
from lifecycle._util._parse import backend_of
lazy from leases._store._protocol import CoordinationStore

from .._errors import LeaseNotFound, OutcomeUnknown, StoreSilent, ValueTooLarge

_PREFIX_LENGTH = len("payloads/0123456789abcdef/")
_READ_BATCH = 16  # Limits the response size.
_PERMANENT_TTL = 50 * 365 * 86_400
_MAX_KNOWN_LEASES = 1024


class CoordinatedPayloads(PayloadsOnStore):
    """A `PayloadStore` backed by a `CoordinationStore`.

    On etcd, it suits a few hundred small values per second, each under 1 MiB. It shares the underlying store's `uid`
    and leases, and does not close it. A put uses as few transactions as the limits allow, and each one is atomic.

    For each put of a user other than root, etcd checks every key of the put's lease. So on etcd, the values of a lease
    of 50 years or more are not attached to it, and only this class's `revoke` deletes them.
    """

    _store: CoordinationStore

    def __init__(self, store: CoordinationStore) -> None:
        # The limits are the store's, less the key prefix. Each part of a value adds a few bytes of overhead.
        super().__init__(store, attrs.evolve(store.limits, max_key=store.limits.max_key - _PREFIX_LENGTH))
        self._is_etcd = backend_of(store.uid) == "etcd"
        self._is_permanent: dict[int, bool] = {}

    async def put(self, lease_id: int, values: Mapping[str, Parts]) -> None:
        """Store values. Raises `LeaseNotFound`, `StoreFull`, `ValueTooLarge`, `LeaseContractViolation`."""
        store = self._open()
        check_values(lease_id, values, self.limits)
        lease, guards, limits = lease_id, list["Action"](), store.limits
        if self._is_etcd and await self._never_expires(lease_id):
            lease, guards = NO_LEASE, [Put(_key(lease_id, "").removesuffix("/"), b"", lease=lease_id)]
            room = limits.max_transaction - _PREFIX_LENGTH
            limits = attrs.evolve(limits, max_operations=limits.max_operations - 1, max_transaction=room)
        puts = [
            Put(_key(lease_id, name), encode_frame([contiguous(part) for part in parts]), lease=lease)
            for name, parts in values.items()
        ]
        for name, put in zip(values, puts, strict=True):
            most = min(limits.max_value, limits.max_transaction - len(put.key.encode()))
            if len(put.value) > most:
                raise ValueTooLarge(name, len(put.value), most)
        if not puts:
            await store.time_to_live(lease_id)
        for some in _transactions(puts, limits):
            await self._write("put", [*guards, *some])

    async def get(self, lease_id: int, names: Collection[str]) -> dict[str, Parts]:
        """Return values by name, omitting missing and expired ones.

        Raises `RecordDamaged` or `NewerFormat` for an unreadable value.
        """
        store = self._open()
        check_lease_id(lease_id)
        check_names(names, self.limits)
        gets = [Get(_key(lease_id, name)) for name in dict.fromkeys(names)]
        limits = attrs.evolve(store.limits, max_operations=min(store.limits.max_operations, _READ_BATCH))
        found: dict[str, Parts] = {}
        for some in list(_transactions(gets, limits)) or [[]]:
            for item in (await store.transact((), some)).answers:
                if isinstance(item, KeyValue):
                    found[item.key[_PREFIX_LENGTH:]] = self._decode(item.key, item.value)
        return found

    async def delete(self, lease_id: int, names: Collection[str]) -> int:
        """Delete values and return how many existed."""
        store = self._open()
        check_lease_id(lease_id)
        check_names(names, self.limits)
        deletes = [Delete(_key(lease_id, name)) for name in dict.fromkeys(names)]
        deleted = 0
        for some in list(_transactions(deletes, store.limits)) or [[]]:
            result = await self._write("delete", some)
            deleted += sum(answer for answer in result.answers if isinstance(answer, int))
        return deleted

    async def usage(self, lease_id: int, prefix: str = "") -> PayloadUsage:
        """Return the count and size of a lease's values under `prefix`. This reads all the values."""
        sizes = await self._scan(lease_id, prefix, lambda item: sum(map(len, self._decode(item.key, item.value))))
        return PayloadUsage(len(sizes), sum(sizes))

    async def names(self, lease_id: int, prefix: str = "") -> Sequence[str]:
        """Return the sorted names of a lease's values under `prefix`."""
        return await self._scan(lease_id, prefix, lambda item: item.key[_PREFIX_LENGTH:], keys_only=True)

    # Leases

    async def grant(self, ttl: int, *, lease_id: int = 0) -> LeaseGrant:
        """Create a lease; see `CoordinationStore.grant`."""
        self._is_permanent.pop(lease_id, None)
        return await self._open().grant(ttl, lease_id=lease_id)

    async def revoke(self, lease_id: int) -> None:
        """Revoke a lease and delete its values. Raises `LeaseNotFound`."""
        store, missing = self._open(), None
        self._is_permanent.pop(lease_id, None)
        try:
            await store.revoke(lease_id)
        except LeaseNotFound as error:  # An earlier call may have ended here.
            missing = error
        if self._is_etcd:
            await store.delete_prefix(_key(lease_id, ""))
        if missing is not None:
            raise missing

    # Helpers

    def _open(self) -> CoordinationStore:
        self._check_open()
        return self._store

    async def _never_expires(self, lease_id: int) -> bool:
        if (known := self._is_permanent.get(lease_id)) is None:
            known = (await self._store.time_to_live(lease_id)).ttl >= _PERMANENT_TTL
            if len(self._is_permanent) >= _MAX_KNOWN_LEASES:
                self._is_permanent.clear()
            self._is_permanent[lease_id] = known
        return known

    async def _write(self, operation: str, actions: Sequence[Action]) -> TransactionResult:
        """Commit idempotent writes, reporting an unknown outcome as the retryable StoreSilent."""
        try:
            return await self._open().commit((), actions)
        except OutcomeUnknown as error:
            raise StoreSilent(self.uid, operation, error.problem) from error

    async def _scan[Taken](
        self, lease_id: int, prefix: str, take: Callable[[KeyValue], Taken], *, keys_only: bool = False
    ) -> list[Taken]:
        """Apply `take` to each item under `prefix`, page by page."""
        check_lease_id(lease_id)
        taken: list[Taken] = []
        after, more = "", True
        while more:
            limit = 1000 if keys_only else _READ_BATCH
            page = await self._open().range(_key(lease_id, prefix), limit=limit, after=after, keys_only=keys_only)
            taken += map(take, page.items)
            after, more = page.items[-1].key if page.items else after, page.more
        return taken


def _key(lease_id: int, name: str) -> str:
    return f"payloads/{lease_id:016x}/{name}"


def _transactions(actions: Sequence[Put | Get | Delete], limits: StoreLimits) -> Iterator[Sequence[Action]]:
    """Split actions, in order, into as few transactions as the limits allow."""
    some: list[Action] = []
    size = 0
    for action in actions:
        weight = len(action.key.encode()) + (len(action.value) if isinstance(action, Put) else 0)
        if some and (size + weight > limits.max_transaction or len(some) == limits.max_operations):
            yield some
            some, size = [], 0
        some.append(action)
        size += weight
    if some:
        yield some
