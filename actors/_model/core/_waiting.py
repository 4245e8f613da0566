"""Tell whom an actor waits for, for dumps and the dashboard.

The wait-for graph of `_deadlock` has only the waits that can be part of a local deadlock. It lacks those of jobs and
those for locks, so this module reads the stacks of the tasks that hold up the actor's work.
"""

from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from itertools import chain, islice
from typing import Any, Final, cast

lazy from trio.lowlevel import Task

from actors._model.mailbox._blocked_sends import send_when_space
from lifecycle._util._task_waits import Wait, shows_wait, wait_of

from ._calls._stream import Stream
from ._cell import Cell
from ._current import CURRENT
from ._deadlock import must_await
from ._ref import Ref
from ._start import await_ready
lazy from ._reply import Ask

MAX_WAITS: Final = 10
MAX_TASKS: Final = 200
"""The most waits that a view shows for one actor, and the most tasks that it searches for them."""


def waits_of(cell: Cell) -> list[Wait]:
    """Return the waits of the actor's handler, calls and jobs. Equal ones count once, with the longest time."""
    if cell.exit is not None:
        return []
    found: dict[tuple[object, str], Wait] = {}
    of_tasks = filter(None, map(wait_of, islice(_working_tasks(cell), MAX_TASKS)))
    for wait in chain(of_tasks, map(_of_request, islice(_forwarded_by(cell), MAX_TASKS))):
        known = found.setdefault(key := (wait.target, wait.detail), wait)
        if (wait.seconds or 0) > (known.seconds or 0):
            found[key] = wait
        if len(found) == MAX_WAITS:
            break
    return list(found.values())


def holder_of(wait: Wait) -> Cell | None:
    """Return the actor of this process that holds the lock, if there is one."""
    return None if wait.holder is None else wait.holder.context.get(CURRENT)


def detail_of_wait(wait: Wait) -> str:
    """Return the text in parentheses, such as `Runner.run, 5 s`."""
    return wait.detail if wait.seconds is None else f"{wait.detail}, {max(0.0, wait.seconds):.0f} s"


def describe_wait(wait: Wait) -> str:
    """Return the text that follows "waiting for"."""
    target, holder = wait.target, holder_of(wait)
    held = "" if holder is None else f", held by {holder.path}"
    return f"{target.path if isinstance(target, Cell) else target}{held} ({detail_of_wait(wait)})"


def _working_tasks(cell: Cell) -> Iterator[Task]:
    """Yield the tasks of the handler, calls and jobs, and those in their nurseries. Background tasks delay nothing."""
    todo = deque(islice((work.task for work in cell.running_work if work.task is not cell.task), MAX_TASKS))
    if cell.task is not None and cell.mailbox.waiter is None:
        yield cell.task
        if not cell.activities:
            for nursery in cell.task.child_nurseries[cell.outer_nurseries :]:
                todo += (task for task in islice(nursery.child_tasks, MAX_TASKS) if _is_part_of_handler(cell, task))
    if cell.resources is not None:
        todo += (task for task, holder in cell.resources.by_task.items() if holder.waiter is not None)
    while todo:
        yield (task := todo.popleft())
        for nursery in task.child_nurseries:
            todo += islice(nursery.child_tasks, MAX_TASKS)


def _is_part_of_handler(cell: Cell, task: Task) -> bool:
    return task.context.get(CURRENT) is cell and must_await(cell, task)


def _forwarded_by(cell: Cell) -> Iterable[Ask]:
    """Return the messages that a proxy has passed to its actor in another process."""
    return cast("Iterable[Ask]", (cell.deferred and cell.deferred.in_flight) or ())


def _of_request(ask: Ask) -> Wait:
    """A local ask does not record its time, which would slow it down. So the time is that of its handler."""
    cell, name = ask.cell, type(ask.message).__qualname__
    if ask.takes_items:
        return Wait(cell, f"{name}, next item")
    sent = next((each for each in _forwarded_by(cell) if cast("Any", each).item[2] is ask), ask)
    if hasattr(sent, "sent_at"):
        return Wait(cell, name, cell.system.clock_() - sent.sent_at)
    if cell.deferred is not None and ask in cell.deferred.replies:
        return Wait(cell, f"{name}, reply deferred")
    if cell.current is not None and cell.current[2] is ask:
        return _of_handler(cell, name)
    calls = () if cell.calls is None else cell.calls.running
    call = None if cell.calls is None else cell.calls.by_ask.get(ask)
    batches = (each for each in calls if each.execution.batch_size and any(item[2] is ask for item in each.items))
    if (call := call or next(batches, None)) is not None:
        return Wait(cell, name, cell.system.clock_() - call.began)
    return Wait(cell, f"{name}, queued")


def _of_handler(cell: Cell, name: str) -> Wait:
    is_timed = cell.current is not None and type(cell.current[0]) not in cell.sync_handlers
    return Wait(cell, name, cell.system.clock_() - cell.since if is_timed else None)


def _of_ask(names: Mapping[str, Any]) -> Wait | None:
    if (ask := names.get("ask")) is not None:
        return None if ask.done or ask.abandoned else _of_request(ask)
    cell, message = names.get("cell"), names["msg"]
    is_inline = cell is not None and cell.current is not None and cell.current[0] is message
    return Wait(cell, type(message).__qualname__) if is_inline else None


def _of_accepted_ask(names: Mapping[str, Any]) -> Wait | None:
    ask = names.get("ask")
    return None if ask is None or ask.done else _of_request(ask)


def _of_stream(names: Mapping[str, Any]) -> Wait | None:
    ask = names["self"].ask_
    return _of_request(ask) if ask is not None and ask.is_open and not ask.items else None


def _of_send(names: Mapping[str, Any]) -> Wait:
    return Wait(names["box"].cell, f"{type(names['item'][0]).__qualname__}, mailbox full")


# These are marked here, because their modules cannot import this one.
_ref, _stream = cast("Any", Ref), cast("Any", Stream)
shows_wait(_of_ask)(_ref.ask)
shows_wait(_of_accepted_ask)(_ref._ask_deferred)
shows_wait(lambda names: Wait(names["self"]._mailbox.cell, "to stop"))(_ref._wait_ended)
shows_wait(lambda names: Wait(names["cell"], "to start"))(await_ready)
shows_wait(_of_stream)(_stream.__anext__)
shows_wait(_of_send)(send_when_space)
