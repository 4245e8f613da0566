"""Log that something works again, after its failure was logged."""

from collections.abc import Callable
from typing import Final, final

import trio

lazy from ._logs import GuardedLogger

MAX_SUBJECTS: Final = 1024


@final
class RecoveryLog:
    """The *subjects*, such as endpoints or operations, that are failing. `context` is added to every record."""

    __slots__ = ("_context", "_failing", "_log", "_now")

    def __init__(self, log: GuardedLogger, now: Callable[[], float] = trio.current_time, /, **context: object) -> None:
        self._log = log
        self._now = now
        self._context = context
        self._failing: dict[str, tuple[float, bool]] = {}
        """The time of each subject's first failure, and whether the log shows any of its failures."""

    def __contains__(self, subject: str) -> bool:
        return subject in self._failing

    def failed(self, subject: str, *, is_logged: bool = True) -> None:
        """Record a failure. If a rate limit hides all failures of an outage, its end is not logged either."""
        since, was_logged = self._failing.get(subject, (self._now(), False))
        self._failing[subject] = since, was_logged or is_logged
        if len(self._failing) > MAX_SUBJECTS:
            del self._failing[next(iter(self._failing))]

    def succeeded(self, subject: str, message: str, *args: object, **extra: object) -> None:
        """Record a success. If it ends a logged outage, log `message` and the outage's length at the INFO level."""
        if subject in self._failing:
            since, is_logged = self._failing.pop(subject)
            if is_logged:
                text = f"{message}, %.1f s after the first failure"
                self._log.info(text, *args, max(0.0, self._now() - since), extra={**self._context, **extra})

    def forget(self, subject: str) -> None:
        """End an outage that another line of the log covers."""
        self._failing.pop(subject, None)
