"""The sums that the row of a collapsed actor shows, so that it hides no trouble below it."""

from typing import Final

from actors._model.core._inspection import state_of
from actors._model.core._recovery import restarts_of
from lifecycle._util._struct import Struct
lazy from actors._model.core._cell import Cell
lazy from actors._model.core._recovery import CrashSummary

from ._rows import WaitRow, row_of
from ._text import public
from ._tree_index import YieldTimer
lazy from ._sampler import TreeSample

BATCH_SIZE: Final = 500

STATES: Final = ("restarting", "paused", "stopping", "starting", "running", "idle")
"""A subtree has the first state that one of its actors has."""


class SubtreeSums(Struct, frozen=True, kw_only=True):
    """The fields of a `Line` for an actor together with its descendants."""

    state: str
    restarts: int
    queued: int
    handled: int
    rate: float
    message: str | None
    """The one that has been processed longest."""
    age: float | None
    waiting_for: tuple[WaitRow, ...]
    errors: int
    error: str | None
    """The latest."""


async def sum_subtree(sample: TreeSample, top: int) -> SubtreeSums:
    """Return the sums at a position. They are computed once per sample, yielding once per time slice."""
    if top not in sample.subtrees:
        sample.subtrees[top] = await _add_up(sample, top, sample.tree.ends[top])
    return sample.subtrees[top]


async def _add_up(sample: TreeSample, start: int, end: int) -> SubtreeSums:
    cells, timer = sample.tree.cells, YieldTimer()
    restarts, queued, states, crashes = 0, 0, {"idle"}, list["CrashSummary"]()
    oldest, age = None, -1.0
    for first in range(start, end, BATCH_SIZE):
        if timer.expired:
            await timer.yield_now()
        for cell in cells[first : min(first + BATCH_SIZE, end)]:
            states.add(state := _state(cell))
            queued += cell.mailbox.queued
            if state == "running" and cell.age > age:
                oldest, age = cell, cell.age
            if cell.recovery is not None:
                restarts += restarts_of(cell)
                crashes += filter(None, [cell.recovery.crash])
    handled = sum(sample.handled[start:end])
    busy = None if oldest is None else row_of(oldest, 0, "")
    return SubtreeSums(
        state=public(next(state for state in STATES if state in states)),
        restarts=restarts,
        queued=queued,
        handled=handled,
        rate=round((handled - sum(sample.before[start:end])) / sample.elapsed, 1),
        message=None if busy is None else busy.message,
        age=None if busy is None else busy.age,
        waiting_for=() if busy is None else busy.waiting_for,
        errors=sum(crash.number for crash in crashes),
        error=max(crashes, key=lambda crash: crash.at).problem if crashes else None,
    )


def _state(cell: Cell) -> str:
    if cell.state != "running":
        return state_of(cell)
    if cell.system.is_worker_paused_.get(cell):
        return "paused"
    return "running" if cell.is_handling or cell.activities else "idle"
