"""A stream of changes: a cursor, and the waiting for what it will find."""

from __future__ import annotations

from typing import TYPE_CHECKING

import trio

from .._errors import ArgumentRefused, WatchLost
from ._network import Call

if TYPE_CHECKING:
    from collections.abc import Callable
    from types import TracebackType

    from leases._store._values import Batch

    from ._cursor import Cursor
    from ._network import SimulatedNetwork


class MemoryWatch:
    """An open watch of a client. It waits for the next change or for the next lease to end, whichever is first."""

    def __init__(self, link: SimulatedNetwork, prefix: str, after: int) -> None:
        self._link = link
        self._server = link.server
        self._prefix = prefix
        self._after = after
        self._cursor: Cursor | None = None
        self._problem: str | None = None
        self._woken = trio.Event()
        self._scope: trio.CancelScope | None = None
        self._receiving = False
        self._listener: Callable[[Batch], None] | None = None
        self._listening = False  # the listener is being called
        self._mistake: Exception | None = None

    async def __aenter__(self) -> MemoryWatch:
        if self._cursor is not None:
            raise ArgumentRefused("watch", "it can be entered only once; open a new one")
        await self._link.call(Call("watch", self._open))
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.lose("its `async with` block has exited")

    async def receive(self) -> Batch:
        """The next changes. Raises WatchLost if the stream ended, Compacted if changes after the last received one
        can no longer be had. A checkpoint; cancellation loses nothing if it is called again. One task at a time:
        another gets trio.BusyResourceError."""
        if self._receiving:
            raise trio.BusyResourceError("Another task is already receiving from this watch")
        self._receiving = True
        try:
            await self._link.hinder_receive()
            while True:
                batch = self._read()
                if batch is not None:
                    return batch
                self._woken = trio.Event()
                try:
                    with trio.CancelScope(deadline=self._server.next_event()) as self._scope:
                        await self._woken.wait()
                finally:
                    self._scope = None
        finally:
            self._receiving = False

    def on_batch(self, listener: Callable[[Batch], None]) -> None:
        """While `receive` waits, call `listener(batch)` for changes instead: at the moment they are made, in the task
        that makes them, before its call returns. What comes at other times, or while faults are planned, `receive`
        returns. Each batch goes one of the two ways, and all in their order.

        The listener must not wait. What it raises ends the stream, and comes out of `receive`.
        """
        self._listener = listener

    # ---------------------------------------------------------------- called by the store

    def lose(self, problem: str) -> None:
        """End it. May be repeated: the first problem is told."""
        if self._problem is None and self._cursor is not None:
            self._problem = problem
            self._server.engine.unwatch(self._cursor)
            self._server.drop_watch(self)
            self._link.drop_watch(self)
            self._woken.set()

    def wake_by(self, time: float) -> None:
        """Look again at this time, if it is earlier than what is waited for."""
        if self._scope is not None and self._scope.deadline > time:
            self._scope.deadline = time

    def _open(self, now: float) -> None:
        self._cursor = self._server.engine.watch(self._prefix, self._after, self._wake)
        self._server.add_watch(self)
        self._link.add_watch(self)

    def _read(self) -> Batch | None:
        self._link.check_open()
        self._server.now()
        if self._mistake is not None:
            raise self._mistake
        if self._cursor is None or self._problem is not None:
            raise WatchLost(self._server.uid, self._prefix, self._problem or "its `async with` block was not entered")
        return self._cursor.read()

    def _wake(self) -> None:
        waits = self._scope is not None and self._problem is None and not self._listening
        if self._listener is None or not waits or not self._link.faults.none:
            self._woken.set()
            return
        self._listening = True
        try:
            self._tell(self._listener)
        except Exception as error:
            self._mistake = error  # of whoever receives, not of the task that has made the change
            self.lose("its listener failed")
        finally:
            self._listening = False

    def _tell(self, listener: Callable[[Batch], None]) -> None:
        """Hand over all that there is, also what the listener itself has brought about."""
        while self._cursor is not None and self._problem is None and not self._cursor.compacted:
            batch = self._cursor.read()
            if batch is None:
                return
            listener(batch)
        self._woken.set()
