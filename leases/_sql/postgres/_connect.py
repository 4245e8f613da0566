"""Find the primary among the servers of a URL, and log in."""

import ctypes
import re
import select
import socket
import sys
from collections.abc import Callable, Generator
from contextlib import contextmanager, suppress
from functools import cache, partial
from typing import Final

import psycopg
import trio
from psycopg import pq
from psycopg.conninfo import make_conninfo
lazy from psycopg.pq.abc import PGconn, PGresult

from leases._errors import NotAStore, StoreUnavailable, StoreUrlInvalid
from lifecycle._util._thread_limit import on_thread_limit

from ._connection import Connection, StatementTimedOut, Waits, poll_until_connected
from ._error_mapping import NOT_POSTGRES, READ_ONLY, StatementFailed, connect_error
from ._servers import Server, Servers, needs_lookup
lazy from ._url import PostgresUrl

_OLDEST_SERVER: Final = 13
_SESSION: Final = """SELECT current_setting('transaction_read_only'), pg_backend_pid(),
    current_setting('transaction_timeout', true)"""
_VERBOSE_ERRORS: Final = 2
_PROBE_TIMEOUT: Final = 1.0
_SILENT_AFTER: Final = 1.0
"""The seconds after which a cancelled attempt counts as failed. A caller's deadline may precede the timeout."""


async def connect(url: PostgresUrl, operation: str, waits: Waits | None = None, *, is_open: bool = False) -> Connection:
    """Try each address of each server for up to the timeout, and return the first that accepts writes.

    Raises `StoreError`, or `StoreUrlInvalid` unless the store `is_open` already.
    """
    with on_thread_limit(partial(StoreUnavailable, url.uid, operation)):
        return await _connect(url, operation, waits or Waits(), is_open)


async def _connect(url: PostgresUrl, operation: str, waits: Waits, is_open: bool) -> Connection:
    try:
        # As in libpq, the service file is read for each connection, so that it can be changed without a restart.
        servers = await waits.call(lambda: Servers.read(url.parameters()), url.timeout)
    except trio.TooSlowError:
        problem = f"reading libpq's settings timed out after {url.timeout:g} s"
        raise StoreUnavailable(url.uid, operation, problem) from None
    except ValueError as error:
        if is_open:
            raise StoreUnavailable(url.uid, operation, str(error)) from None
        raise StoreUrlInvalid(url.uid, str(error)) from None
    timeout = round(waits.limit(servers.timeout or url.timeout), 3)
    problems: list[list[str]] = []
    for server in servers.in_order(servers.listed):
        host = server.get("host") or server.get("hostaddr") or "the server"
        try:
            with _noting_failure(waits, servers, server):
                addresses = await _resolve(server, timeout, waits)
        except (OSError, UnicodeError, trio.TooSlowError) as error:
            problems.append([f'cannot resolve "{host}": {str(error) or "timed out"}'])
            continue
        problems.append([])
        for address in servers.in_order(addresses):
            try:
                with _noting_failure(waits, servers, server, address):
                    connection = await _log_in(url, servers.parameters | address, timeout, waits)
            except trio.TooSlowError, StatementTimedOut:
                problem = f'connection to "{host}" timed out after {timeout:g} s'
            except (psycopg.OperationalError, StatementFailed) as error:
                problem = _login_problem(error)
            else:
                servers.record(server, address, succeeded=True)
                return connection
            if not is_open and re.search("timed out after|closed", problem) and await _is_other_program(address, waits):
                problem = NOT_POSTGRES
            problems[-1].append(problem)
    raise connect_error(url, operation, problems, is_open=is_open)


@contextmanager
def _noting_failure(waits: Waits, servers: Servers, *tried: Server) -> Generator[None]:
    began, has_time = waits.now(), waits.limit(_SILENT_AFTER) > 0
    try:
        yield
    except BaseException as error:
        if has_time and (isinstance(error, Exception) or waits.now() - began >= _SILENT_AFTER):
            servers.record(*tried, succeeded=False)
        raise


