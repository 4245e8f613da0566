"""One libpq connection whose calls block, with the rules of `_connect` and `_connection`.

It uses libpq's non-blocking API and waits in `select.poll`, so each wait has a timeout, and gevent can patch it.
"""

from __future__ import annotations

import select
import socket
import time
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final, final

import psycopg
from psycopg import pq
from psycopg.conninfo import make_conninfo

from lifecycle._util._fork import close_in_child

from .._errors import StoreUnavailable, StoreUrlInvalid
from ._connect import SESSION, check_session, login_problem, show_sqlstate
from ._connection import BINARY, BYTES_PER_EXTRA_SECOND, SUCCEEDED, StatementTimedOut, failure_of, note_warning
from ._error_mapping import StatementFailed, connect_error
from ._servers import Server, Servers, needs_lookup

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from psycopg.pq.abc import PGcancelConn, PGconn, PGresult

    from ._url import PostgresUrl

_CANCEL_TIMEOUT: Final = 0.25


@final
class BlockingConnection:
    """Runs one statement at a time. Close it after any exception."""

    def __init__(self, pgconn: PGconn, timeout: float) -> None:
        self.pgconn = pgconn
        self.timeout: float = timeout
        self.is_direct = False
        """Whether the server session is this connection's alone."""
        self._prepared: dict[str, bytes] = {}
        self._warnings: list[str] = []
        close_in_child(self)

    def fileno(self) -> int:
        """Return the socket. Raises `psycopg.OperationalError` once it is closed."""
        return self.pgconn.socket

    def close(self) -> None:
        """Disconnect without waiting. A statement in flight may still commit."""
        self.pgconn.finish()

    def is_stale(self) -> bool:
        """Return whether the server sent anything while the connection was idle, as it does when it disconnects."""
        return _wait(self.pgconn.socket, select.POLLIN, 0)

    def log_in(self, url: PostgresUrl, deadline: float) -> None:
        """Finish connecting, and check the server."""
        pgconn = self.pgconn
        show_sqlstate(pgconn)
        _handshake(pgconn, pgconn.connect_poll, deadline)
        pgconn.nonblocking = 1
        pgconn.notice_handler = partial(note_warning, self._warnings)
        self.is_direct = check_session(url, pgconn, self.execute(SESSION, None))
        if self.is_direct or pgconn.parameter_status(b"standard_conforming_strings") == b"off":
            self.execute("SET standard_conforming_strings = on", None)

    def prepare(self, sql: str) -> None:
        """Save the server from parsing a statement each time, unless a pooler may share the session."""
        if self.is_direct and sql not in self._prepared:
            name = b"tenure_%d" % len(self._prepared)
            self._round_trip(partial(self.pgconn.send_prepare, name, sql.encode()), 0)
            self._prepared[sql] = name

    def execute(self, sql: str, parameters: Sequence[bytes | None] | None, *, write: bool = False) -> PGresult:
        """Like `Connection.execute`."""
        self._warnings.clear()
        if parameters is None:
            result = self._round_trip(partial(self.pgconn.send_query, sql.encode()), 0)
        else:
            values, formats = [*parameters], [BINARY] * len(parameters)
            if name := self._prepared.get(sql):
                send = partial(self.pgconn.send_query_prepared, name, values, formats, BINARY)
            else:
                send = partial(self.pgconn.send_query_params, sql.encode(), values, None, formats, BINARY)
            result = self._round_trip(send, sum(map(len, filter(None, parameters))))
        while not self.is_direct and self.pgconn.notifies() is not None:
            pass
        if write and self._warnings:
            raise StatementFailed(self._warnings[0])
        return result

    def _round_trip(self, send: Callable[[], None], size: int) -> PGresult:
        """Send a request and read its results. The timeout restarts whenever data is transferred."""
        pgconn, timeout = self.pgconn, self.timeout + size // BYTES_PER_EXTRA_SECOND
        last: PGresult | None = None
        try:
            send()
            while pgconn.flush():
                if not _wait(pgconn.socket, select.POLLOUT, timeout):
                    raise StatementTimedOut(f"timed out after {timeout:g} s while sending")
            while True:
                while pgconn.is_busy():
                    if not _wait(pgconn.socket, select.POLLIN, timeout) and not self.is_stale():
                        self._cancel()
                        raise StatementTimedOut(f"no reply within {timeout:g} s")
                    pgconn.consume_input()
                if (result := pgconn.get_result()) is None:
                    assert last is not None
                    return last
                if result.status not in SUCCEEDED:
                    raise failure_of(result)
                last = result
        except psycopg.OperationalError as error:
            raise StatementFailed(str(error)) from None

    def _cancel(self) -> None:
        """Try to end a backend that waits for a standby, which disconnecting does not."""
        if psycopg.capabilities.has_cancel_safe():  # Before version 17, libpq's request has no timeout.
            with suppress(psycopg.OperationalError, _HandshakeTimedOut):
                request = self.pgconn.cancel_conn()
                try:
                    request.start()
                    _handshake(request, request.poll, time.monotonic() + _CANCEL_TIMEOUT)
                finally:
                    request.finish()


