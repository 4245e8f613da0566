"""Call into a Trio run from asyncio, from another event loop, or from a plain thread."""

from collections.abc import AsyncIterator, Awaitable, Callable
from concurrent.futures import Future, InvalidStateError
from contextlib import AbstractAsyncContextManager, suppress
from contextvars import copy_context
from datetime import timedelta
from functools import partial
from threading import get_ident
from typing import Final, Protocol, TypeVar, cast, final
lazy import asyncio

import trio
from trio.lowlevel import RunVar

from actors import aio
from actors._errors import SystemStopped
from actors._model.core._current import current_reader
from actors._model.core._internals import queue_of
from actors._model.core._raises import declared_for, log_unreceived
from actors._model.core._ref import Ref
from lifecycle._util._environment import simulated_environment
lazy from actors._model.core._calls._stream import Stream
lazy from actors._model.core._message import Asked, Exit
lazy from actors._model.core._sigterm import withhold
lazy from lifecycle import StopMode

lazy from ._streams import BridgedStream
lazy from ._waiting_readers import waiting_readers

M_contra = TypeVar("M_contra", contravariant=True)


class LoopBorrower(Protocol):
    """Gives a run the asyncio loop of a test. That loop may advance only while a caller waits through these methods."""

    def take(self) -> asyncio.AbstractEventLoop | None:
        """Return the loop that `call_asyncio` uses in place of the run's own, if any."""
        ...

    def note_task(self, task: asyncio.Task[None], /) -> None:
        """Called on the loop of a task that `call_asyncio` has just created, whichever loop that is."""
        ...

    def submit_and_wait[T](self, submit: Callable[[], Future[T]], /) -> T:
        """Begin a call into the run with `submit`, and block for its result."""
        ...

    def start_wait[T](self, future: Future[T], /) -> Future[T]:
        """Return the future that a task awaits for the result of a call into the run."""
        ...


LOOP_BORROWER: Final[RunVar[LoopBorrower | None]] = RunVar("tenure_loop_borrower", default=None)
"""Set by `App.testing`."""


@final
class Bridge:
    """An entry to the Trio run that creates it, which hosts the system `name`.

    Cancelling a caller cancels its function. Calls raise `SystemStopped` once the run has ended.
    """

    def __init__(self, name: str) -> None:
        self._name = name
        self._token = trio.lowlevel.current_trio_token()
        self._borrower = LOOP_BORROWER.get()
        self.thread: int = get_ident()

    @property
    def is_own_thread(self) -> bool:
        """Whether the caller is in the thread of the run, possibly as an asyncio task."""
        return get_ident() == self.thread

    async def call[T](
        self, function: Callable[[], Awaitable[T]], on_late_error: Callable[[BaseException], None] | None = None
    ) -> T:
        """Await `function()` in the run, from any event loop.

        `on_late_error` is called in the run with an exception that comes after a caller in another thread has left.
        """
        if self.is_own_thread:
            return await (_unless_withheld(function) if trio.lowlevel.in_trio_task() else aio.call(function()))
        readers = () if current_reader() is None else waiting_readers()

        def call_for_readers() -> Awaitable[T]:
            for reader in readers:
                reader.add_agent(trio.lowlevel.current_task())
            return function()

        future = self._submit(Future[T](), call_for_readers, on_late_error)
        try:
            awaited = future if self._borrower is None else self._borrower.start_wait(future)
            if trio.lowlevel.in_trio_task():
                return await trio.to_thread.run_sync(_result_of, awaited, abandon_on_cancel=True)
            return await asyncio.wrap_future(awaited)
        finally:
            future.cancel()

    def call_blocking[T](self, function: Callable[[], Awaitable[T]]) -> T:
        """Wait for `function()` in the run, from another thread."""
        if simulated_environment() is not None:  # Virtual time passes only in the waits that the simulation knows.
            return trio.from_thread.run(function, trio_token=self._token)
        future = Future[T]()
        try:
            if self._borrower is None:
                self._submit(future, function)
            else:
                self._borrower.submit_and_wait(partial(self._submit, future, function))
            return _result_of(future)
        finally:
            future.cancel()

    def call_soon[T](self, function: Callable[[T], object], argument: T) -> None:
        """Call a function that cannot fail in the run's thread: at once from there, and never if the run has ended."""
        if self.is_own_thread:
            function(argument)
        else:
            with suppress(trio.RunFinishedError):
                self._token.run_sync_soon(function, argument)

    def _submit[T](
        self,
        future: Future[T],
        function: Callable[[], Awaitable[T]],
        on_late_error: Callable[[BaseException], None] | None = None,
    ) -> Future[T]:
        """Start `function` in the run, and return `future`, which gets its outcome."""
        scope, context = trio.CancelScope(), copy_context()

        def fail(error: BaseException) -> bool:
            try:
                future.set_exception(error)
            except InvalidStateError:
                return False
            return True

        async def run() -> None:
            try:
                with scope:
                    result = await _unless_withheld(function)
                    with suppress(InvalidStateError):
                        future.set_result(result)
            except (Exception, SystemExit, KeyboardInterrupt) as error:  # In a system task, it would crash the run.
                if not fail(error) and on_late_error is not None:
                    on_late_error(error)
            finally:
                if not future.done():
                    fail(SystemStopped(self._name))

        def start() -> None:
            try:
                trio.lowlevel.spawn_system_task(run, name="actors.app", context=context)
            except RuntimeError:  # The run is ending.
                fail(SystemStopped(self._name))

        def cancel(_: object) -> None:
            if future.cancelled():
                with suppress(trio.RunFinishedError):
                    self._token.run_sync_soon(scope.cancel)

        future.add_done_callback(cancel)
        try:
            self._token.run_sync_soon(start)
        except trio.RunFinishedError:
            fail(SystemStopped(self._name))
        return future


