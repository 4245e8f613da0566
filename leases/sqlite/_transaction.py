"""The state of the store within one SQLite transaction, and the lease operations on it."""

import secrets
from collections.abc import Callable, Sequence
from itertools import batched
from math import inf
lazy from sqlite3 import Connection

from leases._errors import LeaseExists, LeaseNotFound, NewerFormat, NotAStore
from leases._sql.sqlite import _clock
from leases._store._values import LeaseGrant, LeaseInfo

from ._keyspace import Keyspace
from ._schema import FORMAT

_STATE = """SELECT format, cluster, revision, compacted, history_size, boot_id, uptime,
    (SELECT min(expires) FROM leases) FROM meta"""
_RENEWALS_PER_STATEMENT = 500


def check_format(uid: str, row: Sequence[object] | None) -> None:
    """Raise unless a row of the meta table begins with a supported format number."""
    if row is None or not isinstance(found := row[0], int):
        raise NotAStore(uid, "the meta table is corrupt; restore the file from a backup")
    if found > FORMAT:
        raise NewerFormat(uid, "meta", found, FORMAT)


class Transaction:
    """What a request works with on the worker thread. A method that raises a `LeasesError` has changed nothing."""

    def __init__(self, connection: Connection, uid: str) -> None:
        row = connection.execute(_STATE).fetchone()
        check_format(uid, row)  # A newer release may migrate the file while this one has it open.
        _, cluster, revision, compacted, history_size, boot_id, uptime, next_expiry = row
        self.connection: Connection = connection
        self.cluster: str = cluster
        self.keys: Keyspace = Keyspace(connection, uid, revision, compacted)
        self._uid = uid
        self._now = _clock.uptime()
        self._history_size: int = history_size
        self._boot_id: str = boot_id
        self._last_commit: float = uptime
        self.next_expiry: float = inf if next_expiry is None else next_expiry
        self._changes_before = connection.total_changes

    @property
    def has_expired_leases(self) -> bool:
        """Whether a lease was past its deadline when the transaction began."""
        return self.next_expiry <= self._now

    @property
    def is_new_boot(self) -> bool:
        """Whether the stored deadlines refer to another boot or another machine."""
        return self._boot_id != _clock.boot_id() or self._now < self._last_commit

    @property
    def has_changes(self) -> bool:
        """Whether the transaction has changed the store's own tables."""
        return self.connection.total_changes != self._changes_before

    def resume_leases(self) -> None:
        """After a reboot, give each lease the time that it had left at the last commit."""
        if self.is_new_boot:
            self.connection.execute("UPDATE leases SET expires = expires + ?", (self._now - self._last_commit,))
            self.connection.execute("UPDATE meta SET boot_id = ?", (_clock.boot_id(),))

    def clean_up(self) -> None:
        """Compact excess history and delete expired leases. Runs before every group of writes."""
        self.keys.trim_history(self._history_size)
        if self.has_expired_leases:
            query = "SELECT id FROM leases WHERE expires <= ? ORDER BY expires"
            for (lease_id,) in self.connection.execute(query, (self._now,)).fetchall():
                self.revoke(lease_id)

    def commit(self) -> None:
        """Commit, which fsyncs unless nothing has changed."""
        if self.has_changes:
            self.connection.execute("UPDATE meta SET revision = ?, uptime = ?", (self.keys.revision, self._now))
        self.connection.execute("COMMIT")

    def run_sql[T](self, function: Callable[..., T], args: Sequence[object]) -> T:
        """Run another component's SQL. Its changes do not update the meta table, which saves a page per commit."""
        before = self.connection.total_changes
        result = function(self.connection, *args)
        self._changes_before += self.connection.total_changes - before
        return result

    def grant(self, ttl: int, lease_id: int) -> LeaseGrant:
        """Create a lease, with a random id if `lease_id` is 0."""
        lease_id = lease_id or secrets.randbelow(2**63 - 1) + 1
        row = (lease_id, ttl, _clock.uptime() + ttl)
        if not self.connection.execute("INSERT OR IGNORE INTO leases VALUES (?, ?, ?)", row).rowcount:
            raise LeaseExists(self._uid, lease_id)
        return LeaseGrant(lease_id, ttl)

    def keep_alive(self, lease_ids: Sequence[int]) -> dict[int, float]:
        """Renew leases. Return the TTL of each, or 0 if it does not exist."""
        ttls = dict.fromkeys(lease_ids, 0.0)
        # The request may have been submitted after the transaction began, and its caller counts from then.
        now = _clock.uptime()
        for ids in batched(lease_ids, _RENEWALS_PER_STATEMENT, strict=False):
            condition = f"id IN ({','.join('?' * len(ids))})"
            self.connection.execute(f"UPDATE leases SET expires = ? + ttl WHERE {condition}", (now, *ids))
            ttls.update(self.connection.execute(f"SELECT id, CAST(ttl AS REAL) FROM leases WHERE {condition}", ids))
        return ttls

    def time_to_live(self, lease_id: int, *, keys: bool = False) -> LeaseInfo:
        """Describe a lease. Raises `LeaseNotFound`."""
        row = self.connection.execute("SELECT ttl, expires FROM leases WHERE id = ?", (lease_id,)).fetchone()
        if row is None:
            raise LeaseNotFound(self._uid, lease_id)
        query = "SELECT key FROM keys WHERE lease = ? ORDER BY key"
        names = tuple(key.decode() for (key,) in self.connection.execute(query, (lease_id,))) if keys else ()
        return LeaseInfo(lease_id, row[0], max(0.0, row[1] - self._now), names)

    def revoke(self, lease_id: int) -> None:
        """Delete a lease with its keys and payloads. Raises `LeaseNotFound`."""
        if not self.connection.execute("DELETE FROM leases WHERE id = ?", (lease_id,)).rowcount:
            raise LeaseNotFound(self._uid, lease_id)
        self.keys.delete_leased(lease_id)
        self.connection.execute("DELETE FROM payloads WHERE lease = ?", (lease_id,))
