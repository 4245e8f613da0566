"""Shield a component's last call to its server, except from the end of the process.

A call such as the release of a lock must survive cancellation, or others would wait for a lease to expire. But a
runtime ends the process if a task outlives its deadline, which skips all other cleanup. So the call gives up first.

Rejected: Ending the call at every shutdown deadline. Where the process goes on, that delayed a redelivery by 84 s.
"""

from collections.abc import Generator
from math import inf
from typing import Final, final

import trio

from ._context_manager import contextmanager

MARGIN: Final = 0.1
"""The most seconds that a call leaves for the cleanup after it. A call that begins late leaves half of what remains."""


@final
class _Cleanups:
    """The state of one Trio run."""

    def __init__(self) -> None:
        self.scopes: set[trio.CancelScope] = set()
        self.exit_times: dict[object, float] = {}
        """When each runtime that is shutting down will end the process."""

    def limit(self, scope: trio.CancelScope) -> None:
        exit_time = min(self.exit_times.values(), default=inf)
        margin = min(MARGIN, (exit_time - trio.current_time()) / 2)
        scope.deadline = min(scope.deadline, exit_time - margin)


_OF_RUN: Final = trio.lowlevel.RunVar[_Cleanups | None]("tenure_shielded_cleanups", default=None)


def _cleanups() -> _Cleanups:
    if (cleanups := _OF_RUN.get()) is None:
        _OF_RUN.set(cleanups := _Cleanups())
    return cleanups


@contextmanager
def shielded_cleanup(timeout: float) -> Generator[trio.CancelScope]:
    """Like `trio.move_on_after(timeout, shield=True)`, but also move on before an overrun would end the process."""
    cleanups = _cleanups()
    with trio.move_on_after(timeout, shield=True) as scope:
        cleanups.limit(scope)
        cleanups.scopes.add(scope)
        try:
            yield scope
        finally:
            cleanups.scopes.remove(scope)


def set_exit_time(runtime: object, exit_time: float) -> None:
    """Record that `runtime` ends the process at `exit_time` on Trio's clock, if any of its tasks still runs."""
    cleanups = _cleanups()
    cleanups.exit_times[runtime] = exit_time
    for scope in cleanups.scopes:
        cleanups.limit(scope)


def clear_exit_time(runtime: object) -> None:
    """Record that `runtime` has finished."""
    _cleanups().exit_times.pop(runtime, None)
