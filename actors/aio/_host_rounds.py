"""Let asyncio's selector wait for the I/O of a guest run. Trio has no API for that, so this uses its private names.

Whenever a guest run becomes idle, Trio waits for I/O in a worker thread, and the next message must interrupt that wait.
The two thread switches cost several times as much as the message. But an epoll instance is readable while it has
events, so the host can watch it like a socket, and keep Trio's timeout as a timer.

Without epoll, or if Trio lacks one of the names, `can_host_rounds` is false, and Trio uses its thread.
"""

# pyright: reportPrivateUsage=false

import asyncio
from collections.abc import Callable
from contextvars import Context, ContextVar
from functools import cache
from math import ceil
from threading import get_ident
from typing import Any, Final, final

import outcome
import sniffio
import trio
from trio.lowlevel import in_trio_task

from lifecycle._util._trio_internals import unsupported_error

POSTPONE_BY: Final = 0.01
"""Seconds after which a round checks again whether its loop is back in the run's thread."""

IN_CALLBACK: Final = ContextVar("tenure_in_asyncio_callback", default=False)
"""A callback of asyncio sets this in its own context before it wakes a Trio task. That makes the wake-up cheaper."""

_RUN: Final = "trio._core._run"
_NAMES: Final = (
    *("TheIOManager._epoll", "TheIOManager._force_wakeup", "TheIOManager.get_events"),
    *("GuestState.done_callback", "GuestState.runner", "GuestState.unrolled_run_gen"),
    *("Runner.guest_tick_scheduled", "Runner.io_manager", "Runner.main_task_outcome"),
)


@cache
def can_host_rounds() -> bool:
    """Return whether this version of Trio has all the names on this platform."""
    return unsupported_error("A hosted round", *(f"{_RUN}.{name}" for name in _NAMES)) is None


@final
class _Wakeup:
    """Stands in for the socket pair through which Trio interrupts its own wait. A callback is several times cheaper."""

    def __init__(self, sockets: Any, run_round_soon: Callable[[], bool]) -> None:
        self._sockets = sockets
        self._run_round_soon = run_round_soon

    def __getattr__(self, name: str) -> object:
        return getattr(self._sockets, name)

    def wakeup_thread_and_signal_safe(self) -> None:
        if not self._run_round_soon():
            self._sockets.wakeup_thread_and_signal_safe()


@final
class HostRounds:
    """Runs all the rounds of a guest run. `first_round` is the callback that Trio has asked `loop` to call."""

    def __init__(self, loop: asyncio.AbstractEventLoop, first_round: Any) -> None:
        self._loop = loop
        self._guest = first_round.__self__
        self._thread = get_ident()
        self._context = Context()
        io_manager = self._guest.runner.io_manager
        self._descriptor: int = io_manager._epoll.fileno()
        io_manager._force_wakeup = _Wakeup(io_manager._force_wakeup, self._run_round_soon)
        self._is_watching = False
        self._next_round: asyncio.Handle = loop.call_soon(self._run_round, True)

    def _run_round_soon(self) -> bool:
        """End the wait, because the host has woken a task. Return False unless the loop is known to be awake."""
        try:
            is_in_loop = asyncio.get_running_loop() is self._loop
        except RuntimeError:
            return False
        # A signal handler can run inside the selector's wait, which `call_soon` does not end.
        is_awake = is_in_loop and (IN_CALLBACK.get() or in_trio_task() or asyncio.current_task() is not None)
        if is_awake:
            self._next_round.cancel()
            self._next_round = self._loop.call_soon(self._run_round, True, context=self._context)
        return is_awake

    def _run_round(self, is_due: bool) -> None:
        """Run a round because it `is_due`, or else because the epoll instance was readable."""
        if get_ident() != self._thread:  # See `GuestRun._take_step`.
            self._stop_waiting()
            self._next_round = self._loop.call_later(POSTPONE_BY, self._run_round, True)
            return
        guest, runner = self._guest, self._guest.runner
        events = runner.io_manager.get_events(0)
        if not (events or is_due):  # Trio would conclude that its timeout has expired.
            return
        self._next_round.cancel()
        runner.guest_tick_scheduled = True
        host_library, sniffio.thread_local.name = sniffio.thread_local.name, "trio"
        result: outcome.Outcome[object] | None = None
        try:
            timeout: float = guest.unrolled_run_gen.send(events)
        except StopIteration:
            timeout, result = 0, runner.main_task_outcome
        except trio.TrioInternalError as error:
            timeout, result = 0, outcome.Error(error)
        finally:
            sniffio.thread_local.name = host_library
        if result is not None:
            self._stop_waiting()
            guest.done_callback(result)
        elif timeout <= 0:
            self._next_round = self._loop.call_soon(self._run_round, True)
        else:
            runner.guest_tick_scheduled = False  # Trio then calls `_Wakeup` when the host wakes a task.
            self._wait(timeout)

    def _wait(self, timeout: float) -> None:
        # Like epoll, round up. uvloop rounds to the nearest millisecond, and would spin before a deadline.
        self._next_round = self._loop.call_later(ceil(timeout * 1000) / 1000, self._run_round, True)
        if not self._is_watching:
            self._is_watching = True
            self._loop.add_reader(self._descriptor, self._run_round, False)

    def _stop_waiting(self) -> None:
        self._next_round.cancel()
        if self._is_watching:
            self._is_watching = False
            self._loop.remove_reader(self._descriptor)
