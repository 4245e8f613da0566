"""State shared by all task groups of a runtime."""

from collections.abc import Callable, Generator
from contextlib import AbstractContextManager
from math import inf
from typing import final

import trio

from lifecycle._util._context_manager import contextmanager
from lifecycle._util._error_observers import report_caught
from lifecycle._util._exceptions import interrupted_error
from lifecycle._util._logs import get_logger, place
lazy from lifecycle._lanes._call import CallOwner

from ._deadline import ShutdownDeadline
from ._failed_runs import FailedRuns
lazy from ._group import TaskGroup
lazy from ._task import TaskRecord

_log = get_logger("tenure.lifecycle")


@final
class TaskTreeState:
    """The tree's shutdown deadline, failure callback, cleanup scopes and diagnostic counters."""

    def __init__(self, shutdown_within: float, on_failure: Callable[[TaskRecord, Exception], None]) -> None:
        self.deadline: ShutdownDeadline = ShutdownDeadline()
        self.shutdown_within: float = shutdown_within
        self.on_failure: Callable[[TaskRecord, Exception], None] = on_failure
        """Reports an unsupervised task's exception to the runtime."""
        self.closed_component_requests: int = 0
        self.interrupted_errors: int = 0
        self.failed_runs: FailedRuns = FailedRuns()
        self.owner_of_call: Callable[[], CallOwner | None] = lambda: None
        """Returns the owner of a lane call that the running task makes. An actor system sets this."""
        self._last_id = 0
        self._cleanups: dict[trio.CancelScope, TaskGroup] = {}
        self.deadline.subscribe(self.tighten_cleanups)

    def next_id(self) -> int:
        self._last_id += 1
        return self._last_id

    def task_cancelled(self, task: TaskRecord | TaskGroup, cancelled: BaseException) -> None:
        """Log and count the exception that this cancellation replaced, if there is one.

        It does not fail the task: a retry loop that sleeps in an `except` block looks exactly the same.
        """
        error = interrupted_error(cancelled)
        if error is not None:
            self.interrupted_errors += 1
            report_caught(error, task.path, excuse="possibly handled")
            text = "task %s was cancelled while handling %r"
            _log.warning(text, task.path, error, exc_info=error, extra=place(task.path))

    def cleanup(self, group: TaskGroup, within: float | None = None) -> AbstractContextManager[trio.CancelScope]:
        """Return a shielded cancel scope for async cleanup.

        It expires after `within` seconds (by default the runtime's `shutdown_within`) or at the shutdown deadline,
        whichever is first, even if that deadline is set later.
        """
        return self._scope(group, self.shutdown_within if within is None else within, shield=True)

    def until_end(self, group: TaskGroup) -> AbstractContextManager[trio.CancelScope]:
        """Open a cancel scope that expires at the group's shutdown deadline, even one set later."""
        return self._scope(group, inf, shield=False)

    @contextmanager
    def _scope(self, group: TaskGroup, within: float, *, shield: bool) -> Generator[trio.CancelScope]:
        deadline = min(trio.current_time() + within, group.deadline.end)
        with trio.CancelScope(deadline=deadline, shield=shield) as scope:
            self._cleanups[scope] = group
            try:
                yield scope
            finally:
                del self._cleanups[scope]

    def tighten_cleanups(self) -> None:
        """Update the active cleanup scopes after any deadline in the tree moves."""
        for scope, group in self._cleanups.items():
            scope.deadline = min(scope.deadline, group.deadline.end)
