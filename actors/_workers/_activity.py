"""A worker's running job, as the dashboard and dumps show it."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Any, Final, final

import trio

import lifecycle
from lifecycle._util._struct import Struct

if TYPE_CHECKING:
    from collections.abc import Callable

    from ._process import Attempt

_FRAMEWORK: Final = tuple(
    os.path.dirname(path) + os.sep for path in (os.path.dirname(__file__), lifecycle.__file__, trio.__file__)
)


@final
class RunningJob(Struct, eq=False):
    """An `Activity`."""

    began: float
    _label: Callable[[Any], str]
    _job: object
    _attempt: Attempt
    _task: trio.lowlevel.Task

    def label(self) -> str:
        return self._label(self._job)

    def stack(self) -> tuple[str, ...]:
        """Begin with the application's first frame, if there is one."""
        lines = lifecycle.task_stack(self._task) if self._attempt.stack is None else self._attempt.stack()
        first = next((place for place, line in enumerate(lines) if not line.startswith((*_FRAMEWORK, "in thread "))), 0)
        return lines[first:]
