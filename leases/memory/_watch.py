"""Watch streams of the embedded store."""

from collections.abc import Callable
from types import TracebackType

import trio

lazy from leases._store._values import Batch

from .._errors import ArgumentRefused, WatchLost
from ._network import SimulatedRequest
lazy from ._cursor import WatchCursor
lazy from ._network import SimulatedNetwork


class MemoryWatch:
    """A `WatchStream` that wakes for the next change or lease expiry, whichever comes first."""

    def __init__(self, link: SimulatedNetwork, prefix: str, after: int) -> None:
        self._network = link
        self._server = link.server
        self._prefix = prefix
        self._after = after
        self._cursor: WatchCursor | None = None
        self._problem: str | None = None
        self._woken = trio.Event()
        self._scope: trio.CancelScope | None = None
        self._receiving = False
        self._listener: Callable[[Batch], None] | None = None
        self._listening = False  # Guards against reentering the listener.
        self._listener_error: Exception | None = None

    async def __aenter__(self) -> MemoryWatch:
        if self._cursor is not None:
            raise ArgumentRefused("watch", "it can be entered only once; open a new one")
        await self._network.call(SimulatedRequest("watch", self._open))
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.lose("its `async with` block has exited")

    async def receive(self) -> Batch:
        """Wait for the next batch; see `WatchStream.receive`. A concurrent call raises `trio.BusyResourceError`."""
        if self._receiving:
            raise trio.BusyResourceError("Another task is already receiving from this watch")
        self._receiving = True
        try:
            await self._network.inject_receive_fault()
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
        """Deliver batches to `listener`, in the writer's task, while `receive` is waiting.

        At other times, or if faults are configured, `receive` returns them. Each batch is delivered once, in order. The
        listener must not block. If it raises, the stream ends and `receive` raises that exception.
        """
        self._listener = listener

    # Called by the store

    def lose(self, problem: str) -> None:
        """End the stream. Only the first `problem` is reported."""
        if self._problem is None and self._cursor is not None:
            self._problem = problem
            self._server.engine.unwatch(self._cursor)
            self._server.watches.pop(self, None)
            self._network.watches.pop(self, None)
            self._woken.set()

    def wake_by(self, time: float) -> None:
        """Wake no later than `time`."""
        if self._scope is not None and self._scope.deadline > time:
            self._scope.deadline = time

    def _open(self, now: float) -> None:
        self._cursor = self._server.engine.watch(self._prefix, self._after, self._wake)
        self._server.watches[self] = None
        self._network.watches[self] = None

    def _read(self) -> Batch | None:
        self._network.check_open()
        self._server.now()
        if self._listener_error is not None:
            raise self._listener_error
        if self._cursor is None or self._problem is not None:
            raise WatchLost(self._server.uid, self._prefix, self._problem or "its `async with` block was not entered")
        return self._cursor.read()

    def _wake(self) -> None:
        waits = self._scope is not None and self._problem is None and not self._listening
        if self._listener is None or not waits or not self._network.faults.none:
            self._woken.set()
            return
        self._listening = True
        try:
            self._deliver(self._listener)
        except Exception as error:
            self._listener_error = error  # Raise it in the receiver, not in the writer.
            self.lose("its listener failed")
        finally:
            self._listening = False

    def _deliver(self, listener: Callable[[Batch], None]) -> None:
        """Deliver all pending batches, including those that the listener causes."""
        while self._cursor is not None and self._problem is None and not self._cursor.compacted:
            batch = self._cursor.read()
            if batch is None:
                return
            listener(batch)
        self._woken.set()
