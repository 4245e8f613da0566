"""Detect and remove the cancel scopes and nurseries that a handler, hook or background task leaves open.

Trio requires a task's scopes to nest. One that stays open below the actor's own scopes makes their exit fail, and an
open nursery makes Trio fail the whole task tree. Trio has no public way to see or remove them, so this module uses
private attributes. If those are missing, nothing is detected.
"""

# pyright: reportPrivateUsage=false

import logging
from collections.abc import Sized
from contextlib import suppress
from types import SimpleNamespace
from typing import Any, Final, final

import trio
from trio.lowlevel import current_task

from lifecycle import ContractViolation
from lifecycle._util._exceptions import split_cancelled
from lifecycle._util._trio_internals import find_internal

lazy from ._cell import Cell

POLL_INTERVAL: Final = 0.01
"""Seconds between checks of whether the tasks of an abandoned nursery have ended."""

INNERMOST_SCOPE: Final = "_cancel_status"
"""The attribute of a task that `innermost_scope` returns, for code that cannot afford the call."""

_THREAD_STATE: Final = find_internal("trio._core._run.GLOBAL_RUN_CONTEXT")


def innermost_scope(task: trio.lowlevel.Task) -> object:
    """Return an object that identifies the task's innermost cancel scope."""
    return getattr(task, INNERMOST_SCOPE, None)


def is_cancelled() -> bool:
    """Return whether a checkpoint may raise `trio.Cancelled`. This is cheaper than `checkpoint_if_cancelled`."""
    return getattr(getattr(current_task(), INNERMOST_SCOPE, None), "effectively_cancelled", True)


def current_runner() -> object:
    """Return an object that identifies the current Trio run, for `uncancelled_task`."""
    return getattr(current_task(), "_runner", None)


def uncancelled_task(runner: object) -> trio.lowlevel.Task | None:
    """Return the running task if it certainly belongs to the run of `runner` and is not cancelled. Otherwise None.

    A run has one thread, so this replaces both `is_cancelled` and a check of the thread, at half their cost.
    """
    try:
        task: Any = _THREAD_STATE.task
        return task if task._runner is runner and not task._cancel_status.effectively_cancelled else None
    except AttributeError:  # There is no task, or Trio lacks a private name.
        return None


def open_nurseries(task: trio.lowlevel.Task) -> Sized:
    """Return an object whose length is always that of `task.child_nurseries`, which would copy a list each time."""
    own: Sized | None = getattr(task, "_child_nurseries", None)
    return _Nurseries(task) if own is None else own


@final
class _Nurseries:
    def __init__(self, task: trio.lowlevel.Task) -> None:
        self._task = task

    def __len__(self) -> int:
        return len(self._task.child_nurseries)


@final
class ScopeGuard:
    """An async context manager that calls `close_open_scopes` if its block leaves any open. Not a checkpoint."""

    __slots__ = ("_cell", "_expected", "_what")

    def __init__(self, cell: Cell, what: str) -> None:
        self._cell = cell
        self._what = what
        self._expected = innermost_scope(current_task())

    async def __aenter__(self) -> None:
        pass

    async def __aexit__(self, _: object, raised: BaseException | None, __: object) -> None:
        if not isinstance(raised, GeneratorExit) and innermost_scope(current_task()) is not self._expected:
            await close_open_scopes(self._cell, self._expected, self._what, raised)  # noqa: ASYNC102 (shielded inside)


async def close_open_scopes(cell: Cell, expected: object, what: str, raised: BaseException | None = None) -> None:
    """Cancel and remove the running task's scopes inside `expected`, and raise an error that blames `what`.

    Return instead if `raised`, the exception that is propagating, is a request to stop the program.
    """
    task: Any = current_task()
    with suppress(AttributeError):
        statuses = _detach(task, expected)
        scopes = {status._scope for status in statuses}
        nurseries = [nursery for nursery in task.child_nurseries if nursery.cancel_scope in scopes]
        with cell.system.cleanup():
            while any(nursery.child_tasks for nursery in nurseries):  # noqa: ASYNC110 (only its block can wait for it)
                await trio.sleep(POLL_INTERVAL)
        for nursery in nurseries:
            task._child_nurseries.remove(nursery)
            # Its owner may still exit it, which must not remove another nursery of this task.
            nursery._parent_task = SimpleNamespace(_child_nurseries=[nursery], parent_nursery=None)
            nursery._closed = True
            for error in nursery._pending_excs:  # Only its owner's exit would raise these.
                if (failure := split_cancelled(error)[1]) is not None:
                    cell.system.log_(cell, logging.ERROR, "left a nursery open that failed: %r", failure, error=failure)
        if not any(nursery.child_tasks for nursery in nurseries):
            statuses[-1].parent = None
    rest = None if raised is None else split_cancelled(raised)[1]
    if rest is None or isinstance(rest, Exception):
        raise _error(cell, what) from rest


def close_inline_scopes(cell: Cell, expected: object, message: object) -> None:
    """Remove the scopes that an inline handler left in the caller's task, and raise an error if there were any.

    A `def` handler cannot open a nursery, so there are no tasks to wait for. There are no such scopes if `expected` is
    gone, because `task_status.started()` has moved the task to another nursery.
    """
    try:
        _detach(current_task(), expected)[-1].parent = None
    except AttributeError, IndexError:
        return
    raise _error(cell, handler_of(message))


def handler_of(message: object) -> str:
    """Return the subject for an error about the handler of `message`, which is None if it is unknown."""
    return "A handler" if message is None else f"The handler of {type(message).__qualname__}"


def _detach(task: Any, expected: object) -> list[Any]:
    """Make `expected` the innermost scope again. Return the state of those inside it, innermost first."""
    statuses: list[Any] = []
    status = task._cancel_status
    while status is not expected:
        statuses.append(status)
        status = status._parent  # If `expected` does not enclose the task, this raises before anything has changed.
    task._activate_cancel_status(expected)
    for status in statuses:
        status.abandoned_by_misnesting = True  # Trio then lets its owner exit it at any time.
        status._scope.cancel()
    return statuses


def _error(cell: Cell, what: str) -> Exception:
    return ContractViolation(  # The remedy comes early, because summaries of errors are shortened.
        f"{what} left a nursery or cancel scope open. Use `await context.enter(manager)` to keep a context manager open"
        f" until the actor stops or restarts. Tenure has cancelled the scope in actor {cell.path}."
    )
