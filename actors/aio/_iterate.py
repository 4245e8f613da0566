"""Iterate over an asyncio iterable from Trio.

Design: One asyncio task reads the source, because a timeout or a task group must exit in the task that entered it. That
task may be in another thread, so each side wakes the other through its loop.

Rejected: Reading ahead. It saves a round trip for each item, but a `break` would discard what a queue consumer has
already taken or acknowledged. Also a nursery on Trio's side, which would wrap the errors of the block in groups.
"""

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterable, AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from typing import Self, final

import trio

from lifecycle._util._async_iterators import close_generator, throw_cancellation
from lifecycle._util._blocking_marks import blocking_call

from ._to_asyncio import AsyncioTask, start_on_asyncio


def iterate[T](source: AsyncIterable[T], /) -> AbstractAsyncContextManager[AsyncIterator[T]]:
    """Read an asyncio iterable from an actor or other Trio code: `async with aio.iterate(sdk.chat(text)) as tokens`.

    One asyncio task reads `source`, on the loop that `call_asyncio` uses, so a generator's timeouts and task groups
    work. It reads an item only when you ask for one, so a `break` takes nothing from a source such as a queue. An
    exception of the source is raised unchanged, after the earlier items. On asyncio, this reads `source` directly.

    A timeout or cancellation around one `anext` leaves that read running, and the next `anext` gets its item. If you
    leave the block instead, that item may be lost.

    Leaving the block cancels the task and waits for it. A generator gets the `asyncio.CancelledError` at its `yield`,
    and is closed. The block raises any error of the source that no read has raised, such as that of a `finally`.

    Raises `TypeError` if `source` is not an async iterable, and otherwise the errors of `call_asyncio`.

    Example::

        import asyncio
        from actors import aio

        async def words():  # asyncio code, such as the client of a model
            for word in ("one", "two"):
                await asyncio.sleep(0.01)
                yield word

        async with aio.iterate(words()) as items:
            assert [word async for word in items] == ["one", "two"]
    """
    _check_iterable(source)
    return _AsyncioItems(source) if trio.lowlevel.in_trio_task() else _read_directly(source)


def _check_iterable(source: object) -> None:
    if not isinstance(source, AsyncIterable):
        advice = " Await it with aio.call_asyncio() first." if asyncio.iscoroutine(source) else ""
        raise TypeError(f"aio.iterate() requires an async iterable (got {type(source).__qualname__}).{advice}")


@asynccontextmanager
async def _read_directly[T](source: AsyncIterable[T]) -> AsyncGenerator[AsyncIterator[T]]:
    items = aiter(source)
    try:
        yield items
    except asyncio.CancelledError as cancelled:
        with suppress(StopAsyncIteration):
            await throw_cancellation(items, cancelled)  # noqa: ASYNC102 (this is asyncio code)
        raise
    finally:
        await close_generator(items)  # noqa: ASYNC102


@final
class _AsyncioItems[T]:
    """The items of an asyncio iterable, for a Trio task."""

    _task: AsyncioTask[None]

    def __init__(self, source: AsyncIterable[T]) -> None:
        self._source = source
        self._token = trio.lowlevel.current_trio_token()
        self._items = deque[T]()
        """The item that has been read and not yet taken, if any."""
        # These belong to Trio's thread.
        self._readers = trio.lowlevel.ParkingLot()
        self._is_entered = self._is_open = self._is_requested = self._is_joined = False
        # These belong to asyncio's thread.
        self._demand = asyncio.Event()
        self._reading_task: asyncio.Task[object] | None = None
        self._is_closing = False

    # -- on Trio

    async def __aenter__(self) -> Self:
        if self._is_entered:
            raise RuntimeError("The result of aio.iterate() can be entered only once")
        await trio.lowlevel.checkpoint_if_cancelled()
        self._task = start_on_asyncio(self._read(), guards_exits=True)
        self._task.on_done = self._readers.unpark_all
        self._is_entered = self._is_open = True
        return self

    async def __aexit__(self, *_: object) -> None:
        self._is_open = False
        if not self._task.is_done:
            self._task.loop.call_soon_threadsafe(self._cancel)
        with trio.CancelScope(shield=True):
            await self._join()

    def __aiter__(self) -> Self:
        if not self._is_entered:
            raise TypeError("Enter it first: `async with aio.iterate(source) as items: async for item in items`.")
        return self

    async def __anext__(self) -> T:
        await trio.lowlevel.checkpoint_if_cancelled()
        while self._is_open and not (self._items or self._task.is_done):
            if not self._is_requested:
                self._is_requested = True
                self._task.loop.call_soon_threadsafe(self._demand.set)
            with blocking_call("asyncio"):
                await self._readers.park()
        if not self._is_open:
            raise trio.ClosedResourceError("The items of aio.iterate() can be read only inside its `async with` block")
        if not self._items:
            await self._join()
            raise StopAsyncIteration
        self._is_requested = False
        return self._items.popleft()

    async def _join(self) -> None:
        """Wait for the asyncio task, and raise its error once."""
        if not self._is_joined:
            self._is_joined = True
            await self._task.join(None)

    # -- on asyncio

    def _cancel(self) -> None:
        self._is_closing = True
        if self._reading_task is not None:
            self._reading_task.cancel()

    async def _read(self) -> None:
        items = aiter(self._source)
        self._reading_task = asyncio.current_task()
        try:
            while not self._is_closing:
                self._items.append(await self._next_on_demand(items))
                self._token.run_sync_soon(self._readers.unpark_all)
        except StopAsyncIteration:
            pass
        except asyncio.CancelledError:  # noqa: ASYNC103 (the block has asked for it)
            if not self._is_closing:
                raise
        finally:
            self._reading_task = None  # The end of the block must not interrupt the cleanup.
            await close_generator(items)  # noqa: ASYNC102 (this is asyncio code)

    async def _next_on_demand(self, items: AsyncIterator[T]) -> T:
        cancelled: asyncio.CancelledError | None = None
        while not self._demand.is_set():
            try:
                await self._demand.wait()
            except asyncio.CancelledError as raised:  # noqa: ASYNC103 (the generator raises it)
                cancelled = raised
                # A generator that catches its timeouts would otherwise make an item for each, without any demand.
                if self._is_closing or not self._items:
                    break  # noqa: ASYNC104
        self._demand.clear()
        return await (anext(items) if cancelled is None else throw_cancellation(items, cancelled))
