"""Classify the code that sends a message, because a shutdown waits for handlers and hooks, but not for tasks."""

from typing import Literal

from trio.lowlevel import Task, current_task, in_trio_task

from actors._model.core._current import call_of
from actors._model.core._deadlock import must_await
lazy from actors._model.core._cell import Cell
lazy from actors._model.core._system_core import SystemCore

type Origin = Literal[
    "handler",  # Also a job or a scheduled run.
    "hook",  # Also a context manager's exit, and the code of a function actor before and after its inbox.
    "task",  # A background task, or a function actor that is not handling a message.
    "outside",  # No actor of this system.
]


def origin_of(sender: Cell | None, system: SystemCore, task: Task | None = None) -> Origin:
    """Return what `sender` is doing in `task`, which defaults to the running one."""
    sender = None if sender is None else sender.local_actor
    if sender is None or sender.system is not system or sender.exit is not None:
        return "outside"
    if task is None and in_trio_task():
        task = current_task()
    is_own_task = task is not None and must_await(sender, task)
    item = sender.current

    # A synchronous handler may run inline in another task. Jobs run in tasks of their own, or in another process,
    # so while an actor has any running job, each of its tasks counts as a handler.
    is_in_handler = item is not None and (is_own_task or type(item[0]) in sender.sync_handlers)
    if running_jobs(sender) or is_in_handler or (task is not None and _is_in_call(sender, task)):
        return "handler"

    is_outside_message_loop = sender.state != "running" or sender.instance == "inbox_ended"
    return "hook" if is_own_task and is_outside_message_loop else "task"


def running_jobs(cell: Cell) -> int:
    """Return the number of a worker's running jobs, a schedule's runs or a proxy's forwarded messages."""
    jobs = cell.in_flight - (0 if cell.calls is None else cell.calls.in_flight)
    return jobs + (0 if cell.target is None else cell.target.active_runs_() or 0)


def runs_for_message(cell: Cell, task: Task) -> bool:
    """Return whether the actor's loop or one of its calls waits for the running `task`."""
    return must_await(cell, task) or _is_in_call(cell, task)


def _is_in_call(cell: Cell, task: Task) -> bool:
    return (call := call_of(cell)) is not None and call.encloses(task)
