"""The connections to one database, which all stores of a Trio run share."""

import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from typing import Final, Literal, final

import trio
lazy from psycopg.pq.abc import PGresult

from leases._errors import StoreClosed, StoreUnavailable
from lifecycle._util._environment import new_random
from lifecycle._util._shielded_cleanup import shielded_cleanup

from ._connect import connect
from ._connection import Connection, StatementTimedOut, Waits
from ._error_mapping import StatementFailed, statement_error
from ._listener import Listener
from ._settings import lock_timeout
lazy from ._url import PostgresUrl

CallKind = Literal["renewal", "ordinary", "bulk"]

MAX_CONNECTIONS: Final = 4
"""For statements, including abandoned ones. One is reserved for renewals. The listener has a fifth."""

_MAX_IDLE: Final = 30.0
"""The seconds after which an unused connection is closed."""

CANCEL_GRACE: Final = 0.25
"""The seconds that a cancelled or timed-out call spends on cancelling its statement. The next call does the rest."""

REPLY_GRACE: Final = 0.05
"""The seconds for which a cancelled call first waits for its reply, which saves the connection of a short statement.

A new connection costs the server many times as much. And a cancel request could hit the connection's next statement.
"""


@final
class SharedConnections:
    """The state of a pool. Threads and signal handlers share `idle`, so it changes only in single operations."""

    def __init__(self, url: PostgresUrl, waits: Waits) -> None:
        self.waits: Waits = waits
        self.random: Callable[[], float] = new_random().random
        self.users: int = 0
        self.is_direct: bool = False
        self.has_transaction_timeout: bool = False
        self.last_loss: int = 0
        self.succeeded: int = 0  # calls other than renewals, which have a connection of their own
        self.idle: list[tuple[Connection, float]] = []  # with the time of its last use, oldest first
        self.abandoned: list[Connection] = []
        self.slots: trio.Semaphore = trio.Semaphore(MAX_CONNECTIONS)
        self.ordinary: trio.Semaphore = trio.Semaphore(MAX_CONNECTIONS - 1)
        self.bulk: trio.Semaphore = trio.Semaphore(MAX_CONNECTIONS - 2)
        self.listener: Listener = Listener(url)

    def close_idle(self) -> None:
        with suppress(IndexError):
            while True:
                self.idle.pop()[0].close()

    def take_idle(self) -> Connection | None:
        try:
            while len(self.idle) > 1 and self.idle[0][1] < time.monotonic() - _MAX_IDLE:
                self.idle.pop(0)[0].close()
            while (connection := self.idle.pop()[0]).is_stale():
                connection.close()
        except IndexError:
            return None
        return connection


_POOLS: Final = trio.lowlevel.RunVar[dict[object, SharedConnections]]("tenure_postgres_pools")


