"""The base of the ready-made queue workers, `actors.mq.ChannelWorker` and `actors.tubes.TubeWorker`."""

from __future__ import annotations

from abc import ABC, abstractmethod
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final, Generic, Never, TypeVar

import trio

from ._supervision._backoff import Backoff

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Generator

    from ._core._context import ActorContext
    from ._mailbox._inbox import Inbox

J = TypeVar("J")

DEFAULT_BACKOFF: Final = Backoff(1.0, max=300.0, jitter=0.2)
"""The default delay before a failed job is retried."""


class WorkerRun:
    """The state of one incarnation of a worker."""

    def __init__(self, context: ActorContext[Never]) -> None:
        self.context: ActorContext[Never] = context
        self.is_stopping: bool = False
        self._waits: set[trio.CancelScope] = set()

    @contextmanager
    def until_stopping(self) -> Generator[trio.CancelScope, None, None]:
        """Return a cancel scope that is cancelled when the worker stops. Wait for jobs in it; handle them outside."""
        with trio.CancelScope() as scope:
            if self.is_stopping:
                scope.cancel()
            self._waits.add(scope)
            try:
                yield scope
            finally:
                self._waits.remove(scope)

    def stop(self) -> None:
        """Take no more jobs. Running handlers continue."""
        self.is_stopping = True
        for scope in self._waits:
            scope.cancel()


class QueueWorkerBase(ABC, Generic[J]):
    """The body of a function actor that runs a handler for each job of a queue.

    An instance holds only settings, so a supervisor can restart it and several actors can share it.
    """

    def __init__(self, handler: Callable[[J], Awaitable[object]], concurrency: int, backoff: Backoff) -> None:
        self._handler: Callable[[J], Awaitable[object]] = handler
        self._concurrency: int = concurrency
        self._backoff: Backoff = backoff

    async def __call__(self, inbox: Inbox[Never], /) -> None:
        """Handle jobs until the actor is asked to stop, then wait for the running handlers."""
        run = WorkerRun(inbox.context)
        message: object
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._serve, run)
            async for message in inbox:  # ends when the actor is asked to stop
                inbox.refuse(message)
            run.stop()

    @abstractmethod
    async def _serve(self, run: WorkerRun) -> None:
        """Take and settle jobs, reconnecting as needed, until `run` stops and its handlers have finished."""

    async def _handle(self, run: WorkerRun, job: J, label: str, delivery: int) -> float | None:
        """Run the handler. Return None on success; otherwise log the error and return the retry delay in seconds."""
        context = run.context
        try:
            await self._handler(job)
        except Exception as error:
            context.system.count_crash(context.cell_, error, f"failed on {label} (delivery {delivery})")
            return self._backoff.delay(delivery, context.system.random)
        finally:
            context.cell_.handled += 1  # jobs bypass the mailbox, but count as this actor's traffic
        return None
