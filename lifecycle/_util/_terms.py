"""A leader's term, which lets the work below it notice that a pause has cost the process its lock.

Design: After a pause, all timers are due at once. The loss of the lock then needs several rounds of the scheduler to
reach the leader's children, in which they would start new work. So they read the clock before each run and message.
"""

from collections.abc import Callable
from contextvars import ContextVar
from typing import Final, Self, final

import trio

_CURRENT: Final[ContextVar[Term | None]] = ContextVar("tenure_term", default=None)


@final
class Term:
    """One period as the leader, as a context manager inside the lock's block. `check` raises if the lock is lost."""

    def __init__(self, check: Callable[[], None]) -> None:
        self._check: Callable[[], None] | None = check
        self._ended = trio.Event()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._check = None
        self._ended.set()

    def make_current(self) -> None:
        """Make this the term of the current task, and of the tasks and actors that it starts."""
        _CURRENT.set(self)

    def has_expired(self) -> bool:
        """Return whether the lock is lost, in which case the leader's children are about to be killed."""
        try:
            if self._check is not None:
                self._check()
        except Exception:  # The lock's own block raises it.
            return True
        return False

    async def wait_ended(self) -> None:
        """Wait until the leader's children have ended. Only a task that was started outside the leader returns."""
        await self._ended.wait()


def current_term() -> Term | None:
    """Return the term in which a leader, or one of its descendants, has started the current task."""
    return _CURRENT.get()
