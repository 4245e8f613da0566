"""One libpq connection, and how it waits."""

import select
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from math import inf
from typing import Any, Final, final
from weakref import WeakSet

import psycopg
import trio
from psycopg import pq
from trio.lowlevel import wait_readable, wait_writable
lazy from psycopg.pq.abc import PGcancelConn, PGconn, PGresult

from lifecycle._util._fork import close_in_child
from lifecycle._util._thread_limit import on_thread_limit

from ._error_mapping import StatementFailed

_BINARY: Final = int(pq.Format.BINARY)
_SUCCEEDED: Final = (int(pq.ExecStatus.TUPLES_OK), int(pq.ExecStatus.COMMAND_OK))
# With a fixed timeout, a large batch would time out and be retried forever.
_BYTES_PER_EXTRA_SECOND: Final = 4 * 1024**2
_CANCEL_TIMEOUT: Final = 2.0
# The seconds to wait after each cancel request. The server ignores one that overtakes its statement.
_CANCEL_WAITS: Final = (0.1, 0.4, 1.0, 2.0)
# The server's source files for warnings about the NOTIFY queue, transaction id wraparound, collation versions, string
# literals and `plpgsql.extra_warnings`. The warning about a standby has the same SQLSTATE, and texts are translated.
_HARMLESS_WARNINGS: Final = (b"async.c", b"varsup.c", b"multixact.c", b"pg_locale.c", b"scan.l", b"pl_exec.c")


class StatementTimedOut(StatementFailed):
    """The server did not respond in time."""


class Waits:
    """Waits on Trio. `BlockingWaits` overrides every member."""

    now: Callable[[], float] = staticmethod(trio.current_time)

    def __init__(self, threads: trio.CapacityLimiter | None = None) -> None:
        self._threads = threads

    def limit(self, seconds: float) -> float:
        """Return the part of `seconds` that the caller still has. A Trio task has all, because it can be cancelled."""
        return seconds

    async def checkpoint(self) -> None:
        await trio.lowlevel.checkpoint()

    async def ready(self, descriptor: int, event: int, seconds: float) -> bool:
        """Wait for `POLLIN`, `POLLOUT` or either of them, and return whether it came in time."""
        with trio.CancelScope(relative_deadline=seconds):
            if event == select.POLLIN | select.POLLOUT:
                await _wait_for_either(descriptor)
            else:
                await (wait_readable if event == select.POLLIN else wait_writable)(descriptor)
            return True
        return False

    async def call[T](self, function: Callable[[], T], seconds: float) -> T:
        """Call a function that reads files. Raises `trio.TooSlowError`."""
        with trio.fail_after(seconds):
            return await trio.to_thread.run_sync(function, abandon_on_cancel=True, limiter=self._threads)

    async def resolve(self, host: str, seconds: float) -> Sequence[tuple[Any, ...]]:
        """Like `getaddrinfo`. Raises `trio.TooSlowError`."""
        with trio.fail_after(seconds):
            return await trio.socket.getaddrinfo(host, None, type=trio.socket.SOCK_STREAM)