async def _unless_withheld[T](function: Callable[[], Awaitable[T]]) -> T:
    try:
        return await function()
    except Exception as error:
        await withhold(error)  # noqa: ASYNC120
        raise


def _result_of[T](future: Future[T]) -> T:
    """Like `future.result()`, which returns None for an exception that is false, such as one whose length is 0."""
    if (error := future.exception()) is not None:
        try:
            raise error
        finally:
            del error, future  # avoid a reference cycle between the frame and the exception
    return future.result()


@final
class BridgedRef(Ref[M_contra]):
    """The ref of an app's actor. Its methods also work on asyncio and in other threads."""

    __slots__ = ("_bridge", "_ref")

    def __init__(self, ref: Ref[M_contra], bridge: Bridge, /) -> None:
        super().__init__(queue_of(ref))
        self._ref = ref
        self._bridge = bridge

    def __eq__(self, other: object) -> bool:
        return other is self or other is self._ref

    def __hash__(self) -> int:
        return hash(self._ref)

    def tell(self, msg: M_contra, /) -> None:
        async def tell() -> None:
            self._ref.tell(msg)

        if self._bridge.is_own_thread:
            self._ref.tell(msg)
        else:
            self._bridge.call_blocking(tell)

    async def send(self, msg: M_contra, /) -> None:
        await self._bridge.call(partial(self._ref.send, msg))

    async def ask[T](self, msg: Asked[M_contra, T], /, *, timeout: float | timedelta | None = None) -> T:  # noqa: ASYNC109
        def log_if_declared(error: BaseException) -> None:
            if isinstance(error, declared_for(msg)):
                log_unreceived(self._mailbox.cell, type(msg), error)

        return await self._bridge.call(lambda: self._ref.ask(msg, timeout=timeout), log_if_declared)

    def stream[T](self, msg: Asked[M_contra, AsyncIterator[T]], /) -> AbstractAsyncContextManager[AsyncIterator[T]]:
        stream = self._ref.stream(msg)
        return stream if self._bridge.is_own_thread else BridgedStream(cast("Stream[T]", stream), self._bridge)

    def ask_sync[T](self, msg: Asked[M_contra, T], /, *, timeout: float | timedelta | None = None) -> T:
        """Like `ask`, but block. Call it from any thread, such as that of a `def` endpoint or job.

        Also raises `RuntimeError` in the thread that runs the actors, which it would block.
        """
        return self._call_blocking("ask", lambda: self._ref.ask(msg, timeout=timeout))

    def send_sync(self, msg: M_contra, /) -> None:
        """Like `send`, but block, as `ask_sync` does."""
        self._call_blocking("send", partial(self._ref.send, msg))

    def _call_blocking[T](self, method: str, function: Callable[[], Awaitable[T]]) -> T:
        if self._bridge.is_own_thread:
            raise RuntimeError(f"{method}_sync() would block the actors' event loop. Use `await ref.{method}(...)`.")
        return self._bridge.call_blocking(function)

    async def wait_stopped(self) -> Exit:
        return await self._bridge.call(self._ref.wait_stopped)

    async def _end(self, mode: StopMode) -> Exit:
        return await self._bridge.call(partial(self._ref._end, mode))
