"""Log what a call of `Ref.stop`, `drain` or `kill` is waiting for."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, final

from ._policy import DEFAULT_TIMEOUT

if TYPE_CHECKING:
    from actors._core._cell import Cell


@final
class SlowStopWarning:
    """Logs one warning if the actor or a descendant makes no progress for `DEFAULT_TIMEOUT` seconds."""

    __slots__ = ("_cell", "_operation", "_timer")

    def __init__(self, cell: Cell, operation: str) -> None:
        self._cell = cell
        self._operation = operation
        self._timer = cell.system.timers.call_after(DEFAULT_TIMEOUT, self._check)

    def cancel(self) -> None:
        """End the checks, because the caller has stopped waiting."""
        self._cell.system.timers.cancel(self._timer)
        del self._timer  # It refers to this object, and the cycle would keep the actor from being freed.

    def _check(self) -> None:
        root, system = self._cell, self._cell.system
        for cell in root.subtree():
            if cell.ending is not None and cell.exit is None and (delay := _delay_of(cell)):
                text = "has not stopped yet: %s is waiting for %s"
                system.log_(root, logging.WARNING, text, self._operation, delay)
                return
        self._timer = system.timers.call_after(DEFAULT_TIMEOUT, self._check)


def warn_if_slow(cell: Cell, operation: str) -> SlowStopWarning | None:
    """Begin to watch a local actor that is about to be asked to stop, unless it can stop at once."""
    if cell.task is None or cell.exit is not None:
        return None
    has_only_handlers = cell.target is not None and not cell.target.hooks_ and cell.behaviors is None
    if has_only_handlers and cell.mailbox.waiter is not None and cell.children is None and cell.resources is None:
        return None
    return SlowStopWarning(cell, operation)


def _delay_of(cell: Cell) -> str | None:
    """Return what keeps the actor from stopping and what to do about it, or None if it makes progress."""
    if cell.is_cleaning_up:
        return f"the stopping hook or a context manager of {cell.path}"
    if cell.state == "stopping":
        return f"a background task of {cell.path}. Use kill() to cancel it." if cell.has_tasks else None
    if cell.current is not None or cell.activities:
        what = "a job" if cell.current is None else f"the {type(cell.current[0]).__qualname__} handler"
        text = f"{what} of {cell.path}, which has run for {cell.age:.0f} s. Use kill() to cancel it."
        return text if cell.age >= DEFAULT_TIMEOUT else None
    if cell.state != "running" or not (cell.target is None or "__call__" in cell.target.hooks_):
        return None
    if cell.instance == "inbox_ended":
        return f"the code after the inbox loop of {cell.path}. Use kill() to cancel it."
    if cell.mailbox.waiter is None and cell.system.now() - cell.since >= DEFAULT_TIMEOUT:
        return f"{cell.path}, which is not reading its inbox. Read it, check context.stopping, or use kill()."
    return None
