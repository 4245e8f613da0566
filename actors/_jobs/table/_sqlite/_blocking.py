"""Use the job table in a SQLite file with blocking calls; see `actors._jobs.table._blocking`.

Design: One thread at a time uses the connection, and stores the jobs of the threads that wait for it with the same
fsync. No caller sleeps while it has the connection, so the lock need not be one that gevent has patched.

A signal handler cannot wait for the call that it has interrupted. It rolls that back, stores its own job, and makes
SQLite refuse the remaining statements of the other call, which then starts again.
"""

import sqlite3
import threading
import time
from collections.abc import Callable, Sequence
from typing import Any, Final, cast, final

from actors._jobs.table._blocking import cutoff, signals_blocked
from actors._jobs.table._values import Inserted, NewJob
from leases import LeasesError, NotAStore, OutcomeUnknown, StoreUnavailable
from leases._sql.sqlite._error_mapping import is_locked, store_error
from leases._sql.sqlite._fork import is_inherited
from leases.sqlite._database import Database
from lifecycle._util._environment import id_random
lazy from leases._sql.sqlite._url import SqliteUrl

from ._control import SqliteControl
from ._file import MAX_STATEMENT_BYTES, begin, send_signal
from ._insert import insert_all, insert_statement
from ._schema import BEFORE_REPAIR, SCHEMA, create_tables, has_tables
from ._subprocess import call_in_subprocess
from ._transaction import BEAT_INTERVAL, JobTransaction

# In seconds. SQLite's lock has no wait queue, so a process that keeps writing must pause to let others in.
_MIN_LOCK_RETRY: Final = 0.001
_MAX_LOCK_RETRY: Final = 0.016
_MAX_WRITE_STREAK: Final = 0.05
_STREAK_PAUSE: Final = 0.002

_MAX_GROUP: Final = 100
_REFUSALS: Final = (sqlite3.SQLITE_ERROR, sqlite3.SQLITE_READONLY, sqlite3.SQLITE_CANTOPEN, sqlite3.SQLITE_PERM)
"""The errors of a statement that has not begun to commit."""


@final
class _Call:
    """One caller's jobs, or else its SQL `function`. A small insert can share a transaction with other threads'."""

    __slots__ = ("function", "is_small", "is_write", "jobs", "operation", "result", "value")

    def __init__(
        self,
        jobs: Sequence[NewJob],
        operation: str = "enqueue",
        function: tuple[Callable[..., object], tuple[object, ...]] | None = None,
        *,
        is_write: bool = True,
    ) -> None:
        self.jobs = jobs
        self.operation = operation
        self.function = function
        self.is_write = is_write
        self.is_small = len(jobs) == 1 and len(jobs[0].arguments) <= MAX_STATEMENT_BYTES
        self.result: Inserted | LeasesError | None = None
        """None until the call has ended. For a `function`, success is an empty `Inserted`."""
        self.value: Any = None
        """What `function` has returned."""


