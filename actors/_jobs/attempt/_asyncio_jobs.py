"""Run the attempts of `loop="asyncio"` jobs, so that one that blocks that loop makes no other time out.

The loop may be in another thread than Trio, whose clock then runs on while no such job can. A timeout therefore waits
for the loop to respond, which a cancellation would need anyway. By then the blocking job has extended it.
"""

import asyncio
import threading
import time
from collections.abc import Awaitable, Callable, Generator
from contextvars import ContextVar
from functools import partial
from inspect import iscoroutine
from typing import Any, Final, cast, final

import trio

from actors import aio
from actors._workers._handler import BLOCKING_LIMIT, MAX_EXTENSION, MIN_EXTENSION, TIMEOUT, JobHandler, timeout_error
from actors._workers._process import Attempt, process_jobs
from lifecycle._util._background import running

from ._django_connections import with_connections

_ATTEMPT: Final[ContextVar[tuple[Attempt, Callable[[str, str], None]]]] = ContextVar("tenure_asyncio_attempt")
"""The attempt, and the function that logs its warnings."""


@final
class AsyncioHandler[J](JobHandler[J]):
    """Calls a function that awaits `await_on_asyncio`."""

    async def _call(self, attempt: Attempt, job: J, warn: Callable[[str, str], None]) -> None:
        _ATTEMPT.set((attempt, warn))
        await super()._call(attempt, job, warn)

    async def _await_until(self, deadline: float, attempt: Attempt, result: Awaitable[object]) -> None:
        timeouts, timer = process_jobs().timeouts, trio.CancelScope(deadline=deadline)  # It only holds the deadline.

        async def enforce() -> None:
            while not scope.cancel_called:
                await trio.sleep_until(timer.deadline)
                await aio.call_asyncio(asyncio.sleep(0))
                if trio.current_time() >= timer.deadline:
                    scope.cancel()

        with trio.CancelScope() as scope:
            timeouts[attempt] = timer, deadline + MAX_EXTENSION
            TIMEOUT.set(scope)
            try:
                async with running(enforce):
                    await result
            finally:
                del timeouts[attempt]
        if scope.cancelled_caught:
            raise timeout_error(self.name, self._timeout)


def _report_block(attempt: Attempt, warn: Callable[[str, str], None], seconds: float) -> None:
    process_jobs().extend_timeouts(attempt, seconds)
    if seconds >= BLOCKING_LIMIT:
        advice = "Make it a plain `def`, which runs in a thread, or use asyncio.to_thread."
        warn("blocked", f"blocked the asyncio event loop for {seconds:.1f} s. {advice}")


async def await_on_asyncio(job: str, coroutine: Awaitable[Any]) -> None:
    """Await the coroutine of an attempt that an `AsyncioHandler` has started."""
    (attempt, warn), token, thread = _ATTEMPT.get(), trio.lowlevel.current_trio_token(), threading.get_ident()
    report, attempt.stack = partial(_report_block, attempt, warn), partial(_stack_of, coroutine)

    def on_blocked(seconds: float) -> None:
        if threading.get_ident() == thread:  # Trio was blocked too, and checks its deadlines next.
            report(seconds)
        else:
            token.run_sync_soon(report, seconds)

    try:
        await aio.call_asyncio(_run(job, coroutine, on_blocked))
    finally:
        attempt.stack = None
        if iscoroutine(coroutine):  # It may never have started.
            coroutine.close()


def _stack_of(coroutine: object) -> tuple[str, ...]:
    lines: list[str] = []
    while (frame := getattr(coroutine, "cr_frame", None)) is not None:
        lines.append(f"{frame.f_code.co_filename}:{frame.f_lineno} in {frame.f_code.co_qualname}")
        coroutine = getattr(coroutine, "cr_await", None)
    return tuple(lines)


async def _run(job: str, coroutine: Awaitable[Any], on_blocked: Callable[[float], None]) -> None:
    try:
        await with_connections(_TimedSteps(coroutine, on_blocked))
    except asyncio.CancelledError as error:
        if (task := asyncio.current_task()) is not None and not task.cancelling():
            raise not_cancelled_error(job) from error  # noqa: ASYNC104
        raise


def not_cancelled_error(job: str) -> RuntimeError:
    """Return the error of an attempt that has let the cancellation of another task or future escape."""
    return RuntimeError(f"Job {job} raised CancelledError, although it was not cancelled")


@final
class _TimedSteps:
    """Awaits a coroutine, and reports each of its long steps."""

    __slots__ = ("_on_blocked", "_steps")

    def __init__(self, coroutine: Awaitable[Any], on_blocked: Callable[[float], None]) -> None:
        self._steps = coroutine.__await__()
        self._on_blocked = on_blocked

    def __await__(self) -> Generator[Any, Any]:
        return cast("Generator[Any, Any]", self)

    def __next__(self) -> object:
        return self._step(self._steps.send, None)

    def send(self, value: object) -> object:
        return self._step(self._steps.send, value)

    def throw(self, error: BaseException, *_: object) -> object:
        return self._step(self._steps.throw, error)

    def close(self) -> None:
        self._steps.close()

    def _step(self, method: Callable[[Any], object], value: object) -> object:
        began = time.monotonic()
        try:
            return method(value)
        finally:
            del value  # It may be an exception, whose traceback refers to this frame.
            if (seconds := time.monotonic() - began) >= MIN_EXTENSION:
                self._on_blocked(seconds)
