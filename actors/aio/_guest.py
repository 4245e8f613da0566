"""A Trio guest run on the current asyncio loop, shared by its users because Trio allows one run per thread."""

import asyncio
import os
import signal
import threading
from collections.abc import Callable
from contextvars import Context
from typing import final

import outcome
import trio

from lifecycle._util._inherited_run import register_run

from ._exit_guard import unguard
from ._host_rounds import POSTPONE_BY, HostRounds, can_host_rounds


@final
class Completion:
    """A flag that one asyncio task waits for, even while it is being cancelled."""

    __slots__ = ("_is_set", "_loop", "_waiter")

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._is_set = False
        self._waiter: asyncio.Future[None] | None = None

    def set(self) -> None:
        self._is_set = True
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)

    async def wait(self, on_cancel: Callable[[], None]) -> asyncio.CancelledError | None:
        """Wait for `set`. A cancellation calls `on_cancel`, and is returned for the caller to raise."""
        cancelled = None
        while not self._is_set:
            self._waiter = self._loop.create_future()
            try:
                await self._waiter
            except asyncio.CancelledError as exc:  # noqa: ASYNC103 (the caller raises it)
                cancelled = exc
                on_cancel()
        return cancelled


class _ThreadState(threading.local):
    run: GuestRun | None = None


_state = _ThreadState()
os.register_at_fork(after_in_child=lambda: vars(_state).clear())


def host_loop() -> asyncio.AbstractEventLoop | None:
    """Return the asyncio loop that hosts this thread's guest run, if there is one."""
    return None if _state.run is None else _state.run.loop


@final
class GuestRun:
    """A reference-counted guest run. It exits with its last user, so it never outlives the loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop
        self._thread = threading.get_ident()
        self._users = 0
        self._unused = trio.Event()
        self._exited = Completion(loop)
        self._replaceable = asyncio.Event()
        self._result: outcome.Outcome[None] = outcome.Value(None)
        Context().run(self._start)  # the run must not retain its first caller's context variables

    def _start(self) -> None:
        loop, take_step = self.loop, self._take_step
        on_sigint = signal.getsignal(signal.SIGINT)
        trio.lowlevel.start_guest_run(
            self._unused.wait,
            run_sync_soon_threadsafe=lambda step: loop.call_soon_threadsafe(take_step, step),
            run_sync_soon_not_threadsafe=self._schedule_step,
            done_callback=self._on_exit,
            host_uses_signal_set_wakeup_fd=True,
        )
        register_run()
        if signal.getsignal(signal.SIGINT) is not on_sigint:  # Trio replaces Python's default handler
            signal.signal(signal.SIGINT, on_sigint)

    def _schedule_step(self, step: Callable[[], object]) -> None:
        if can_host_rounds():
            HostRounds(self.loop, step)  # Trio then asks for no other step.
        else:
            self.loop.call_soon(self._take_step, step)

    def _take_step(self, step: Callable[[], object]) -> None:
        """Take a step of the run, but only in the thread that started it.

        Between a fixture and its test, `App.testing` runs the loop in whichever thread calls the app. Trio keeps its
        state for each thread, so a step there would end the run, and its users would wait for it forever.
        """
        if threading.get_ident() == self._thread:
            step()
        else:
            self.loop.call_later(POSTPONE_BY, self._take_step, step)

    def _on_exit(self, result: outcome.Outcome[None]) -> None:
        _state.run, self._result = None, result
        unguard(self.loop)
        self._exited.set()
        self._replaceable.set()

    @classmethod
    async def acquire(cls) -> GuestRun:
        """Return this thread's run, starting it if necessary. The caller must call `release`."""
        loop = asyncio.get_running_loop()
        while (run := _state.run) is not None:
            if run.loop is not loop:
                raise RuntimeError(
                    "actors.aio is in use by another asyncio event loop in this thread. Close its systems first."
                )
            if run._users:
                break
            await run._replaceable.wait()
        else:
            run = _state.run = cls(loop)
        run._users += 1
        return run

    async def release(self) -> asyncio.CancelledError | None:
        """Give up one use. The last user waits for Trio to exit; a cancellation of that wait is returned."""
        self._users -= 1
        if self._users:
            return None
        self._unused.set()
        cancelled = await self._exited.wait(lambda: None)
        self._result.unwrap()
        return cancelled
