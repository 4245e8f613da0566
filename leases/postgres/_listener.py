"""Receive change hints through `LISTEN`, on one connection for all stores of a database."""

from __future__ import annotations

from contextlib import closing, contextmanager
from math import inf
from typing import TYPE_CHECKING, Final, final

import psycopg
import trio

from lifecycle._util._backoff import backoff_delay
from lifecycle._util._logs import get_logger

from .._errors import LeasesError
from ._connect import connect
from ._error_mapping import StatementFailed

if TYPE_CHECKING:
    from collections.abc import Callable, Generator

    from ._url import PostgresUrl

CHANNEL: Final = "tenure"
JOB_CHANNEL: Final = "tenure_jobs"
"""Jobs have a channel of their own, because an unknown payload on the other makes every watch read the log."""

# The server keeps every notification until all listeners have it, so it must disconnect one that stopped reading.
_LISTEN: Final = f"SET tcp_user_timeout = '60s'; LISTEN {CHANNEL}"
# To the server, a listener is always idle. PostgreSQL 13 lacks this setting.
_STAY_CONNECTED: Final = "SELECT set_config(name, '0', false) FROM pg_settings WHERE name = 'idle_session_timeout'"

HINT_PATIENCE: Final = 2.0
MAX_HINT_PATIENCE: Final = 300.0
"""Seconds that a missing hint may take before the connection is replaced. They double while that does not help."""

_log = get_logger("tenure.leases.postgres")


@final
class Listener:
    """Passes each notification to all `subscribers`. They get an empty one whenever some may have been missed."""

    def __init__(self, url: PostgresUrl) -> None:
        self.subscribers: list[Callable[[bytes], None]] = []
        self.is_listening: bool = False
        self._url = url
        self._job_subscribers: list[Callable[[bytes], None]] = []
        self._hears_jobs = False
        self._waiting = trio.CancelScope()
        self._running = trio.Lock()
        self._session = trio.CancelScope()
        self._expects_hints = False  # whether there is a connection, and reason to believe that it can receive any
        self._has_received = False
        self._replacements = 0  # of silent connections, since the last notification

    @contextmanager
    def subscribe_to_jobs(self, subscriber: Callable[[bytes], None]) -> Generator[None]:
        """Pass on the notifications of `JOB_CHANNEL` for a `with` block, and an empty one when they begin to arrive."""
        self._job_subscribers.append(subscriber)
        self._waiting.cancel()
        try:
            yield
        finally:
            self._job_subscribers.remove(subscriber)

    def hint_own_workers(self, payload: bytes) -> None:
        """Pass on a notification that this process has sent, unless it will come back from the server."""
        if not (self._hears_jobs and self.is_listening):
            self._publish_jobs(payload)

    def reconnect(self) -> None:
        """Replace the connection, which may lead to a former primary."""
        self._session.cancel()

    def report_missing_hint(self) -> None:
        """Make the watches poll until any notification arrives, and replace the connection if none does."""
        if self._expects_hints and self._session.deadline == inf:
            self._session.relative_deadline = min(HINT_PATIENCE * 2 ** min(self._replacements, 16), MAX_HINT_PATIENCE)
            self.is_listening = False
            self._publish(b"")

    async def run(self) -> None:
        """Listen until cancelled. Each store has such a task, and the next takes over when one closes."""
        async with self._running:
            failures = 0
            while True:
                began = trio.current_time()
                try:
                    with trio.CancelScope() as self._session:
                        await self._listen()
                except (LeasesError, StatementFailed, psycopg.OperationalError) as error:
                    _log.debug("Cannot listen for changes of %s, so watches poll: %s", self._url.uid, error)
                if self._session.deadline <= trio.current_time():
                    self._replacements += 1
                    _log.info("Replacing the LISTEN connection to %s, because it has gone silent.", self._url.uid)
                failures = 1 if trio.current_time() - began > 10 else failures + 1
                await trio.sleep(backoff_delay(failures, 0.05, 5.0))

    async def _listen(self) -> None:
        with closing(await connect(self._url, "listen", is_open=True)) as connection:
            await connection.execute(f"{_STAY_CONNECTED}; {_LISTEN}" if connection.is_direct else _LISTEN, None)
            try:
                self._expects_hints = connection.is_direct or self._has_received
                # If a new connection has not helped, then the writers send no hints.
                self.is_listening = connection.is_direct and self._replacements < 2
                self._publish(b"")
                while True:
                    if self._job_subscribers and not self._hears_jobs:
                        await connection.execute(f"LISTEN {JOB_CHANNEL}", None)
                        self._hears_jobs = True
                        self._publish_jobs(b"")
                        if not connection.is_direct:  # The statement has dropped any notifications.
                            self._publish(b"")
                    while (notification := connection.pgconn.notifies()) is not None:
                        if notification.relname != CHANNEL.encode():
                            self._publish_jobs(notification.extra)
                            continue
                        # A pooler in transaction mode accepts LISTEN, but forwards nothing.
                        self.is_listening = self._expects_hints = self._has_received = True
                        self._session.deadline, self._replacements = inf, 0
                        self._publish(notification.extra)
                    if self._hears_jobs:  # A new subscriber then needs no statement.
                        await trio.lowlevel.wait_readable(connection.pgconn.socket)
                    else:
                        with trio.CancelScope() as self._waiting:
                            await trio.lowlevel.wait_readable(connection.pgconn.socket)
                    connection.pgconn.consume_input()
            finally:
                self.is_listening = self._expects_hints = self._hears_jobs = False
                self._publish(b"")

    def _publish_jobs(self, payload: bytes) -> None:
        for subscriber in self._job_subscribers:
            subscriber(payload)

    def _publish(self, payload: bytes) -> None:
        for subscriber in self.subscribers:
            subscriber(payload)
