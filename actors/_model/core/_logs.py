"""Structured logging with the actor's path, generation and trace ID."""

from typing import final

from lifecycle import EventLog
from lifecycle._util._logs import current_trace_id

from ._current import current_cell
lazy from ._cell import Cell


@final
class ActorLog(EventLog):
    """An actor's structured logger, `context.log`. It adds `path` and `generation` to the system's log fields."""

    __slots__ = ("_cell",)

    def __init__(self, cell: Cell, /) -> None:
        super().__init__(cell.system.service.path)
        self._cell = cell

    def where_(self) -> dict[str, object]:
        return _where(self._cell)


def log_fields() -> dict[str, object]:
    """Return the current logging context, for use with your own logger.

    Inside an actor, the keys are `component`, `path`, `generation` and `trace_id`. Elsewhere there is only `trace_id`,
    which may be None. Works in any thread; a worker thread that an actor awaits inherits that actor's fields.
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
