"""Hold one context manager open in a task of its own, for an actor (`_resources`) or a system (`_system_resources`)."""

import inspect
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import AsyncExitStack
from typing import Any, Final, cast

import trio
from trio.lowlevel import Abort, Task, current_task, in_trio_task, reschedule, wait_task_rescheduled

from lifecycle import leaves
from lifecycle._util._callables import name_of
from lifecycle._util._event_loop import ASYNCIO_ON_TRIO
from lifecycle._util._exceptions import split_failure

MAX_RESOURCES: Final = 10_000
"""The maximum number of managers that one instance or one system holds."""


class Holder(ABC):
    """One manager, and the task that holds it open."""

    def __init__(self, manager: Any) -> None:
        self._manager = manager
        self.scope: trio.CancelScope = trio.CancelScope(shield=True)
        self._must_exit: trio.Event = trio.Event()
        self.cause: BaseException | None = None
        self._exited = trio.Event()
        self.name: str = name_of(getattr(manager, "gen", None) or type(manager))
        self.entry_finished = trio.Event()
        self.waiter: Task | None = current_task()
        """The task that waits for the manager's entry or exit."""
        self._parked: Task | None = None
        self._cancelled_by: Task | None = None
        """The task that has made the manager cancel its block, if it was not a timer."""
        self.has_cancelled = False
        """Whether the manager has cancelled its block."""
        self.on_exit_request: list[Callable[[], None]] = []
        """What to call just before the manager exits."""
        self.is_open = False
        self.value: Any = None
        self.error: Exception | None = None
        """The exception that the manager raised, other than the one that it was given."""
        self.placeholder: Exception | None = None
        """The owner's failure from when the manager cancels its block, and afterward if it raises nothing."""

    async def exit(self, cause: BaseException | None) -> None:
        """Exit the manager as if its block had raised `cause`, and wait for that."""
        self._request_exit(cause)
        if not self.is_open:
            self.scope.cancel()
        await self._exited.wait()

    async def cancel(self, cause: BaseException | None = None) -> None:
        """Like `exit`, but also cancel whatever the manager awaits. Shielded."""
        self._request_exit(cause)
        self.scope.cancel()
        with trio.CancelScope(shield=True):
            await self._exited.wait()

    def _request_exit(self, cause: BaseException | None) -> None:
        if not self._must_exit.is_set():
            self.cause, self.waiter = cause, current_task()
            self._must_exit.set()
            for callback in self.on_exit_request:
                callback()
            if self._parked is not None:
                reschedule(self._parked)

    @trio.lowlevel.enable_ki_protection
    async def _wait_for_exit_request(self) -> None:
        """Like `_must_exit.wait`, but record who cancels the wait."""

        def abort(_: object) -> Abort:
            self._parked = None
            self._cancelled_by = current_task() if in_trio_task() else None
            return Abort.SUCCEEDED

        if self._must_exit.is_set():
            await trio.lowlevel.checkpoint()
        else:
            self._parked, self.waiter = current_task(), None
            await wait_task_rescheduled(abort)

    async def run(self) -> None:
        """Enter the manager, and exit it on request."""
        try:
            with self.scope:
                await self._hold()
        except BaseException as exc:  # noqa: ASYNC103 (what is not a failure is raised again)
            failure, rest = split_failure(exc)
            self.error = None if failure is None else _without(failure, self.cause)
            _advise_on_loop(self.error)
            if rest is not None:
                raise rest from None  # noqa: ASYNC104 (the failure is kept as the holder's error)
        finally:
            self.is_open = False
            self.entry_finished.set()
            self._exited.set()

    async def _hold(self) -> None:
        manager, stack = self._manager, AsyncExitStack()
        is_async = hasattr(manager, "__aenter__")
        self.value = await stack.enter_async_context(manager) if is_async else stack.enter_context(manager)
        self.is_open = True
        self.entry_finished.set()
        try:
            await self._wait_for_exit_request()
        except trio.Cancelled:
            async with stack:  # noqa: ASYNC102 (the manager must see its cancellation)
                await self._fail_owner()  # noqa: ASYNC102 (shielded inside)
                raise
            return  # noqa: ASYNC104 (the manager has caught its own cancellation)
        if isinstance(self.value, trio.Nursery) and type(manager).__module__.startswith("trio."):
            self.value.cancel_scope.cancel()  # Nothing else would end the tasks of a bare nursery.
        if (cause := self.cause) is None:
            await stack.aclose()
            return
        traceback = cause.__traceback__
        try:
            await stack.__aexit__(type(cause), cause, traceback)
        finally:
            BaseException.with_traceback(cause, traceback)  # The supervisor keeps it, but not the manager's frames.

    async def _fail_owner(self) -> None:
        """Interrupt the owner because the manager has cancelled its block, and wait until it has unwound."""
        self._interrupt_owner()
        with trio.CancelScope(shield=True):
            await self._must_exit.wait()

    @abstractmethod
    def _interrupt_owner(self) -> None:
        """End the work under the manager, which has cancelled its block."""


def _without(error: Exception, cause: BaseException | None) -> Exception | None:
    """Return `error` without the parts of `cause`, which a manager raises again, possibly in a group."""
    known = set[int]() if cause is None else {id(leaf) for leaf in leaves(cause)}
    if isinstance(error, ExceptionGroup):
        return cast("ExceptionGroup[Exception]", error).split(lambda each: id(each) in known)[1]
    return None if id(error) in known else error


def _advise_on_loop(error: Exception | None) -> None:
    """Name the remedy on the error of a manager that seems to be written for asyncio."""
    text = error.args[0] if isinstance(error, RuntimeError | TypeError) and error.args else None
    if error is not None and isinstance(text, str) and any(part in text for part in ASYNCIO_ON_TRIO):
        error.add_note(
            "A context manager is entered on Trio. If this one is for asyncio, enter"
            ' aio.enter(function, loop="asyncio") instead, with a function that creates it.'
        )


def check_manager(owner: str, manager: object) -> None:
    """Raise `TypeError` unless `manager` is a context manager."""
    if not hasattr(type(manager), "__aenter__") and not hasattr(type(manager), "__enter__"):
        hint = ""
        if inspect.iscoroutine(manager):
            manager.close()
            hint = " Await the call first, and enter its result."
        raise TypeError(f"{owner}.enter() requires a context manager (got {manager!r}).{hint}")
