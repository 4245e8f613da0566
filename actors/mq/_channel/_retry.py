"""The one policy for store errors: warn (rate limited), back off and try again."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, TypeVar, final

import trio

from actors._supervision._backoff import Backoff
from leases import LeasesError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from ._client_context import ClientContext

T = TypeVar("T")

_BACKOFF: Final = Backoff(0.02, max=2.0, jitter=0.5)


@final
class StoreRetry:
    """Backoff state for one operation on one channel. `action` completes the sentence "Cannot ..." in the log."""

    __slots__ = ("_action", "_channel", "_context", "_failures")

    def __init__(self, context: ClientContext, channel: str, action: str) -> None:
        self._context = context
        self._channel = channel
        self._action = action
        self._failures = 0

    def warn(self, error: Exception) -> None:
        """Log the error, unless the same kind was logged recently for this action and channel."""
        kind, action, channel = type(error).__name__, self._action, self._channel
        message = "Channel %s: cannot %s, retrying. %s: %s"
        self._context.warnings.warning(f"{channel} {action}: {kind}", message, channel, action, kind, error)

    async def wait(self, error: Exception) -> None:
        """Log the error and back off."""
        self.warn(error)
        await self.sleep()

    async def sleep(self) -> None:
        """Back off. The delay grows with each consecutive failure."""
        self._failures += 1
        await trio.sleep(_BACKOFF.delay(self._failures, self._context.random))

    def reset(self) -> None:
        """Record a success."""
        self._failures = 0

    async def call(self, operation: Callable[[], Awaitable[T]]) -> T:
        """Repeat an idempotent store call until it succeeds."""
        while True:
            try:
                result = await operation()
            except LeasesError as error:
                await self.wait(error)
            else:
                self.reset()
                return result