@final
class BlockingSqlite:
    """A `BlockingStore`, and the `Runner` of its `control`. Their docstrings apply."""

    def __init__(self, url: SqliteUrl, app: str) -> None:
        self.uid: str = f"sqlite:{url.path}"
        self.control: SqliteControl = SqliteControl(self)
        self.beat_interval: float = BEAT_INTERVAL
        self._url = url
        self._app = app
        self._lock = threading.RLock()
        self._waiting: dict[_Call, None] = {}
        self._open: tuple[Database, sqlite3.Connection] | None = None
        self._is_closed = False
        self._has_connected = False
        self._is_in_call = False
        """Whether a call has the connection. Only a signal handler in the same thread can get the lock meanwhile."""
        self._was_interrupted = False
        self._streak_start = self._written_at = 0.0

    def insert(self, job: NewJob, deadline: float) -> bool:
        return not self.insert_all((job,), deadline).full_queue

    def insert_all(self, jobs: Sequence[NewJob], deadline: float) -> Inserted:
        return cast("Inserted", self.run(_Call([*jobs]), deadline))

    async def read[*Ts, T](self, operation: str, function: Callable[[JobTransaction, *Ts], T], /, *args: *Ts) -> T:
        call = _Call((), operation, (function, args), is_write=False)
        return cast("T", self.run(call, time.monotonic() + self._url.timeout))

    async def write[*Ts, T](
        self,
        operation: str,
        function: Callable[[JobTransaction, *Ts], T],
        /,
        *args: *Ts,
        is_durable: bool = True,
        size: int = 0,
    ) -> T:
        return cast("T", self.run(_Call((), operation, (function, args)), time.monotonic() + self._url.timeout))

    def run(self, call: _Call, deadline: float) -> object:
        """Return the result of the call's insert or function."""
        deadline = min(deadline, cutoff())
        if self._open is None and is_inherited(self._url.path):
            return call_in_subprocess(self._url, self._app, call.operation, call, deadline)
        delay = _MIN_LOCK_RETRY
        try:
            while True:
                self._pause_after_streak()
                self._waiting[call] = None
                with self._lock:
                    self._waiting.pop(call, None)
                    if call.result is None:
                        self._try(call)
                if isinstance(call.result, LeasesError):
                    raise call.result
                if call.result is not None:
                    return call.result if call.function is None else call.value
                if time.monotonic() >= deadline:
                    raise StoreUnavailable(self.uid, call.operation, "another connection has locked the file")
                time.sleep(delay * (0.5 + id_random().random()))
                delay = min(2 * delay, _MAX_LOCK_RETRY)
        finally:
            self._waiting.pop(call, None)

    def close(self) -> None:
        with self._lock:
            self._is_closed = True
            if not self._is_in_call:
                self._disconnect()

    def hold_for_fork(self) -> Callable[[], object]:
        def release() -> None:
            self._waiting.clear()  # A child must not store the jobs of its parent's threads.
            self._lock.release()

        self._lock.acquire()
        if not self._is_in_call:
            self._disconnect()  # SQLite's locks do not survive a fork.
        return release

    def _pause_after_streak(self) -> None:
        now = time.monotonic()
        if now - self._written_at >= _STREAK_PAUSE:
            self._streak_start = now
        elif now - self._streak_start >= _MAX_WRITE_STREAK:
            time.sleep(_STREAK_PAUSE)
            self._streak_start = time.monotonic()

    def _try(self, call: _Call) -> None:
        """Set the result of a call, unless it must try again."""
        if self._is_in_call:
            self._interrupt(call)
            return
        was_open, stays_open = self._open is not None, False
        try:
            self._is_in_call = True
            self._execute(call)
            stays_open = not isinstance(call.result, LeasesError)
            if was_open and isinstance(call.result, NotAStore):  # The file may have been replaced since the last call.
                call.result = None
        finally:
            try:
                if not stays_open or self._was_interrupted or self._is_closed:
                    self._disconnect()
            finally:
                self._is_in_call = self._was_interrupted = False

    def _interrupt(self, call: _Call) -> None:
        """Make the call of a signal handler, and force the interrupted call to start again."""
        if self._open is None:  # The other call is about to connect, or has just disconnected.
            try:
                return self._execute(call)
            finally:
                self._disconnect()
        _, connection = self._open
        try:
            connection.set_authorizer(None)
            connection.rollback()
            self._execute(call)
        finally:
            self._was_interrupted = True
            connection.set_authorizer(_deny)

    def _execute(self, call: _Call) -> None:
        """Make a call, together with the small inserts of waiting threads if it is one too, and set their results."""
        group, committing = [call], False
        try:
            database = self._connect()
            if call.is_write:
                database.prepare_write()
            if call.is_small and self._waiting:
                group += [each for each in [*self._waiting] if each.is_small and each.result is None][:_MAX_GROUP]
            # A lone job first tries a single statement, which commits by itself, but may decline to store it.
            now, jobs, committing = time.time(), call.jobs, True
            if len(group) == len(jobs) == 1 and database.autocommit(*insert_statement(self._app, jobs[0], now, now)):
                results = [Inserted([jobs[0].id])]
            else:
                committing = False
                with database.transaction(write=call.is_write) as transaction:
                    results = transaction.run_sql(self._apply, (group,))
                    if call.is_write:
                        committing = True
                        transaction.commit()
        except (sqlite3.Error, OSError, LeasesError) as error:
            if isinstance(error, OSError) and error.errno is None:  # such as the TimeoutError of a signal handler
                raise
            self._fail(group, error, committing=committing)
        except BaseException:
            if committing:
                for each in group[1:]:
                    each.result = OutcomeUnknown(self.uid, "enqueue", "the thread that stored it was interrupted")
            raise
        else:
            for each, result in zip(group, results, strict=True):
                each.result = result
            if call.is_write:
                if not all(result.full_queue for result in results):
                    send_signal(self._url.path)
                self._written_at = time.monotonic()

    def _fail(self, group: list[_Call], error: Exception, *, committing: bool) -> None:
        """Give the error to the first call, or to all if they may be stored. A call without a result tries again."""
        code = getattr(error, "sqlite_errorcode", 0) & 0xFF
        was_denied_by_handler = self._was_interrupted and code == sqlite3.SQLITE_AUTH
        if is_locked(error) or was_denied_by_handler:
            return
        may_be_stored = committing and code not in _REFUSALS
        for each in group if may_be_stored else group[:1]:
            each.result = store_error(error, self.uid, group[0].operation, committing=may_be_stored)

    def _apply(self, connection: sqlite3.Connection, calls: list[_Call]) -> list[Inserted]:
        tx = begin(connection, self.uid, self._app)
        if (function := calls[0].function) is not None:
            calls[0].value = function[0](tx, *function[1])
            return [Inserted([])]
        return [insert_all(tx, call.jobs) for call in calls]

    def _connect(self) -> Database:
        if self._open is not None:
            return self._open[0]
        with signals_blocked():
            database = Database(self._url.path, self.uid)
            try:
                with database.transaction(write=False) as transaction:
                    is_complete = has_tables(transaction.connection, self.uid)
                if not is_complete:
                    with database.transaction(write=True) as transaction:
                        transaction.run_sql(create_tables, (self.uid,))
                        transaction.commit()
                if not self._has_connected:  # It connects again after each error, but only a start repairs.
                    database.repair(SCHEMA, BEFORE_REPAIR)
                self._open, self._has_connected = (database, transaction.connection), True
            except BaseException:
                database.close()
                raise
        return database

    def _disconnect(self) -> None:
        if self._open is not None:
            with signals_blocked():
                (database, connection), self._open = self._open, None
                connection.set_authorizer(None)
                database.close()


def _deny(*_: object) -> int:
    return sqlite3.SQLITE_DENY
