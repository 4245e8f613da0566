"""Work with other threads from a Trio run that may have a virtual clock, which does not wait for them."""

import threading
import time
from collections.abc import Awaitable, Callable, Generator
from contextlib import contextmanager
from functools import partial

import trio

from lifecycle._util._background import running
lazy from actors.aio._bridge import Bridge

from ._process_clock import real_monotonic


def _is_virtual() -> bool:
    return hasattr(trio.lowlevel.current_clock(), "autojump_threshold")


async def call_through(bridge: Bridge, function: Callable[[], Awaitable[None]]) -> None:
    """Like `Bridge.call`, but a virtual clock stands still while another thread works."""

    async def stay_busy() -> None:
        while _is_virtual() and not bridge.is_own_thread:
            time.sleep(0.0001)  # noqa: ASYNC251
            await trio.lowlevel.checkpoint()

    async with running(stay_busy):
        await bridge.call(function)


@contextmanager
def move_on_after_real_time(seconds: float) -> Generator[None]:
    """Like `trio.move_on_after`."""
    with trio.CancelScope() as scope:
        cancel = partial(trio.lowlevel.current_trio_token().run_sync_soon, scope.cancel)
        (timer := threading.Timer(min(seconds, threading.TIMEOUT_MAX), cancel)).start()
        try:
            yield
        finally:
            timer.cancel()


def virtual_stopwatch() -> Callable[[], float] | None:
    """Return a function for the seconds that this run's clock has skipped since this call, unless that is real."""
    if not _is_virtual():
        return None
    clock = trio.lowlevel.current_clock()
    start = clock.current_time() - real_monotonic()
    return lambda: max(0.0, clock.current_time() - real_monotonic() - start)
