"""Use the job table on PostgreSQL with blocking calls; see `leases._jobs._blocking`.

Design: Callers stand in a line, and the first `MAX_CONNECTIONS` each use a connection. The line and the idle
connections are lists that change in single operations, so there is no lock that a fork or a signal could find held.
"""

from __future__ import annotations

import codecs
import os
import threading
import time
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final, TypeAlias, TypeVar, final

from leases._errors import LeasesError, NotAStore, PermissionRefused, ServerError, StoreUnavailable
from leases._jobs._values import COUNT_EVERY, Inserted
from leases.postgres import _schema as coordination, _session
from leases.postgres._binary import bigint, decode_rows
from leases.postgres._blocking import connect
from leases.postgres._error_mapping import StatementFailed, statement_error
from leases.postgres._notifier import HINT_PAUSE
from leases.postgres._settings import lock_timeout, script_settings
from leases.postgres._url import PostgresUrl
from lifecycle._util._environment import id_random

from . import _schema, _store
from ._control import PostgresControl
from ._encoding import Reader, text
from ._hints import NOTIFY, Hints
from ._insert import COUNTING_INSERT, INSERT_ALL, counting_arguments, insert_all_arguments, inserted, plain_insert

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from psycopg.pq.abc import PGresult

    from leases._jobs._values import NewJob
    from leases.postgres._blocking import BlockingConnection

T = TypeVar("T")
_Send: TypeAlias = "Callable[[BlockingConnection, Hints, Sequence[NewJob]], tuple[T, bool]]"
"""Returns the result of a call, and whether it has stored its jobs."""

MAX_CONNECTIONS: Final = 4
_MAX_IDLE: Final = 30.0
"""Seconds after which the next call closes an unused connection, unless it is the only one."""
_MIN_TIMEOUT: Final = 1.0
"""Seconds that a statement gets, even if the caller's deadline is closer."""


class _HintRefused(Exception):
    """An insert with a hint had no effect. The next one has none."""


@final
class _Place:
    """A caller's place in the line. One that has to wait makes a lock then, when gevent may have patched it."""

    __slots__ = ("wake_up",)

    def __init__(self) -> None:
        self.wake_up: Callable[[], None] | None = None


