"""The thread that runs all SQL of a store: group commit, reads, lease expiry and polling for watches.

Invariants:
- A write completes only after its transaction has committed. A read sees every commit that preceded its call.
- A group's requests stay queued until the write lock is held, so one that times out waiting for the lock has had no
  effect.
- One request cannot fail the others in its group. If a group fails before its commit, or because the disk is full, its
  requests are retried one at a time.
- The thread never blocks on the write lock. Reads and watches continue while another process holds it.
- After SQLite reports corruption, every request fails, because writing could spread the damage.

Design: The fsync dominates the cost of a small write. The writes that queue up during one commit therefore share the
next transaction and its fsync. Each step commits one group of writes, then serves reads and watches from one snapshot.

SQLite does not announce the commits of other processes. Waiting watches are woken by the signal in `_commit_signal`,
which is only a hint, and otherwise by polling `PRAGMA data_version`. While the store is busy, they are read in batches
instead of once per commit. There is no server to expire leases, so any process that writes, or that finds an expired
lease, deletes them.

Rejected:
- A delay to collect larger groups. It would slow down a lone writer, and under load the previous commit already
  provides that delay.
- SQLite's busy timeout. It sleeps inside the call, which would stall this store's reads and prevent a timed-out write
  from being withdrawn.
- A thread for each call. SQLite allows one writer at a time, so the calls would compete for the lock and each pay for
  an fsync.
"""

from __future__ import annotations

import os
import time
from contextlib import suppress
from sqlite3 import Error as SqliteError
from typing import TYPE_CHECKING, Any, Final

from leases._errors import LeasesError

from . import _clock
from ._database import Database
from ._error_mapping import is_corrupt, is_full, is_locked, store_error
from ._requests import GROUP_REQUESTS

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    from ._requests import RequestQueue, SqliteRequest, WatchPosition
    from ._transaction import Transaction

# All in seconds. Polling slows down in proportion to how long no watch has had a change and nothing was written.
_MIN_POLL: Final = 0.001
_MAX_POLL: Final = 0.05
# After a read for the watches, the next one waits for a time per revision that it found, so a busy store is read in
# batches. The pause ends early if the commits stop, as they do when a full channel waits for this client.
_PAUSE_PER_REVISION: Final = 0.002
_MAX_BUSY_PAUSE: Final = 0.02
_QUIET_TIME: Final = 0.004
_MIN_LOCK_RETRY: Final = 0.0005
_MAX_LOCK_RETRY: Final = 0.005
# Tries for the lock back off quickly, because they cost more than a small write. A connection that has waited this long
# tries often again, so that it comes before the others.
_EAGER_AFTER: Final = 0.04
_EXPIRY_RETRY: Final = 0.5
# SQLite's lock has no wait queue, so a process that always has writes queued must pause to let others in.
_MAX_WRITE_STREAK: Final = 0.05
_STREAK_PAUSE: Final = 0.002

_MANY_WATCHES: Final = 8


