"""A pool whose calls block, for threads, greenlets, signal handlers and forked children.

Invariants:
- Its coroutines never suspend. They wait only in calls that gevent patches, and look those up each time.
- All code that they reach, from `PostgresJobs` down to `Connection`, waits and reads the clock only through `Waits`. It
  holds no lock, and treats any exception during a write as an unknown outcome.

Design: Callers stand in a line, and the first `MAX_CONNECTIONS` each use a connection. The line and the idle
connections are lists that change in single operations, so there is no lock that a fork or a signal could find held.
"""

import os
import socket
import threading
import time
from collections.abc import Callable, Generator, Sequence
from concurrent.futures import Future, wait
from contextlib import closing, contextmanager, suppress
from contextvars import ContextVar, copy_context
from functools import partial
from math import inf
from typing import Any, Final, final

import psycopg
import trio
lazy from psycopg.pq.abc import PGresult

from leases._errors import StoreUnavailable

from ._connection import Connection, Waits, poll_socket
from ._pool import CANCEL_GRACE, MAX_CONNECTIONS, CallKind, ConnectionPool, SharedConnections
from ._settings import lock_timeout

_MIN_TIMEOUT: Final = 1.0
"""Seconds that a statement gets, even if the caller's deadline is closer."""
_TIME_LIMIT: Final = ContextVar[float]("tenure_postgres_time_limit")
"""The most seconds for each statement of the current call."""
_CUTOFF: Final = ContextVar[float]("tenure_postgres_cutoff", default=inf)
"""The time at which every wait of the current call ends, including those for a connection."""


@contextmanager
def _without_cutoff() -> Generator[None]:
    with _CUTOFF.set(inf):
        yield


@final
class BlockingWaits(Waits):
    """Reading a file has no timeout. A lookup has those of the resolver, unless the call has a cutoff."""

    now: Callable[[], float] = staticmethod(time.monotonic)

    def limit(self, seconds: float) -> float:
        return max(0.0, min(seconds, _CUTOFF.get() - time.monotonic()))

    async def checkpoint(self) -> None:
        pass

    async def ready(self, descriptor: int, event: int, seconds: float) -> bool:
        return poll_socket(descriptor, event, self.limit(seconds))

    async def call[T](self, function: Callable[[], T], seconds: float) -> T:
        return function()

    async def resolve(self, host: str, seconds: float) -> Sequence[tuple[Any, ...]]:
        look_up = partial(socket.getaddrinfo, host, None, type=socket.SOCK_STREAM)
        return look_up() if _CUTOFF.get() == inf else _call_in_thread(look_up, self.limit(seconds))


def _call_in_thread[T](function: Callable[[], T], seconds: float) -> T:
    """Raise `trio.TooSlowError` after `seconds`, and leave the thread behind."""
    future = Future[T]()

    def run() -> None:
        try:
            future.set_result(function())
        except Exception as error:
            future.set_exception(error)

    try:
        threading.Thread(target=run, name="tenure lookup", daemon=True).start()
    except RuntimeError:  # The process is exiting, or at its limit of threads.
        run()
    if not wait([future], seconds).done:
        raise trio.TooSlowError
    return future.result()


@final
class _Place:
    """A caller's place in the line. One that has to wait makes a lock then, when gevent may have patched it."""

    wake_up: Callable[[], None] | None = None


@final
class BlockingPool(ConnectionPool):
    """It shares no connection with other pools. Use `run` only inside `call`."""

    def _share(self) -> SharedConnections:
        self._pid, self._line = os.getpid(), list[_Place]()
        return SharedConnections(self._url, BlockingWaits())

    def check_process(self) -> None:
        """In a forked child, drop the parent's connections. psycopg closes only those of its own process."""
        if self._pid != (pid := os.getpid()):
            shared = SharedConnections(self._url, self.waits)
            shared.users = self._shared.users
            self._shared, self._line, self._pid = shared, [], pid

    def close(self) -> None:
        """Disconnect. Later calls still work, but keep no connection."""
        self.check_process()
        self._shared.users = 0
        self._shared.close_idle()

    def call[T](self, operation: str, function: Callable[[], T], deadline: float, cutoff: float = inf) -> T:
        """Wait for a turn, and call a function that runs statements. The times are by `time.monotonic`.

        `deadline` limits the wait for the turn and each statement. `cutoff` ends the whole call, except for a repair
        and the `CANCEL_GRACE` of an unfinished statement.
        """
        self.check_process()
        line, place, context = self._line, _Place(), copy_context()
        try:
            line.append(place)
            if line.index(place) >= MAX_CONNECTIONS:
                self._wait_for_turn(line, place, min(deadline, cutoff), operation)
            context.run(_CUTOFF.set, cutoff)
            seconds = context.run(self.waits.limit, max(_MIN_TIMEOUT, deadline - time.monotonic()))
            context.run(_TIME_LIMIT.set, seconds)
            return context.run(function)
        finally:
            try:
                line.remove(place)
            except ValueError:  # It was interrupted before it had joined.
                pass
            finally:
                for first in line[:MAX_CONNECTIONS]:
                    if (wake_up := first.wake_up) is not None:  # Its own thread can reset it at any time.
                        with suppress(RuntimeError):  # It is awake already.
                            wake_up()

    def _wait_for_turn(self, line: list[_Place], place: _Place, deadline: float, operation: str) -> None:
        asleep = threading.Lock()
        asleep.acquire()
        place.wake_up = asleep.release
        while line.index(place) >= MAX_CONNECTIONS:
            if (left := deadline - time.monotonic()) <= 0:
                raise StoreUnavailable(self._url.uid, operation, "no connection was free")
            asleep.acquire(timeout=left)
        place.wake_up = None

    def lock_timeout(self) -> int:
        return self._lock_timeout if (limit := _TIME_LIMIT.get()) >= self._url.timeout else lock_timeout(limit)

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
        seconds = self._url.timeout + extra_time
        if operation == "repair":  # If the deadline undid a repair, each later call would lock the table again.
            with _without_cutoff():
                return await self._run(operation, sql, parameters, write, seconds)
        return await self._run(operation, sql, parameters, write, min(seconds, _TIME_LIMIT.get()))

    async def _abandon(self, connection: Connection, shared: SharedConnections) -> None:
        """Try to end a backend that waits for a standby, which disconnecting does not."""
        self.check_process()
        with closing(connection), _without_cutoff(), suppress(psycopg.OperationalError, trio.TooSlowError):
            # A child must leave its parent's statement alone. Before version 17, libpq's request has no timeout.
            if shared is self._shared and psycopg.capabilities.has_cancel_safe():
                await connection.request_cancel(CANCEL_GRACE)
