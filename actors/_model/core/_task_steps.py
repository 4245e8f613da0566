"""Run one step of a waiting task, as Trio's scheduler would. Trio has no API for that, so this uses its private names.

A *step* resumes a task and lasts until its next wait. The task keeps its own cancel scopes, nurseries, context
variables and traceback, and is what `current_task` returns. Instruments see the steps one after another, never nested.

A *round* polls for I/O, applies the deadlines and takes a step of each runnable task. `EmptyRounds` finds the rounds
that would only resume the task that yields.

If Trio lacks one of the names, `can_step` is false or `EmptyRounds.of_this_run` is None, and Trio does the work.
"""

# pyright: reportPrivateUsage=false

import select
import sys
from collections.abc import Mapping
from functools import cache
from traceback import walk_stack
from typing import Any, Final, final

import outcome
from trio.lowlevel import Task, enable_ki_protection

from lifecycle._util._frames import caller_frame
from lifecycle._util._trio_internals import find_internal, unsupported_error

from ._waits import RESUME

MAX_CALLER_DEPTH: Final = 100
"""The most frames below a nested step. They count toward the recursion limit of its task."""

PRUNING_INTERVAL: Final = 32
"""One in this many empty rounds is still taken, because only a round releases the deadlines of exited scopes."""

_RUN: Final = "trio._core._run"
_THREAD_STATE: Final = find_internal(f"{_RUN}.GLOBAL_RUN_CONTEXT")
_WAIT: Final = find_internal(f"{_RUN}.WaitTaskRescheduled")
_YIELD: Final = find_internal(f"{_RUN}.CancelShieldedCheckpoint")
_DETACH: Final = find_internal(f"{_RUN}.PermanentlyDetachCoroutineObject")

_NAMES: Final = (
    *("GLOBAL_RUN_CONTEXT.runner", "GLOBAL_RUN_CONTEXT.runner.instruments.data"),
    *("WaitTaskRescheduled", "CancelShieldedCheckpoint", "PermanentlyDetachCoroutineObject"),
    *("Runner.ki_pending", "Runner.main_task", "Runner.task_exited"),
    *("Runner.clock", "Runner.deadlines", "Deadlines.next_deadline"),
    *("Runner.force_guest_tick_asap", "Runner.waiting_for_idle", "CancelStatus.effectively_cancelled"),
    *("Task._abort_func", "Task._cancel_points", "Task._cancel_status", "Task._next_send_fn", "Task._schedule_points"),
    *("Task._attempt_delivery_of_any_pending_cancel", "Task._attempt_delivery_of_pending_ki"),
)
_ROUND_NAMES: Final = (
    *("unrolled_run.__code__", "Runner.io_manager", "Runner.is_guest", "Runner.runq"),
    *("Task._next_send", "TheIOManager._epoll"),
)


@cache
def can_step() -> bool:
    """Return whether this version of Trio has all the names. Call it inside a run."""
    has_names = unsupported_error("A step", *(f"{_RUN}.{name}" for name in _NAMES)) is None
    return has_names and "_all" in _THREAD_STATE.runner.instruments


@cache
def _scheduler_code() -> object:
    """Return the code of Trio's loop, or None if this version or platform lacks a name of `EmptyRounds`."""
    has_names = unsupported_error("Saving a round", *(f"{_RUN}.{name}" for name in _ROUND_NAMES)) is None
    return find_internal(f"{_RUN}.unrolled_run.__code__") if has_names else None


