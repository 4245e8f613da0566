"""The pool that starts, lends and ends workers.

Invariants:
- One task owns each worker, and ends it on every way out: when it dies, expires or is retired, and on a cancellation.
- A caller gets only a worker that has finished its start.

Design: The callers limit their own number, and so that of the workers. A waiting caller takes whichever worker is free
first, so a burst of short calls starts few. The most recently used worker goes first, which lets the others expire.
"""

from collections import deque
from collections.abc import AsyncGenerator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from math import inf

import trio

from ._worker import Worker


class NoWorker(Exception):
    """No worker could be started. The text says why."""


class WorkerPool[W: Worker]:
    """Workers that start on demand.

    Args:
        open_worker: Returns a block that starts a worker and kills it at the exit. It raises `OSError` or `NoWorker`
            if it cannot. A slow start must run in the cancel scope that it gets, which the pool cancels when it closes.
        max_starting: The number of workers that may start at the same time.
        idle_timeout: The seconds after which an unused worker ends.
        start_again_after: The seconds after a failed start in which the pool starts no worker, and lets no caller wait.
    """

    def __init__(
        self,
        open_worker: Callable[[trio.CancelScope], AbstractAsyncContextManager[W]],
        *,
        max_starting: float = inf,
        idle_timeout: float = inf,
        start_again_after: float = 0,
    ) -> None:
        self.idle: list[W] = []
        self._open_worker = open_worker
        self._max_starting = max_starting
        self._idle_timeout = idle_timeout
        self._start_again_after = start_again_after
        self._nursery: trio.Nursery | None = None
        self._waiters: deque[trio.Event] = deque()
        self._starts: set[trio.CancelScope] = set()
        self._failure = NoWorker()
        """The error of the last failed start."""
        self._refuses_until = -inf
        self._is_closing = False

    @property
    def is_open(self) -> bool:
        """Whether the block of `open` is running. Until it does, callers wait."""
        return self._nursery is not None

    @asynccontextmanager
    async def open(self) -> AsyncGenerator[None]:
        """Start workers during the block. Its exit closes the pool, and waits for the workers that are still lent."""
        async with trio.open_nursery() as nursery:
            self._nursery, self._is_closing = nursery, False
            try:
                self._start_for_waiters()
                yield
            finally:
                self._nursery = None
                self.close()

    def close(self) -> None:
        """Refuse all callers, and end each worker as soon as it is not lent."""
        self._is_closing = True
        for scope in [*(worker.in_service for worker in self.idle), *self._starts]:
            scope.cancel()
        self.idle.clear()
        while self._waiters:
            self._wake_one()

    # -- lending

    async def acquire(self) -> W:
        """Wait for a free worker, which the caller must release, retire or kill. Raises `NoWorker`."""
        earlier_failure = self._failure
        while True:
            while self.idle:
                worker = self.idle.pop()
                if not worker.in_service.cancel_called:  # Otherwise it has just expired.
                    self._set_busy(worker, True)
                    return worker
            if self._is_closing:
                raise NoWorker("the pool of child processes is closing.")
            if self._failure is not earlier_failure or self._has_failed_recently():
                raise NoWorker(str(self._failure)) from self._failure.__cause__
            await self._wait_for_worker()

    async def _wait_for_worker(self) -> None:
        self._waiters.append(waiter := trio.Event())
        self._start_for_waiters()
        try:
            await waiter.wait()
        except BaseException:
            if waiter.is_set():
                self._wake_one()
            else:
                self._waiters.remove(waiter)
            raise

    def release(self, worker: W) -> None:
        """Take back a worker that can run another call."""
        if self._is_closing or worker.in_service.cancel_called:
            self.retire(worker)
            return
        self._set_busy(worker, False)
        self.idle.append(worker)
        self._wake_one()

    def retire(self, worker: W) -> None:
        """Take back a worker that must run no further call. Its block in `open_worker` then ends it."""
        worker.is_busy = False
        worker.in_service.cancel()

    def _set_busy(self, worker: W, is_busy: bool) -> None:
        worker.is_busy = is_busy
        if self._idle_timeout < inf:  # Setting a deadline would add measurably to a small call of a lane.
            worker.in_service.deadline = inf if is_busy else trio.current_time() + self._idle_timeout

    def _wake_one(self) -> None:
        if self._waiters:
            self._waiters.popleft().set()

    # -- starting

    def start_spare(self) -> None:
        """Start a worker for the next caller, unless there will be one."""
        if not self.idle and len(self._starts) <= len(self._waiters):
            self._start()

    def _has_failed_recently(self) -> bool:
        return trio.current_time() < self._refuses_until

    def _start_for_waiters(self) -> None:
        for _ in range(len(self._waiters) - len(self._starts)):
            self._start()

    def _start(self) -> None:
        is_refusing = self._is_closing or self._has_failed_recently()
        if self._nursery is not None and not is_refusing and len(self._starts) < self._max_starting:
            self._starts.add(start := trio.CancelScope())
            self._nursery.start_soon(self._own_worker, start)

    async def _own_worker(self, start: trio.CancelScope) -> None:
        try:
            async with self._open_worker(start) as worker:
                self._starts.remove(start)
                self.release(worker)
                self._start_for_waiters()
                try:
                    with worker.in_service:
                        await worker.process.wait()  # This also kills the programs that a dead worker has left.
                finally:
                    worker.in_service.cancel()
                    if worker in self.idle:
                        self.idle.remove(worker)
        except OSError as error:
            advice = "Check the limits on processes, memory and files."
            failure = NoWorker(f"a child process cannot be started ({error.strerror}). {advice}")
            failure.__cause__ = error
            self._fail_start(start, failure)
        except NoWorker as failure:
            self._fail_start(start, failure)
        finally:
            self._starts.discard(start)

    def _fail_start(self, start: trio.CancelScope, failure: NoWorker) -> None:
        self._starts.discard(start)
        self._failure, self._refuses_until = failure, trio.current_time() + self._start_again_after
        while len(self._waiters) > len(self._starts):  # The others can still get a worker that is starting.
            self._wake_one()
