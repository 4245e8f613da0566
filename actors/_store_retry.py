"""The one policy for store errors in background work: warn (rate limited), back off and try again."""

from collections.abc import Awaitable, Callable
from typing import Final

import trio

from leases import LeasesError
from lifecycle._util._exceptions import mark_handled

from ._supervision._backoff import Backoff
lazy from ._store_context import StoreContext

BACKOFF: Final = Backoff(0.02, max=1.0, jitter=0.5)
_CHANNEL_BACKOFF: Final = Backoff(0.02, max=2.0, jitter=0.5)


class CallRetry:
    """The state of one operation. `action` completes the sentence "App NAME cannot ..." in the log."""

    __slots__ = ("_backoff", "_context", "_failures", "_problem", "_recovered")

    def __init__(self, context: StoreContext, action: str, subject: str = "", backoff: Backoff = BACKOFF) -> None:
        self._context = context
        subject = subject or f"App {context.cluster}"
        self._problem = f"{subject} cannot {action}"
        self._recovered = f"{subject} can {action} again"
        self._backoff = backoff
        self._failures = 0

    @property
    def is_failing(self) -> bool:
        """Whether the last try has failed."""
        return self._failures > 0

    def warn(self, error: Exception) -> None:
        """Log the error, unless the same kind was logged recently for this operation."""
        kind, problem, text = type(error).__name__, self._problem, "%s, retrying. %s: %s"
        self._context.warnings.warning(f"{problem}: {kind}", text, problem, kind, error, failing=problem)

    async def wait(self, error: Exception) -> None:
        """Log the error and back off."""
        self.warn(error)
        mark_handled(error)
        await self.sleep()

    async def sleep(self) -> None:
        """Back off. The delay grows with each consecutive failure."""
        self._failures += 1
        await trio.sleep(self._backoff.delay(self._failures, self._context.random))

    def reset(self) -> None:
        """Record a success."""
        self._failures = 0
        self.log_recovery()

    def log_recovery(self) -> None:
        """Log that the operation works again, if any instance for it has logged a failure. The backoff remains."""
        if self._problem in (recovery := self._context.warnings.recovery):
            recovery.succeeded(self._problem, "%s", self._recovered)

    async def call[T](self, operation: Callable[[], Awaitable[T]]) -> T:
        """Repeat an idempotent store call until it succeeds."""
        while True:
            try:
                result = await operation()
            except LeasesError as error:
                await self.wait(error)
            else:
                self.reset()
                return result


class StoreRetry(CallRetry):
    """The same for an operation on a channel."""

    __slots__ = ()

    def __init__(self, context: StoreContext, channel: str, action: str) -> None:
        super().__init__(context, action, f"Channel {channel}:", _CHANNEL_BACKOFF)