@final
class BlockingPostgres:
    """A `BlockingStore`, and the `Routines` of its `control`. Their docstrings apply."""

    def __init__(self, url: str, app: str) -> None:
        for name in "idna", "unicode_escape":  # A fork or a signal must not find a call importing them.
            codecs.lookup(name)
        self._url = PostgresUrl.parse(url)
        self.uid: str = self._url.uid
        self.control: PostgresControl = PostgresControl(self)
        self._app = app
        self._pid = os.getpid()
        self._line: list[_Place] = []
        self._idle: list[tuple[BlockingConnection, float]] = []  # with the time of its last use, oldest first
        self._hints: Hints | None = None  # once the store has been opened
        self._silent_until = 0.0
        self._is_closed = False

    def insert(self, job: NewJob, deadline: float) -> bool:
        return self._call(self._send, [job], deadline)

    def insert_all(self, jobs: Sequence[NewJob], deadline: float) -> Inserted:
        return self._call(self._send_all, jobs, deadline) if jobs else Inserted([])

    async def read(self, operation: str, sql: str, *arguments: bytes | None, extra_time: float = 0.0) -> Reader:
        return self._call_routine(operation, sql, arguments, write=False)

    async def write(self, operation: str, sql: str, *arguments: bytes | None) -> Reader:
        return self._call_routine(operation, sql, (*arguments, bigint(lock_timeout(self._url.timeout))), write=True)

    async def announce_rescan(self) -> None:
        def send(connection: BlockingConnection, hints: Hints, _: object) -> tuple[object, bool]:
            return self._run(connection, NOTIFY, [hints.rescan]), False

        with suppress(LeasesError):  # Workers also poll.
            self._call(send, (), time.monotonic() + self._url.timeout)

    def _call_routine(self, operation: str, sql: str, arguments: Sequence[bytes | None], *, write: bool) -> Reader:
        def send(connection: BlockingConnection, *_: object) -> tuple[Reader, bool]:
            result = self._run(connection, sql, [text(self._app), *arguments], write=write, operation=operation)
            return Reader.of(result), False

        return self._call(send, (), time.monotonic() + self._url.timeout, operation)

    def _call(self, send: _Send[T], jobs: Sequence[NewJob], deadline: float, operation: str = "enqueue") -> T:
        self._check_process()
        line, place = self._line, _Place()
        try:
            line.append(place)
            if line.index(place) >= MAX_CONNECTIONS:
                self._wait_for_turn(line, place, deadline, operation)
            while True:
                with suppress(_HintRefused):
                    timeout = min(self._url.timeout, max(_MIN_TIMEOUT, deadline - time.monotonic()))
                    return self._use_connection(send, jobs, timeout, operation)
        finally:
            try:
                line.remove(place)
            except ValueError:  # It was interrupted before it had joined.
                pass
            finally:
                for first in line[:MAX_CONNECTIONS]:
                    if first.wake_up is not None:
                        with suppress(RuntimeError):  # It is awake already.
                            first.wake_up()

    def close(self) -> None:
        self._is_closed = True
        self._check_process()
        self._close_idle()

    def hold_for_fork(self) -> Callable[[], object]:
        return self._check_process

    def _check_process(self) -> None:
        """In a forked child, drop the parent's connections. psycopg closes only those of its own process."""
        if self._pid != (pid := os.getpid()):
            self._line, self._idle, self._pid = [], [], pid

    def _wait_for_turn(self, line: list[_Place], place: _Place, deadline: float, operation: str) -> None:
        asleep = threading.Lock()
        asleep.acquire()
        place.wake_up = asleep.release
        while line.index(place) >= MAX_CONNECTIONS:
            if (left := deadline - time.monotonic()) <= 0:
                raise StoreUnavailable(self.uid, operation, "no connection was free")
            asleep.acquire(timeout=left)
        place.wake_up = None

    def _use_connection(self, send: _Send[T], jobs: Sequence[NewJob], timeout: float, operation: str) -> T:
        idle, connection, keep = self._idle, self._take_idle(), False
        try:
            if connection is None:
                connection = connect(self._url, operation, is_open=self._hints is not None)
                connection.timeout = timeout
                self._set_up(connection)
            connection.timeout = timeout
            assert self._hints is not None
            result, is_stored = send(connection, self._hints, jobs)
            keep = not is_stored or self._announce(connection, self._hints, jobs)
            return result
        except NotAStore as error:
            if self._hints is None:
                raise
            # A restore drops the tables or the database for a while. The next connection checks their format.
            raise StoreUnavailable(self.uid, operation, error.problem) from None
        finally:
            if connection is not None:
                if keep and not self._is_closed:
                    idle.append((connection, time.monotonic()))
                else:
                    connection.close()

    def _send(self, connection: BlockingConnection, hints: Hints, jobs: Sequence[NewJob]) -> tuple[bool, bool]:
        luck, milliseconds = id_random().random(), lock_timeout(connection.timeout)
        if jobs[0].capacity * luck > COUNT_EVERY:
            hint, is_stored = self._take_hint(hints, jobs), False
            try:
                sql, parameters = plain_insert(self._app, jobs, luck, milliseconds, hint)
                if is_stored := bool(self._run(connection, sql, parameters, write=True).command_tuples):
                    return True, True
            except (ServerError, PermissionRefused):
                if not hint:
                    raise
                self._silent_until = time.monotonic() + HINT_PAUSE  # The server's queue of notifications may be full.
                raise _HintRefused from None
            finally:
                if not is_stored:
                    hints.put_back(hint)
        arguments = [*counting_arguments(self._app, jobs), bigint(milliseconds)]
        is_stored = not self._run(connection, COUNTING_INSERT, arguments, write=True).get_value(0, 0)
        return is_stored, is_stored

    def _send_all(self, connection: BlockingConnection, _: Hints, jobs: Sequence[NewJob]) -> tuple[Inserted, bool]:
        arguments = insert_all_arguments(self._app, jobs, id_random().random())
        reply = self._run(connection, INSERT_ALL, [*arguments, bigint(lock_timeout(connection.timeout))], write=True)
        result = inserted(jobs, Reader(reply.get_value(0, 0) or b""))
        return result, bool(result.ids)

    def _take_hint(self, hints: Hints, jobs: Sequence[NewJob]) -> bytes:
        now = time.monotonic()
        return hints.take(hints.words(jobs), now) if now >= self._silent_until else b""

    def _announce(self, connection: BlockingConnection, hints: Hints, jobs: Sequence[NewJob]) -> bool:
        """Send a hint for stored jobs, unless a recent one covers them. Return whether the connection still works."""
        if hint := self._take_hint(hints, jobs):
            try:
                connection.execute(NOTIFY, [hint])
            except StatementFailed:  # Workers also poll.
                self._silent_until = time.monotonic() + HINT_PAUSE
                return False
        return True

    def _set_up(self, connection: BlockingConnection) -> None:
        """Check the tables for a new connection. Only the first creates them, because a restore may be under way."""

        def rows(sql: str, parameters: Sequence[bytes] | None = ()) -> list[tuple[Any, ...]]:
            return decode_rows(self._run(connection, sql, parameters))

        if self._hints is None:
            self._create(connection, coordination.HAS_SCHEMA, coordination.CREATION, _session.SETUP_ADVICE)
            _session.check_search_path(self.uid, *rows(coordination.SELECT_SCHEMAS, None)[0])
            _session.check_format(self.uid, rows(coordination.SELECT_FORMAT))
            self._create(connection, _schema.HAS_TABLES, _schema.CREATION, _store.SETUP_ADVICE)
        tables_id = _store.check_format(self.uid, rows(_schema.SELECT_FORMAT))
        if self._hints is None:
            self._create(connection, _schema.HAS_ROUTINES, _schema.CREATION, _store.SETUP_ADVICE)
        self._hints = Hints(tables_id, self._app)

    def _create(self, connection: BlockingConnection, exists: str, creation: str, advice: str) -> None:
        if not self._run(connection, exists, None).ntuples:
            try:
                self._run(connection, script_settings(self._url.timeout) + creation, None)
            except PermissionRefused as error:
                raise PermissionRefused(self.uid, error.user, f"{error.operation}; {advice}") from None

    def _run(
        self,
        connection: BlockingConnection,
        sql: str,
        parameters: Sequence[bytes | None] | None,
        *,
        write: bool = False,
        operation: str = "enqueue",
    ) -> PGresult:
        write_sent = False
        try:
            if write:
                connection.prepare(sql)
            write_sent = write
            return connection.execute(sql, parameters, write=write)
        except StatementFailed as failure:
            self._close_idle()  # After a failover or network fault, each of them would fail a call too.
            raise statement_error(self._url, operation, failure, write_sent=write_sent) from None

    def _take_idle(self) -> BlockingConnection | None:
        with suppress(IndexError):  # Another thread can take the last one at any time.
            while len(self._idle) > 1 and self._idle[0][1] < time.monotonic() - _MAX_IDLE:
                self._idle.pop(0)[0].close()
            while (connection := self._idle.pop()[0]).is_stale():
                connection.close()
            return connection
        return None

    def _close_idle(self) -> None:
        with suppress(IndexError):
            while True:
                self._idle.pop()[0].close()
