"""Keys, revisions and history in SQL. Every method runs on the worker thread, inside a transaction.

Each statement releases the GIL, and getting it back from a busy event loop is slow. Work is therefore batched into few
statements, which keeps the write lock short.
"""

from collections.abc import Sequence
from contextlib import closing
from itertools import groupby, islice
from typing import Final, cast
lazy from sqlite3 import Connection

from leases._errors import Compacted, LeaseNotFound, RevisionNotReached
from leases._store._transaction import Action, Answer, Compare, Delete, DeletePrefix, Get, List, Put, TransactionResult
from leases._store._validation import prefix_range
from leases._store._values import NO_LEASE, Change, Changed, KeyValue, Page, Removed

HISTORY_REVISIONS: Final = 10_000
HISTORY_BYTES: Final = 64 * 1024**2

_COMPACTION_STEP: Final = 250  # revisions
_BATCH_CHANGES: Final = 1000
_CHANGED_KEYS: Final = 20_000
_BATCH_BYTES: Final = 4 * 1024**2
_PER_STATEMENT: Final = 128  # compares or actions; stays below SQLite's limits on parameters and expression depth

_ITEM: Final = "item.create_revision, item.mod_revision, item.version, item.lease"
# The keys at a past revision are those unchanged since then, plus the versions that later changes superseded.
_UNCHANGED: Final = "keys AS item WHERE item.key >= :start AND item.key < :end AND item.mod_revision <= :revision"
_SUPERSEDED: Final = """changes AS later CROSS JOIN changes AS item ON item.id = later.previous
    WHERE later.mod_revision > :revision AND later.key >= :start AND later.key < :end
    AND item.mod_revision <= :revision"""


