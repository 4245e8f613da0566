"""Log events of actors: each says of which actor it is, in which life of it, and in which trace it happened."""

from __future__ import annotations

from typing import TYPE_CHECKING, final

from actors._core._current import current_cell
from lifecycle import EventLog, current_trace_id

if TYPE_CHECKING:
    from actors._core._cell import Cell


@final
class ActorLog(EventLog):
    """The log of one actor: `context.log`. Its events have `path` and `generation` beside what those of a component
    have, which is the system."""

    __slots__ = ("_cell",)

    def __init__(self, cell: Cell, /) -> None:
        super().__init__(cell.system.service.path)
        self._cell = cell

    def where_(self) -> dict[str, object]:
        return _where(self._cell)


def log_fields() -> dict[str, object]:
    """What an event that is logged now should say of where it happened, for loggers of the program's own.

    Within an actor `component`, `path`, `generation` and `trace_id`; elsewhere `trace_id` alone, which may be None.
    Sync, in any thread; one that an actor waits for knows of it as well.
    """
    cell = current_cell()
    return {"trace_id": current_trace_id()} if cell is None else _where(cell)


def _where(cell: Cell) -> dict[str, object]:
    return {
        "component": cell.system.service.path,
        "path": cell.path,
        "generation": cell.generation,
        "trace_id": current_trace_id(),
    }
