"""Operations: a shared deadline and cancellation for the tasks of one request.

An operation does not own its tasks. They belong to a task group, which tracks and stops them.
"""

from collections.abc import Awaitable, Callable
from datetime import timedelta
from math import inf, isnan
from typing import Any, Literal, final

import attrs
import trio

from lifecycle._errors import ContractViolation, operation_closed
from lifecycle._util._durations import to_seconds
lazy from lifecycle._report._outcomes import Outcome

from ._task import StopMode, TaskHandle, TaskKind, enclosing_tasks
lazy from ._group import TaskGroup

OperationOutcome = Literal["completed", "cancelled", "deadline_exceeded", "owner_cancelled", "panicked", "aborted"]
"""The outcome of one task of an operation."""

CONFIRM_WITHIN = 1.0
"""Extra seconds that `Operation.wait` allows for aborted tasks to exit."""


@attrs.frozen
class OperationOutcomes:
    """Counts of an operation's finished tasks. Each task is counted exactly once."""

    completed: int = 0
    cancelled: int = 0
    """Tasks stopped by `Operation.cancel`."""
    deadline_exceeded: int = 0
    """Tasks stopped by the operation's deadline."""
    owner_cancelled: int = 0
    """Tasks stopped by their group or by cancellation from outside the runtime."""
    panicked: int = 0
    aborted: int = 0
    """Tasks cancelled individually, by a wait that timed out, or by the shutdown deadline."""

    @property
    def total(self) -> int:
        """Tasks that have ended."""
        return sum(attrs.astuple(self))


@attrs.frozen
class OperationEnd:
    """The result of `Operation.close_and_wait`."""

    status: Literal["completed", "abort_confirmed", "unconfirmed"]
    """Whether all tasks finished normally, finished after an abort, or were still running at the deadline."""
    remaining: int = 0
    """The number of unfinished tasks. Their group still tracks and reports them, and they can be awaited again."""


@final
class _OperationState:
    """The state that an operation shares with its tasks."""

    __slots__ = ("accepting", "active", "cancelled", "counts", "deadline", "idle", "owner")

    def __init__(self, deadline: float) -> None:
        self.deadline = deadline
        self.accepting = True
        self.cancelled = False
        self.owner: TaskGroup | None = None
        self.active: dict[_OperationHandle[Any], None] = {}
        self.counts: dict[OperationOutcome, int] = {}
        self.idle: trio.Event | None = None


class _OperationHandle[T](TaskHandle[T]):
    """One task of an operation."""

    __slots__ = ("_draining", "_state")

    def __init__(self, name: str, group: TaskGroup, kind: TaskKind, state: _OperationState, draining: bool) -> None:
        super().__init__(name, group, kind)
        self._state = state
        self._draining = draining
        self._scope.deadline = state.deadline
        if group.stop_requested and not draining:
            self._scope.cancel()

    def request_stop(self, mode: StopMode) -> TaskGroup | None:
        if mode == "kill" or not self._draining:
            self._scope.cancel()
        return None

    @property
    def cancelled_by_stop_(self) -> bool:
        return not self._draining

    def end_operation(self) -> None:
        """Cancel the task because its operation was cancelled."""
        self._scope.cancel()

    def classify(self, returned: bool) -> tuple[Outcome, bool]:
        outcome, timed_out = super().classify(returned)
        if outcome == "aborted":
            return outcome, timed_out
        return ("completed" if self._operation_outcome() == "completed" else "cancelled"), False

    def settled(self, outcome: Outcome) -> Outcome:
        state = self._state
        how: OperationOutcome = "panicked" if outcome == "panicked" else self._operation_outcome()
        state.counts[how] = state.counts.get(how, 0) + 1
        del state.active[self]
        if state.idle is not None and not state.active:
            state.idle.set()  # set() does not yield, so the group counts this task before waiters resume
            state.idle = None
        return outcome

    def _operation_outcome(self) -> OperationOutcome:
        """Return the outcome. Among simultaneous causes, the group's stop wins over `cancel`, then the deadline."""
        if self._aborted:
            return "aborted"
        if self.group.stop_requested and not self._draining:
            return "owner_cancelled"
        if self._state.cancelled:
            return "cancelled"
        if trio.current_time() >= self._state.deadline:
            return "deadline_exceeded"
        if self._scope.cancel_called:
            return "aborted"
        return "completed" if self._returned else "owner_cancelled"  # cancelled from outside the tree


