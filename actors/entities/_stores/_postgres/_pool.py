"""A small pool of connections that reconnects on demand."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

import trio

from leases import StoreClosed, StoreUnavailable

from ._connection import StatementTimedOut, connect
from ._error_mapping import StatementFailed, statement_error

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from psycopg.pq.abc import PGresult

    from ._connection import Connection
    from ._url import PostgresUrl

MAX_CONNECTIONS: Final = 4


@final
class ConnectionPool:
    """Runs statements on up to `MAX_CONNECTIONS` connections, and calls `set_up` for each new one."""

    def __init__(self, url: PostgresUrl, set_up: Callable[[Connection], Awaitable[None]]) -> None:
        self._url = url
        self._set_up = set_up
        self._idle: list[Connection] = []
        self._slots = trio.Semaphore(MAX_CONNECTIONS)
        self._threads = trio.CapacityLimiter(MAX_CONNECTIONS)
        self._closed = False

    def close(self) -> None:
        """Close idle connections now, and the others when their calls end."""
        self._closed = True
        self._close_idle()

    async def run(
        self, operation: str, sql: str, parameters: Sequence[bytes | None] | None, *, write: bool = False
    ) -> PGresult:
        """Run a prepared statement, or a script if `parameters` is None. Raises `StoreError` or `StoreClosed`."""
        await trio.lowlevel.checkpoint_if_cancelled()
        try:
            self._slots.acquire_nowait()  # This saves an event loop pass.
        except trio.WouldBlock:
            await self._wait_for_slot(operation)
        try:
            if self._closed:
                raise StoreClosed(self._url.uid)
            idle = self._take_idle()
            while True:
                connection = idle or await connect(self._url, operation, self._threads)
                write_sent = succeeded = False
                try:
                    if idle is None:
                        await self._set_up(connection)
                    if parameters is None:
                        write_sent = write
                        result = await connection.execute_script(sql)
                    else:
                        name = await connection.prepare(sql)
                        write_sent = write
                        result = await connection.execute(name, parameters)
                    succeeded = True
                    return result
                except StatementFailed as failure:
                    self._close_idle()  # After a failover or network fault, each of them would fail a call too.
                    if idle is None or write_sent or failure.sqlstate or isinstance(failure, StatementTimedOut):
                        raise statement_error(self._url, operation, failure, write_sent=write_sent) from None
                    idle = None  # The pooled connection was dead and nothing was written, so retry once.
                finally:
                    if succeeded and not self._closed:
                        self._idle.append(connection)
                    else:
                        connection.close()
        finally:
            self._slots.release()

    async def _wait_for_slot(self, operation: str) -> None:
        with trio.move_on_after(self._url.timeout):
            await self._slots.acquire()
            return
        raise StoreUnavailable(self._url.uid, operation, f"no connection was free within {self._url.timeout:g} s")

    def _take_idle(self) -> Connection | None:
        while self._idle:
            connection = self._idle.pop()
            if not connection.is_stale():
                return connection
            connection.close()
        return None

    def _close_idle(self) -> None:
        while self._idle:
            self._idle.pop().close()
