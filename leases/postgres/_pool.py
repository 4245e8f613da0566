"""A small pool of connections that reconnects on demand."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

import trio

from .._errors import StoreClosed, StoreUnavailable
from ._connect import connect
from ._connection import StatementTimedOut
from ._error_mapping import StatementFailed, statement_error

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from psycopg.pq.abc import PGresult

    from ._connection import Connection
    from ._url import PostgresUrl

_CANCEL_GRACE: Final = 0.25
"""The seconds that a cancelled or timed-out call spends on canceling its statement. The next call does the rest."""


@final
class ConnectionPool:
    """Runs statements on up to `size` connections, including abandoned ones, and calls `set_up` for each new one."""

    def __init__(self, url: PostgresUrl, size: int, set_up: Callable[[Connection], Awaitable[None]]) -> None:
        self.is_open = False
        """Set this once the store has opened. Failures that a failover can cause are then retryable."""
        self.is_direct = False
        """Whether the latest connection had no pooler."""
        self._url = url
        self._set_up = set_up
        self._idle: list[Connection] = []
        self._abandoned: list[Connection] = []
        self._slots = trio.Semaphore(size)
        self._threads = trio.CapacityLimiter(size)
        self._closed = False

    def close(self) -> None:
        """Close unused connections now, and the others when their calls end."""
        self._closed = True
        self._close_idle()
        while self._abandoned:
            self._abandoned.pop().close()

    async def run(
        self, operation: str, sql: str, parameters: Sequence[bytes | None] | None, *, write: bool = False
    ) -> PGresult:
        """Run a statement, or a script if `parameters` is None. Raises `StoreError` or `StoreClosed`."""
        await trio.lowlevel.checkpoint_if_cancelled()
        try:
            self._slots.acquire_nowait()  # This saves an event loop pass.
        except trio.WouldBlock:
            await self._wait_for_slot(operation)
        try:
            if self._closed:
                raise StoreClosed(self._url.uid)
            if self._abandoned:
                await self._cancel(self._abandoned.pop())
            idle = self._take_idle()
            while True:
                connection = idle or await connect(self._url, operation, self._threads, is_open=self.is_open)
                write_sent = succeeded = False
                try:
                    if idle is None:
                        self.is_direct = connection.is_direct
                        await self._set_up(connection)
                    if parameters is not None:
                        await connection.prepare(sql)
                    write_sent = write
                    result = await connection.execute(sql, parameters, write=write)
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
                    elif connection.is_busy:
                        with trio.move_on_after(_CANCEL_GRACE, shield=True):
                            await self._cancel(connection)
                    else:
                        connection.close()
        finally:
            self._slots.release()

    async def _cancel(self, connection: Connection) -> None:
        try:
            await connection.cancel()
        finally:
            if connection.is_busy and not self._closed:
                self._abandoned.append(connection)
            else:
                connection.close()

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
