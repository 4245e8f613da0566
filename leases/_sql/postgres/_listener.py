"""Receive change hints through `LISTEN`, on one connection for all stores of a database.

After writes, a store sends `NOTIFY` on the channel `tenure`. If a notification is lost, polling finds the change within
two seconds.
"""

from collections.abc import Callable, Generator
from contextlib import closing, contextmanager
from math import inf
from typing import Final, final

import psycopg
import trio

from leases._errors import LeasesError
from lifecycle._util._backoff import backoff_delay
from lifecycle._util._logs import get_logger

from ._connect import connect
from ._error_mapping import StatementFailed
lazy from ._connection import Connection
lazy from ._url import PostgresUrl

CHANNEL: Final = "tenure"
"""The channel of the coordination store. An unknown payload on it makes every watch read the log."""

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
    """Passes each notification on `CHANNEL` to all `subscribers`, and an empty one whenever some may have been missed.

    A higher layer can `subscribe` to a channel of its own on the same connection.
    """

    def __init__(self, url: PostgresUrl) -> None:
        self.subscribers: list[Callable[[bytes], None]] = []
        self.is_listening: bool = False
        self._url = url
        self._other_subscribers: dict[str, list[Callable[[bytes], None]]] = {}
        self._other_channels: set[str] = set()
        """Those on which the current connection listens."""
        self._waiting = trio.CancelScope()
        self._running = trio.Lock()
        self._session = trio.CancelScope()
        self._expects_hints = False  # whether there is a connection, and reason to believe that it can receive any
        self._has_received = False
        self._replacements = 0  # of silent connections, since the last notification

    @contextmanager
    def subscribe(self, channel: str, subscriber: Callable[[bytes], None]) -> Generator[None]:
        """Pass on the notifications of another channel in a `with` block, and an empty one when they begin to arrive.

        `channel` must be an SQL identifier in lowercase.
        """
        self._other_subscribers.setdefault(channel, []).append(subscriber)
        if channel not in self._other_channels:
            self._waiting.cancel()
        try:
            yield
        finally:
            self._other_subscribers[channel].remove(subscriber)

    def notify_locally(self, channel: str, payload: bytes) -> None:
        """Pass on a notification that this process has sent, unless it will come back from the server."""
        if not (channel in self._other_channels and self.is_listening):
            self._publish_other(channel, payload)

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
                    await self._listen_on_other_channels(connection)
                    with trio.CancelScope() as self._waiting:
                        await self._receive(connection)
            finally:
                self.is_listening = self._expects_hints = False
                self._other_channels.clear()
                self._publish(b"")

    async def _listen_on_other_channels(self, connection: Connection) -> None:
        def first_missing() -> str | None:
            wanted = (channel for channel, subscribers in self._other_subscribers.items() if subscribers)
            return next((channel for channel in wanted if channel not in self._other_channels), None)

        while (channel := first_missing()) is not None:
            await connection.execute(f"LISTEN {channel}", None)
            self._other_channels.add(channel)
            self._publish_other(channel, b"")
            if not connection.is_direct:  # The statement has dropped any notifications.
                self._publish(b"")

    async def _receive(self, connection: Connection) -> None:
        while True:
            while (notification := connection.pgconn.notifies()) is not None:
                if (channel := notification.relname.decode(errors="replace")) != CHANNEL:
                    self._publish_other(channel, notification.extra)
                    continue
                # A pooler in transaction mode accepts LISTEN, but forwards nothing.
                self.is_listening = self._expects_hints = self._has_received = True
                self._session.deadline, self._replacements = inf, 0
                self._publish(notification.extra)
            await trio.lowlevel.wait_readable(connection.pgconn.socket)
            connection.pgconn.consume_input()

    def _publish_other(self, channel: str, payload: bytes) -> None:
        for subscriber in self._other_subscribers.get(channel, ()):
            subscriber(payload)

    def _publish(self, payload: bytes) -> None:
        for subscriber in self.subscribers:
            subscriber(payload)
