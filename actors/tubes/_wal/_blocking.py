"""Blocking calls that are never abandoned, so that no thread still uses a file after its caller has moved on."""

from collections.abc import Callable
from typing import Final

import outcome
import trio

from lifecycle import LaneFull, LaneQueueTimedOut, LaneTaskTimedOut, LifecycleError
lazy from lifecycle import RunBlocking

POLL_INTERVAL: Final = 0.01
"""Seconds between checks on a slow call, and between attempts to submit one."""


async def run_to_completion[T](run_blocking: RunBlocking, fn: Callable[[], T]) -> T:
    """Run `fn` in a thread pool and return its result or raise its error.

    Waits through cancellation, pool timeouts and a full pool. Raises `LifecycleError` if the pool rejects the call for
    another reason.
    """
    is_begun = False
    results: list[outcome.Outcome[T]] = []

    def use_log() -> None:
        nonlocal is_begun
        is_begun = True
        results.append(outcome.capture(fn))

    with trio.CancelScope(shield=True):
        while not results:
            if is_begun:  # the pool timed out, but the thread is still running
                await trio.sleep(POLL_INTERVAL)
                continue
            try:
                await run_blocking(use_log)
            except LaneFull, LaneQueueTimedOut:
                await trio.sleep(POLL_INTERVAL)
            except LaneTaskTimedOut:
                is_begun = True
            except LifecycleError:
                if not is_begun:
                    raise
    return results.pop().unwrap()
