"""One libpq connection on Trio."""

from __future__ import annotations

import select
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final, final
from weakref import WeakSet

import psycopg
import trio
from psycopg import pq
from trio.lowlevel import wait_readable, wait_writable

from lifecycle._util._fork import close_in_child
from lifecycle._util._thread_limit import on_thread_limit

from ._error_mapping import StatementFailed

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from psycopg.pq.abc import PGcancelConn, PGconn, PGresult

BINARY: Final = int(pq.Format.BINARY)
SUCCEEDED: Final = (int(pq.ExecStatus.TUPLES_OK), int(pq.ExecStatus.COMMAND_OK))
# With a fixed timeout, a large batch would time out and be retried forever.
BYTES_PER_EXTRA_SECOND: Final = 4 * 1024**2
_CANCEL_TIMEOUT: Final = 2.0
# The seconds to wait after each cancel request. The server ignores one that overtakes its statement.
_CANCEL_WAITS: Final = (0.1, 0.4, 1.0, 2.0)
# The server's source files for warnings about the NOTIFY queue, transaction id wraparound, collation versions, string
# literals and `plpgsql.extra_warnings`. The warning about a standby has the same SQLSTATE, and texts are translated.
_HARMLESS_WARNINGS: Final = (b"async.c", b"varsup.c", b"multixact.c", b"pg_locale.c", b"scan.l", b"pl_exec.c")


class StatementTimedOut(StatementFailed):
    """The server did not respond in time."""


@final
class Connection:
    """Runs one statement at a time. Close it after `StatementFailed`, and `cancel` a statement that is abandoned."""

    def __init__(self, pgconn: PGconn, timeout: float) -> None:
        self.pgconn = pgconn
        self.timeout: float = timeout
        self._socket = pgconn.socket
        self.is_busy = False
        """Whether the server may still be running a statement."""
        self.is_direct = False
        """Whether the server session is this connection's alone, and ends with it."""
        self.set_up_for: WeakSet[object] = WeakSet()
        """The users of a shared connection that have checked it."""
        self._prepared: dict[str, bytes] = {}
        self._has_set_strings = False
        self._cancel_waits = iter(_CANCEL_WAITS)
        self._warnings: list[str] = []
        self._poll = select.poll()
        self._poll.register(self._socket, select.POLLIN)
        pgconn.nonblocking = 1
        pgconn.notice_handler = partial(note_warning, self._warnings)
        close_in_child(self)

    def fileno(self) -> int:
        """Return the socket. Raises `psycopg.OperationalError` once it is closed."""
        return self.pgconn.socket

    def close(self) -> None:
        """Disconnect without waiting. A statement in flight may still commit."""
        self.is_busy = False
        self.pgconn.finish()

    def is_stale(self) -> bool:
        """Return whether the server sent anything while the connection was idle, as it does when it disconnects."""
        return bool(self._poll.poll(0))

    async def use_standard_strings(self) -> None:
        """Turn `standard_conforming_strings` on, because the session parses the stored routines with it.

        A direct connection always does, so that a reload of the server's settings cannot turn it off. Poolers keep the
        value for each client, but some then stop sharing the session, so they get the statement only if it is needed.
        """
        if not self._has_set_strings and (
            self.is_direct or self.pgconn.parameter_status(b"standard_conforming_strings") == b"off"
        ):
            await self.execute("SET standard_conforming_strings = on", None)
            self._has_set_strings = True

    async def prepare(self, sql: str) -> None:
        """Save the server from parsing a statement each time, unless a pooler may share the session."""
        if self.is_direct and sql not in self._prepared:
            name = b"tenure_%d" % len(self._prepared)
            await self._round_trip(partial(self.pgconn.send_prepare, name, sql.encode()), 0)
            self._prepared[sql] = name

    async def execute(self, sql: str, parameters: Sequence[bytes | None] | None, *, write: bool = False) -> PGresult:
        """Run a statement, whose parameters and results are in binary format. A warning fails a `write`.

        If `parameters` is None, run a script as one transaction, which commits without waiting for the client, and
        return its last result as text.
        """
        self._warnings.clear()
        if parameters is None:
            result = await self._round_trip(partial(self.pgconn.send_query, sql.encode()), 0)
        else:
            values, formats = [*parameters], [BINARY] * len(parameters)
            if name := self._prepared.get(sql):
                send = partial(self.pgconn.send_query_prepared, name, values, formats, BINARY)
            else:
                send = partial(self.pgconn.send_query_params, sql.encode(), values, None, formats, BINARY)
            result = await self._round_trip(send, sum(map(len, filter(None, parameters))))
        while not self.is_direct and self.pgconn.notifies() is not None:
            pass  # A pooler can lend a session that another client has made listen, and libpq would keep them all.
        if write and self._warnings:
            raise StatementFailed(self._warnings[0])
        return result

    async def cancel(self) -> None:
        """End the running statement and disconnect. If the caller is cancelled, another call continues the work.

        Disconnecting alone does not end a backend that waits for a lock or a standby. This gives up if the server is
        unreachable, or if the statement outlasts several requests.
        """
        with suppress(psycopg.OperationalError, trio.TooSlowError):
            for wait in self._cancel_waits:
                with trio.fail_after(_CANCEL_TIMEOUT):
                    await self._request_cancel()
                with trio.move_on_after(wait):
                    while self.pgconn.is_busy():
                        await wait_readable(self._socket)
                        self.pgconn.consume_input()
                    break
        self.close()

    async def _request_cancel(self) -> None:
        if not psycopg.capabilities.has_cancel_safe():  # Before version 17, libpq has only a blocking call.
            with on_thread_limit(psycopg.OperationalError):
                await trio.to_thread.run_sync(self.pgconn.get_cancel().cancel, abandon_on_cancel=True)
            return
        request = self.pgconn.cancel_conn()
        try:
            request.start()
            await poll_until_connected(request, request.poll)
        finally:
            request.finish()

    async def _round_trip(self, send: Callable[[], None], size: int) -> PGresult:
        """Send a request and read its results. The timeout restarts whenever data is transferred."""
        pgconn, timeout = self.pgconn, self.timeout + size // BYTES_PER_EXTRA_SECOND
        last: PGresult | None = None
        try:
            self.is_busy = True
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
                    self.is_busy = False
                    return last
                if result.status not in SUCCEEDED:
                    self.is_busy = False
                    raise failure_of(result)
                last = result
        except psycopg.OperationalError as error:
            self.is_busy = False
            raise StatementFailed(str(error)) from None