async def _resolve(server: Server, seconds: float, waits: Waits) -> tuple[Server, ...]:
    """Add `hostaddr`, because libpq's own lookup blocks. It still verifies the certificate against `host`."""
    if not needs_lookup(server):
        return (server,)
    found = await waits.resolve(server["host"], seconds)
    return tuple(server | {"hostaddr": address} for address in dict.fromkeys(str(entry[4][0]) for entry in found))


async def _log_in(url: PostgresUrl, parameters: dict[str, str], seconds: float, waits: Waits) -> Connection:
    # Starting reads the password and service files. An abandoned connection closes when it is garbage collected.
    conninfo, deadline = make_conninfo("", **parameters).encode(), waits.now() + seconds
    pgconn = await waits.call(partial(pq.PGconn.connect_start, conninfo), seconds)
    try:
        _show_sqlstate(pgconn)
        await poll_until_connected(pgconn, pgconn.connect_poll, waits, deadline)
        connection = Connection(pgconn, max(0.0, deadline - waits.now()), waits)
        session = await connection.execute(_SESSION, None)
        connection.is_direct = _check_session(url, pgconn, session)
        if (transaction_timeout := session.get_value(0, 2)) is not None:  # since PostgreSQL 17
            if connection.is_direct:  # Even if it is off, because a reload of the server's settings could turn it on.
                await connection.execute("SET transaction_timeout = 0", None)
            else:
                connection.has_transaction_timeout = transaction_timeout != b"0"
    except BaseException:
        pgconn.finish()
        raise
    connection.timeout = url.timeout
    return connection


def _check_session(url: PostgresUrl, pgconn: PGconn, session: PGresult) -> bool:
    """Raise unless the result of `_SESSION` shows a usable primary. Return whether there is no pooler."""
    if session.get_value(0, 0) == b"on":
        raise StatementFailed(READ_ONLY)
    if (version := pgconn.server_version // 10000) < _OLDEST_SERVER:
        raise NotAStore(url.uid, f"PostgreSQL {_OLDEST_SERVER} or newer is required (found {version})")
    if pgconn.parameter_status(b"server_encoding") not in (b"UTF8", b"SQL_ASCII"):
        raise NotAStore(url.uid, "the database's encoding must be UTF8")
    return session.get_value(0, 1) == b"%d" % pgconn.backend_pid  # A pooler makes up an ID.


def _login_problem(error: Exception) -> str:
    """Return the message of a failed login as one line."""
    return " ".join(re.sub(r"(?m)^LOCATION: .*", "", str(error)).split()).rstrip(".")


def _show_sqlstate(pgconn: PGconn) -> None:
    """Make libpq include the SQLSTATE in the message of a failed login, which the server may have translated."""
    if (set_verbosity := _find_set_verbosity()) and (pointer := pgconn.pgconn_ptr):
        set_verbosity(ctypes.c_void_p(pointer), _VERBOSE_ERRORS)


@cache
def _find_set_verbosity() -> Callable[[ctypes.c_void_p, int], object] | None:
    # psycopg does not wrap this function. A lookup through its extension module finds the libpq that it is linked to.
    with suppress(OSError, AttributeError, KeyError):
        return ctypes.CDLL(sys.modules[pq.PGconn.__module__].__file__).PQsetErrorVerbosity
    return None


async def _is_other_program(address: Server, waits: Waits) -> bool:
    """Return whether a server that ignored the login answers a line of text, as HTTP servers and Redis do."""
    if host := address.get("hostaddr"):
        with suppress(OSError), socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET) as probe:
            probe.setblocking(False)
            probe.connect_ex((host, int(address.get("port") or 5432)))
            if await waits.ready(probe.fileno(), select.POLLOUT, _PROBE_TIMEOUT):
                probe.send(b"OPTIONS * HTTP/1.0\r\n\r\n")
                if await waits.ready(probe.fileno(), select.POLLIN, _PROBE_TIMEOUT):
                    return probe.recv(1) not in (b"", b"E")  # PostgreSQL disconnects or sends an error.
    return False
