"""Read the async iterable of `Pool.map` or `Pool.for_each` for the tasks of a `Batch`.

Design: One task reads it, because a generator's timeouts and nurseries must exit in the task that entered them. It
reads an item only for a task that is waiting, so nothing is read that has no call.
"""

from collections import deque
from collections.abc import AsyncIterable, AsyncIterator, Callable
from itertools import count
from typing import final

import trio
from trio.lowlevel import ParkingLot

from lifecycle._util._async_iterators import close_generator, throw_cancellation


@final
class AsyncSource[T]:
    """The numbered items of an async iterable. No read begins once `is_over` returns True."""

    def __init__(self, items: AsyncIterable[T], is_over: Callable[[], bool]) -> None:
        self._items = items
        self._is_over = is_over
        self._ready = deque[tuple[int, T]]()
        """One for each task that has been woken. Trio resumes tasks in any order, so each takes the oldest."""
        self._takers = ParkingLot()
        self._feeder = ParkingLot()
        self._scope = trio.CancelScope()
        self._is_reading = self._is_stopped = self._has_ended = False

    @property
    def is_waited_for(self) -> bool:
        """Whether a task waits for an item."""
        return bool(self._takers)

    async def take(self) -> tuple[int, T] | None:
        """Return the next item with its index, or None after the last one."""
        if self._has_ended:
            return None
        self._feeder.unpark()
        await self._takers.park()
        return self._ready.popleft() if self._ready else None

    def stop(self) -> None:
        """End `feed`. Only a read is cancelled, so a generator that is at its `yield` can await in its `finally`."""
        self._is_stopped = True
        self._feeder.unpark()
        if self._is_reading:
            self._scope.cancel()

    def _end(self) -> None:
        self._has_ended = True
        self._takers.unpark_all()

    async def feed(self) -> None:
        """Read the items until their end or `stop`, and close a generator. Raises the errors of the iterable."""
        try:
            with self._scope:
                items = aiter(self._items)
                try:
                    await self._read(items)
                finally:
                    self._end()
                    await close_generator(items)  # noqa: ASYNC102 (its scopes must exit first, even in a cancellation)
        finally:
            self._end()

    async def _read(self, items: AsyncIterator[T]) -> None:
        thrown: BaseException | None = None
        for index in count():
            try:
                await self._wait_for_taker()
            except trio.Cancelled as cancelled:  # noqa: ASYNC103 (the generator raises it)
                thrown = cancelled
            if thrown is None and (self._is_stopped or self._is_over()):
                return
            self._is_reading = True
            try:
                item = await (anext(items) if thrown is None else throw_cancellation(items, thrown))
            except StopAsyncIteration:
                return
            finally:
                self._is_reading, thrown = False, None
            if not self._takers:  # The generator has caught its own timeout, and gone on to the next `yield`.
                with trio.CancelScope(shield=True):
                    await self._wait_for_taker()
            self._ready.append((index, item))
            self._takers.unpark()

    async def _wait_for_taker(self) -> None:
        while not (self._takers or self._is_stopped):
            await self._feeder.park()