async def poll_until_connected(connection: PGconn | PGcancelConn, poll: Callable[[], int]) -> None:
    """Drive libpq's handshake for a connection or a cancel request. Raises `psycopg.OperationalError`."""
    status: int = pq.PollingStatus.WRITING
    while status != pq.PollingStatus.OK:
        if connection.status == pq.ConnStatus.BAD:
            raise psycopg.OperationalError(connection.error_message.decode(errors="replace"))
        await (wait_readable if status == pq.PollingStatus.READING else wait_writable)(connection.socket)
        status = poll()


def note_warning(warnings: list[str], notice: PGresult) -> None:
    """Keep the last warning. It is the only sign of a commit that a synchronous standby may lack."""
    field = pq.DiagnosticField
    is_warning = notice.error_field(field.SEVERITY_NONLOCALIZED) == b"WARNING"
    if is_warning and notice.error_field(field.SOURCE_FILE) not in _HARMLESS_WARNINGS:
        warnings[:] = [f"the server warned: {failure_of(notice)}"]


def failure_of(result: PGresult) -> StatementFailed:
    """Describe an error without its DETAIL field, which can quote stored values."""
    field = pq.DiagnosticField
    message = result.error_field(field.MESSAGE_PRIMARY) or result.error_message
    sqlstate = result.error_field(field.SEVERITY_NONLOCALIZED) == b"ERROR" and result.error_field(field.SQLSTATE)
    return StatementFailed(message.decode(errors="replace"), (sqlstate or b"").decode())
