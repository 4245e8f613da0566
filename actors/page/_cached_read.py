"""A value that is slow to read, and is refreshed in the background only while viewers ask for it."""

from collections.abc import Awaitable, Callable
from math import inf
from typing import Final, final

import trio

from lifecycle._util._logs import get_logger
from lifecycle._util._text import error_text

STALE_AFTER: Final = 5.0
READ_TIMEOUT: Final = 60.0
"""Seconds after which a read in progress marks the value as stale, and after which it is abandoned."""

_log = get_logger("tenure.page")


@final
class CachedRead[T]:
    """The last result of `read`, shared by all viewers.

    Reads are at least `interval` seconds apart, and up to `READ_TIMEOUT` so that they take only a `share` of the time.
    """

    def __init__(self, read: Callable[[], Awaitable[T]], initial: T, interval: float, share: float = 1.0) -> None:
        self._read = read
        self._value = initial
        self._interval = interval
        self._share = share
        self._error: str | None = None
        self._stale_at = inf
        self._read_at: float | None = None
        self._wanted = trio.Event()
        self._pause = trio.CancelScope()

    def hurry(self) -> None:
        """Make the next read wait for no more than `interval`, because the data has changed."""
        self._pause.cancel()

    def get(self) -> T:
        """Return the last value without blocking, and request a refresh."""
        self._wanted.set()
        return self._value

    @property
    def problem(self) -> str | None:
        """The reason that the value is stale, or None."""
        return self._error or ("no response" if trio.current_time() >= self._stale_at else None)

    @property
    def age(self) -> float | None:
        """Seconds since the value was read, or None before that. It is large after a time without viewers."""
        return None if self._read_at is None else round(trio.current_time() - self._read_at, 1)

    async def run(self) -> None:
        """Refresh on request until cancelled."""
        while True:
            await self._wanted.wait()
            self._wanted = trio.Event()
            self._pause = trio.CancelScope()
            self._stale_at = (began := trio.current_time()) + STALE_AFTER
            try:
                with trio.move_on_after(READ_TIMEOUT) as scope:
                    self._value = await self._read()
                    self._read_at = trio.current_time()
                self._error = "no response" if scope.cancelled_caught else None
            except Exception as exc:  # a store failure must not crash the dashboard
                _log.debug("Cannot refresh a dashboard tab", exc_info=exc)
                self._error = error_text(exc) or type(exc).__name__
            self._stale_at = inf
            pause = 0.0 if self._error else (trio.current_time() - began) * (1 / self._share - 1)
            await trio.sleep(self._interval)
            with self._pause:
                await trio.sleep(max(0.0, min(pause, READ_TIMEOUT) - self._interval))
