"""Run thread pool calls and the functions of `trio.to_thread` in virtual time.

Each runs in a real thread, but never beside the event loop or another one: its driver task blocks the whole simulation
until the function returns, sleeps, waits for a `threading.Event` or calls into Trio. The driver then waits in its
place, in virtual time. So the order of steps still depends only on the seed.

A wait for a lock, queue or socket cannot be intercepted, and may depend on a task or thread that is not being run. When
the process goes idle for that reason, the threads continue in real time and the run is reported as having escaped.
"""

import threading
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from contextvars import Context
from functools import partial
from queue import Empty, SimpleQueue
from typing import Any, Final, final

import outcome
import trio
from trio.lowlevel import start_thread_soon

from actors.testing._source import holds_lock
from lifecycle._util._error_observers import report_caught

lazy from ._process import Process

THREAD_DELAY: Final = (0.0001, 0.005)
"""The range of seconds before a blocking call runs, and again before its caller sees the result."""

IDLE_CHECK: Final = 0.1
IDLE_CHECKS: Final = 10
"""A thread counts as blocked when the process has been idle for this many checks in a row, `IDLE_CHECK` apart."""

MAX_STEP_CHECKS: Final = 300
"""Checks after which a thread counts as blocked although the process is busy, as with a spin loop."""

MAX_SLEEPS_UNDER_LOCK: Final = 100

UNWIND_TIME: Final = 60.0
"""Virtual seconds for which a thread that was stopped waits for its call into Trio to unwind."""

STALL: Final = "a thread that blocks on a lock, a queue or real I/O"


class ProcessStopped(BaseException):
    """Ends a step of a process that has crashed or hangs, or a thread at the end of the run."""


class _Current(threading.local):
    thread: SimulatedThread | None = None


_current = _Current()


def current_thread() -> SimulatedThread | None:
    """Return the simulated thread in which the caller runs, if any."""
    return _current.thread


def _get_unless_idle[T](queue: SimpleQueue[T], max_checks: float) -> T:
    """Wait in real time for an item. Raise `Empty` if nothing in this process is running to provide it."""
    idle = checks = 0
    while idle < IDLE_CHECKS and checks < max_checks:
        before = time.process_time()
        with suppress(Empty):
            return queue.get(timeout=IDLE_CHECK)
        idle = idle + 1 if time.process_time() - before < IDLE_CHECK / 20 else 0
        checks += 1
    raise Empty


