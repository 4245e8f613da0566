"""A logger wrapper that suppresses repeated warnings."""

from collections import OrderedDict
from collections.abc import Callable
from typing import final

import trio

from ._logs import GuardedLogger, get_logger
from ._recovery_log import RecoveryLog

INTERVAL = 30.0
"""Minimum seconds between two warnings with the same cause."""

MAX_CAUSES = 10_000
MAX_OLD_CAUSES = 256
"""Up to this many, a cause outlasts its interval, so that its next warning can count the suppressed ones."""


@final
class RateLimitedLog:
    """A log that emits at most one warning per cause every `INTERVAL` seconds.

    `logger` is a logger or its full name, and `context` is added to every record. The `suppressed` attribute of a
    warning counts the warnings with the same cause that were dropped since the previous one.
    """

    __slots__ = ("_context", "_log", "_logged_at", "_now", "_suppressed", "recovery")

    def __init__(
        self, logger: str | GuardedLogger, now: Callable[[], float] = trio.current_time, /, **context: object
    ) -> None:
        self._now = now
        self._log = get_logger(logger) if isinstance(logger, str) else logger
        self._context = context
        self._logged_at: OrderedDict[str, float] = OrderedDict()
        self._suppressed: dict[str, int] = {}
        self.recovery: RecoveryLog = RecoveryLog(self._log, now, **context)

    def warning(
        self,
        cause: str,
        message: str,
        *args: object,
        exc_info: BaseException | None = None,
        failing: str | None = None,
        **extra: object,
    ) -> None:
        """Log a warning unless one with the same `cause` was logged recently. `failing` is a subject of `recovery`."""
        now = self._now()
        is_recent = now < self._logged_at.get(cause, -INTERVAL) + INTERVAL
        if failing is not None:
            self.recovery.failed(failing, is_logged=not is_recent)
        if is_recent:
            self._suppressed[cause] = self._suppressed.get(cause, 0) + 1
            return
        self._logged_at[cause] = now
        self._logged_at.move_to_end(cause)
        suppressed = self._suppressed.pop(cause, 0)
        self._forget_oldest(now)
        extra = {**self._context, "cause": cause, "suppressed": suppressed, **extra}
        self._log.warning(message, *args, exc_info=exc_info, extra=extra)

    def _forget_oldest(self, now: float) -> None:
        while len(self._logged_at) > MAX_OLD_CAUSES:
            cause, logged_at = next(iter(self._logged_at.items()))
            if now < logged_at + INTERVAL and len(self._logged_at) <= MAX_CAUSES:
                return
            del self._logged_at[cause]
            self._suppressed.pop(cause, None)
