"""The context managers that an actor's instance holds open with `ActorContext.enter`.

Invariants:

- Each manager is entered and exited in one task of its own, as Trio requires of nurseries and cancel scopes.
- Managers exit one at a time, last entered first, and only when the actor's task asks for it. By then no handler, child
  or background task of the instance is running.
- The actor does not restart or terminate before its last manager has exited.
- A manager exits without an exception only if no work under it was interrupted. See `work_interrupted`.
- In every state, a manager that cancels its block ends the work under it at once. Only cleanup begins afterward.

Design: A holder task runs beside the actor's task, and not among its background tasks, which end before the hooks that
may still use the resources. It is shielded, so a kill reaches it only through `exit_all`.

A manager that fails cancels its block, and reveals its exception only when it exits. So the actor is first failed with
a placeholder, which the real exception replaces after the handler has unwound.

Rejected: Entering the manager in the actor's own task. Its cancel scopes would not nest with those that interrupt a
single handler.
"""

import logging
from typing import Any, final

import trio
from trio.lowlevel import Task, current_task

from actors._errors import ActorStopped
from lifecycle import ContractViolation
from lifecycle._util._acquisitions import acquiring

from ._blocking import wait_for_calls
from ._holder import MAX_RESOURCES, Holder, check_manager
from ._recovery import cleanup_timed_out, work_interrupted
lazy from ._cell import Cell
lazy from ._message import Exit


@final
class Resources:
    """The managers of one instance, in the order in which they were entered."""

    __slots__ = ("_cell", "_exiting", "_holders", "by_task", "has_failed", "is_interrupted")

    def __init__(self, cell: Cell) -> None:
        self._cell = cell
        self._holders: list[_Holder] = []
        self.has_failed: bool = False
        """Whether a manager has cancelled its block. The instance then cannot resume."""
        self.is_interrupted: bool = False
        """Whether work under the managers was cancelled, so that they must not exit as after a success."""
        self._exiting: _Holder | None = None
        self.by_task: dict[Task, _Holder] = {}

    @property
    def is_exiting(self) -> bool:
        """Whether the actor's task waits for a manager to exit."""
        return self._exiting is not None

    def task_waiting_for(self, task: Task) -> Task:
        """Return the task that cannot continue because `task` is entering or exiting a manager, or else `task`."""
        above = task
        while True:
            # Other tasks of a manager may run beside the actor, but `Nursery.start` waits for its task.
            while above.eventual_parent_nursery is not None and above.parent_nursery is not None:
                above = above.parent_nursery.parent_task
            holder = self.by_task.get(above)
            if holder is None or holder.waiter is None:
                return task
            task = above = holder.waiter

    async def enter(self, manager: object) -> Any:
        """See `ActorContext.enter`."""
        cell = self._cell
        if len(self._holders) >= MAX_RESOURCES:
            raise ContractViolation(
                f"Actor {cell.path} already holds {MAX_RESOURCES} context managers. Use `async with` for a resource"
                " that only one message needs, and restart the actor to replace a connection."
            )
        holder = _Holder(cell, self, manager)
        self._holders.append(holder)
        assert cell.task is not None
        assert cell.task.parent_nursery is not None
        # Not through the task group, which is closed during a drain, when an actor can still restart.
        cell.task.parent_nursery.start_soon(holder.run, name=f"{cell.name}: {holder.name}")
        is_held = False
        try:
            with acquiring():
                await holder.entry_finished.wait()
            is_held = holder.is_open
        except BaseException:
            await holder.cancel()  # noqa: ASYNC102 (shielded inside)
            if holder.error is not None:  # The caller gets its cancellation instead.
                text = "was cancelled while entering %s, which raised %r"
                cell.system.log_(cell, logging.ERROR, text, holder.name, holder.error, error=holder.error)
            raise
        finally:
            if holder in self._holders:
                self._holders.remove(holder)
                if is_held:  # A manager that this one has entered meanwhile must outlive it.
                    self._holders.append(holder)
        if not is_held:
            raise cell.cannot_start_error() if holder.error is None else holder.error
        return holder.value

    async def exit_failed(self) -> None:
        """Exit the first manager that has cancelled its block, and those that were entered after it."""
        failed = [index for index, holder in enumerate(self._holders) if holder.has_cancelled]
        if failed:
            await self._exit_from(failed[0], self._holders[failed[0]].placeholder or ActorStopped(self._cell.path))

    async def exit_all(self, exit_: Exit) -> None:
        """Exit the managers of an instance that has ended with `exit_`."""
        cell = self._cell
        cause = exit_.cause
        if exit_.kind == "killed":
            cause = ActorStopped(cell.path, exit_)
        elif cause is None and self.is_interrupted and self._holders:
            cause = ActorStopped(cell.path)
            text = "exits its context managers with ActorStopped, because work under them was interrupted"
            cell.system.log_(cell, logging.WARNING, text)
        await self._exit_from(0, cause)

    async def _exit_from(self, first: int, cause: BaseException | None) -> None:
        """Exit the managers down to index `first`, and add their exceptions to the actor's failures.

        They see `cause` as the exception of their block. Shielded from cancellation until the shutdown deadline.
        """
        cell = self._cell

        def current_cause() -> BaseException | None:  # The exit of an inner manager can be interrupted too.
            return ActorStopped(cell.path) if cause is None and self.is_interrupted else cause

        await wait_for_calls(cell, awaits_background=True)
        with cell.system.cleanup() as scope:
            while len(self._holders) > first:
                holder = self._exiting = self._holders.pop()
                try:
                    await holder.exit(current_cause())
                finally:
                    await holder.cancel()  # noqa: ASYNC102 (shielded inside)
                    self._exiting = None
                    self._record_failure(holder)
        if scope.cancelled_caught:
            cleanup_timed_out(cell, "__aexit__")
            while len(self._holders) > first:
                holder = self._holders.pop()
                await holder.cancel(current_cause())
                self._record_failure(holder)

    def cancel_work(self) -> None:
        """Cancel the children, background tasks and running hooks, because a manager has cancelled its block."""
        if self.has_failed:
            return  # What runs now is cleanup.
        self.has_failed = self._cell.system.has_failed_manager_ = True
        if (group := self._cell.child_group) is not None and not group.over:
            group.close("kill")
        for cell in self._cell.subtree():
            exiting = None if cell.resources is None else cell.resources._exiting
            scope = cell.hook_scope or (exiting.scope if exiting is not None and exiting.cause is None else None)
            if scope is not None:
                work_interrupted(cell)
                scope.cancel()

    def _record_failure(self, holder: _Holder) -> None:
        cell = self._cell
        error = holder.placeholder if holder.error is None else holder.error
        if error is not None:
            cell.system.count_crash(cell, error)
            failures = [error if each is holder.placeholder else each for each in cell.failures or ()]
            cell.failures = failures if any(each is error for each in failures) else [*failures, error]


