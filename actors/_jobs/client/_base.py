"""What every client of an app's jobs does, and the ways in which its caller can wait.

Design: A client's work is written once, as coroutines. `Client.call` and `Client.call_blocking` take such a coroutine
to the place where it runs: the event loop of the running app, or a thread, in which it never suspends. A time limit
travels with the coroutine and is applied there, because nothing can cancel a thread.
"""

import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Sequence
from contextvars import ContextVar, copy_context
from functools import partial
from math import inf
from typing import ClassVar, Final
lazy import asyncio
lazy from concurrent.futures import Executor

import trio

from actors._jobs.table._blocking import cutoff, time_limit
from actors._jobs.table._control import JobControl, run_blocking
lazy from actors._jobs._queues import JobRequest
lazy from actors._jobs.registry._definition import Registry
lazy from actors._jobs.table._values import NewJob
lazy from actors.entities._for_app import KeyRange, Row

type Command[T] = Callable[[JobControl], Awaitable[T]]

_ABANDONED: Final = ContextVar[threading.Event | None]("tenure_call_abandoned", default=None)
"""In the thread of an awaited call, an event that is set once its caller has gone."""
_LAST_WAIT: Final = 0.5
"""Seconds beyond a time limit for which an async caller waits for the client's own error, which says more."""


class CallTimedOut(TimeoutError):
    """A time limit has passed. Unlike the `TimeoutError` of an application's signal handler, it may be swallowed."""


class Caller:
    """How a caller waits. This one blocks, so its coroutines never suspend."""

    is_async: ClassVar[bool] = False

    def clock(self) -> float:
        return time.monotonic()

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)  # noqa: ASYNC251
        if (abandoned := _ABANDONED.get()) is not None and abandoned.is_set():
            raise InterruptedError("the caller was cancelled")

    async def limit[T](self, function: Callable[[], Awaitable[T]], seconds: float) -> T:
        """Await `function()` here. After `seconds`, it raises `CallTimedOut` or a store error."""
        if seconds == inf:  # `Client.call_blocking` has removed any outer limit.
            return await function()
        with time_limit(seconds):
            return await function()

    async def call[T](self, client: Client, function: Callable[[], Awaitable[T]], seconds: float = inf) -> T:
        """Like `limit`, for a coroutine of `client`."""
        limited = partial(client.caller.limit, function, seconds)
        if self.is_async:
            return await self.limit(partial(client.call, limited), seconds + _LAST_WAIT)
        return client.call_blocking(limited)

    async def run[T](self, client: Client, feature: str, command: Command[T], seconds: float = inf) -> T:
        """Like `call`, for `Client.run`."""
        return await self.call(client, partial(client.run, feature, command), seconds)


class _OnTrio(Caller):
    is_async = True

    def clock(self) -> float:
        return trio.current_time()

    async def sleep(self, seconds: float) -> None:
        await trio.sleep(seconds)

    async def limit[T](self, function: Callable[[], Awaitable[T]], seconds: float) -> T:
        with trio.move_on_after(seconds):
            return await function()
        raise CallTimedOut


class _OnAsyncio(Caller):
    is_async = True

    def clock(self) -> float:
        return asyncio.get_running_loop().time()

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def limit[T](self, function: Callable[[], Awaitable[T]], seconds: float) -> T:
        if seconds == inf:  # A test's call can run a job, whose own `TimeoutError` must pass.
            return await function()
        try:
            async with asyncio.timeout(seconds):
                return await function()
        except TimeoutError:
            raise CallTimedOut from None


BLOCKING: Final = Caller()
ON_TRIO: Final = _OnTrio()


def async_caller() -> Caller:
    """Return the way of waiting of the current task."""
    return ON_TRIO if trio.lowlevel.in_trio_task() else _OnAsyncio()


class Client(ABC):
    """One way to the jobs of an app in the store `url`. Pass its abstract methods to `call` or `call_blocking`."""

    caller: ClassVar[Caller] = BLOCKING
    """How a coroutine waits inside `call` and `call_blocking`."""
    has_table: bool = True
    """Whether the store has the job table, which etcd does not."""
    ignores_connection: bool = False
    """Whether it stores a job at once, even if that has a `connection=`."""
    clock_offset: float = 0.0
    """A lower bound of the store's time minus `wall_time`, from the last poll of a request to an entity."""
    threads: Executor | None = None
    """Where the calls of asyncio tasks run, or None for the default executor of their loop."""

    def __init__(self, registry: Registry, url: str) -> None:
        self.registry: Registry = registry
        self.url: str = url

    async def call[T](self, function: Callable[[], Awaitable[T]]) -> T:
        """Await `function()` from Trio or asyncio. After a cancellation, it ends at its next sleep."""
        (context := copy_context()).run(_ABANDONED.set, abandoned := threading.Event())
        run: Callable[[], T] = partial(context.run, lambda: self.call_blocking(function))
        try:
            if trio.lowlevel.in_trio_task():
                return await trio.to_thread.run_sync(run, abandon_on_cancel=True)
            return await asyncio.get_running_loop().run_in_executor(self.threads, run)
        finally:
            abandoned.set()

    def call_blocking[T](self, function: Callable[[], Awaitable[T]]) -> T:
        """Like `call`, but block."""
        if cutoff() == inf:
            return run_blocking(function)
        with time_limit(inf):  # A signal handler has interrupted a call that has a limit.
            return run_blocking(function)

    @property
    def needs_this_thread(self) -> bool:
        """Whether `call_blocking` would wait forever."""
        return False

    @abstractmethod
    async def enqueue(self, requests: Sequence[JobRequest], is_batch: bool) -> list[str]:
        """Store one job or a batch by the rules of `EnqueueRetry`, and return the ids. Raises like `Job.enqueue`.

        A *batch* is stored in a transaction of its own, as a whole or not at all.
        """

    @abstractmethod
    async def insert_request(self, row: NewJob, seconds: float) -> bool:
        """Try once to store a request to an entity, and return whether its queue had room. Raises store errors."""

    @abstractmethod
    async def scan_states(self, keys: KeyRange) -> list[Row]:
        """Return a page of the entities' stored states. Raises like `App.states`."""

    @abstractmethod
    async def run[T](self, feature: str, command: Command[T]) -> T:
        """Return the result of a command. Raises store errors, and `InvalidSetting` with `feature` on etcd."""
