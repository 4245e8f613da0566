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

import os
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from sqlite3 import Error as SqliteError
from typing import Any, Final, Literal

from leases._errors import LeasesError
from leases._sql.sqlite import _clock
from leases._sql.sqlite._error_mapping import is_corrupt, is_full, is_locked, store_error

from ._database import Database
from ._pacing import MAX_POLL, WatchPacing
from ._requests import GROUP_REQUESTS, RequestQueue, SqliteRequest, WatchPosition
lazy from ._transaction import Transaction

# All in seconds.
# The busy pause ends early if the commits stop, as they do when a full channel waits for this client.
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

type _Outcome = Literal["done", "blocked", "store_unchanged"]
"""The result of a step's writes or reads. If a write finds the store unchanged, the parked watches need no read."""
type _Stage = Literal["before_commit", "commit", "autocommit"]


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
        self._streak_start = self._retry_expiry_at = time.monotonic()
        self._pacing = WatchPacing(time.monotonic())
        self._seems_free = False  # whether the last wait for the lock has ended because no Tenure connection held it

    def run(self) -> None:
        """The main function of the thread."""
        try:
            while not self._queue.closed:
                has_skipped_watches = self.step(may_pause_watches=True)
                self._wait(has_skipped_watches=has_skipped_watches)
        finally:
            self.close()

    def step(self, *, may_pause_watches: bool = False) -> bool:
        """Serve one group of writes, one group of reads, and all watches. Return whether a pause has skipped those."""
        began = time.monotonic()
        writes = self._serve_writes()
        is_paused = may_pause_watches and time.monotonic() < self._pause_end()
        skips_watches = is_paused and not self._queue.has("read")  # A read takes a snapshot anyway.
        reads = "done" if skips_watches else self._serve_reads(is_store_unchanged=writes == "store_unchanged")
        self.locked_since = (self.locked_since or began) if "blocked" in (writes, reads) else None
        return skips_watches

    def close(self) -> None:
        """Close the file."""
        if self._database is not None:
            self._database.close()

    def _open(self) -> Database:
        if self._corruption is not None:  # Writing to a corrupt file could spread the damage.
            raise store_error(self._corruption, self._uid, "open")
        if self._database is None:
            self._database = Database(self._path, self._uid)
        return self._database

    # -- between steps

    def _wait(self, *, has_skipped_watches: bool) -> None:
        queue, now = self._queue, time.monotonic()
        if self.locked_since is not None:
            # Parked watches are read only in a step.
            self._wait_for_lock(self.locked_since, until=now + (_MAX_LOCK_RETRY if queue.parked else MAX_POLL))
        elif queue.has("write") or queue.has("read"):
            if now - self._streak_start < _MAX_WRITE_STREAK:
                return
            time.sleep(_STREAK_PAUSE)
        elif queue.has("watch") or queue.parked:
            with suppress(SqliteError):  # The next step reports it.
                has_found_work = self._wait_out_pause()
                if not (has_found_work or has_skipped_watches):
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

    def _pause_end(self) -> float:
        return self._pacing.pause_end(has_new_watch=self._queue.has("watch"))

    def _wait_out_pause(self) -> bool:
        """Sleep until a request comes or the watches may be read again. Return whether it saw a request or a commit.

        `Database.has_changed` reports each commit only once, so `_poll` would miss one that was seen here.
        """
        has_seen_commit = False
        while (left := (end := self._pause_end()) - time.monotonic()) > 0:
            ends_when_quiet = end == self._pacing.busy_until and left > _QUIET_TIME
            if self._queue.wait(_QUIET_TIME if ends_when_quiet else left):
                return True
            if ends_when_quiet:
                if self._database is not None and self._database.has_changed():
                    has_seen_commit = True
                else:
                    self._pacing.busy_until = 0.0
        return has_seen_commit

    def _poll(self) -> None:
        """Sleep until there is a request, a commit by another process, or an expired lease."""
        database = self._database
        listener = None if database is None else database.listener
        while True:
            if listener is None:
                has_request = self._queue.wait(self._pacing.poll_interval(time.monotonic()))
            else:
                has_request = self._queue.wait_or_listen(MAX_POLL, listener)
            if has_request or database is None or database.has_changed() or _clock.uptime() >= self._next_expiry:
                return
            self.checked_at = time.monotonic()

    # -- writes

    def _serve_writes(self) -> _Outcome:
        """Commit one group of writes with one fsync."""
        if not self._queue.has("write"):
            return "done"
        group: list[SqliteRequest[Any]] = []
        stage: _Stage = "before_commit"
        outcome: _Outcome = "done"
        try:
            database = self._open()
            database.prepare_write()
            # A lone statement is its own transaction, which saves the BEGIN and the COMMIT. But it leaves the queue
            # before it has the lock.
            is_probably_free = self.locked_since is None or self._seems_free
            lone = self._queue.take_statement() if is_probably_free else None
            if lone is not None and lone.statement is not None:
                group, stage = [lone], "autocommit"
                lone.result = database.autocommit(*lone.statement)
            else:
                is_durable = self._queue.has_durable_write()
                with database.transaction(write=True, is_durable=is_durable) as transaction:
                    # Requests stay queued until the lock is held, so one that times out waiting has had no effect.
                    group = self._queue.take("write", is_durable=is_durable)
                    if is_durable:  # A watch must not report a revision that a power failure can undo.
                        transaction.clean_up()
                    for request in group:
                        _run(request, transaction)
                    stage = "commit"
                    transaction.commit()
                if self._is_store_unchanged(transaction):
                    outcome, self.checked_at = "store_unchanged", time.monotonic()
        except Exception as error:
            return self._retry_or_fail(group, stage, error)
        self._queue.complete(group)
        # Renewals and heartbeats alone must not keep the polling fast.
        if group and group[0].operation != "keep_alive" and group[0].is_durable:
            self._pacing.active_at = time.monotonic()
        return outcome

    def _retry_or_fail(self, group: list[SqliteRequest[Any]], stage: _Stage, error: Exception) -> _Outcome:
        """Requeue the requests of a failed write if that is safe and may help, and otherwise fail them."""
        if is_locked(error) and not group:  # The requests are still queued.
            return "blocked"
        if is_locked(error) and stage == "autocommit":
            refused = self._queue.retry_alone(group)
            self._fail(refused, error)
            return "blocked"
        if is_full(error) and self._database is not None:
            with suppress(SqliteError, OSError, LeasesError):
                self._database.checkpoint()
        is_rolled_back = stage == "before_commit" or is_full(error)
        if len(group) > 1 and is_rolled_back:  # One oversized put must not fail the lease renewals in its group.
            refused = self._queue.retry_alone(group)
        else:  # If the error came before any request was taken, it fails those that were next.
            refused = group or self._queue.take("write")
        self._fail(refused, error, committing=stage != "before_commit")
        return "done"

    def _is_store_unchanged(self, transaction: Transaction) -> bool:
        """Return whether a transaction has found and left the keys and leases as `_serve_reads` last saw them."""
        state = transaction.cluster, transaction.keys.revision, transaction.next_expiry
        is_same = state == (self._cluster, self._revision, self._next_expiry)
        return is_same and not (transaction.has_changes or transaction.has_expired_leases)

    # -- reads and watches

    def _serve_reads(self, *, is_store_unchanged: bool) -> _Outcome:
        """Serve reads and watches from one snapshot."""
        queue = self._queue
        may_have_changes = bool(queue.parked) and not is_store_unchanged
        if not (queue.has("read") or queue.has("watch") or may_have_changes):
            return "done"
        # List the requests before taking the snapshot: a read must see every commit that preceded its call.
        reads, watches = queue.peek("read")[:GROUP_REQUESTS], queue.peek("watch")
        try:
            database = self._open()
            latest = self._latest_position(database)
            if not queue.parked:  # No watch is left at the old revision.
                self._cluster, self._revision = latest
            positions = {(watch.position.cluster, watch.position.after) for watch in watches if watch.position}
            are_watches_current = {(self._cluster, self._revision), *positions} == {latest}
            if reads or not are_watches_current:
                self._read(database, reads, watches)
            else:
                queue.park(watches)
            self.checked_at = time.monotonic()
        except Exception as error:
            if is_locked(error):
                return "blocked"
            queue.unpark(None, self._revision)
            watches = queue.peek("watch")
            self._fail([request for request in (*reads, *watches) if queue.withdraw(request)], error)
        return "done"

    def _latest_position(self, database: Database) -> tuple[str, int]:
        """Return the store's cluster and revision, after deleting expired leases. New revisions begin a pause."""
        state = database.peek()
        if state.has_expired_leases and time.monotonic() >= self._retry_expiry_at:
            self._expire_leases(database)
            state = database.peek()
        self._next_expiry = state.next_expiry
        if state.keys.revision > self._revision > 0:
            self._pacing.pause(state.keys.revision - self._revision, time.monotonic())
        return state.cluster, state.keys.revision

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
            self._pacing.active_at = time.monotonic()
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
                self._retry_expiry_at = time.monotonic() + _EXPIRY_RETRY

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
