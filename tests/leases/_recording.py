"""A store wrapper that records writes and audits them against a key table.

Each object under test gets its own wrapper from `StoreLog.store`, and all share one log:

    log = StoreLog(store)
    claim = Claim(log.store(client, "a claim", "Claim"), manager, hub, "orders")
    ...
    assert log.violations(LEASE_KEYS, left=await log.look()) == []
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Literal

import attrs

from leases import (
    NO_LEASE,
    Action,
    Compare,
    CoordinationStore,
    Delete,
    DeletePrefix,
    Get,
    KeyValue,
    LeaseGrant,
    LeaseInfo,
    List,
    Page,
    Put,
    StoreLimits,
    StoreStatus,
    TransactionResult,
    WatchStream,
)
from tests.leases._key_tables import OWN, KeyNotInTable, KeyTable

WriteCall = Literal["put", "create", "delete", "delete_prefix", "transact", "commit", "revoke"]


@attrs.frozen
class Party:
    """A user of the store. `roles` are the owner and operator names under which it may appear in a key table."""

    name: str
    roles: frozenset[str]


@attrs.frozen
class Written:
    """A key was written at `revision`, and is bound to `lease`."""

    by: Party
    call: WriteCall
    key: str
    lease: int
    revision: int


@attrs.frozen
class Deleted:
    """The deletion of a key that was created at revision `created` and bound to `lease`."""

    by: Party
    call: WriteCall
    key: str
    lease: int
    created: int


@attrs.frozen
class Violation:
    """A key table violation: *unknown* key, wrong *lease*, unexpectedly *permanent*, wrong *deleter*, or *left* behind
    by its owner.
    """

    kind: Literal["unknown", "lease", "permanent", "deleter", "left"]
    key: str
    by: str


class StoreLog:
    """An ordered log of store activity: applied `writes`, all `calls`, and lease `grants`.

    `store` is used for inspection and must be fault-free. Deleted keys are looked up just before the call, so a key
    that is recreated in between is attributed to its previous owner.
    """

    def __init__(self, store: CoordinationStore) -> None:
        self.calls: list[tuple[str, str]] = []
        self.writes: list[Written | Deleted] = []
        self.grants: dict[int, Party] = {}
        self._store = store

    def store(self, client: CoordinationStore, name: str, *roles: str) -> RecordingStore:
        """Wrap `client` so that its writes are recorded for one party."""
        return RecordingStore(client, self, Party(name, frozenset(roles)))

    async def look(self, prefix: str = "") -> tuple[KeyValue, ...]:
        """Return all current keys, without values."""
        return (await self._store.range(prefix, keys_only=True)).items

    def deleted(self) -> list[tuple[str, str]]:
        """Return the deleting parties and their keys, in order."""
        return [(write.by.name, write.key) for write in self.writes if isinstance(write, Deleted)]

    def violations(
        self, table: KeyTable, *, left: Iterable[KeyValue] = (), leases: Mapping[int, str] | None = None
    ) -> list[Violation]:
        """Audit the log and the keys `left` after shutdown. `leases` gives the table's names for supplied leases."""
        audit = _Audit(table, self, leases or {})
        found = [audit.written(write) if isinstance(write, Written) else audit.deleted(write) for write in self.writes]
        found += [audit.left(item) for item in left]
        return [violation for violation in found if violation is not None]


@attrs.frozen
class _Audit:
    table: KeyTable
    log: StoreLog
    leases: Mapping[int, str]

    def written(self, write: Written) -> Violation | None:
        return self._bound(write.key, write.lease, write.by)

    def deleted(self, write: Deleted) -> Violation | None:
        maker = self._maker(write.key, write.created)
        violation = self._bound(write.key, write.lease, maker)
        if violation is not None:
            return violation
        rule = self.table.find(write.key)
        if rule.operator in write.by.roles or (rule.owner in write.by.roles and maker in (write.by, None)):
            return None
        return Violation("deleter", write.key, write.by.name)

    def left(self, item: KeyValue) -> Violation | None:
        maker = self._maker(item.key, item.create_revision)
        violation = self._bound(item.key, item.lease, maker)
        if violation is None and self.table.find(item.key).owner is not None:
            return Violation("left", item.key, "" if maker is None else maker.name)
        return violation

    def _maker(self, key: str, created: int) -> Party | None:
        """Return the party that created a key, or None if the reply was lost."""
        for write in self.log.writes:
            if isinstance(write, Written) and (write.key, write.revision) == (key, created):
                return write.by
        return None

    def _bound(self, key: str, lease: int, by: Party | None) -> Violation | None:
        name = "" if by is None else by.name
        try:
            rule = self.table.find(key)
        except KeyNotInTable:
            return Violation("unknown", key, name)
        if lease == NO_LEASE:
            return None if self.table.may_stay(key) else Violation("permanent", key, name)
        granted = self.log.grants.get(lease)
        is_own = granted is not None and by in (granted, None)
        is_declared = self.leases.get(lease, OWN if is_own else None) in rule.leases
        return None if is_declared and rule.lease_in(key) in (lease, None) else Violation("lease", key, name)


