"""Blocking calls that are never abandoned, so that no thread still uses a file after its caller has moved on."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Generic, TypeVar, cast, final

import trio

from lifecycle import LaneFull, LaneQueueTimedOut, LaneTaskTimedOut, LifecycleError

if TYPE_CHECKING:
    from collections.abc import Callable

    from lifecycle import RunBlocking

T = TypeVar("T")

POLL_INTERVAL: Final = 0.01
"""Seconds between checks on a slow call, and between attempts to submit one."""


@final
class _TrackedCall(Generic[T]):
    """A function call that records whether it has started, and its outcome."""

    __slots__ = ("_error", "_fn", "_result", "is_begun", "is_over")

    def __init__(self, fn: Callable[[], T]) -> None:
        self._fn = fn
        self._result: T | None = None
        self._error: Exception | None = None
        self.is_begun = False
        self.is_over = False

    def use_log(self) -> None:
        self.is_begun = True
        try:
            self._result = self._fn()
        except Exception as error:
            self._error = error
        finally:
            self.is_over = True

    def end(self) -> T:
        if self._error is not None:
            raise self._error
        return cast("T", self._result)


async def run_to_completion(run_blocking: RunBlocking, fn: Callable[[], T]) -> T:
    """Run `fn` in a thread pool and return its result or raise its error.

    Waits through cancellation, pool timeouts and a full pool. Raises `LifecycleError` if the pool rejects the call for
    another reason.
    """
    work = _TrackedCall(fn)
    with trio.CancelScope(shield=True):
        while not work.is_over:
            if work.is_begun:  # the pool timed out, but the thread is still running
                await trio.sleep(POLL_INTERVAL)
                continue
            try:
                await run_blocking(work.use_log)
            except (LaneFull, LaneQueueTimedOut):
                await trio.sleep(POLL_INTERVAL)
            except LaneTaskTimedOut:
                work.is_begun = True
            except LifecycleError:
                if not work.is_begun:
                    raise
    return work.end()
