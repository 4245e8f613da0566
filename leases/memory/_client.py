"""A client of the embedded store."""

from collections.abc import Collection, Sequence
from datetime import timedelta
from math import inf
from types import TracebackType
from typing import Self

import trio

from leases._store._base import StoreBase, TransactionCall, changes_something, succeeded
from leases._store._database import MemoryDatabase
from leases._store._validation import (
    check_binding,
    check_key,
    check_lease_id,
    check_lease_ids,
    check_limit,
    check_prefix,
    check_revision,
    check_transaction,
    check_ttl,
)
from leases._store._values import KeyValue, LeaseGrant, LeaseInfo, Page, StoreStatus
from lifecycle._util._durations import to_seconds
lazy from leases._store._protocol import CoordinationStore
lazy from leases._store._transaction import Action, Compare, Get, List, TransactionResult
lazy from lifecycle._util._environment import StoreConnection

from ._faults import check_duration
from ._network import SimulatedNetwork, SimulatedRequest
from ._simulated import SimulatedStore
from ._watch import MemoryWatch
lazy from ..payload import MemoryPayloads
lazy from ._engine import Engine
lazy from ._faults import MemoryFaults
lazy from ._server import MemoryServer


class MemoryClient(StoreBase):
    """A `CoordinationStore` client that simulates a separate process. Created by `MemoryStore.client`.

    It has its own watches, faults and partitions. Each call takes effect atomically after its first checkpoint, so
    cancellation there has no effect. Calls block only because of a fault or partition. `async with client` is optional;
    it closes the client on exit and can be entered again. All clients of a store have the same `uid`, which restarts do
    not change.
    """

    def __init__(self, server: MemoryServer, name: str, faults: MemoryFaults) -> None:
        super().__init__(server.uid, server.limits)
        self._server = server
        self._name = name
        self._network = SimulatedNetwork(server, name, faults)

    @property
    def name(self) -> str:
        """The client's name in error messages."""
        return self._name

    @property
    def payloads(self) -> MemoryPayloads:
        """The payload store shared by all clients. Faults and partitions do not affect it."""
        return self._server.payloads

    @property
    def faults(self) -> MemoryFaults:
        """This client's fault injector."""
        return self._network.faults

    # Keys

    async def status(self) -> StoreStatus:
        """Return the cluster ID, revision and version, using a linearizable read."""
        return await self._network.call(SimulatedRequest("status", lambda _: self._status()))

    async def get(self, key: str, *, revision: int = 0) -> KeyValue | None:
        """Return a key at `revision` (0 for the latest), or None. Raises `Compacted` or `RevisionNotReached`."""
        check_key(key, self.limits)
        check_revision(revision)
        return await self._network.call(SimulatedRequest("get", lambda _: self._engine.get(key, revision)))

    async def range(
        self, prefix: str, *, limit: int = 0, after: str = "", keys_only: bool = False, revision: int = 0
    ) -> Page:
        """Return a page of the keys under `prefix`, in key order. An empty prefix matches all keys.

        The page has up to `limit` keys (0 for all) greater than `after`, as of `revision` (0 for the latest).
        `keys_only` omits the values. Raises `Compacted` or `RevisionNotReached`.
        """
        check_prefix(prefix, self.limits)
        check_prefix(after, self.limits)
        check_limit(limit)
        check_revision(revision)

        def effect(_: float) -> Page:
            return self._engine.page(prefix, limit=limit, after=after, keys_only=keys_only, revision=revision)

        return await self._network.call(SimulatedRequest("range", effect))

    async def _transact(
        self,
        operation: TransactionCall,
        compares: Sequence[Compare],
        then: Sequence[Action],
        otherwise: Sequence[Action] = (),
    ) -> TransactionResult:
        check_transaction(compares, then, otherwise, self._server.limits)
        fault = self._network.begin(operation)
        await trio.lowlevel.checkpoint()
        if fault is None and self._network.is_ready():  # Fast path for the usual case.
            return self._server.engine.transact(operation, compares, then, otherwise)
        return await self._network.finish(self._transaction(operation, compares, then, otherwise), fault)

    def commit_now(
        self, compares: Sequence[Compare], actions: Sequence[Action], otherwise: Sequence[Get | List] = ()
    ) -> TransactionResult | None:
        """Commit synchronously; see `InstantStore`.

        Returns None if faults are configured or the store is unreachable.
        """
        if not self._network.is_healthy or not self._network.is_ready():
            return None
        result = self._server.engine.transact("commit", compares, actions, otherwise)
        return succeeded(self.uid, compares, result)

    @property
    def is_at_hand(self) -> bool:
        """Whether `commit_now` is currently available."""
        return self._network.is_healthy and self._server.running

    def _transaction(
        self,
        operation: TransactionCall,
        compares: Sequence[Compare],
        then: Sequence[Action],
        otherwise: Sequence[Action],
    ) -> SimulatedRequest[TransactionResult]:
        def effect(_: float) -> TransactionResult:
            return self._engine.transact(operation, compares, then, otherwise)

        return SimulatedRequest(operation, effect, write=changes_something(then) or changes_something(otherwise))

    async def compact(self, revision: int) -> None:
        """Discard history before `revision`. Raises `RevisionNotReached`, or `Compacted` if already done."""
        check_revision(revision, 1)
        await self._network.call(SimulatedRequest("compact", lambda _: self._engine.compact(revision)))

    # Leases

    async def grant(self, ttl: int, *, lease_id: int = 0) -> LeaseGrant:
        """Create a lease of `ttl` seconds. The store chooses the ID unless `lease_id` is given.

        Raises `LeaseContractViolation`, `LeaseExists` or `StoreFull`.
        """
        check_ttl(ttl, self.limits)
        check_binding(lease_id)

        def effect(now: float) -> LeaseGrant:
            granted = self._engine.grant(ttl, lease_id, now)
            self._server.update_wakeups()
            return granted

        return await self._network.call(SimulatedRequest("grant", effect, write=True))

    async def keep_alive(self, lease_ids: Collection[int]) -> dict[int, float]:
        """Renew leases and return each one's TTL in seconds, or 0 if it does not exist.

        Only a *short_answer* fault omits leases.
        """
        asked = tuple(lease_ids)
        check_lease_ids(asked)

        def shortened(now: float) -> dict[int, float]:
            return self._engine.keep_alive(self.faults.some(asked), now)

        return await self._network.call(
            SimulatedRequest("keep_alive", lambda now: self._engine.keep_alive(asked, now), shortened=shortened)
        )

    async def time_to_live(self, lease_id: int, *, keys: bool = False) -> LeaseInfo:
        """Return a lease's granted and remaining TTL, and with `keys` its attached keys. Raises `LeaseNotFound`."""
        check_lease_id(lease_id)

        def effect(now: float) -> LeaseInfo:
            return self._engine.time_to_live(lease_id, now, keys=keys)

        return await self._network.call(SimulatedRequest("time_to_live", effect))

    async def revoke(self, lease_id: int) -> None:
        """Revoke a lease and atomically delete everything attached to it. Raises `LeaseNotFound`."""
        check_lease_id(lease_id)
        await self._network.call(SimulatedRequest("revoke", lambda _: self._engine.revoke(lease_id), write=True))

    # Watches

    def watch(self, prefix: str, *, after: int) -> MemoryWatch:
        """Open a stream of changes after revision `after`; see `CoordinationStore.watch`.

        A reader that falls behind the retained history gets Compacted; one that is waiting in `receive` misses nothing.
        """
        check_prefix(prefix, self.limits)
        check_revision(after)
        return MemoryWatch(self._network, prefix, after)

    # Opening and closing

    async def __aenter__(self) -> Self:
        await trio.lowlevel.checkpoint()
        self._network.closed = False
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._network.close()
        await trio.lowlevel.cancel_shielded_checkpoint()  # Cancellation must not replace the body's exception.

    async def aclose(self) -> None:
        """End this client's watches and make later calls raise `StoreClosed`.

        Stored data and other clients are unaffected. This is an idempotent checkpoint that takes effect even if
        cancelled.
        """
        self._network.close()
        await trio.lowlevel.checkpoint()

    def partition(self, *, lasting: float | timedelta = inf, patience: float | timedelta = 0.0) -> None:
        """Simulate a network partition until `heal` is called or `lasting` seconds pass.

        Watches end, and calls wait up to `patience` seconds before raising `StoreUnavailable`. Leases continue to
        expire.
        """
        lasting = to_seconds(lasting)
        patience = to_seconds(patience)
        check_duration("lasting", lasting)
        check_duration("patience", patience)
        self._network.partition(lasting=lasting, patience=patience)

    def heal(self) -> None:
        """End a partition. Waiting calls proceed."""
        self._network.heal()

    @property
    def database_(self) -> MemoryDatabase:
        """Internal: see `database_of`."""
        return MemoryDatabase(self._network, None)

    def simulated_(self, connection: StoreConnection) -> CoordinationStore:
        """Internal: route this client's requests through a simulation's network, and return the store to use."""
        return SimulatedStore(self, connection)

    def lose_watches(self) -> None:
        """Make this client's watches raise `WatchLost`, as if their connections broke."""
        self._network.lose_watches("the connection was closed")

    @property
    def _engine(self) -> Engine:
        return self._server.engine

    def _status(self) -> StoreStatus:
        return StoreStatus(self._engine.cluster, self._engine.revision, "memory")