class ConnectionPool:
    """One store's use of the shared connections. It reconnects on demand, and calls `set_up` once per connection."""

    def __init__(self, url: PostgresUrl, set_up: Callable[[Connection], Awaitable[None]] | None = None) -> None:
        self.is_open: bool = False
        """Set this once the store has opened. Failures that a failover can cause are then retryable."""
        self._url = url
        self._set_up = set_up
        self._lock_timeout = lock_timeout(url.timeout)
        self._shared = self._share()
        self._shared.users += 1
        self.waits: Waits = self._shared.waits
        self._closed = False

    def _share(self) -> SharedConnections:
        self._pools = _POOLS.get({})
        _POOLS.set(self._pools)
        waits = Waits(trio.CapacityLimiter(MAX_CONNECTIONS))
        return self._pools.setdefault(self._url.login, SharedConnections(self._url, waits))

    def random(self) -> float:
        """Return a number from 0 to 1. A forked child draws other numbers than its parent and its siblings."""
        return self._shared.random()

    def lock_timeout(self) -> int:
        """Return the milliseconds for which a write may wait for a lock."""
        return self._lock_timeout

    @property
    def is_direct(self) -> bool:
        """Whether the latest connection had no pooler."""
        return self._shared.is_direct

    @property
    def has_transaction_timeout(self) -> bool:
        """See `Connection.has_transaction_timeout`. This is the value of the latest connection."""
        return self._shared.has_transaction_timeout

    @property
    def listener(self) -> Listener:
        return self._shared.listener

    def is_new_loss(self, epoch: int) -> bool:
        """Return True to only one of the stores that find data missing in an epoch."""
        is_new, self._shared.last_loss = epoch != self._shared.last_loss, epoch
        return is_new

    def close(self) -> None:
        """Refuse further calls. The last user closes unused connections now, and the others when their calls end."""
        if not self._closed:
            self._closed, shared = True, self._shared
            shared.users -= 1
            if not shared.users:
                del self._pools[self._url.login]
                shared.close_idle()
                while shared.abandoned:
                    shared.abandoned.pop().close()

    async def run(
        self,
        operation: str,
        sql: str,
        parameters: Sequence[bytes | None] | None,
        *,
        write: bool = False,
        kind: CallKind = "ordinary",
        extra_time: float = 0.0,
    ) -> PGresult:
        """Run a statement, or a script if `parameters` is None. Raises `StoreError` or `StoreClosed`.

        Bulk transfers leave a connection for ordinary calls, and those leave one for renewals.
        """
        await trio.lowlevel.checkpoint_if_cancelled()
        shared = self._shared
        needed = (shared.bulk, shared.ordinary, shared.slots)[("bulk", "ordinary", "renewal").index(kind) :]
        held: list[trio.Semaphore] = []
        try:
            for slots in needed:
                try:
                    slots.acquire_nowait()  # This saves an event loop pass.
                except trio.WouldBlock:
                    await self._wait_for_slot(slots, operation)
                held.append(slots)
            if self._closed:
                raise StoreClosed(self._url.uid)
            result = await self._run(operation, sql, parameters, write, self._url.timeout + extra_time)
            shared.succeeded += kind != "renewal"
            return result
        finally:
            for slots in held:
                slots.release()

    async def _run(
        self, operation: str, sql: str, parameters: Sequence[bytes | None] | None, write: bool, seconds: float
    ) -> PGresult:
        shared = self._shared
        if shared.abandoned:
            await self._cancel(shared.abandoned.pop(), shared)
        idle = shared.take_idle()
        while True:
            connection = idle or await connect(self._url, operation, self.waits, is_open=self.is_open)
            connection.timeout, shared.is_direct = seconds, connection.is_direct
            shared.has_transaction_timeout = connection.has_transaction_timeout
            write_sent = is_reusable = False
            try:
                if not connection.has_set_strings:
                    await connection.use_standard_strings()
                if self._set_up is not None and self not in connection.set_up_for:
                    await self._set_up(connection)
                    connection.set_up_for.add(self)
                if parameters and sql not in connection.prepared:  # One without parameters is too rare to prepare.
                    await connection.prepare(sql)
                write_sent = write
                result = await connection.execute(sql, parameters, write=write)
                is_reusable = True
                return result
            except trio.Cancelled:
                with shielded_cleanup(REPLY_GRACE):
                    is_reusable = connection.is_busy and await connection.discard_reply()  # noqa: ASYNC102 (shielded)
                raise
            except StatementFailed as failure:
                shared.close_idle()  # After a failover or network fault, each of them would fail a call too.
                if idle is None or write_sent or failure.sqlstate or isinstance(failure, StatementTimedOut):
                    raise statement_error(self._url, operation, failure, write_sent=write_sent) from None
                idle = None  # The pooled connection was dead and nothing was written, so retry once.
            finally:
                if is_reusable and shared.users:
                    shared.idle.append((connection, time.monotonic()))
                elif connection.is_busy:
                    await self._abandon(connection, shared)  # noqa: ASYNC102 (shields itself)
                else:
                    connection.close()

    async def _abandon(self, connection: Connection, shared: SharedConnections) -> None:
        with shielded_cleanup(CANCEL_GRACE):
            await self._cancel(connection, shared)

    async def _cancel(self, connection: Connection, shared: SharedConnections) -> None:
        try:
            await connection.cancel()
        finally:
            if connection.is_busy and shared.users:
                shared.abandoned.append(connection)
            else:
                connection.close()

    async def _wait_for_slot(self, slots: trio.Semaphore, operation: str) -> None:
        """The timeout restarts while other calls succeed, so that waiting behind them does not count."""
        succeeded = -1
        while succeeded != (succeeded := self._shared.succeeded):
            with trio.move_on_after(self._url.timeout):
                await slots.acquire()
                return
        raise StoreUnavailable(self._url.uid, operation, f"no connection was free within {self._url.timeout:g} s")