class RecordingStore:
    """A `CoordinationStore` that forwards and records all calls. Created by `StoreLog.store`."""

    def __init__(self, store: CoordinationStore, log: StoreLog, party: Party) -> None:
        self._store = store
        self._log = log
        self._party = party

    @property
    def uid(self) -> str:
        return self._store.uid

    @property
    def limits(self) -> StoreLimits:
        return self._store.limits

    # -- recorded calls

    async def put(self, key: str, value: bytes, *, lease: int) -> int:
        self._called("put")
        revision = await self._store.put(key, value, lease=lease)
        self._log.writes.append(Written(self._party, "put", key, lease, revision))
        return revision

    async def create(self, key: str, value: bytes, *, lease: int) -> int:
        self._called("create")
        revision = await self._store.create(key, value, lease=lease)
        self._log.writes.append(Written(self._party, "create", key, lease, revision))
        return revision

    async def delete(self, key: str, *, created_at: int = 0) -> bool:
        self._called("delete")
        before = await self._log.look(key)
        was_there = await self._store.delete(key, created_at=created_at)
        if was_there:
            self._gone("delete", [item for item in before if item.key == key])
        return was_there

    async def delete_prefix(self, prefix: str) -> int:
        self._called("delete_prefix")
        before = await self._log.look(prefix)
        number = await self._store.delete_prefix(prefix)
        self._gone("delete_prefix", [item for item in before if item.key.startswith(prefix)])
        return number

    async def transact(
        self, compares: Sequence[Compare], then: Sequence[Action], otherwise: Sequence[Action] = ()
    ) -> TransactionResult:
        self._called("transact")
        before = await self._before(*then, *otherwise)
        result = await self._store.transact(compares, then, otherwise)
        self._done("transact", then if result.succeeded else otherwise, result, before)
        return result

    async def commit(
        self, compares: Sequence[Compare], actions: Sequence[Action], otherwise: Sequence[Get | List] = ()
    ) -> TransactionResult:
        self._called("commit")
        before = await self._before(*actions)
        result = await self._store.commit(compares, actions, otherwise)
        self._done("commit", actions, result, before)
        return result

    async def grant(self, ttl: int, *, lease_id: int = 0) -> LeaseGrant:
        self._called("grant")
        granted = await self._store.grant(ttl, lease_id=lease_id)
        self._log.grants[granted.id] = self._party
        return granted

    async def revoke(self, lease_id: int) -> None:
        self._called("revoke")
        before = await self._log.look()
        await self._store.revoke(lease_id)
        self._gone("revoke", [item for item in before if item.lease == lease_id])

    # -- pass-through calls

    async def status(self) -> StoreStatus:
        self._called("status")
        return await self._store.status()

    async def get(self, key: str, *, revision: int = 0) -> KeyValue | None:
        self._called("get")
        return await self._store.get(key, revision=revision)

    async def range(
        self, prefix: str, *, limit: int = 0, after: str = "", keys_only: bool = False, revision: int = 0
    ) -> Page:
        self._called("range")
        return await self._store.range(prefix, limit=limit, after=after, keys_only=keys_only, revision=revision)

    async def count(self, prefix: str) -> int:
        self._called("count")
        return await self._store.count(prefix)

    async def keep_alive(self, lease_ids: Collection[int]) -> dict[int, float]:
        self._called("keep_alive")
        return await self._store.keep_alive(lease_ids)

    async def time_to_live(self, lease_id: int, *, keys: bool = False) -> LeaseInfo:
        self._called("time_to_live")
        return await self._store.time_to_live(lease_id, keys=keys)

    def watch(self, prefix: str, *, after: int) -> AbstractAsyncContextManager[WatchStream]:
        self._called("watch")
        return self._store.watch(prefix, after=after)

    async def compact(self, revision: int) -> None:
        self._called("compact")
        await self._store.compact(revision)

    async def aclose(self) -> None:
        self._called("aclose")
        await self._store.aclose()

    # -- notes

    def _called(self, call: str) -> None:
        self._log.calls.append((self._party.name, call))

    async def _before(self, *actions: Action) -> tuple[KeyValue, ...]:
        found: dict[str, KeyValue] = {}
        for action in actions:
            if isinstance(action, (Delete, DeletePrefix)):
                prefix = action.key if isinstance(action, Delete) else action.prefix
                found |= {item.key: item for item in await self._log.look(prefix)}
        return tuple(found.values())

    def _done(
        self, call: WriteCall, actions: Sequence[Action], result: TransactionResult, before: Sequence[KeyValue]
    ) -> None:
        for action, answer in zip(actions, result.answers, strict=True):
            if isinstance(action, Put):
                self._log.writes.append(Written(self._party, call, action.key, action.lease, result.revision))
            elif isinstance(action, Delete) and answer:
                self._gone(call, [item for item in before if item.key == action.key])
            elif isinstance(action, DeletePrefix):
                self._gone(call, [item for item in before if item.key.startswith(action.prefix)])

    def _gone(self, call: WriteCall, items: Iterable[KeyValue]) -> None:
        for item in items:
            self._log.writes.append(Deleted(self._party, call, item.key, item.lease, item.create_revision))
