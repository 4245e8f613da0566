"""The sans-I/O database of the embedded store."""

import operator
from collections.abc import Callable, Collection, Sequence
from random import Random
from typing import Any

from leases._store._lease_table import Lease, LeaseTable
from leases._store._transaction import Action, Answer, Compare, Delete, DeletePrefix, Get, List, Put, TransactionResult
from leases._store._values import NO_LEASE, KeyValue, LeaseGrant, LeaseInfo, Page

from .._errors import LeaseExists, LeaseNotFound, StoreFull
from ._cursor import CursorIndex, WatchCursor
from ._keyspace import MemoryKeyspace
lazy from ._keyspace import Retention

_RELATIONS: dict[str, Callable[[Any, Any], bool]] = {
    "=": operator.eq,
    "!=": operator.ne,
    "<": operator.lt,
    ">": operator.gt,
}


class Engine:
    """Keys, leases and watches with etcd's semantics. `name` appears in errors.

    Call `advance` before any other method. A method that raises changes no keys or leases.
    """

    def __init__(self, name: str, *, random: Random, retention: Retention, quota: int) -> None:
        self.cluster: str = f"{random.getrandbits(64):016x}"
        self._name = name
        self._random = random
        self._quota = quota
        self._full = False
        self.keyspace: MemoryKeyspace = MemoryKeyspace(name, retention)
        self.leases: LeaseTable = LeaseTable()
        self._cursors = CursorIndex()

    # Expiry

    def advance(self, now: float) -> None:
        """Expire due leases in order, each in its own revision."""
        while (lease := self.leases.due(now)) is not None:
            self._end(lease)

    # Keys

    @property
    def revision(self) -> int:
        """The revision of the last change."""
        return self.keyspace.revision

    def get(self, key: str, revision: int = 0) -> KeyValue | None:
        """Return a key at `revision` (0 for the latest), or None. Raises `Compacted` or `RevisionNotReached`."""
        self.keyspace.check_revision(revision)
        return self.keyspace.get(key, revision)

    def page(self, prefix: str, *, limit: int, after: str, keys_only: bool, revision: int) -> Page:
        """Return a page of keys at a revision. Raises `Compacted` or `RevisionNotReached`."""
        self.keyspace.check_revision(revision)
        return self.keyspace.page(prefix, limit=limit, after=after, keys_only=keys_only, revision=revision)

    def transact(
        self, operation: str, compares: Sequence[Compare], then: Sequence[Action], otherwise: Sequence[Action]
    ) -> TransactionResult:
        """Execute a transaction. Raises `LeaseNotFound` or `StoreFull`."""
        held = self._evaluate(compares)
        actions = then if held else otherwise
        self._check_puts(operation, actions)
        answers = tuple([self._execute(action) for action in actions])
        return TransactionResult(held, self._commit(), answers)

    def compact(self, revision: int) -> None:
        """Discard history before `revision`. Raises `RevisionNotReached`, or `Compacted` if already done."""
        self.keyspace.compact(revision)
        self._full = self._full and self.keyspace.size >= self._quota

    # Leases

    def grant(self, ttl: int, lease_id: int, now: float) -> LeaseGrant:
        """Create a lease. Raises `LeaseExists` or `StoreFull`."""
        if self._full:
            raise StoreFull(self._name, "grant")
        if lease_id and self.leases.get(lease_id) is not None:
            raise LeaseExists(self._name, lease_id)
        while not lease_id or self.leases.get(lease_id) is not None:
            lease_id = self._random.getrandbits(63)
        lease = self.leases.add(lease_id, ttl, now)
        return LeaseGrant(lease.id, lease.ttl)

    def keep_alive(self, lease_ids: Collection[int], now: float) -> dict[int, float]:
        """Renew leases and return each one's TTL in seconds, or 0 if it does not exist."""
        return {lease_id: float(self.leases.renew(lease_id, now)) for lease_id in lease_ids}

    def time_to_live(self, lease_id: int, now: float, *, keys: bool) -> LeaseInfo:
        """Return a lease's granted and remaining TTL. Raises `LeaseNotFound`."""
        lease = self._lease(lease_id)
        names = tuple(sorted(lease.keys)) if keys else ()
        return LeaseInfo(lease.id, lease.ttl, lease.expires - now, names)

    def revoke(self, lease_id: int) -> None:
        """Revoke a lease and atomically delete everything attached to it. Raises `LeaseNotFound`."""
        self._end(self._lease(lease_id))

    # Watches

    def watch(self, prefix: str, after: int, wake: Callable[[], None]) -> WatchCursor:
        """Create a cursor that calls `wake` when it becomes readable. Raises `Compacted` or `RevisionNotReached`."""
        cursor = WatchCursor(self.keyspace, self._name, prefix, after, wake)
        self._cursors.add(cursor)
        return cursor

    def unwatch(self, cursor: WatchCursor) -> None:
        self._cursors.remove(cursor)

    # Helpers

    def _evaluate(self, compares: Sequence[Compare]) -> bool:
        items = self.keyspace.items
        for compare in compares:
            item, field = items.get(compare.key), compare.field
            if item is None and field == "value":
                return False
            found = 0 if item is None else getattr(item, field)
            if not _RELATIONS[compare.relation](found, compare.operand):
                return False
        return True

    def _check_puts(self, operation: str, actions: Sequence[Action]) -> None:
        added = 0
        for action in actions:
            if isinstance(action, Put):
                if action.lease != NO_LEASE:
                    self._lease(action.lease)
                added += len(action.key) + len(action.value)
        if added and (self._full or self.keyspace.size + added > self._quota):
            self._full = True
            raise StoreFull(self._name, operation)

    def _execute(self, action: Action) -> Answer:
        match action:
            case Put():
                self._put(action)
                return None
            case Delete(key):
                return self._delete(key)
            case DeletePrefix(prefix):
                return sum([self._delete(key) for key in self.keyspace.names(prefix)])
            case Get(key):
                return self.keyspace.get(key)
            case List(prefix, limit, keys_only):
                return self.keyspace.page(prefix, limit=limit, keys_only=keys_only)

    def _delete(self, key: str) -> int:
        item = self.keyspace.delete(key)
        if item is None:
            return 0
        self._unbind(item)
        return 1

    def _put(self, put: Put) -> None:
        previous = self.keyspace.put(put.key, put.value, put.lease)
        if previous is not None:
            if previous.lease == put.lease:
                return
            self._unbind(previous)
        if put.lease != NO_LEASE:
            self._lease(put.lease).keys.add(put.key)

    def _unbind(self, item: KeyValue) -> None:
        lease = self.leases.get(item.lease)
        if lease is not None:
            lease.keys.discard(item.key)

    def _end(self, lease: Lease) -> None:
        """Remove a lease and delete the keys that are still attached to it."""
        self.leases.remove(lease.id)
        for key in sorted(lease.keys):
            self._delete(key)
        self._commit()

    def _commit(self) -> int:
        """Commit pending writes and return the revision.

        Watches are notified last, because listeners may create further revisions.
        """
        changes, revision = self.keyspace.commit(), self.keyspace.revision
        if changes:
            self._full = self._full and self.keyspace.size >= self._quota
            self._cursors.offer(revision, changes)
        return revision

    def _lease(self, lease_id: int) -> Lease:
        lease = self.leases.get(lease_id)
        if lease is None:
            raise LeaseNotFound(self._name, lease_id)
        return lease
