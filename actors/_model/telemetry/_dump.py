"""Diagnostic snapshots of the actor tree, and their text format. `core._inspection` takes them."""

from collections.abc import Iterator
from typing import final

import attrs

from lifecycle._util._text import MAX_LAST_ERROR, MAX_LINE, printable

MAX_INDENT = 32
"""The maximum number of indentation levels in the text output."""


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
    """The class name of the message being processed, if any. A worker names its oldest running job."""
    age: float
    """Seconds spent on the current message."""
    error: str | None
    """The most recent crash or failed job, if any, on one line of up to 4,000 characters."""
    stack: tuple[str, ...]
    """The stack, innermost frame last. Empty for an idle actor."""
    waiting_for: tuple[str, ...] = ()
    """Up to ten actors or locks that its handler, calls or jobs wait for, such as `/runner (Runner.run, 5 s)`."""
    restarts: int = 0
    """Unlike `generation`, this includes the restarts of the failed actors that this one has replaced."""


@final
@attrs.frozen
class TreeDump:
    """A snapshot of all actors in a system. `str()` formats it as a tree."""

    name: str
    actors: tuple[ActorDump, ...]
    omitted: int = 0

    def __str__(self) -> str:
        return "\n".join(printable(line, MAX_LINE + MAX_LAST_ERROR) for line in self._lines())

    def _lines(self) -> Iterator[str]:
        yield f"system {self.name}: {len(self.actors) + self.omitted} actors"
        for actor in self.actors:
            indent = "  " * min(actor.level + 1, MAX_INDENT)
            line = f"{indent}{actor.path}  {actor.body}  {actor.state}  {actor.queued} queued, {actor.handled} handled"
            if actor.restarts:
                line += f", started {actor.restarts + 1} times"
            if actor.message is not None:
                line += f", handling {actor.message} for {actor.age:.3f} s"
            if actor.error is not None:
                line += f", last error {actor.error}"
            yield line
            for wait in actor.waiting_for:
                yield f"{indent}    waiting for {wait}"
            for frame in actor.stack:
                yield f"{indent}    at {frame}"
        if self.omitted:
            yield f"  and {self.omitted} more"