class SqliteWorker:
    """Serves a request queue until it closes. It never blocks on the write lock, so reads continue meanwhile."""

    def __init__(self, path: Path, uid: str, queue: RequestQueue) -> None:
        self.locked_since: float | None = None
        """When another connection began to block this one, or None if it is not blocked."""
        self.checked_at: float = time.monotonic()
        """When the waiting watches were last known to be up to date."""
        self.pid: int = os.getpid()
        self._path = path
        self._uid = uid
        self._queue = queue
        self._database: Database | None = None
        self._corruption: Exception | None = None
        self._cluster = ""
        self._revision: int = 0  # The parked watches are up to date as of this revision of `_cluster`.
        self._next_expiry = 0.0
        self._changed_at = self._streak_start = self._expire_at = time.monotonic()
        self._batch_at = 0.0  # when the watches were last read with new revisions
        self._busy_until = 0.0
        self._seems_free = False  # whether the last wait for the lock has ended because no Tenure connection held it
        self._may_be_behind = False  # whether the watches must be read even if `has_changed` returns False
        self._has_no_news = False  # whether the write of this step has shown that the parked watches are up to date

    def run(self) -> None:
        """The main function of the thread."""
        try:
            while not self._queue.closed:
                self.step(may_pause_watches=True)
                self._wait()
        finally:
            self.close()

    def step(self, *, may_pause_watches: bool = False) -> None:
        """Serve one group of writes, one group of reads, and all watches unless they may pause."""
        started, self._has_no_news = time.monotonic(), False
        write_blocked = self._serve_writes()
        is_paused = may_pause_watches and time.monotonic() < max(self._busy_until, self._idle_until)
        self._may_be_behind = is_paused and not self._queue.has("read")
        read_blocked = not self._may_be_behind and self._serve_reads()
        self.locked_since = (self.locked_since or started) if write_blocked or read_blocked else None

    def close(self) -> None:
        """Close the file."""
        if self._database is not None:
            self._database.close()

    def _wait(self) -> None:
        queue, now = self._queue, time.monotonic()
        if self.locked_since is not None:
            # Parked watches are read only in a step.
            self._wait_for_lock(self.locked_since, until=now + (_MAX_LOCK_RETRY if queue.parked else _MAX_POLL))
        elif queue.has("write") or queue.has("read"):
            if now - self._streak_start < _MAX_WRITE_STREAK:
                return
            time.sleep(_STREAK_PAUSE)
        elif queue.has("watch") or queue.parked:
            self._poll()
        else:
            queue.wait(None)
        self._streak_start = time.monotonic()

    def _wait_for_lock(self, since: float, until: float) -> None:
        """Sleep until there is a request or the lock may be free. Testing it costs a fraction of a failed write."""
        database, self._seems_free = self._database, False
        while not self._seems_free and (now := time.monotonic()) < until:
            waited = now - since
            pause = min(_MIN_LOCK_RETRY + waited / (1 if waited < _EAGER_AFTER else 200), _MAX_LOCK_RETRY)
            if self._queue.wait(pause) or database is None:
                return
            self._seems_free = not database.has_tenure_writer()

    def _poll(self) -> None:
        """Sleep until there is a request, a commit by another process, or an expired lease."""
        queue, database = self._queue, self._database
        with suppress(SqliteError):  # The next step reports it.
            if self._wait_for_end_of_pause() or self._may_be_behind:
                return
            listener = database and database.listener
            while not (queue.wait_or_listen(_MAX_POLL, listener) if listener else queue.wait(self._poll_interval())):
                if database is None or database.has_changed() or _clock.uptime() >= self._next_expiry:
                    return
                self.checked_at = time.monotonic()

    def _poll_interval(self) -> float:
        return min(max((time.monotonic() - self._changed_at) / 10, _MIN_POLL), _MAX_POLL)

    def _wait_for_end_of_pause(self) -> bool:
        """Sleep until the watches may be read again. Return True if a request comes first."""
        while (left := max(self._busy_until, idle_until := self._idle_until) - time.monotonic()) > 0:
            ends_when_quiet = left > _QUIET_TIME and self._busy_until > idle_until
            if self._queue.wait(_QUIET_TIME if ends_when_quiet else left):
                return True
            if ends_when_quiet:
                if self._database is not None and self._database.has_changed():
                    self._may_be_behind = True
                else:
                    self._busy_until = 0.0
        return False

    @property
    def _idle_until(self) -> float:
        """The end of the pause that keeps an idle client from waking up for each commit of its busy neighbors."""
        if self._queue.has("watch"):
            return 0.0
        return self._batch_at + min((self._batch_at - self._changed_at) / 10, _MAX_POLL)

    def _open(self) -> Database:
        if self._corruption is not None:  # Writing to a corrupt file could spread the damage.
            raise store_error(self._corruption, self._uid, "open")
        if self._database is None:
            self._database = Database(self._path, self._uid)
        return self._database

    def _serve_writes(self) -> bool:
        """Commit one group of writes with one fsync. Return whether a lock prevented it."""
        if not self._queue.has("write"):
            return False
        group: list[SqliteRequest[Any]] = []
        single: SqliteRequest[Any] | None = None
        committing = False
        try:
            database = self._open()
            database.prepare_write()
            # A lone statement is its own transaction, which saves the BEGIN and the COMMIT.
            is_probably_free = self.locked_since is None or self._seems_free
            if is_probably_free and (single := self._queue.take_statement()) and single.statement:
                group, committing = [single], True
                single.result = database.autocommit(*single.statement)
            else:
                is_durable = self._queue.has_durable_write()
                with database.transaction(write=True, is_durable=is_durable) as transaction:
                    # Requests stay queued until the lock is held, so one that times out waiting has had no effect.
                    group = self._queue.take("write", is_durable=is_durable)
                    if is_durable:  # A watch must not report a revision that a power failure can undo.
                        transaction.clean_up()
                    for request in group:
                        _run(request, transaction)
                    committing = True
                    transaction.commit()
                if self._is_known(transaction):
                    self._has_no_news, self.checked_at = True, time.monotonic()
        except Exception as error:
            if is_locked(error) and (single or not group):
                self._fail(self._queue.retry_alone(group) if single else (), error)
                return True
            if is_full(error) and self._database is not None:
                with suppress(SqliteError, OSError, LeasesError):
                    self._database.checkpoint()
            if len(group) > 1 and (is_full(error) or not committing):
                # One oversized put must not fail the lease renewals in its group.
                group = self._queue.retry_alone(group)
            else:
                group = group or self._queue.take("write")
            self._fail(group, error, committing=committing)
        else:
            self._queue.complete(group)
            # Renewals and heartbeats alone must not keep the polling fast.
            if group and group[0].operation != "keep_alive" and group[0].is_durable:
                self._changed_at = time.monotonic()
        return False

    def _is_known(self, transaction: Transaction) -> bool:
        """Return whether a transaction has found and left the keys and leases as `_serve_reads` last saw them."""
        state = transaction.cluster, transaction.keys.revision, transaction.next_expiry
        is_same = state == (self._cluster, self._revision, self._next_expiry)
        return is_same and not (transaction.has_changes or transaction.has_expired_leases)

    def _serve_reads(self) -> bool:
        """Serve reads and watches from one snapshot. Return whether a lock prevented it."""
        if not (self._queue.has("read") or self._queue.has("watch") or (self._queue.parked and not self._has_no_news)):
            return False
        # List the requests before taking the snapshot: a read must see every commit that preceded its call.
        reads, watches = self._queue.peek("read")[:GROUP_REQUESTS], self._queue.peek("watch")
        try:
            database = self._open()
            state = database.peek()
            if state.has_expired_leases and time.monotonic() >= self._expire_at:
                self._expire_leases(database)
                state = database.peek()
            self._next_expiry = state.next_expiry
            if state.keys.revision > self._revision > 0:
                self._batch_at, revisions = time.monotonic(), state.keys.revision - self._revision
                self._busy_until = self._batch_at + min(revisions * _PAUSE_PER_REVISION, _MAX_BUSY_PAUSE)
            if not self._queue.parked:
                self._cluster, self._revision = state.cluster, state.keys.revision
            positions = {(watch.position.cluster, watch.position.after) for watch in watches if watch.position}
            if reads or {(state.cluster, state.keys.revision), *positions} != {(self._cluster, self._revision)}:
                self._read(database, reads, watches)
            else:
                self._queue.park(watches)
            self.checked_at = time.monotonic()
        except Exception as error:
            if is_locked(error):
                return True
            self._queue.unpark(None, self._revision)
            watches = self._queue.peek("watch")
            self._fail([request for request in (*reads, *watches) if self._queue.withdraw(request)], error)
        return False

    def _read(self, database: Database, reads: list[SqliteRequest[Any]], watches: list[SqliteRequest[Any]]) -> None:
        positions: list[tuple[WatchPosition, int]] = []
        try:
            with database.transaction(write=False) as transaction:
                watches = [*watches, *self._unpark_affected(transaction)]
                positions = [(watch.position, watch.position.after) for watch in watches if watch.position]
                for request in (*reads, *watches):
                    _run(request, transaction)
        except Exception:  # The snapshot may have been invalid, and the requests may run again.
            for position, after in positions:
                position.after = after
            for request in (*reads, *watches):
                request.result = request.error = None
            raise
        self._cluster, self._revision = transaction.cluster, transaction.keys.revision
        finished = [watch for watch in watches if watch.result is not None or watch.error is not None]
        if finished:
            self._changed_at = time.monotonic()
        self._queue.complete([request for request in (*reads, *finished) if self._queue.withdraw(request)])
        self._queue.park(watches)

    def _unpark_affected(self, transaction: Transaction) -> list[SqliteRequest[Any]]:
        """Return the parked watches that may have changes. With many watches, one query finds them."""
        is_same_store = transaction.cluster == self._cluster
        if is_same_store and transaction.keys.revision == self._revision:
            return []
        is_selective = is_same_store and len(self._queue.parked) >= _MANY_WATCHES
        keys = transaction.keys.changed_keys(self._revision) if is_selective else None
        return self._queue.unpark(keys, self._revision)

    def _expire_leases(self, database: Database) -> None:
        """Delete expired leases if the file is writable. Otherwise they expire late, which is safe."""
        try:
            database.prepare_write()
            with database.transaction(write=True) as transaction:
                transaction.clean_up()
                transaction.commit()
        except (SqliteError, BlockingIOError) as error:
            if is_corrupt(error):
                raise
            if not is_locked(error):  # Every write runs the same cleanup and reports the error to its caller.
                self._expire_at = time.monotonic() + _EXPIRY_RETRY

    def _fail(self, requests: Sequence[SqliteRequest[Any]], error: Exception, *, committing: bool = False) -> None:
        if is_corrupt(error):
            self._corruption = error
        for request in requests:
            request.error = store_error(error, self._uid, request.operation, committing=committing)
        self._queue.complete(requests)


def _run(request: SqliteRequest[Any], transaction: Transaction) -> None:
    try:
        request.result = request.run(transaction)
    except LeasesError as error:
        request.error = error
