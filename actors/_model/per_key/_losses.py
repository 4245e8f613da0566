"""Keep what keys lose before a shutdown, until it is known whether that makes its report unhealthy.

A batch must fail for any loss. But a service may have run for months, and its exit status should describe its shutdown,
as it does for a schedule that has recovered. The losses belong to the system, because the keys can stop before it does.
"""

from collections import Counter
from functools import partial
from typing import Final
from weakref import WeakKeyDictionary

from actors._model.core._losses import MAX_CAUSES
from actors._model.core._recovery import recovery_of
from lifecycle._util._text import counted
lazy from actors._model.core._cell import Cell
lazy from actors._model.core._system_core import SystemCore

_LOSSES: Final[WeakKeyDictionary[SystemCore, Counter[tuple[str, str, str]]]] = WeakKeyDictionary()
"""For each system, the number of lost items by the path of the keys, a noun in the singular, and a detail."""


def postpone_losses(cell: Cell, keys: Cell) -> None:
    """Take over what the terminated actor of a key would add to the report, unless a shutdown has begun."""
    system = cell.system
    has_unhandled_failure = cell.exit is not None and cell.exit.failed and cell.supervision != "decided"
    has_shortfall = cell.recovery is not None and cell.recovery.shortfall is not None
    if system.is_shutting_down_ or not (has_unhandled_failure or has_shortfall):
        return
    recovery = recovery_of(cell)
    lost = dict(recovery.losses or {})
    if has_unhandled_failure or recovery.shortfall == "cleanup_timed_out":
        lost["actor", " that failed to stop"] = 1
    recovery.losses = recovery.shortfall = None
    cell.supervision = "decided"

    if (losses := _LOSSES.get(system)) is None:
        losses = _LOSSES[system] = Counter()
        system.group.at_stop(partial(_report, system, losses))
    for (noun, detail), count in lost.items():
        if (kind := (keys.path, noun, detail)) in losses or len(losses) < MAX_CAUSES:
            losses[kind] += count


def _report(system: SystemCore, losses: Counter[tuple[str, str, str]]) -> None:
    if not system.deadline.stops_a_service_:
        causes = [f"{path} lost {counted(count, noun)}{detail}" for (path, noun, detail), count in losses.items()]
        system.group.ended.note_task("per_key", "failed", False, None, "failed", 0.0, causes=causes)
