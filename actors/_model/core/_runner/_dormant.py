"""Dormant actors, which get their task only when something needs it.

A Trio task is most of the cost of a spawn, of a stop and of an idle actor's memory. But a class actor without hooks has
no code of its own to run until a message comes, and inline dispatch runs its `def` handlers in their callers' tasks. So
such an actor begins *dormant*: it is running and idle, but has no task. Whatever would wake a parked actor starts that
task, which it then keeps. If it is asked to stop and has nothing to wait for, it terminates without ever having one.

Invariants:

- Until a dormant actor is woken, its mailbox has the `waiter` `DORMANT`, and no queues. The fast paths that resume a
  waiter directly need a queue, so only `MessageQueue.wake` has to know the difference.
- A request to stop never terminates the actor within that call, whose callers may be iterating over its siblings.
- Trio's cancellation reaches only tasks, so a cancellation around the system gives every dormant actor its task.
- While another actor waits for a round to handle its messages, a supervised start and a stop take at least as many
  rounds as with a task, and a first ask in the same step as the spawn gives the actor its task. A loop over new actors
  would otherwise outrun a receiver that it tells. If only the handler of that ask has told one, the ask runs inline
  and then yields once.

No actor is dormant with `inline=False`, or where slices are counted, because stored replays depend on the tasks.

Rejected:

- Ending the task of an actor that has become idle again. Its locks would change their owner, and each message to an
  async handler could cost a new task.
- Checkpoints instead of that task. Before the handler, they would use up the ask's timeout, and let other requests
  overtake it. After the handler, they would come too late for a deadline that has passed.
- A dormant actor with a `stopping` hook. It needs a task in any case, which would then cost time in the shutdown.
"""

from collections import deque
from contextlib import suppress
from contextvars import Context
from typing import Any, Final, final

import trio
from trio.lowlevel import Task, enable_ki_protection

from actors._model.core._cell import Cell
from actors._model.core._dispatch import dispatch_inline
from actors._model.core._ended import break_cycles
from actors._model.core._open_scopes import uncancelled_task
from actors._model.telemetry._tracing import clear_trace_context
lazy from actors._model.core._actor import Actor
lazy from lifecycle import StopMode, TaskGroup

from ._cleanup import EXITS
from ._task import start_task
from ._termination import publish_exit, stop_taking_messages

_HOOKS_WITH_TASK: Final = frozenset({"started", "stopping", "__call__"})


@final
class DormantActors:
    """The dormant actors of one system. `run` is the task that terminates them."""

    __slots__ = ("_ending", "_idle", "_is_allowed", "plain_classes")

    def __init__(self, *, is_allowed: bool) -> None:
        self._is_allowed = is_allowed
        self._ending: deque[Cell] = deque()
        """Those that have been asked to stop."""
        self._idle = trio.lowlevel.ParkingLot()
        self.plain_classes: dict[object, str] = {}
        """Weak references to the classes that `start_dormant` can start, each with the stem of its actors' names."""

    def suits(self, actor_class: type[Actor[Any]]) -> bool:
        """Return whether an actor of this class could live its whole life without a task."""
        has_inline_handlers = actor_class.inline and bool(actor_class.handlers_.sync_handlers)
        return self._is_allowed and has_inline_handlers and _HOOKS_WITH_TASK.isdisjoint(actor_class.hooks_)

    def adopt(self, cell: Cell, context: Context) -> bool:
        """Make a new actor dormant if possible, and return whether it is. Call it in `context`, which it then keeps."""
        if cell.target is None or not self.suits(type(cell.target)):
            return False
        dispatch_inline(cell)
        if not cell.mailbox.make_dormant():
            return False
        cell.runner, cell.vars = "dormant", context
        cell.spawn_step = mark_step(uncancelled_task(cell.system.slice.runner))
        clear_trace_context()
        return True

    @enable_ki_protection
    def wake(self, cell: Cell) -> None:
        """Give a dormant actor its task, unless it may be able to terminate without one."""
        cell.mailbox.waiter = None
        if cell.ending is None:
            _start_woken_task(cell)
            return
        if not self._ending:
            self._idle.unpark()
        self._ending.append(cell)

    @enable_ki_protection
    def end_now(self, cell: Cell, mode: StopMode) -> None:
        """Like `Cell.end` for a dormant actor that is not woken, but for a caller that is about to wait for its end.

        Other actors could change during that wait too, so it can terminate at once.
        """
        cell.mailbox.waiter = None
        cell.end(mode)
        _end_or_start(cell)

    @enable_ki_protection
    async def run(self) -> None:
        """Carry out the requests to stop, until cancelled."""
        while True:
            while self._ending:
                _end_or_start(self._ending.popleft())
            await self._idle.park()

    @enable_ki_protection
    async def wake_when_cancelled(self, top: TaskGroup) -> None:
        """Wait for a cancellation, and pass it on. The system's block may be shielded, or be waiting for a drain."""
        with suppress(trio.Cancelled):  # In the system's nursery, it would replace the error of the block.
            await trio.sleep_forever()
        self._is_allowed = False
        self.plain_classes.clear()
        for record in [record for group in top.walk() for record in group.scan_tasks()]:
            if isinstance(record, Cell) and record.runner == "dormant":
                record.mailbox.wake()


def mark_step(task: Task | None) -> object:
    """Return an object that is the `custom_sleep_data` of the running task until Trio next schedules it."""
    if task is None:
        return object()
    if type(task.custom_sleep_data) is not object:
        task.custom_sleep_data = object()
    return task.custom_sleep_data


def _start_woken_task(cell: Cell) -> None:
    """Start the task in a copy of the actor's context if that will do, because adopting the original costs a step."""
    has_run_handler = cell.handled or cell.current or cell.deferred is not None or cell.inline_error is not None
    # A token resets a variable only in its own context. Handlers can use each other's, and a supervised factory's.
    if has_run_handler or cell.supervisor is not None:
        start_task(cell)
    else:
        cell.runner = "task"
        cell.vars.copy().run(start_task, cell)


def _end_or_start(cell: Cell) -> None:
    """Terminate a dormant actor that was asked to stop, or leave that to its task if it may have to wait."""
    may_restart = cell.supervisor is not None and (not cell.stop_requested or cell.halting)
    has_failed = cell.inline_error is not None or bool(cell.failures)
    has_messages = cell.deferred is not None or cell.mailbox.depth > 0
    has_cleanup = cell.children is not None or cell in cell.system.abandoned_calls_
    if may_restart or has_failed or has_messages or has_cleanup:
        start_task(cell)
    else:
        cell.vars.run(_terminate, cell)


def _terminate(cell: Cell) -> None:
    assert cell.ending is not None
    publish_exit(cell, stop_taking_messages(cell, EXITS[cell.ending]), is_interrupted=False)
    break_cycles(cell)
