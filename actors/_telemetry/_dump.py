"""The tree as it stands, for people and programs that ask what the actors are doing."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, final

import attrs

from actors._core._cell import Cell
from actors._mailbox._queue import NO_ITEM
from lifecycle import task_stack

if TYPE_CHECKING:
    from collections.abc import Iterator

    from actors._core._system import System
    from lifecycle import TaskGroup

MAX_ACTORS = 100_000

MAX_INDENT = 32
"""Levels that the drawing indents; deeper ones stand below one another."""

_FRAMEWORK_FRAMES = tuple(os.path.join("actors", "_core", f"{module}.py:") for module in ("_runner", "_body", "_loop"))
"""Where the frames are that every actor's stack has."""


@attrs.frozen
class ActorDump:
    """One actor at one moment."""

    path: str
    level: int
    """How deep it is in the tree; 0 for the top."""
    body: str
    state: str
    generation: int
    queued: int
    capacity: int
    """How many messages may be queued."""
    handled: int
    abandoned: int
    message: str | None
    """The class of the message in hand."""
    age: float
    """Seconds since the message in hand was taken."""
    error: str | None
    """What the last life that crashed has failed with."""
    stack: tuple[str, ...]
    """Where its code stands, innermost last; empty for an idle actor."""


@final
@attrs.frozen
class TreeDump:
    """A whole system at one moment. `str()` draws it."""

    name: str
    actors: tuple[ActorDump, ...]
    omitted: int = 0

    def __str__(self) -> str:
        return "\n".join(self._lines())

    def _lines(self) -> Iterator[str]:
        yield f"system {self.name}: {len(self.actors) + self.omitted} actors"
        for actor in self.actors:
            indent = "  " * min(actor.level + 1, MAX_INDENT)
            line = f"{indent}{actor.path}  {actor.body}  {actor.state}  {actor.queued} queued, {actor.handled} handled"
            if actor.generation > 1:
                line += f", started {actor.generation} times"
            if actor.message is not None:
                line += f", {actor.message} in hand for {actor.age:.3f} s"
            if actor.error is not None:
                line += f", last error {actor.error}"
            yield line
            for frame in actor.stack:
                yield f"{indent}    at {frame}"
        if self.omitted:
            yield f"  and {self.omitted} more"


def dump_system(system: System) -> TreeDump:
    """Take the dump: parents before their children, siblings in start order. Sync, so it is one moment."""
    actors: list[ActorDump] = []
    omitted = 0
    for cell, level, path, _ in walk(system):
        if len(actors) < MAX_ACTORS:
            actors.append(dump_actor(cell, level, path))
        else:
            omitted += 1
    return TreeDump(system.name, tuple(actors), omitted)


def walk(system: System) -> Iterator[tuple[Cell, int, str, int]]:
    """Every actor with its level, its path and the number of its children: parents before their children, siblings in
    start order. Who lets others run in between may miss one that comes, or see one that goes."""
    todo: list[tuple[Cell, int, str]] = [(cell, 0, "") for cell in cells_of(system.group)]
    while todo:
        cell, level, above = todo.pop()
        path = f"{above}/{cell.name}"
        children = [] if cell.own is None else cells_of(cell.own)
        below = above if cell.body.transparent else path
        todo.extend([(child, level + 1, below) for child in children])
        yield cell, level, path, len(children)


def cells_of(group: TaskGroup) -> list[Cell]:
    """The actors of a group, last first."""
    return [record for record in group.records() if isinstance(record, Cell)][::-1]


def body_name(cell: Cell) -> str:
    """What the actor is made from."""
    factory = cell.body.factory
    name: str = getattr(factory, "__qualname__", type(factory).__qualname__)
    return name


def dump_actor(cell: Cell, level: int, path: str, *, stack: bool = True) -> ActorDump:
    """One actor. Its stack takes by far the most time."""
    item = cell.current
    message, _, _ = item or NO_ITEM
    busy = cell.box.waiter is None and cell.task is not None
    crash = None if cell.extras_if_any is None else cell.extras_if_any.crash
    return ActorDump(
        path=path,
        level=level,
        body=body_name(cell),
        state="idle" if cell.state == "running" and not busy else cell.state,
        generation=cell.generation,
        queued=cell.box.depth,
        capacity=cell.box.spec.limit,
        handled=cell.handled,
        abandoned=cell.abandoned,
        message=None if item is None else type(message).__qualname__,
        age=cell.age,
        error=None if crash is None else crash.problem,
        stack=_stack(cell) if stack and busy and not cell.waits else (),
    )


def _stack(cell: Cell) -> tuple[str, ...]:
    return tuple(line for line in task_stack(cell.task) if not any(place in line for place in _FRAMEWORK_FRAMES))
