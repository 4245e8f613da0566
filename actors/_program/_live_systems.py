"""Read the open systems of this process from a helper thread, for SIGUSR1 and `tenure tree --pid`.

Design: A signal handler or an attached script can interrupt any line of the program, so it only starts a thread, which
imports this module. That thread asks each event loop to read its own systems, between two steps of its tasks. If a loop
does not answer, the thread reads them itself, which is safe because reading changes nothing.

Rejected: Reading in the signal handler. It would see half of an update, and could wait for its own thread's lock.
"""

import logging
import os
import threading
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple, final

import outcome
import trio

from actors._model.core._open_system import OPEN_SYSTEMS
from actors._model.core._system import System
from actors._model.core._system_core import SystemCore
from lifecycle._tasks._stack import thread_frames
from lifecycle._util._logs import get_logger
from lifecycle._util._text import MAX_TEXT, printable

SLOW_AFTER: Final = 0.1
"""Seconds without an answer after which the stack of an event loop is recorded."""

BLOCKED_AFTER: Final = 1.0
"""Seconds without an answer after which an event loop counts as blocked."""

READ_TIMEOUT: Final = 10.0
"""Seconds for an event loop to finish reading, once it has begun."""

_ROOT: Final = Path(__file__).parents[2]
_DISPATCH_FRAMES: Final = (f"{_ROOT / 'actors' / '_model'}{os.sep}", "<@method>")

_log = get_logger("tenure.actors")
_dumping: Final = threading.Lock()


class LoopReading[T](NamedTuple):
    """The results for the systems of one event loop, and the lines that show its delay, if it had one."""

    results: list[T]
    delay: list[str]


def read_systems[T](read: Callable[[System], Awaitable[T]]) -> list[LoopReading[T]]:
    """Call `read` for each open system, oldest first. It must change nothing. Call this outside any event loop."""
    loops: dict[trio.lowlevel.TrioToken, list[SystemCore]] = {}
    for system, token in OPEN_SYSTEMS.copy().items():
        loops.setdefault(token, []).append(system)
    found: list[LoopReading[T]] = []
    for token, systems in loops.items():
        with suppress(trio.RunFinishedError):
            found.append(_read_loop(token, systems, read))
    return found


def _read_loop[T](
    token: trio.lowlevel.TrioToken, systems: list[SystemCore], read: Callable[[System], Awaitable[T]]
) -> LoopReading[T]:
    begun, finished, abandoned = threading.Event(), threading.Event(), threading.Event()
    outcomes: list[outcome.Outcome[list[T]]] = []

    async def read_all() -> list[T]:
        return [await read(system.public) for system in systems]

    async def read_on_loop() -> None:
        with trio.CancelScope(shield=True):
            outcomes.append(await outcome.acapture(read_all))  # The error of a system task would end the run.
        finished.set()

    def begin() -> None:
        begun.set()
        if not abandoned.is_set():
            with suppress(RuntimeError):  # The run is ending.
                trio.lowlevel.spawn_system_task(read_on_loop)

    asked_at, thread, delay = time.monotonic(), systems[0].slice.thread, list[str]()
    token.run_sync_soon(begin)
    if not begun.wait(SLOW_AFTER):
        stack = _stack_of(thread)
        begun.wait(BLOCKED_AFTER - SLOW_AFTER)
        delay = [f"The event loop took {time.monotonic() - asked_at:.1f} s to answer. It was running:", *stack]
    if begun.is_set() and finished.wait(READ_TIMEOUT):
        return LoopReading(outcomes[0].unwrap(), delay)
    abandoned.set()
    waited = time.monotonic() - asked_at
    delay = [f"The event loop has been blocked for at least {waited:.1f} s. It is running:", *_stack_of(thread)]
    clock = _BorrowedClock(systems[0].clock_)
    with suppress(Exception):  # The loop may resume and change what is being read, so this gets a second attempt.
        return LoopReading(trio.run(read_all, clock=clock), delay)
    return LoopReading(trio.run(read_all, clock=clock), delay)


def _stack_of(thread: int) -> list[str]:
    """Return the frames from the running handler inward, or all of them if no handler runs."""
    frames = thread_frames(thread)
    is_dispatch = [frame.startswith(_DISPATCH_FRAMES) for frame in frames]
    handlers = [place for place in range(1, len(frames)) if is_dispatch[place - 1] and not is_dispatch[place]]
    return [f"  {printable(frame)}" for frame in frames[max(handlers, default=0) :]]


@final
class _BorrowedClock(trio.abc.Clock):
    """The clock of another run. The ages of messages are measured on it, and each run's clock has its own offset."""

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now

    def start_clock(self) -> None:
        pass

    def current_time(self) -> float:
        return self._now()

    def deadline_to_sleep_time(self, deadline: float) -> float:
        return deadline - self._now()


def log_dump() -> None:
    """Log the dump of each open system, unless another thread is doing that."""
    if not _dumping.acquire(blocking=False):
        return
    level = max(logging.WARNING, _log.getEffectiveLevel())  # An operator has asked for it.
    try:
        lines = [line for loop in read_systems(_dump_lines) for part in (*loop.results, loop.delay) for line in part]
        for number, text in enumerate(_records(lines or ["No actor system is open."])):
            _log.log(level, "Dump of process %d%s:\n%s", os.getpid(), ", continued" if number else "", text)
    except Exception:
        _log.log(level, "Cannot dump process %d. Send the signal again.", os.getpid(), exc_info=True)
    finally:
        _dumping.release()


async def _dump_lines(system: System) -> list[str]:
    return str(system.dump()).split("\n")


def _records(lines: list[str]) -> Iterator[str]:
    """Join lines into texts that the log keeps whole. It cuts the middle out of a longer message."""
    text = ""
    for line in lines:
        if len(text) + len(line) > MAX_TEXT - 100:
            yield text.removesuffix("\n")
            text = ""
        text += f"  {line}\n"
    yield text.removesuffix("\n")
