"""Use an asyncio context manager around Trio code.

One asyncio task creates, enters and exits the manager, because a task group or a timeout must exit in the task that
entered it. That task may be in another thread, so the two sides talk through a future and Trio's token.
"""

import asyncio
from collections.abc import AsyncGenerator, Callable
from concurrent.futures import Future
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from typing import final

import trio

from lifecycle._util._exceptions import split_cancelled

from ._to_asyncio import run_on_asyncio


@asynccontextmanager
async def hold_on_asyncio[T](create: Callable[[], AbstractAsyncContextManager[T]]) -> AsyncGenerator[T]:
    """Hold the manager that `create` returns around a Trio block."""
    await trio.lowlevel.checkpoint_if_cancelled()
    holder = _AsyncioHolder(create)
    cancellation: BaseException | None = None
    error: BaseException | None = None
    async with trio.open_nursery() as nursery:
        nursery.start_soon(holder.run)
        try:
            with holder.block:
                await holder.entered.wait()
                yield holder.values.pop()
        except BaseException as raised:  # noqa: ASYNC103 (raised below, unless the manager suppresses it)
            cancellation, error = split_cancelled(raised)
        holder.leave(error, is_cancelled=cancellation is not None)
    if (error := holder.error or cancellation or (None if holder.entered.is_set() else error)) is not None:
        raise error


@final
class _AsyncioHolder[T]:
    """One manager, and the tasks on both loops that hold it open."""

    def __init__(self, create: Callable[[], AbstractAsyncContextManager[T]]) -> None:
        self.block = trio.CancelScope()
        self.entered = trio.Event()
        self.values: list[T] = []
        self.error: BaseException | None = None
        """What has left the manager, other than the `CancelledError` that stands for Trio's cancellation."""
        self._create = create
        self._token = trio.lowlevel.current_trio_token()
        self._scope = trio.CancelScope(shield=True)
        self._ending = Future[BaseException | None]()
        self._ending.set_running_or_notify_cancel()  # so that cancelling its waiter leaves it alone

    async def run(self) -> None:
        """Be the Trio task that owns the asyncio task."""
        try:
            with self._scope:
                await run_on_asyncio(self._hold(), guards_exits=True, expected=self._awaited_step)
        except BaseException as error:  # noqa: ASYNC103 (the block's task raises it, where no nursery can wrap it)
            self.error = error
        self.block.cancel()

    def leave(self, error: BaseException | None, *, is_cancelled: bool) -> None:
        """Let the manager exit, because its block has ended."""
        if not self.entered.is_set():
            self._scope.cancel()
        # As on asyncio, a manager that is told of a cancellation can still await its cleanup.
        self._scope.shield = is_cancelled
        self._ending.set_result(asyncio.CancelledError() if is_cancelled and error is None else error)

    def _awaited_step(self) -> str:
        """Return what a virtual clock must wait for."""
        if self._ending.done():
            return "exit"
        return "" if self.entered.is_set() else "entry"

    async def _hold(self) -> None:
        try:
            async with self._create() as value:
                self.values.append(value)
                self._token.run_sync_soon(self.entered.set)
                if (error := await self._wait_for_block()) is not None:
                    raise error
        except asyncio.CancelledError as cancelled:  # noqa: ASYNC103 (Trio's own cancellation is raised instead)
            if not (self._ending.done() and self._ending.result() is cancelled):
                raise

    async def _wait_for_block(self) -> BaseException | None:
        try:
            return await asyncio.wrap_future(self._ending)
        except asyncio.CancelledError as cancelled:  # noqa: ASYNC103 (the caller raises it)
            # The manager has cancelled its block, which must unwind first, however often that is repeated.
            self._token.run_sync_soon(self.block.cancel)
            while not self._ending.done():
                with suppress(asyncio.CancelledError):
                    await asyncio.wrap_future(self._ending)  # noqa: ASYNC102 (this is asyncio code)
            return self._ending.result() or cancelled  # noqa: ASYNC104
