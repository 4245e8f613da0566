"""An ask from asyncio that needs no Trio task: the caller takes the idle actor's step, and then waits for a future."""

import asyncio
from collections.abc import Callable
from math import inf
from typing import Any, Final, final

import sniffio

from actors._model.core._reply import Ask, timeout_error

ROUNDS_FOR_BACKLOG: Final = 3
"""The rounds that a caller yields while an actor has a backlog. A loop of asks is then no faster than with `call`."""


def as_trio[*Ts](caller: asyncio.Task[Any], take_step: Callable[[*Ts], object], *args: *Ts) -> None:
    """Call a function that may take the step of a Trio task. The running task has its own rules for when to yield."""
    # Otherwise a handler that uses asyncio by mistake, as in `asyncio.timeout`, would cancel its caller.
    loop, tasks = caller.get_loop(), asyncio.tasks
    tasks._leave_task(loop, caller)  # pyright: ignore[reportPrivateUsage]
    host_library, sniffio.thread_local.name = sniffio.thread_local.name, "trio"
    try:
        take_step(*args)
    finally:
        sniffio.thread_local.name = host_library
        tasks._enter_task(loop, caller)  # pyright: ignore[reportPrivateUsage]


@final
class SteppedAsk(Ask):
    """A request whose caller is a task of the loop that hosts the actor's Trio run."""

    __slots__ = ("_replied",)

    _replied: asyncio.Future[None] | None

    def send(self, caller: asyncio.Task[Any]) -> None:
        """Add the request to a mailbox that has space, and run an idle actor up to its next wait."""
        self._replied = None
        box = self.cell.mailbox
        if box.waiter is None:
            box.data.append((self.message, None, self))
            return
        as_trio(caller, box.slice.dispatcher.step_for, box.waiter, self, None, box)

    async def wait_on_asyncio(self) -> Any:
        """Wait for the reply and return or raise it. A timeout or cancellation abandons the request."""
        timeouts = self.cell.system.timers.asks
        timeouts.add(self)
        try:
            if not self.done:
                self._replied = asyncio.get_running_loop().create_future()
                await self._replied
            if self.cell.system.slice.dispatcher.has_backlog(None):
                for _ in range(ROUNDS_FOR_BACKLOG):
                    await asyncio.sleep(0)
        except asyncio.CancelledError:  # noqa: ASYNC103 (as in `call`, it does not hide a failure)
            self.time_out()
            if self.error is None:
                raise
        finally:
            timeouts.remove(self)
        if self.abandoned:
            raise timeout_error(self.cell.path, self.message)
        return self.result()

    def settle(self, value: object) -> None:
        Ask.settle(self, value)
        if self._replied is not None:
            self._wake_caller()

    def fail(self, error: BaseException) -> None:
        super().fail(error)
        self._wake_caller()

    def time_out(self) -> None:
        if not (self.done or self.abandoned):
            self._abort(None)
            self._wake_caller()

    def deadline(self) -> float:
        return inf if self.done or self.abandoned else self.expires_at

    def _wake_caller(self) -> None:
        if self._replied is not None and not self._replied.done():
            self._replied.set_result(None)
