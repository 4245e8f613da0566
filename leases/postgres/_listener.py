"""Receive change hints through `LISTEN`, on one connection for all stores of a database."""

from __future__ import annotations

from contextlib import closing
from typing import TYPE_CHECKING, Final, final

import psycopg
import trio

from lifecycle._util._backoff import backoff_delay
from lifecycle._util._logs import get_logger

from .._errors import LeasesError
from ._connect import connect
from ._error_mapping import StatementFailed

if TYPE_CHECKING:
    from collections.abc import Callable

    from ._url import PostgresUrl

CHANNEL: Final = "tenure"

# The server keeps every notification until all listeners have it, so it must disconnect one that stopped reading.
_LISTEN: Final = f"SET tcp_user_timeout = '60s'; LISTEN {CHANNEL}"

_log = get_logger("tenure.leases.postgres")


@final
class Listener:
    """Passes each notification to all `subscribers`. They get an empty one whenever some may have been missed."""

    def __init__(self, url: PostgresUrl) -> None:
        self.subscribers: list[Callable[[bytes], None]] = []
        self.is_listening: bool = False
        self._url = url
        self._running = trio.Lock()
        self._session = trio.CancelScope()

    def reconnect(self) -> None:
        """Replace the connection, which may lead to a former primary."""
        self._session.cancel()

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
                failures = 1 if trio.current_time() - began > 10 else failures + 1
                await trio.sleep(backoff_delay(failures, 0.05, 5.0))

    async def _listen(self) -> None:
        with closing(await connect(self._url, "listen", is_open=True)) as connection:
            await connection.execute(_LISTEN, None)
            try:
                self.is_listening = connection.is_direct
                self._publish(b"")
                while True:
                    while (notification := connection.pgconn.notifies()) is not None:
                        self.is_listening = True  # A pooler in transaction mode accepts LISTEN, but forwards nothing.
                        self._publish(notification.extra)
                    await trio.lowlevel.wait_readable(connection.pgconn.socket)
                    connection.pgconn.consume_input()
            finally:
                self.is_listening = False
                self._publish(b"")

    def _publish(self, payload: bytes) -> None:
        for subscriber in self.subscribers:
            subscriber(payload)
