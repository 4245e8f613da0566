"""Log what a call of `Ref.stop`, `drain` or `kill` is waiting for."""

import logging
from collections.abc import Generator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final, final

lazy from actors._model.core._cell import Cell

from ._policy import DEFAULT_TIMEOUT

_is_internal_stop: Final = ContextVar("tenure_internal_stop", default=False)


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


@contextmanager
def internal_stop() -> Generator[None]:
    """Disable the warning around a stop that Tenure makes itself, with its own limit on the wait.

    The application has not made that call and holds no ref to the actor, so it could not follow the advice.
    """
    with _is_internal_stop.set(True):
        yield


def warn_if_slow(cell: Cell, operation: str) -> SlowStopWarning | None:
    """Begin to watch a local actor that is about to be asked to stop, unless it can stop at once."""
    if cell.runner == "none" or cell.exit is not None or _is_internal_stop.get():
        return None
    has_only_handlers = cell.target is not None and not cell.target.hooks_ and cell.behaviors is None
    has_nothing_to_clean_up = cell.children is None and cell.resources is None and cell.calls is None
    if has_only_handlers and has_nothing_to_clean_up and cell.mailbox.waiter is not None:
        return None  # It is idle, and a timer would add to the cost of every such stop.
    return SlowStopWarning(cell, operation)


def _delay_of(cell: Cell) -> str | None:
    """Return what keeps the actor from stopping and what to do about it, or None if it makes progress."""
    instance = cell.original_instance
    if instance is not None and instance.is_internal_:  # The application cannot change what it waits for.
        return None
    is_killed = cell.ending == "kill"
    remedy = "It has been cancelled, so look for a shielded wait." if is_killed else "Use kill() to cancel it."
    if cell.is_cleaning_up:
        return f"the stopping hook or a context manager of {cell.path}"
    if cell.state == "stopping":
        return f"a background task of {cell.path}. {remedy}" if cell.has_tasks else None
    if cell.is_handling or cell.activities:
        work = cell.shown_work
        handler = type(cell.current[0]).__qualname__ if cell.current is not None else work and work.label()
        what = f"the {handler} handler" if cell.is_handling else "a job"
        text = f"{what} of {cell.path}, which has run for {cell.age:.0f} s. {remedy}"
        return text if cell.age >= DEFAULT_TIMEOUT else None
    if cell.state != "running" or not cell.reads_own_inbox:
        return None
    if cell.instance == "inbox_ended":
        return f"the code after the inbox loop of {cell.path}. {remedy}"
    if cell.mailbox.waiter is None and cell.system.now() - cell.since >= DEFAULT_TIMEOUT:
        remedy = remedy if is_killed else "Read it, check context.stopping, or use kill()."
        return f"{cell.path}, which is not reading its inbox. {remedy}"
    return None
