"""The policy for errors of the job table in background work: warn, back off and try again."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, final

import trio

from actors._supervision._backoff import Backoff

if TYPE_CHECKING:
    from actors.mq._channel._client_context import ClientContext

BACKOFF: Final = Backoff(0.02, max=1.0, jitter=0.5)


@final
class CallRetry:
    """The state of one operation. `action` completes the sentence "App NAME cannot ..." in the log."""

    def __init__(self, stores: ClientContext, action: str) -> None:
        self._stores = stores
        self._action = action
        self._failures = 0

    @property
    def is_failing(self) -> bool:
        """Whether the last try has failed."""
        return self._failures > 0

    async def wait(self, error: Exception) -> None:
        """Log the error, unless the same kind was logged recently, and back off."""
        kind, text = type(error).__name__, "App %s cannot %s, retrying. %s: %s"
        self._failures += 1
        self._stores.warnings.warning(f"{self._action}: {kind}", text, self._stores.cluster, self._action, kind, error)
        await trio.sleep(BACKOFF.delay(self._failures, self._stores.random))

    def reset(self) -> None:
        """Record a success."""
        self._failures = 0