@final
class Operation:
    """A shared deadline and cancellation for a set of tasks, typically those of one request.

    Start tasks with `TaskGroup.spawn_operation` or `spawn_draining_operation`. The first task binds the operation to
    its group. For simultaneous events, the outcome is chosen in this order: the group's stop, `cancel`, the deadline,
    normal completion.
    """

    __slots__ = ("_state", "kind")

    def __init__(self, deadline: float = inf, kind: TaskKind = "operation") -> None:
        """Create an operation. `deadline` is an absolute time, such as `trio.current_time() + seconds`."""
        if isnan(deadline):
            raise ContractViolation("Invalid operation deadline: not a number (nan)")
        self._state = _OperationState(deadline)
        self.kind: TaskKind = kind

    def __repr__(self) -> str:
        gate = "cancelled" if self.cancelled else "open" if self._state.accepting else "closed"
        return f"<Operation {self.kind} {gate}, {self.active} active>"

    @property
    def deadline(self) -> float:
        """The time at which its tasks are cancelled, on Trio's clock, or `inf`."""
        return self._state.deadline

    @property
    def cancelled(self) -> bool:
        """Whether `cancel` was called."""
        return self._state.cancelled

    @property
    def active(self) -> int:
        """The number of unfinished tasks."""
        return len(self._state.active)

    @property
    def outcomes(self) -> OperationOutcomes:
        """The outcomes of the finished tasks."""
        return OperationOutcomes(**self._state.counts)

    # -- shutdown

    def close_admission(self) -> None:
        """Reject new tasks. Running tasks continue."""
        self._state.accepting = False

    def cancel(self) -> None:
        """Reject new tasks and cancel the running ones. The group's other tasks are unaffected."""
        state = self._state
        state.accepting = False
        state.cancelled = True
        for task in tuple(state.active):
            task.end_operation()

    # -- waits: each takes the owner, which must be the group that the operation is bound to

    async def wait(self, owner: TaskGroup, within: float | timedelta) -> bool:
        """Wait up to `within` seconds for all tasks, including ones started meanwhile. Return whether all finished.

        On timeout, aborts the remaining tasks and waits up to one more second. Admission stays open. Raises
        `ContractViolation` if `owner` is not the operation's group. This is a checkpoint; cancellation affects only the
        wait.
        """
        within = to_seconds(within)
        self._check_owner(owner)
        limit = trio.current_time() + within
        if await self._wait_idle(limit):
            return True
        self._abort_all()
        return await self._wait_idle(limit + CONFIRM_WITHIN)

    async def wait_until(self, owner: TaskGroup, deadline: float) -> bool:
        """Wait like `wait` until `deadline` on Trio's clock.

        On timeout, abort the tasks and return False immediately.
        """
        self._check_owner(owner)
        if await self._wait_idle(deadline):
            return True
        self._abort_all()
        return False

    async def close_and_wait(self, owner: TaskGroup, graceful: float, confirmation: float) -> OperationEnd:
        """Reject new tasks, wait until `graceful`, abort the remaining tasks, and wait until `confirmation`.

        Both times are on Trio's clock, and `confirmation` bounds both waits. Raises `ContractViolation`, changing
        nothing, if `owner` is not the operation's group. This is a checkpoint; cancellation affects only the wait.
        """
        self._check_owner(owner)
        self.close_admission()
        if await self._wait_idle(min(graceful, confirmation)):
            return OperationEnd("completed")
        self._abort_all()
        if await self._wait_idle(confirmation):
            return OperationEnd("abort_confirmed")
        return OperationEnd("unconfirmed", self.active)

    async def _wait_idle(self, deadline: float) -> bool:
        """Wait until `deadline` and return whether all tasks have finished. This is a checkpoint."""
        state = self._state
        if not state.active:
            await trio.lowlevel.checkpoint()
        elif not state.cancelled and not set(enclosing_tasks()).isdisjoint(each.task for each in state.active):
            raise ContractViolation(f"Deadlock: a task cannot wait for its own operation ({self.kind})")
        with trio.CancelScope(deadline=deadline):
            while state.active:
                if state.idle is None:
                    state.idle = trio.Event()
                await state.idle.wait()
        return not state.active

    def _abort_all(self) -> None:
        for task in tuple(self._state.active):
            task.cancel()

    def _check_owner(self, owner: TaskGroup) -> None:
        bound = self._state.owner
        if bound is not None and bound is not owner:
            raise ContractViolation(
                f"The operation ({self.kind}) belongs to group {bound.path!r} and cannot be used with {owner.path!r}. "
                "Create one Operation per group."
            )

    # -- admission, called by the group

    def spawn_into[*Ts, T](
        self,
        group: TaskGroup,
        fn: Callable[[*Ts], Awaitable[T]],
        args: tuple[*Ts],
        name: str,
        draining: bool,
    ) -> TaskHandle[T]:
        """See `TaskGroup.spawn_operation`."""
        state = self._state
        group.check_open()
        self._check_owner(group)
        if not state.accepting:
            raise operation_closed(self.kind, "cancelled" if state.cancelled else "closed")
        if trio.current_time() >= state.deadline:
            raise operation_closed(self.kind, "past its deadline")
        task: _OperationHandle[T] = _OperationHandle(name, group, self.kind, state, draining)
        state.owner = group
        state.active[task] = None
        group.adopt(task, task.run, task.scoped, (fn, args))
        return task
