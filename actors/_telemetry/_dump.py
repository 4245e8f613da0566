"""Diagnostic snapshots of the actor tree."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, final

import attrs

from actors._core._cell import Cell
from actors._mailbox._queue import NO_ITEM
from lifecycle import task_stack
from lifecycle._util._callables import name_of
from lifecycle._util._text import printable

if TYPE_CHECKING:
    from collections.abc import Iterator

    from actors._core._system import System
    from lifecycle import TaskGroup

MAX_ACTORS = 100_000

MAX_INDENT = 32
"""The maximum number of indentation levels in the text output."""

_FRAMEWORK_FRAMES = tuple(os.path.join("actors", "_core", f"{module}.py:") for module in ("_runner", "_body", "_loop"))
"""Files whose frames appear in every actor's stack and are omitted from dumps."""


@attrs.frozen
class ActorDump:
    """A snapshot of one actor."""

    path: str
    level: int
    """The depth in the tree; 0 for a top-level actor."""
    body: str
    state: str
    generation: int
    queued: int
    capacity: int
    """The mailbox limit."""
    handled: int
    abandoned: int
    message: str | None
    """The class name of the message being processed, if any."""
    age: float
    """Seconds spent on the current message."""
    error: str | None
    """A summary of the most recent crash or failed job, if any."""
    stack: tuple[str, ...]
    """The stack, innermost frame last. Empty for an idle actor."""


@final
@attrs.frozen
class TreeDump:
    """A snapshot of all actors in a system. `str()` formats it as a tree."""

    name: str
    actors: tuple[ActorDump, ...]
    omitted: int = 0

    def __str__(self) -> str:
        return "\n".join(map(printable, self._lines()))

    def _lines(self) -> Iterator[str]:
        yield f"system {self.name}: {len(self.actors) + self.omitted} actors"
        for actor in self.actors:
            indent = "  " * min(actor.level + 1, MAX_INDENT)
            line = f"{indent}{actor.path}  {actor.body}  {actor.state}  {actor.queued} queued, {actor.handled} handled"
            if actor.generation > 1:
                line += f", started {actor.generation} times"
            if actor.message is not None:
                line += f", handling {actor.message} for {actor.age:.3f} s"
            if actor.error is not None:
                line += f", last error {actor.error}"
            yield line
            for frame in actor.stack:
                yield f"{indent}    at {frame}"
        if self.omitted:
            yield f"  and {self.omitted} more"


def dump_system(system: System) -> TreeDump:
    """Take a consistent snapshot, with parents before children and siblings in start order."""
    actors: list[ActorDump] = []
    omitted = 0
    for cell, level, path, _ in walk(system):
        if len(actors) < MAX_ACTORS:
            actors.append(dump_actor(cell, level, path))
        else:
            omitted += 1
    return TreeDump(system.name, tuple(actors), omitted)


def walk(system: System) -> Iterator[tuple[Cell, int, str, int]]:
    """Yield `(cell, level, path, child count)` for each actor, depth first and in start order.

    A caller that awaits during iteration may miss new actors or see terminated ones.
    """
    todo: list[tuple[Cell, int, str]] = [(cell, 0, "") for cell in cells_of(system.group)]
    while todo:
        cell, level, above = todo.pop()
        path = f"{above}/{cell.name}"
        children = [] if cell.child_group is None else cells_of(cell.child_group)
        below = above if cell.body.transparent else path
        todo.extend([(child, level + 1, below) for child in children])
        yield cell, level, path, len(children)


def cells_of(group: TaskGroup) -> list[Cell]:
    """Return the actors of a task group, newest first."""
    return [record for record in group.records() if isinstance(record, Cell)][::-1]


def body_name(cell: Cell) -> str:
    """Return the qualified name of the actor's class, factory or function."""
    return name_of(cell.body.factory, qualified=True)


def dump_actor(cell: Cell, level: int, path: str, *, stack: bool = True) -> ActorDump:
    """Return a snapshot of one actor. Capturing the stack dominates the cost."""
    item = cell.current
    message, _, _ = item or NO_ITEM
    busy = cell.mailbox.waiter is None and cell.task is not None
    crash = None if cell.extras_if_any is None else cell.extras_if_any.crash
    return ActorDump(
        path=path,
        level=level,
        body=body_name(cell),
        state="idle" if cell.state == "running" and not busy else cell.state,
        generation=cell.generation,
        queued=cell.mailbox.depth,
        capacity=cell.mailbox.spec.limit,
        handled=cell.handled,
        abandoned=cell.abandoned,
        message=None if item is None else type(message).__qualname__,
        age=cell.age,
        error=None if crash is None else crash.problem,
        stack=_stack(cell) if stack and busy and not cell.waits else (),
    )


def _stack(cell: Cell) -> tuple[str, ...]:
    return tuple(line for line in task_stack(cell.task) if not any(place in line for place in _FRAMEWORK_FRAMES))