def connect(url: PostgresUrl, operation: str, *, is_open: bool) -> BlockingConnection:
    """Try each address of each server for up to the timeout, and return the first that accepts writes.

    Raises `StoreError`, or `StoreUrlInvalid` unless the store `is_open` already.
    """
    parameters = url.parameters_blocking()
    try:
        servers = Servers.read(parameters)
    except ValueError as error:
        if is_open:
            raise StoreUnavailable(url.uid, operation, str(error)) from None
        raise StoreUrlInvalid(url.uid, str(error)) from None
    timeout = servers.timeout or url.timeout
    problems: list[list[str]] = []
    for server in servers.in_order(servers.listed):
        host = server.get("host") or server.get("hostaddr") or "the server"
        try:
            addresses = _resolve(server)
        except (OSError, UnicodeError) as error:
            servers.record(server, succeeded=False)
            problems.append([f'cannot resolve "{host}": {error}'])
            continue
        problems.append([])
        for address in servers.in_order(addresses):
            try:
                connection = _log_in(url, servers.parameters | address, timeout)
            except _HandshakeTimedOut:
                problems[-1].append(f'connection to "{host}" timed out after {timeout:g} s')
            except (psycopg.OperationalError, StatementFailed) as error:
                problems[-1].append(login_problem(error))
            else:
                servers.record(server, address, succeeded=True)
                return connection
            servers.record(server, address, succeeded=False)
    raise connect_error(url, operation, problems, is_open=is_open)


def _resolve(server: Server) -> tuple[Server, ...]:
    """Add `hostaddr`, because gevent cannot patch libpq's own lookup. The resolver's timeouts apply."""
    if not needs_lookup(server):
        return (server,)
    found = socket.getaddrinfo(server["host"], None, type=socket.SOCK_STREAM)
    return tuple(server | {"hostaddr": address} for address in dict.fromkeys(str(entry[4][0]) for entry in found))


def _log_in(url: PostgresUrl, parameters: dict[str, str], timeout: float) -> BlockingConnection:
    connection = BlockingConnection(pq.PGconn.connect_start(make_conninfo("", **parameters).encode()), timeout)
    try:
        connection.log_in(url, time.monotonic() + timeout)
    except BaseException:
        connection.close()
        raise
    return connection


class _HandshakeTimedOut(Exception):
    """It is not a `TimeoutError`, which the application's signal handler may raise."""


def _handshake(connection: PGconn | PGcancelConn, poll: Callable[[], int], deadline: float) -> None:
    status: int = pq.PollingStatus.WRITING
    while status != pq.PollingStatus.OK:
        if connection.status == pq.ConnStatus.BAD:
            raise psycopg.OperationalError(connection.error_message.decode(errors="replace"))
        event = select.POLLIN if status == pq.PollingStatus.READING else select.POLLOUT
        if not _wait(connection.socket, event, max(0.0, deadline - time.monotonic())):
            raise _HandshakeTimedOut
        status = poll()


def _wait(descriptor: int, event: int, timeout: float) -> bool:
    poll = select.poll()
    poll.register(descriptor, event)
    return bool(poll.poll(timeout * 1000))
