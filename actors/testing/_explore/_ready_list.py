"""Make Trio run tasks in the order that a `RunQueue` chooses.

In each loop iteration, Trio takes all runnable tasks, shuffles them with a private random generator, and runs each
once. `ReadyList` replaces that generator. It leaves one task in the batch and requeues the others, which also keeps the
virtual clock from advancing while any task is runnable.
"""

import random
from collections.abc import Collection, MutableSequence
from typing import Any, final

from trio.lowlevel import Task

from actors._model.core._current import CURRENT
from actors._model.core._runner._task import run as run_actor
from actors.testing._locations import task_location
from lifecycle._util._trio_internals import require_internals

lazy from ._run_queue import RunQueue

MAIN = "test"
"""The name of the task that runs the test itself."""

_INTERNALS = (
    "trio._core._run._r",
    "trio._core._run.Task._counter",
    "trio._core._run.Task._runner",
    "trio._core._run.Runner.main_task",
    "trio._core._run.Runner.runq",
)


@final
class ReadyList(random.Random):
    """A replacement for Trio's random generator. It also records each task's location at the `wanted` steps."""

    def __init__(self, order: RunQueue, wanted: Collection[tuple[str, int]] = ()) -> None:
        require_internals("Schedule exploration", *_INTERNALS)
        super().__init__(0)
        self.places: dict[tuple[str, int], str] = {}
        self._order = order
        self._wanted = wanted
        self._runner: object = None
        self._names: dict[int, str] = {}  # keyed by Trio's task counter, to avoid keeping tasks alive
        self._known: dict[str, int] = {}
        self._ready: dict[str, Task] = {}

    def shuffle(self, x: MutableSequence[Any]) -> None:
        """Reduce the batch `x` to one task. Trio passes the runnable tasks in creation order."""
        if not x:
            return
        runner = x[0]._runner
        if self._runner is None:
            self._runner = runner
        elif runner is not self._runner:  # a Trio run in another thread
            super().shuffle(x)
            return
        for task in x:
            name = self._names.get(task._counter) or self._name(task)
            if name not in self._ready:
                self._ready[name] = task
                step = self._order.wake(name)
                if self._wanted and (name, step) in self._wanted:
                    self.places[name, step] = _where(task)
        chosen = self._ready.pop(self._order.next())
        if len(x) > 1:
            runner.runq.extend(task for task in x if task is not chosen)
            x[:] = [chosen]

    def _name(self, task: Any) -> str:
        """Assign a name that is stable across runs, provided that similar tasks are created in the same order."""
        plain = MAIN if task is task._runner.main_task else _kind(task)
        number = self._known[plain] = self._known.get(plain, 0) + 1
        name = self._names[task._counter] = plain if number == 1 else f"{plain} #{number}"
        return name


def _kind(task: Task) -> str:
    """Return the actor's path, or the task's function name, prefixed by the path of its actor if it has one."""
    for frame, _ in task.iter_await_frames():
        if frame.f_code is run_actor.__code__:
            return str(frame.f_locals["cell"].path)
        break
    name = task.name.rpartition(".")[2].strip("<>")
    cell = task.context.get(CURRENT)
    return name if cell is None else f"{cell.path}:{name}"


def _where(task: Task) -> str:
    """Describe the line where the task resumes, or the message that its actor receives next."""
    place = task_location(task, skip=("actors._", "lifecycle._"))  # these appear in every actor's stack
    cell = task.context.get(CURRENT)
    if place:
        return f"at {place}"
    if cell is None or cell.task is not task:
        return ""
    item = next(iter((*cell.mailbox.control, *cell.mailbox.data)), None)
    if item is None:
        return ""
    message, _, _ = item
    return f"about to receive {type(message).__qualname__}"
