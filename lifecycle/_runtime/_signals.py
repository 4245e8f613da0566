"""SIGINT and SIGTERM handling: the first request starts a graceful shutdown, and later ones force it."""

import os
import signal
from collections.abc import AsyncIterator, Callable
from contextlib import ExitStack
from typing import Final, NoReturn

import trio

from lifecycle._errors import signals_unavailable
from lifecycle._report._publish import flush_output
from lifecycle._util._environment import simulated_environment
from lifecycle._util._fork import save_signal_handlers

from ._stop_requests import STOP_SIGNALS, RepeatFilter
lazy from ._watchdog import DeadlineWatchdog

SIGTERM_STATUS: Final = 128 + signal.SIGTERM
"""The exit status where SIGTERM cannot end the process: in the watchdog's thread, and in process 1."""


def end_by_sigterm() -> NoReturn:
    """Flush logs and standard streams, then let SIGTERM take its default action. Call it in the main thread."""
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    flush_output()
    signal.raise_signal(signal.SIGTERM)
    os._exit(SIGTERM_STATUS)


def take_signals(stack: ExitStack, runtime: str, watchdog: DeadlineWatchdog | None, *others: int) -> AsyncIterator[int]:
    """Handle SIGINT, SIGTERM and `others`, and run `watchdog`, until `stack` closes.

    The result omits a SIGTERM that only repeats the first signal. Raises `ContractViolation` outside the main thread.
    """
    if (environment := simulated_environment()) is not None:  # The watchdog would exit the real process.
        return stack.enter_context(environment.open_signal_receiver(*STOP_SIGNALS, *others))
    save_signal_handlers(*STOP_SIGNALS)
    repeats = RepeatFilter(trio.lowlevel.current_clock().current_time) if watchdog is None else watchdog.repeats
    stack.callback(repeats.cover_late_repeat)
    try:
        signals = stack.enter_context(trio.open_signal_receiver(*STOP_SIGNALS, *others))
    except RuntimeError as exc:
        raise signals_unavailable(runtime) from exc
    stack.enter_context(watchdog or repeats)
    return signals


async def watch_signals(
    runtime: str,
    drain: Callable[[int], object],
    now: Callable[[], object],
    watchdog: DeadlineWatchdog | None,
    *,
    task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Call `drain` with the first signal and `now` on each later one, until cancelled.

    Calls `task_status.started` once the handlers are installed. Raises `ContractViolation` outside the main thread.
    """
    with ExitStack() as stack:
        signals = take_signals(stack, runtime, watchdog)
        task_status.started()
        drain(await anext(signals))
        async for _ in signals:
            now()