@final
class _Holder(Holder):
    """The holder of an actor's manager."""

    def __init__(self, cell: Cell, resources: Resources, manager: Any) -> None:
        super().__init__(manager)
        self._cell = cell
        self._resources = resources

    async def run(self) -> None:
        task = current_task()
        self._resources.by_task[task] = self
        try:
            await super().run()
        finally:
            del self._resources.by_task[task]

    def _interrupt_owner(self) -> None:
        cell = self._cell
        is_closed_by_hook = self._cancelled_by is cell.task and cell.hook_scope is not None
        if not self._must_exit.is_set() and not is_closed_by_hook:
            self.has_cancelled = True
            if cell.state == "stopping":  # The actor fails only if the manager raises an exception.
                text = "cancels its remaining work, because context manager %s cancelled its block"
                cell.system.log_(cell, logging.WARNING, text, self.name)
            else:
                self.placeholder = RuntimeError(f"Context manager {self.name} of actor {cell.path} cancelled its block")
                cell.child_failed([self.placeholder])
            self._resources.cancel_work()


async def enter(cell: Cell, manager: object) -> Any:
    """See `ActorContext.enter`."""
    check_manager("context", manager)
    await trio.lowlevel.checkpoint_if_cancelled()
    cell.check_thread()
    # An actor without a `started` hook is ready before its task first runs, and may be dormant.
    while cell.task is None and cell.exit is None:
        cell.mailbox.wake()
        await trio.lowlevel.checkpoint()
    if cell.exit is not None or (cell.state == "restarting" and not cell.has_instance):
        raise cell.cannot_start_error()
    cell.resources = cell.resources or Resources(cell)
    return await cell.resources.enter(manager)