@final
class TaskSteps:
    """The steps that Tenure takes in the current Trio run."""

    __slots__ = ("_runner", "_thread_state", "instruments")

    def __init__(self) -> None:
        self._runner: Any = _THREAD_STATE.runner
        self._thread_state: dict[str, object] = _THREAD_STATE.__dict__
        """The attributes that the thread-local object has in the run's thread, which are faster to set here."""
        self.instruments: dict[object, object] = self._runner.instruments["_all"]
        """The run's instruments, which Trio keeps up to date."""

    def has_due_deadline(self) -> bool:
        """Return whether Trio's next round may cancel a scope, because its deadline has passed."""
        is_due: bool = self._runner.deadlines.next_deadline() <= self._runner.clock.current_time()
        return is_due

    def claim(self, task: Any) -> None:
        """End the wait of a task in `wait_task_rescheduled`, as `reschedule` does, but leave its step to the caller."""
        task._abort_func = task.custom_sleep_data = None
        if self.instruments:
            self.tell_instruments("task_scheduled", task)

    def claim_for_nested_step(self, task: Any) -> bool:
        """Claim `task` and return True, unless it, its caller or an instrument could notice that its step is nested."""
        # The caller's wait delivers a pending Ctrl-C. An exception that it is handling would become the task's context.
        if self.instruments or self._runner.ki_pending or sys.exception() is not None:
            return False
        if sys._getframemodulename(MAX_CALLER_DEPTH) is not None:  # Unlike `_getframe`, it raises no exception.
            return False
        task._abort_func = task.custom_sleep_data = None
        return True

    @enable_ki_protection
    def step(self, task: Any, caller: Task | None) -> None:
        """Take the step of a claimed task. `caller` is the task that is running, or None in a callback of asyncio."""
        runner, state = self._runner, self._thread_state
        state["task"] = task
        if self.instruments:
            self.tell_instruments("before_task_step", task)
        trap: Any = None
        ending: outcome.Outcome[object] | None = None
        try:
            trap = task.context.run(task.coro.send, RESUME)
        except StopIteration as returned:
            ending = outcome.Value(returned.value)
        except BaseException as raised:  # noqa: ASYNC103 (the task's nursery raises it)
            own_entry = raised.__traceback__
            ending = outcome.Error(BaseException.with_traceback(raised, own_entry and own_entry.tb_next))
            del own_entry  # It refers to this frame.
        if type(trap) is _WAIT:
            task._schedule_points += 1
            task._cancel_points += 1
            task._abort_func = trap.abort_func  # pyright: ignore[reportOptionalMemberAccess]
            if runner.ki_pending and task is runner.main_task:
                task._attempt_delivery_of_pending_ki()
            if task._cancel_status.effectively_cancelled:
                task._attempt_delivery_of_any_pending_cancel()
        elif ending is None:
            self._handle_other_trap(task, trap)
        else:  # Outside the `except` clause, so that an error of a nursery gets no wrong context.
            runner.task_exited(task, ending)
            del ending
        if runner.instruments.data["_all"]:  # In a forked child, this read ends the process; see `_inherited_run`.
            self.tell_instruments("after_task_step", task)
        if caller is None:
            del state["task"]
            if runner.waiting_for_idle:  # Only a round ends `wait_all_tasks_blocked`, and none may be due.
                runner.force_guest_tick_asap()
        else:
            state["task"] = caller

    def _handle_other_trap(self, task: Any, trap: Any) -> None:
        task._schedule_points += 1
        if trap is _YIELD:
            self._runner.reschedule(task, RESUME)
        elif type(trap) is _DETACH:
            self._runner.task_exited(task, trap.final_outcome)
        else:
            problem = (
                f"trio.run received unrecognized yield message {trap!r}. To await asyncio code, use "
                "actors.aio.call_asyncio."
            )
            self._runner.reschedule(task, TypeError(problem))
            task._next_send_fn = task.coro.throw  # A foreign awaitable cannot unwrap an outcome.

    def tell_instruments(self, hook: str, task: Task) -> None:
        """Call the method `hook` of each instrument that has it."""
        instruments = self._runner.instruments
        if hook in instruments.data:
            instruments.call(hook, task)


@final
class EmptyRounds:
    """The test of whether a round can be saved, because it would run only a task that has just yielded.

    A round costs about four times as much as this test. Other tasks lose nothing, because the test looks at all that
    could wake them, as often as a round would.
    """

    __slots__ = ("_count", "_poll", "_runner", "_scheduler", "_steps")

    def __init__(self, steps: TaskSteps, scheduler: Mapping[str, Any]) -> None:
        self._steps = steps
        self._count = 0
        self._runner: Any = _THREAD_STATE.runner
        self._scheduler = scheduler
        """The variables of Trio's loop. Only they show the tasks of this round that have yet to run."""
        # Trio's own poll would consume the events. Calls from threads and signals also arrive as I/O.
        self._poll = select.poll()
        self._poll.register(self._runner.io_manager._epoll, select.POLLIN)

    @staticmethod
    def of_this_run(steps: TaskSteps) -> EmptyRounds | None:
        """Return None without epoll or another private name, and in a guest run, whose host may have work."""
        if (code := _scheduler_code()) is not None and not _THREAD_STATE.runner.is_guest:
            for frame, _ in walk_stack(caller_frame()):
                if frame.f_code is code and "batch" in frame.f_locals and "task" in frame.f_locals:
                    return EmptyRounds(steps, frame.f_locals)
        return None

    def skip(self) -> bool:
        """If a checkpoint would do nothing but resume the running task, count one and return True."""
        runner, scheduler = self._runner, self._scheduler
        if runner.runq or scheduler["batch"] or self._steps.instruments or runner.ki_pending:
            return False
        task: Any = getattr(_THREAD_STATE, "task", None)  # A forked child has none, and its checkpoint must end it.
        is_nested = task is not scheduler.get("task")  # The task that takes this step is runnable too.
        if task is None or is_nested or task._cancel_status.effectively_cancelled or self._steps.has_due_deadline():
            return False
        self._count = (self._count + 1) % PRUNING_INTERVAL
        if not self._count or self._poll.poll(0):
            return False
        task._schedule_points += 1
        task._cancel_points += 1
        task.custom_sleep_data = None
        return True

    def is_alone(self, task: Task) -> bool:
        """Return whether `task` is the only one that waits for the next round."""
        runnable = self._runner.runq
        return len(runnable) == 1 and runnable[0] is task

    def claim_if_alone(self, task: Any) -> bool:
        """Claim `task` and return True, if it has yielded and the next round would run nothing else.

        The running task must be about to wait, so it loses nothing by taking that step first.
        """
        runnable = self._runner.runq
        if len(runnable) != 1 or runnable[0] is not task:
            return False
        sent = task._next_send
        if sent is not RESUME and getattr(sent, "value", task) is not None:  # Trio itself sends it `Value(None)`.
            return False
        runnable.pop()
        if not self.skip():
            runnable.append(task)
            return False
        task._next_send_fn = task._next_send = None
        return True
