"""Tasks that do not end: the kit ends them, so that the test fails and does not hang."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import trio

if TYPE_CHECKING:
    from actors import System

LEAK_GRACE = 1.0
"""Seconds after the shutdown deadline, on Trio's clock, before leaked tasks are unshielded."""


async def end_leaked_tasks(system: System) -> None:
    """Unshield tasks that outlive the shutdown deadline, so that the test fails instead of hanging.

    The report already lists them by then. A task that swallows every cancellation cannot be stopped.
    """
    await system.stopping.wait()
    while (end := system.deadline.end + LEAK_GRACE) > trio.current_time():
        with trio.move_on_at(end):
            await trio.sleep(LEAK_GRACE)
    while True:
        for group in system.group.walk():
            for record in group.records():
                if record.task is not None:
                    _unshield(record.task)
        await trio.sleep(LEAK_GRACE)


def _unshield(task: trio.lowlevel.Task) -> None:
    todo = [task]
    while todo:
        task = todo.pop()
        status: Any = getattr(task, "_cancel_status", None)
        while status is not None:
            status._scope.shield = False
            status = status._parent
        for nursery in task.child_nurseries:
            todo.extend(nursery.child_tasks)
