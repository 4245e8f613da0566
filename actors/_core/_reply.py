"""One-shot reply slots for asks, and the `DeferredReply` handle for deferred replies."""

from __future__ import annotations

from collections import deque
from math import inf
from typing import TYPE_CHECKING, Any, Generic, TypeVar, final

from trio.lowlevel import Abort, current_task, reschedule, wait_task_rescheduled

from actors._errors import ActorCrashed, AlreadyReplied
from lifecycle._util._error_observers import report_received
from lifecycle._util._released_name import released_as

from ._ask_timeouts import raise_timeout
from ._deadline import deadline_of, record_deadline
from ._resume import RESUME

if TYPE_CHECKING:
    import trio

    from actors._telemetry._tracing import TracedMessage

    from ._cell import Cell

R = TypeVar("R")


class Ask:
    """An in-flight request. It reschedules the caller directly, which is cheaper than an event or a channel."""

    __slots__ = (
        "abandoned", "cell", "deferred", "done", "error", "expires_at", "message", "parked", "sender", "serial", "task",
        "trace", "value",
    )  # fmt: skip

    serial: int  # set only for remote asks
    trace: TracedMessage  # set only if the system has a tracer

    def __init__(self, message: object, sender: Cell | None, cell: Cell, expires_at: float = inf) -> None:
        self.message: object = message
        self.sender: Cell | None = sender
        self.cell: Cell = cell
        self.expires_at: float = expires_at
        """The end of the caller's `timeout`, on Trio's clock. `deadline` also considers its cancel scopes."""
        self.task: trio.lowlevel.Task | None = None
        self.value: Any = None
        self.error: BaseException | None = None
        self.done: bool = False
        self.abandoned: bool = False
        self.deferred: bool = False
        self.parked: bool = False

    def settle(self, value: object) -> None:
        """Reply with `value`, which is dropped if the caller has left. Raise `AlreadyReplied` on a second call."""
        if self.done:
            raise AlreadyReplied(self.cell.path, self.message)
        task = self.task
        if task is not None:
            reschedule(task, RESUME)  # first, so that nothing changes if this raises outside Trio
            self.task = None
        else:
            self.count_if_late()
        self.done = True
        self.value = value

    def count_if_late(self) -> None:
        """Count the reply that is being given, if the caller has stopped waiting."""
        if self.abandoned:
            self.cell.system.count_late_reply_(self.cell)

    def fail(self, error: BaseException) -> None:
        """Reply with an exception, unless there is already a reply."""
        if not self.done:
            task = self.task
            if task is not None:
                reschedule(task)
                self.task = None
            self.done = True
            self.error = error
            if not self.abandoned:
                report_received(error.cause if isinstance(error, ActorCrashed) else error)

    def deadline(self) -> float:
        """Return the caller's deadline on Trio's clock, or `inf`. Computed on demand to keep asks cheap."""
        return inf if self.task is None else min(self.expires_at, deadline_of(self.task))

    def time_out(self) -> None:
        """Abandon the request and wake the caller, unless it has already been woken."""
        if self.task is not None:
            reschedule(self.task)
            self._abort(None)

    def _abort(self, _: object) -> Abort:
        self.task = None
        self.abandoned = True
        self.cell.on_ask_abandoned(self)
        return Abort.SUCCEEDED

    async def wait(self) -> Any:
        """Wait for the reply and return or raise it. A timeout or cancellation abandons the request."""
        if not self.done:
            self.task = current_task()
            system = self.cell.system
            if not system.can_read_deadlines_:
                record_deadline(self.task)
            if self.expires_at == inf:
                await wait_task_rescheduled(self._abort)
            else:
                timeouts = system.timers.asks
                timeouts.add(self)
                try:
                    await wait_task_rescheduled(self._abort)
                finally:
                    timeouts.remove(self)
                if self.abandoned:
                    await raise_timeout(self.cell.path, self.message)
        error = self.error
        if error is not None:
            self.error = None
            try:
                raise error
            finally:
                del error  # avoid a reference cycle between the frame and the exception
        return self.value


@final
class UnawaitedRequest(Ask):
    """The reply slot of a request that was sent with `tell` or `send`, so that no caller waits for it."""

    __slots__ = ()

    def count_if_late(self) -> None:
        pass


@final
class CancellationQueue:
    """A queue that cancels the handlers of abandoned asks without recursion.

    Cancelling a handler abandons its own ask, which cancels the next handler. Such a chain can exceed Python's
    recursion limit.
    """

    __slots__ = ("_busy", "_todo")

    def __init__(self) -> None:
        self._todo: deque[trio.CancelScope] = deque()
        self._busy = False

    def cancel(self, scope: trio.CancelScope) -> None:
        """Cancel `scope` now, or after the cancellation that is in progress."""
        self._todo.append(scope)
        if self._busy:
            return
        self._busy = True
        try:
            while self._todo:
                self._todo.popleft().cancel()
        finally:
            self._busy = False


@released_as("Later")
@final
class DeferredReply(Generic[R]):
    """A deferred reply, created by `context.later`. Complete it once, from any handler or task of the actor.

    The actor processes other messages in the meantime. If the `DeferredReply` is garbage collected without a reply, or
    the actor terminates, the ask raises `NoReply`. If the actor crashes and restarts, it raises `ActorCrashed`.
    """

    __slots__ = ("_ask",)

    def __init__(self, ask: Ask, /) -> None:
        self._ask = ask

    @property
    def abandoned(self) -> bool:
        """Whether no caller is waiting, because the ask was cancelled or the request was sent with `tell` or `send`."""
        return self._ask.abandoned

    @property
    def done(self) -> bool:
        """Whether the request has been answered."""
        return self._ask.done

    def set(self, value: R, /) -> None:
        """Reply with `value`, which is dropped if the caller has left. Raises `AlreadyReplied` on a second reply."""
        self._ask.cell.check_thread()
        self._ask.settle(value)
        self._forget()

    def fail(self, error: BaseException, /) -> None:
        """Make the ask raise `error`. Raises `AlreadyReplied` on a second reply."""
        self._ask.cell.check_thread()
        if self._ask.done:
            raise AlreadyReplied(self._ask.cell.path, self._ask.message)
        self._ask.count_if_late()
        self._ask.fail(error)
        self._forget()

    def _forget(self) -> None:
        deferred = self._ask.cell.deferred
        if deferred is not None:
            deferred.replies.discard(self._ask)

    def __del__(self) -> None:
        ask = self._ask
        if not ask.done and (deferred := ask.cell.deferred) is not None:
            # Finalizers can run in any thread, but the caller must be woken from the Trio thread.
            ask.cell.system.call_soon(deferred.on_reply_dropped, ask)


Later = DeferredReply  # the released name
