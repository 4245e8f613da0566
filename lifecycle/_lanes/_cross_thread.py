"""Forward lane calls from other threads to the Trio event loop that owns the lane."""

import threading
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import final

import trio

from lifecycle._errors import GroupClosed, GroupPoisoned
from lifecycle._tasks._task import TaskHandle, WatchedTask
from lifecycle._util._exceptions import with_ordinary_errors
lazy from lifecycle._report._outcomes import Outcome
lazy from lifecycle._tasks._group import TaskGroup

from ._errors import LaneClosed, LaneRefusal, loop_not_running


@final
class CrossThreadCall[T]:
    """A call that runs `start` as a task of `scope`."""

    def __init__(self, lane: str, call: str, scope: TaskGroup, start: Callable[[], Awaitable[T]]) -> None:
        self._lane = lane
        self._call = call
        self._scope = scope
        self._start: Callable[[], Awaitable[T]] | None = start
        self._deliver: Callable[[], object] = lambda: None
        self._done: tuple[T] | None = None
        self._error: BaseException | None = None
        self._cancelled = False
        self._task: WatchedTask[None] | None = None

    # -- calling thread

    def wait_in_thread(self, owner: trio.lowlevel.TrioToken | None) -> T:
        """Block until the call finishes. An interrupt cancels the call if it has not started."""
        done = threading.Event()
        self._deliver = done.set
        self._submit(owner)
        try:
            done.wait()
        except BaseException:
            self._withdraw(owner)
            raise
        return self._result()

    @trio.lowlevel.enable_ki_protection
    async def wait_in_trio(self, owner: trio.lowlevel.TrioToken | None) -> T:
        """Wait for the call from another Trio run, forwarding cancellation to it."""
        task = trio.lowlevel.current_task()
        here = trio.lowlevel.current_trio_token()
        waiting = True

        def wake() -> None:
            if waiting:
                trio.lowlevel.reschedule(task)

        def deliver() -> None:
            with suppress(trio.RunFinishedError):
                here.run_sync_soon(wake)

        def abort(_: object) -> trio.lowlevel.Abort:
            nonlocal waiting
            waiting = False
            self._withdraw(owner)
            return trio.lowlevel.Abort.SUCCEEDED

        await trio.lowlevel.checkpoint_if_cancelled()
        self._deliver = deliver
        self._submit(owner)
        await trio.lowlevel.wait_task_rescheduled(abort)
        return self._result()

    def _submit(self, owner: trio.lowlevel.TrioToken | None) -> None:
        if owner is None:
            raise loop_not_running(self._lane, self._call)
        try:
            owner.run_sync_soon(self._launch)
        except trio.RunFinishedError:
            raise loop_not_running(self._lane, self._call) from None

    def _withdraw(self, owner: trio.lowlevel.TrioToken | None) -> None:
        assert owner is not None, "the call was submitted to an event loop"
        with suppress(trio.RunFinishedError):
            owner.run_sync_soon(self._cancel)

    def _result(self) -> T:
        if self._done is None:
            assert self._error is not None, "a call that has ended has an error or a result"
            try:
                raise self._error
            finally:
                self._error = None  # break the reference cycle through the traceback
        return self._done[0]

    # -- owning event loop (Trio runs these callbacks even while it is exiting)

    def _launch(self) -> None:
        if self._cancelled:
            self._start = None
            return
        task: WatchedTask[None] = WatchedTask(self._call, self._scope, "blocking", self._settled)
        try:
            self._scope.check_open()
            self._task = task
            self._scope.adopt(task, task.run, task.scoped, (self._run, ()))
        except GroupClosed, GroupPoisoned:
            self._settled(task, "cancelled")

    async def _run(self) -> None:
        start, self._start = self._start, None
        assert start is not None, "a call starts once"
        try:
            call = start()
            del start  # it references the arguments
            self._done = (await call,)
        except BaseException as exc:  # noqa: ASYNC103 (a cancellation is no Exception)
            if not isinstance(with_ordinary_errors(exc, exits=True), Exception):
                raise
            # Deliver the error to the caller instead of poisoning the scope.
            self._error = exc

    def _settled(self, task: TaskHandle[None], outcome: Outcome) -> Outcome:
        if self._done is None and self._error is None:
            if self._start is None:
                self._error = LaneRefusal(
                    self._lane,
                    self._call,
                    f"Call {self._call!r} in lane {self._lane!r} was in flight when task group {self._scope.path!r} "
                    "was cancelled. Its outcome is unknown.",
                )
            else:
                self._error = LaneClosed(self._lane, self._call, self._scope.path)
        self._start = None
        self._deliver()
        return outcome

    def _cancel(self) -> None:
        self._cancelled = True
        if self._task is not None:
            self._task.cancel()
