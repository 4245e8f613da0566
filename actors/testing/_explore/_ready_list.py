"""Trio's ready list in the hands of an `RunQueue`: one task runs, and the others stay ready.

In every turn of its loop Trio takes all tasks out of its ready list, has them shuffled by a random generator of its
own, and runs each once. That generator is what stands here: it leaves one task in the batch and puts the others back.
So nothing else decides who runs; and the virtual clock stands still as long as anybody is ready.
"""

from __future__ import annotations

import random
import sys
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any, final

import trio

from actors._core._current import CURRENT
from actors._core._runner import run as run_actor
from actors.testing._watchdog import task_location

if TYPE_CHECKING:
    from collections.abc import Collection, Generator, MutableSequence

    from trio.lowlevel import Task

    from ._run_queue import RunQueue

MAIN = "test"
"""The name of the task that runs the test itself."""


@final
class ReadyList(random.Random):
    """Stands in for Trio's random generator during one run. Of the turns that are wanted it notes where the task is."""

    def __init__(self, order: RunQueue, wanted: Collection[tuple[str, int]] = ()) -> None:
        super().__init__(0)
        self.places: dict[tuple[str, int], str] = {}
        self._order = order
        self._wanted = wanted
        self._runner: object = None
        self._names: dict[int, str] = {}  # by Trio's number of the task: nothing is kept alive
        self._known: dict[str, int] = {}
        self._ready: dict[str, Task] = {}
        self._last: str | None = None

    def shuffle(self, x: MutableSequence[Any]) -> None:
        """Called by Trio in every turn of its loop, with the tasks that are ready in the order of their creation."""
        if not x:
            self._last = None
            return
        runner = x[0]._runner
        if self._runner is None:
            self._runner = runner
        elif runner is not self._runner:  # of another thread
            super().shuffle(x)
            return
        for task in x:
            name = self._names.get(task._counter) or self._name(task)
            if name not in self._ready:
                self._ready[name] = task
                turn = self._order.wake(name, self._last)
                if self._wanted and (name, turn) in self._wanted:
                    self.places[name, turn] = _where(task)
        self._last = self._order.next()
        chosen = self._ready.pop(self._last)
        if len(x) > 1:
            runner.runq.extend(task for task in x if task is not chosen)
            x[:] = [chosen]

    def _name(self, task: Any) -> str:
        """Names are the same in every run in which the tasks of one kind are made in the same order."""
        plain = MAIN if task is task._runner.main_task else _kind(task)
        number = self._known[plain] = self._known.get(plain, 0) + 1
        name = self._names[task._counter] = plain if number == 1 else f"{plain} #{number}"
        return name


def _kind(task: Task) -> str:
    """An actor's path, or the name of the function; with the path before it if it runs for an actor."""
    for frame, _ in task.iter_await_frames():
        if frame.f_code is run_actor.__code__:
            return str(frame.f_locals["cell"].path)
        break
    name = task.name.rpartition(".")[2].strip("<>")
    cell = task.context.get(CURRENT)
    return name if cell is None else f"{cell.path}:{name}"


def _where(task: Task) -> str:
    """The line that the task goes on with, or the message that its actor takes next."""
    place = task_location(task, in_actors=False)
    cell = task.context.get(CURRENT)
    if place:
        return f"at {place}"
    if cell is None or cell.task is not task:
        return ""
    item = next(iter((*cell.box.control, *cell.box.data)), None)
    return "" if item is None else f"with {type(item[0]).__qualname__} to take"


@contextmanager
def ready_list(tasks: ReadyList) -> Generator[None]:
    """Within the block, the next `trio.run` runs its tasks in that order. In one thread at a time.

    Raises `RuntimeError` where Trio has no such list any more.
    """
    run: Any = sys.modules["trio._core._run"]
    generator = getattr(run, "_r", None)
    if generator is None:
        raise RuntimeError(f"Trio {trio.__version__} leaves nothing to explore: use an earlier one with this kit")
    run._r = tasks
    try:
        yield
    finally:
        run._r = generator