@final
class SimulatedThread:
    """One call of a function in a thread. `drive` runs in Trio, and the other public methods in the thread."""

    def __init__(self, process: Process, work: Callable[[], Any], name: str | None) -> None:
        self.ahead: float = 0.0
        """Seconds that the thread has slept without letting others run."""
        self.replied: trio.Event | None = None
        """Set when its last call of `trio.from_thread` has ended."""
        self._process = process
        self._world = process.world
        self._work = work
        self._name = name
        self._sleeps_under_lock = 0
        self._requests: SimpleQueue[outcome.Outcome[Any] | Callable[[], Awaitable[None]]] = SimpleQueue()
        self._resume: SimpleQueue[None] | None = None

    async def drive(self, deliver: Callable[[outcome.Outcome[Any]], object]) -> None:
        """Run the function and deliver its result. The end of the run stops it at its current wait."""
        world, random = self._world, self._process.random
        result: outcome.Outcome[Any] = outcome.Error(ProcessStopped())
        with world.until_teardown():
            await world.clock.sleep(random.uniform(*THREAD_DELAY))
            Context().run(start_thread_soon, self._main, self._requests.put, self._name)  # not the host's own thread
            while callable(request := await self._next_request()):
                await request()
            await world.clock.sleep(self.ahead + random.uniform(*THREAD_DELAY))
            result = request
        if self._resume is not None:
            self._resume.put(None)
            with suppress(Empty):
                _get_unless_idle(self._requests, IDLE_CHECKS)
        if self.replied is not None and not self.replied.is_set():
            # The caller's own task may still be running that call, and would mistake the result for another wake-up.
            with trio.move_on_after(UNWIND_TIME):
                await self.replied.wait()
        error = result.error if isinstance(result, outcome.Error) else None
        unwound = None if error is None else error.__traceback__
        deliver(result)
        if error is not None and getattr(self._work, "__module__", "") == "trio._threads":  # Pools report their own.
            await world.clock.sleep(THREAD_DELAY[0])
            await trio.lowlevel.checkpoint()
            if not _reached_caller(error, unwound):
                report_caught(error, "an abandoned thread")

    def _main(self) -> object:
        _current.thread = self
        try:
            return self._work()
        finally:
            _current.thread = None

    async def _next_request(self) -> outcome.Outcome[Any] | Callable[[], Awaitable[None]]:
        if STALL not in self._world.escapes:
            with suppress(Empty):
                return _get_unless_idle(self._requests, MAX_STEP_CHECKS)
            self._note_stall()
        delay = 0.001
        while True:
            with suppress(Empty):
                return self._requests.get(timeout=0.002)
            await self._world.clock.sleep(delay := min(2 * delay, 1.0))

    def _note_stall(self) -> None:
        self._world.escaped(STALL, f"{self._name}", self._process.host, None)

    def wait(self, until: Callable[[], Awaitable[object]]) -> None:
        """Let the simulation run until `await until()` returns."""
        resume = SimpleQueue[None]()
        ahead, self.ahead, self._sleeps_under_lock = self.ahead, 0.0, 0

        async def request() -> None:
            self._resume = resume
            if ahead:
                await self._world.clock.sleep(ahead)
            await until()
            self._resume = None
            resume.put(None)

        if not self._world.finished.is_set():
            self._requests.put(request)
            try:
                _get_unless_idle(resume, float("inf"))
            except Empty:  # Others may be waiting for a lock that this thread holds.
                self._note_stall()
        if self._world.finished.is_set() or self._process.ended.is_set():
            raise ProcessStopped

    def call(self, fn: Callable[[], object]) -> None:
        """Run `fn` in Trio's thread."""

        async def call() -> None:
            fn()

        self.wait(call)

    def sleep(self, seconds: float) -> None:
        """Replace `time.sleep`."""
        self.ahead += seconds
        # Another thread or task that acquired the lock would block in real time, so the holder does not yield.
        if self._sleeps_under_lock < MAX_SLEEPS_UNDER_LOCK and holds_lock():
            self._sleeps_under_lock += 1
        else:
            self.wait(trio.lowlevel.checkpoint)

    def wait_for_event(self, event: threading.Event, timeout: float | None) -> bool:
        """Replace `threading.Event.wait`."""

        async def poll() -> None:
            delay = 0.001
            with trio.move_on_after(float("inf") if timeout is None else max(timeout, 0)):
                while not event.is_set():
                    await self._world.clock.sleep(delay := min(2 * delay, 0.1))

        if not event.is_set():
            self.wait(poll)
        return event.is_set()


@final
class ReplyQueue:
    """A replacement for the queue on which a thread waits for the result of a `trio.from_thread` call."""

    def __init__(self, thread: SimulatedThread) -> None:
        self._thread = thread
        self._replies: SimpleQueue[object] = SimpleQueue()
        self._done = thread.replied = trio.Event()

    def put_nowait(self, reply: object) -> None:
        self._replies.put(reply)
        self._done.set()

    def get(self) -> object:
        self._thread.wait(self._done.wait)
        return self._replies.get()


def _reached_caller(error: BaseException, unwound: object) -> bool:
    """Return whether `trio.to_thread.run_sync` has raised `error`, which it does not after a cancellation."""
    trace = error.__traceback__
    while trace is not None and trace is not unwound:
        if trace.tb_frame.f_code.co_name == "to_thread_run_sync":
            return True
        trace = trace.tb_next
    return False


def start_simulated_thread[T](
    process: Process, work: Callable[[], T], deliver: Callable[[outcome.Outcome[T]], object], name: str | None
) -> None:
    """Replace `trio.lowlevel.start_thread_soon`."""
    process.world.nursery.start_soon(partial(SimulatedThread(process, work, name).drive, deliver), name="thread")
