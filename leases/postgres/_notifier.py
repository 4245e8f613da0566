"""Keep writing while the server rejects `NOTIFY`, as it does when its queue is full."""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING, Final, TypeVar, final

from lifecycle._util._rate_limited_log import RateLimitedLog

from .._errors import PermissionRefused, ServerError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

T = TypeVar("T")

HINT_PAUSE: Final = 10.0
"""The seconds for which writes send no hint after the server has rejected one."""


@final
class Notifier:
    """Decides whether one store's writes notify. The server checks its queue at the commit, so no routine can."""

    def __init__(self, uid: str, now: Callable[[], float]) -> None:
        self._now = now
        self._resume_at = -inf
        self._log = RateLimitedLog("tenure.leases.postgres", now, store=uid)

    @property
    def is_paused(self) -> bool:
        return self._now() < self._resume_at

    async def write(self, with_hint: Callable[[], Awaitable[T]], without: Callable[[], Awaitable[T]]) -> T:
        """Make a write that notifies. If the server rejects it, make the same write without the notification."""
        if self.is_paused:
            return await without()
        try:
            return await with_hint()
        except (ServerError, PermissionRefused) as error:  # The write had no effect.
            problem = str(error).rstrip(".")
        reply = await without()
        self._resume_at = self._now() + HINT_PAUSE
        text = (
            "Cannot send NOTIFY, so other processes find changes later, by polling: %s. If the queue is full, end the "
            "session that listens inside a long transaction."
        )
        self._log.warning("notify", text, problem)
        return reply
