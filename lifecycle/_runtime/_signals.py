"""SIGINT and SIGTERM as requests to stop: the first drains, each further one ends everything at once."""

from __future__ import annotations

from contextlib import ExitStack
from typing import TYPE_CHECKING, Literal

import trio

from lifecycle._errors import SignalsUnavailable

from ._watchdog import STOP_SIGNALS, DeadlineWatchdog

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable


class SignalPolicy:
    """Decides what a signal means. Knows no clock and no tree."""

    __slots__ = ("_received",)

    def __init__(self) -> None:
        self._received = 0

    def receive(self) -> Literal["drain", "now"]:
        """What the signal that has just come asks for. Both signals count alike."""
        self._received += 1
        return "drain" if self._received == 1 else "now"


def take_signals(stack: ExitStack, runtime: str, watchdog: DeadlineWatchdog | None) -> AsyncIterator[int]:
    """Handle SIGINT and SIGTERM and run `watchdog` until `stack` closes.

    Raises `SignalsUnavailable` outside the main thread.
    """
    try:
        signals = stack.enter_context(trio.open_signal_receiver(*STOP_SIGNALS))
    except RuntimeError as exc:
        raise SignalsUnavailable(runtime) from exc
    if watchdog is not None:
        stack.enter_context(watchdog)
    return signals


async def watch_signals(
    runtime: str,
    drain: Callable[[], object],
    now: Callable[[], object],
    watchdog: DeadlineWatchdog | None,
    *,
    task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Call `drain` at the first signal and `now` at each further one, until cancelled.

    Reports itself started when the signals are taken over; raises `SignalsUnavailable` when they cannot be.
    """
    policy = SignalPolicy()
    with ExitStack() as stack:
        signals = take_signals(stack, runtime, watchdog)
        task_status.started()
        async for _ in signals:
            if policy.receive() == "drain":
                drain()
            else:
                now()
