"""Compute the number of concurrent calls that `Pool.map` and `Pool.for_each` send to each member."""

from actors._model.core._execution import PLAIN, Execution, execution_of
from actors._model.core._message import Request
from actors._model.mailbox._envelopes import is_abandoned
lazy from actors._model.core._calls._call import RunningCall
lazy from actors._model.core._cell import Cell
lazy from actors._model.core._handlers import HandlerTable


def slots_of(cell: Cell, request: object) -> int:
    """Return the number of calls for a member. `request` is a message class, or a function that may send anything."""
    return _slots_for(cell, _execution_for(cell, request))


def usable_slots_of(cell: Cell, request: object) -> tuple[int, bool]:
    """Return the part of `slots_of` that no restart or abandoned call holds up, and whether anything does."""
    if cell.state != "running" or (cell.current is not None and is_abandoned(cell.current)):
        return 0, True
    execution = _execution_for(cell, request)
    slots = _slots_for(cell, execution)
    abandoned = [] if cell.calls is None else [call.execution for call in cell.calls.running if _is_abandoned(call)]
    if not all(each.concurrent for each in abandoned):
        return 0, True
    if taken := abandoned.count(execution):
        return slots * (execution.concurrent - taken) // execution.concurrent, True
    return slots, False


def _is_abandoned(call: RunningCall) -> bool:
    """Return whether a caller has given up on the call. One without messages only waits for its threads."""
    return not call.items or is_abandoned(call.items[0])


def _execution_for(cell: Cell, request: object) -> Execution:
    if isinstance(request, type) and issubclass(request, Request):
        return execution_of(request)  # pyright: ignore[reportUnknownArgumentType]
    table: HandlerTable | None = getattr(cell.body.implementation, "handlers_", None)
    return max(() if table is None else table.calls, key=lambda each: each.width, default=PLAIN)


def _slots_for(cell: Cell, execution: Execution) -> int:
    spec = cell.mailbox.spec
    # Under any other policy, the calls that arrive before the member has taken the first would be refused or dropped.
    width = execution.width if spec.policy == "wait" else min(execution.width, spec.limit)
    return max(cell.body.ahead, width)