@final
class Connection:
    """Runs one statement at a time. Close it after `StatementFailed`, and `cancel` a statement that is abandoned."""

    def __init__(self, pgconn: PGconn, timeout: float, waits: Waits) -> None:
        self.pgconn = pgconn
        self.timeout: float = timeout
        self._waits = waits
        self._socket = pgconn.socket
        self.is_busy = False
        """Whether the server may still be running a statement."""
        self.is_direct = False
        """Whether the server session is this connection's alone, and ends with it."""
        self.has_transaction_timeout = False
        """Whether the server ends a long transaction, unless that turns `transaction_timeout` off."""
        self.set_up_for: WeakSet[object] = WeakSet()
        """The users of a shared connection that have checked it."""
        self.prepared: dict[str, bytes] = {}
        self.has_set_strings = False
        self._is_sent = False
        self._cancel_waits = iter(_CANCEL_WAITS)
        self._warnings: list[str] = []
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
        return poll_socket(self._socket, select.POLLIN, 0)

    async def use_standard_strings(self) -> None:
        """Turn `standard_conforming_strings` on, because the session parses the stored routines with it.

        A direct connection always does, so that a reload of the server's settings cannot turn it off. Poolers keep the
        value for each client, but some then stop sharing the session, so they get the statement only if it is needed.
        """
        if self.is_direct or self.pgconn.parameter_status(b"standard_conforming_strings") == b"off":
            await self.execute("SET standard_conforming_strings = on", None)
            self.has_set_strings = True

    async def prepare(self, sql: str) -> None:
        """Save the server from parsing a statement each time, unless a pooler may share the session."""
        if self.is_direct:
            name = b"tenure_%d" % len(self.prepared)
            self.prepared[sql] = name  # First, because `discard_reply` can complete it. A failure ends the connection.
            await self._round_trip(partial(self.pgconn.send_prepare, name, sql.encode()), 0)

    async def execute(self, sql: str, parameters: Sequence[bytes | None] | None, *, write: bool = False) -> PGresult:
        """Run a statement, whose parameters and results are in binary format. A warning fails a `write`.

        If `parameters` is None, run a script as one transaction, which commits without waiting for the client, and
        return its last result as text.
        """
        self._warnings.clear()
        if parameters is None:
            result = await self._round_trip(partial(self.pgconn.send_query, sql.encode()), 0)
        else:
            values, formats = [*parameters], [_BINARY] * len(parameters)
            if name := self.prepared.get(sql):
                send = partial(self.pgconn.send_query_prepared, name, values, formats, _BINARY)
            else:
                send = partial(self.pgconn.send_query_params, sql.encode(), values, None, formats, _BINARY)
            result = await self._round_trip(send, sum(map(len, filter(None, parameters))))
        while not self.is_direct and self.pgconn.notifies() is not None:
            pass  # A pooler can lend a session that another client has made listen, and libpq would keep them all.
        if write and self._warnings:
            raise StatementFailed(self._warnings[0])
        return result

    async def discard_reply(self) -> bool:
        """Wait for the end of a statement whose caller was cancelled, and return whether the connection is reusable.

        This has no timeout. If it is cancelled, the statement is still running.
        """
        with suppress(psycopg.OperationalError, StatementFailed):
            if self._is_sent:  # A request that is only partly sent must not be completed.
                await self._read_results(inf)
                return self.pgconn.transaction_status == pq.TransactionStatus.IDLE
        return False

    async def cancel(self) -> None:
        """End the running statement and disconnect. If the caller is cancelled, another call continues the work.

        Disconnecting alone does not end a backend that waits for a lock or a standby. This gives up if the server is
        unreachable, or if the statement outlasts several requests. It needs Trio.
        """
        with suppress(psycopg.OperationalError, trio.TooSlowError):
            for wait in self._cancel_waits:
                await self.request_cancel(_CANCEL_TIMEOUT)
                with trio.move_on_after(wait):
                    while self.pgconn.is_busy():
                        await wait_readable(self._socket)
                        self.pgconn.consume_input()
                    break
        self.close()

    async def request_cancel(self, seconds: float) -> None:
        """Send one cancel request. Raises `psycopg.OperationalError` or `trio.TooSlowError`."""
        if not psycopg.capabilities.has_cancel_safe():  # Before version 17, libpq has only a blocking call.
            with on_thread_limit(psycopg.OperationalError):
                await Waits().call(self.pgconn.get_cancel().cancel, seconds)  # Hung logins may have the pool's threads.
            return
        request = self.pgconn.cancel_conn()
        try:
            request.start()
            await poll_until_connected(request, request.poll, self._waits, self._waits.now() + seconds)
        finally:
            request.finish()

    async def _round_trip(self, send: Callable[[], None], size: int) -> PGresult:
        """Send a request and read its results. The timeout restarts whenever data is transferred."""
        pgconn, timeout = self.pgconn, self.timeout + size // _BYTES_PER_EXTRA_SECOND
        try:
            self.is_busy, self._is_sent = True, False
            send()
            while pgconn.flush():
                if not await self._waits.ready(self._socket, select.POLLIN | select.POLLOUT, timeout):
                    raise StatementTimedOut(f"timed out after {timeout:g} s while sending")
                pgconn.consume_input()  # A server that is sending notices reads no more until they are taken.
            self._is_sent = True
            last = await self._read_results(timeout)
        except psycopg.OperationalError as error:
            self.is_busy = False
            raise StatementFailed(str(error)) from None
        assert last is not None
        return last

    async def _read_results(self, seconds: float) -> PGresult | None:
        """Read the remaining results of a request, and return the last."""
        pgconn, last = self.pgconn, None
        while True:
            while pgconn.is_busy():
                # If this process was paused, the reply may have arrived long ago.
                if not await self._waits.ready(self._socket, select.POLLIN, seconds) and not self.is_stale():
                    raise StatementTimedOut(f"no reply within {seconds:g} s")
                pgconn.consume_input()
            if (result := pgconn.get_result()) is None:
                self.is_busy = False
                return last
            if result.status not in _SUCCEEDED:
                self.is_busy = False
                raise _failure_of(result)
            last = result


async def _wait_for_either(descriptor: int) -> None:
    async def wait(until: Callable[[int], Awaitable[None]]) -> None:
        with suppress(trio.ClosedResourceError):  # libpq then reports the error.
            await until(descriptor)
        nursery.cancel_scope.cancel()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(wait, wait_readable)
        nursery.start_soon(wait, wait_writable)


def poll_socket(descriptor: int, event: int, seconds: float) -> bool:
    """Block until an event or a timeout. Each call has its own poll object, because gevent ties one to a thread."""
    poll = select.poll()
    poll.register(descriptor, event)
    return bool(poll.poll(seconds * 1000))


async def poll_until_connected(
    connection: PGconn | PGcancelConn, poll: Callable[[], int], waits: Waits, deadline: float
) -> None:
    """Drive the handshake of a login or a cancel request. Raises `psycopg.OperationalError` or `trio.TooSlowError`."""
    status: int = pq.PollingStatus.WRITING
    while status != pq.PollingStatus.OK:
        if connection.status == pq.ConnStatus.BAD:
            raise psycopg.OperationalError(connection.error_message.decode(errors="replace"))
        event = select.POLLIN if status == pq.PollingStatus.READING else select.POLLOUT
        if not await waits.ready(connection.socket, event, max(0.0, deadline - waits.now())):
            raise trio.TooSlowError  # An application's signal handler could raise `TimeoutError`.
        status = poll()


def note_warning(warnings: list[str], notice: PGresult) -> None:
    """Keep the last warning. It is the only sign of a commit that a synchronous standby may lack."""
    field = pq.DiagnosticField
    is_warning = notice.error_field(field.SEVERITY_NONLOCALIZED) == b"WARNING"
    if is_warning and notice.error_field(field.SOURCE_FILE) not in _HARMLESS_WARNINGS:
        warnings[:] = [f"the server warned: {_failure_of(notice)}"]


def _failure_of(result: PGresult) -> StatementFailed:
    """Describe an error without its DETAIL field, which can quote stored values."""
    field = pq.DiagnosticField
    message = result.error_field(field.MESSAGE_PRIMARY) or result.error_message
    sqlstate = result.error_field(field.SEVERITY_NONLOCALIZED) == b"ERROR" and result.error_field(field.SQLSTATE)
    return StatementFailed(message.decode(errors="replace"), (sqlstate or b"").decode())
