"""One libpq connection on Trio."""

from __future__ import annotations

import select
from functools import partial
from typing import TYPE_CHECKING, Final, final

import psycopg
import trio
from psycopg import pq
from psycopg.conninfo import make_conninfo
from trio.lowlevel import wait_readable, wait_writable

from ._error_mapping import StatementFailed, connect_error

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from psycopg.pq.abc import PGconn, PGresult

    from ._url import PostgresUrl

_BINARY: Final = int(pq.Format.BINARY)
_SUCCEEDED: Final = (int(pq.ExecStatus.TUPLES_OK), int(pq.ExecStatus.COMMAND_OK))
# With a fixed timeout, a large batch would time out and be retried forever.
_BYTES_PER_EXTRA_SECOND: Final = 4 * 1024**2


class StatementTimedOut(StatementFailed):
    """The server did not respond in time."""


@final
class Connection:
    """Runs one statement at a time. Close it after a cancellation or `StatementFailed`."""

    def __init__(self, pgconn: PGconn, timeout: float) -> None:
        self.pgconn = pgconn
        self._timeout = timeout
        self._socket = pgconn.socket
        self._prepared: dict[str, bytes] = {}
        self._poll = select.poll()
        self._poll.register(self._socket, select.POLLIN)
        pgconn.nonblocking = 1

    def close(self) -> None:
        """Disconnect without waiting. A statement in flight may still commit."""
        self.pgconn.finish()

    def is_stale(self) -> bool:
        """Return whether the server sent anything while the connection was idle, as it does when it disconnects."""
        return bool(self._poll.poll(0))

    async def prepare(self, sql: str) -> bytes:
        """Prepare a statement unless it already is, and return its name."""
        name = self._prepared.get(sql)
        if name is None:
            name = b"tenure_%d" % len(self._prepared)
            await self._round_trip(partial(self.pgconn.send_prepare, name, sql.encode()), 0)
            self._prepared[sql] = name
        return name

    async def execute(self, name: bytes, parameters: Sequence[bytes | None] = ()) -> PGresult:
        """Run a prepared statement. Parameters and results are in binary format."""
        send = partial(self.pgconn.send_query_prepared, name, [*parameters], [_BINARY] * len(parameters), _BINARY)
        return await self._round_trip(send, sum(map(len, filter(None, parameters))))

    async def execute_script(self, sql: str) -> PGresult:
        """Run statements in one transaction, which commits without waiting for the client. Return the last result."""
        return await self._round_trip(partial(self.pgconn.send_query, sql.encode()), 0)

    async def _round_trip(self, send: Callable[[], None], size: int) -> PGresult:
        """Send a request and read its results. The timeout restarts whenever data is transferred."""
        pgconn, timeout = self.pgconn, self._timeout + size // _BYTES_PER_EXTRA_SECOND
        last: PGresult | None = None
        try:
            send()
            while pgconn.flush():
                with trio.move_on_after(timeout):
                    await wait_writable(self._socket)
                    continue
                raise StatementTimedOut(f"timed out after {timeout:g} s while sending")
            while True:
                while pgconn.is_busy():
                    with trio.move_on_after(timeout) as scope:
                        await wait_readable(self._socket)
                    # If this process was paused, the reply may have arrived long ago.
                    if scope.cancelled_caught and not self._poll.poll(0):
                        raise StatementTimedOut(f"no reply within {timeout:g} s")
                    pgconn.consume_input()
                if (result := pgconn.get_result()) is None:
                    assert last is not None
                    return last
                if result.status not in _SUCCEEDED:
                    raise _failure(result)
                last = result
        except psycopg.OperationalError as error:
            raise StatementFailed(str(error)) from None


def _failure(result: PGresult) -> StatementFailed:
    """Describe an error without its DETAIL field, which can quote stored values."""
    field = pq.DiagnosticField
    message = result.error_field(field.MESSAGE_PRIMARY) or result.error_message
    sqlstate = result.error_field(field.SEVERITY_NONLOCALIZED) == b"ERROR" and result.error_field(field.SQLSTATE)
    return StatementFailed(message.decode(errors="replace"), (sqlstate or b"").decode())


async def connect(url: PostgresUrl, operation: str, threads: trio.CapacityLimiter) -> Connection:
    """Try each address of each server for up to the URL's timeout. Raises `StoreError`."""
    parameters = await url.parameters()
    problems: list[str] = []
    for server in url.servers:
        host = server.get("host") or "the server"
        try:
            with trio.fail_after(url.timeout):
                addresses = await _resolve(server)
        except (OSError, UnicodeError, trio.TooSlowError) as error:
            problems.append(f"cannot resolve {host}: {str(error) or 'timed out'}")
            continue
        for address in addresses:
            try:
                with trio.move_on_after(url.timeout):
                    return Connection(await _handshake(parameters | address, threads), url.timeout)
                problems.append(f"connection to {host} timed out after {url.timeout:g} s")
            except psycopg.OperationalError as error:
                problems.append(str(error).strip())
    raise connect_error(url, operation, "; ".join(problems))


async def _resolve(server: dict[str, str]) -> list[dict[str, str]]:
    """Add `hostaddr`, because libpq's own lookup blocks. It still verifies the certificate against `host`."""
    host = server.get("host", "")
    if not host or host.startswith(("/", "@")) or server.get("hostaddr"):
        return [server]
    found = await trio.socket.getaddrinfo(host, None, type=trio.socket.SOCK_STREAM)
    return [server | {"hostaddr": address} for address in dict.fromkeys(str(entry[4][0]) for entry in found)]


async def _handshake(parameters: dict[str, str], threads: trio.CapacityLimiter) -> PGconn:
    # Starting reads the password and service files. An abandoned connection closes when it is garbage collected.
    conninfo = make_conninfo("", **parameters).encode()
    pgconn = await trio.to_thread.run_sync(pq.PGconn.connect_start, conninfo, abandon_on_cancel=True, limiter=threads)
    try:
        status: int = pq.PollingStatus.WRITING
        while status != pq.PollingStatus.OK:
            if pgconn.status == pq.ConnStatus.BAD:
                raise psycopg.OperationalError(pgconn.error_message.decode(errors="replace"))
            await (wait_readable if status == pq.PollingStatus.READING else wait_writable)(pgconn.socket)
            status = pgconn.connect_poll()
    except BaseException:
        pgconn.finish()
        raise
    return pgconn