class Keyspace:
    """Multi-version keys with etcd's semantics. A method that raises a `LeasesError` has changed nothing."""

    def __init__(self, connection: Connection, uid: str, revision: int, compacted: int) -> None:
        self.revision: int = revision
        self._compacted = compacted
        self._execute = connection.execute
        self._uid = uid

    def get(self, key: str, revision: int = 0) -> KeyValue | None:
        """Read a key at a revision (0 for the latest)."""
        start = key.encode()
        items = self._select(start, start + b"\0", self._resolve(revision), 1, keys_only=False)
        return items[0] if items else None

    def page(self, prefix: str, *, limit: int, keys_only: bool, after: str = "", revision: int = 0) -> Page:
        """Read up to `limit` keys (0 for all) with a prefix that sort after `after`."""
        revision = self._resolve(revision)
        start, end = prefix_range(prefix)
        first = max(start, after.encode() + b"\0") if after else start
        items = self._select(first, end, revision, min(limit + 1, 2**63 - 1) if limit else -1, keys_only=keys_only)
        count, more = len(items), 0 < limit < len(items)
        if more or first != start:
            query = f"SELECT (SELECT count(*) FROM {_UNCHANGED}) + (SELECT count(*) FROM {_SUPERSEDED})"
            (count,) = self._execute(query, {"start": start, "end": end, "revision": revision}).fetchone()
        return Page(tuple(items[: limit or None]), more, count, revision)

    def transact(
        self, compares: Sequence[Compare], then: Sequence[Action], otherwise: Sequence[Action]
    ) -> TransactionResult:
        """Run one branch of a validated transaction."""
        starts = range(0, len(compares), _PER_STATEMENT)
        succeeded = all(self._compare(compares[start : start + _PER_STATEMENT]) for start in starts)
        actions = then if succeeded else otherwise
        for lease in dict.fromkeys(action.lease for action in actions if isinstance(action, Put)):
            if lease != NO_LEASE and not self._execute("SELECT 1 FROM leases WHERE id = ?", (lease,)).fetchone():
                raise LeaseNotFound(self._uid, lease)
        revision = self.revision + 1
        answers: list[Answer] = []
        for _, group in groupby(actions, type):
            while batch := list(islice(group, _PER_STATEMENT)):
                answers += self._run(batch, revision)
        return TransactionResult(succeeded, self.revision, tuple(answers))

    def delete_leased(self, lease_id: int) -> None:
        """Delete all keys of a lease in one revision."""
        self._delete(self.revision + 1, "keys WHERE lease = ? ORDER BY key", lease_id)

    def check_watchable(self, after: int) -> None:
        """Raise `RevisionNotReached` or `Compacted` unless all changes after a revision are available."""
        if after > self.revision:
            raise RevisionNotReached(self._uid, after)
        if after + 1 < self._compacted:
            raise Compacted(self._uid, after + 1, self._compacted)

    def changes(self, prefix: str, after: int) -> tuple[list[Change], int]:
        """Return a bounded batch of whole revisions under a prefix, and the revision that it is complete up to."""
        self.check_watchable(after)
        query = f"""SELECT key, value, {_ITEM} FROM changes AS item
            WHERE mod_revision > ? AND key >= ? AND key < ? ORDER BY mod_revision, id"""
        found: list[Change] = []
        size = 0
        with closing(self._execute(query, (after, *prefix_range(prefix)))) as rows:
            for key, value, created, revision, version, lease in rows:
                if (len(found) >= _BATCH_CHANGES or size >= _BATCH_BYTES) and revision > found[-1].revision:
                    return found, revision - 1
                item = KeyValue(key.decode(), value, created, revision, version, lease)
                found.append(Changed(item) if version else Removed(item.key, revision))
                size += len(value)
        return found, self.revision

    def changed_keys(self, after: int) -> list[str] | None:
        """Return the keys that changed after a revision, or None if they are too many or unknown."""
        if not self._compacted - 1 <= after <= self.revision:
            return None
        query = "SELECT key FROM changes WHERE mod_revision > ? LIMIT +?"
        keys: list[str] = [key.decode() for (key,) in self._execute(query, (after, _CHANGED_KEYS))]
        return keys if len(keys) < _CHANGED_KEYS else None

    def compact(self, revision: int) -> None:
        """Discard the history before a revision. The changes of that revision can still be watched."""
        if self._resolve(revision) == self._compacted:
            raise Compacted(self._uid, revision, self._compacted)
        span = {"old": self._compacted, "new": revision}
        changes = "changes WHERE mod_revision > :old AND mod_revision <= :new"
        freed = f"SELECT coalesce(sum(previous_size), 0) FROM {changes}"
        self._execute(f"UPDATE meta SET compacted = :new, history_size = history_size - ({freed})", span)
        self._execute(f"DELETE FROM changes WHERE id IN (SELECT previous FROM {changes})", span)
        self._execute("DELETE FROM changes WHERE mod_revision >= :old AND mod_revision < :new AND version = 0", span)
        self._compacted = revision

    def trim_history(self, size: int) -> None:
        """Compact if the history, currently `size` bytes, exceeds either limit."""
        if size > HISTORY_BYTES:
            excess = size - HISTORY_BYTES * 7 // 8
            query = """SELECT mod_revision FROM (
                SELECT mod_revision, sum(previous_size) OVER (ORDER BY mod_revision) AS freed
                FROM changes WHERE mod_revision > ?) WHERE freed >= ? LIMIT 1"""
            for (revision,) in self._execute(query, (self._compacted, excess)).fetchall():
                self.compact(revision)
        if self.revision - self._compacted > HISTORY_REVISIONS + _COMPACTION_STEP:
            self.compact(self.revision - HISTORY_REVISIONS)

    def _resolve(self, revision: int) -> int:
        if revision > self.revision:
            raise RevisionNotReached(self._uid, revision)
        if 0 < revision < self._compacted:
            raise Compacted(self._uid, revision, self._compacted)
        return revision or self.revision

    def _select(self, start: bytes, end: bytes, revision: int, limit: int, *, keys_only: bool) -> list[KeyValue]:
        versions = f"SELECT item.key, item.change, {_ITEM} FROM {_UNCHANGED}"
        if revision < self.revision:
            versions += f" UNION ALL SELECT item.key, item.id, {_ITEM} FROM {_SUPERSEDED}"
        value = "x''" if keys_only else "(SELECT value FROM changes WHERE id = item.change)"
        query = f"SELECT key, {value}, {_ITEM} FROM ({versions} ORDER BY 1 LIMIT +:limit) AS item"
        rows = self._execute(query, {"start": start, "end": end, "revision": revision, "limit": limit})
        return [KeyValue(key.decode(), *rest) for key, *rest in sorted(rows)]

    def _compare(self, compares: Sequence[Compare]) -> bool:
        terms: list[str] = []
        arguments: list[bytes | int] = []
        for compare in compares:  # check_transaction() allows only fixed strings as the field and the relation.
            if compare.field == "value":  # NULL for a missing key, which fails every relation
                field = "(SELECT value FROM keys JOIN changes ON id = change WHERE keys.key = ?)"
            else:
                field = f"coalesce((SELECT {compare.field} FROM keys WHERE key = ?), 0)"
            terms.append(f"{field} {compare.relation} ?")
            arguments += compare.key.encode(), compare.operand
        return bool(self._execute(f"SELECT {' AND '.join(terms)}", arguments).fetchone()[0])

    def _run(self, actions: Sequence[Action], revision: int) -> Sequence[Answer]:
        """Run consecutive actions of one type."""
        match actions[0]:
            case Put():
                self._put(cast("list[Put]", actions), revision)
                return [None] * len(actions)
            case Delete():
                return self._delete_keys([one.key.encode() for one in cast("list[Delete]", actions)], revision)
            case DeletePrefix():
                ranges = [prefix_range(one.prefix) for one in cast("list[DeletePrefix]", actions)]
                return [self._delete(revision, "keys WHERE key >= ? AND key < ? ORDER BY key", *one) for one in ranges]
            case Get():
                return [self.get(one.key) for one in cast("list[Get]", actions)]
            case List():
                lists = cast("list[List]", actions)
                return [self.page(one.prefix, limit=one.limit, keys_only=one.keys_only) for one in lists]

    def _put(self, puts: Sequence[Put], revision: int) -> None:
        arguments: list[bytes | int] = [revision, revision]
        for put in puts:
            arguments += put.key.encode(), put.lease, put.value
        statement = f"""INSERT INTO changes
            SELECT NULL, column1, coalesce(create_revision, ?), ?, coalesce(version, 0) + 1, column2,
                change, coalesce(size, 0), column3
            FROM (VALUES {", ".join(["(?, ?, ?)"] * len(puts))}) LEFT JOIN keys ON key = column1"""
        self._execute(statement, arguments)
        self.revision = revision

    def _delete_keys(self, keys: Sequence[bytes], revision: int) -> list[int]:
        unique = dict.fromkeys(keys)
        source = f"(VALUES {', '.join(['(?)'] * len(unique))}) CROSS JOIN keys ON key = column1"
        count = self._delete(revision, source, *unique)
        if count == len(keys):
            return [1] * count
        query = "SELECT key, 1 FROM changes ORDER BY id DESC LIMIT +?"
        deleted: dict[bytes, int] = dict(self._execute(query, (count,)))
        return [deleted.pop(key, 0) for key in keys]

    def _delete(self, revision: int, source: str, *arguments: bytes | int) -> int:
        statement = f"INSERT INTO changes SELECT NULL, key, 0, ?, 0, 0, change, size, x'' FROM {source}"
        deleted = self._execute(statement, (revision, *arguments)).rowcount
        if deleted:
            self.revision = revision
        return deleted
