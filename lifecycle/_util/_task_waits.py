"""Find out what a task waits for, at no cost to the wait itself.

A function that waits is marked with `shows_wait`. A view finds its frame in the task's stack, and has the wait
described from that frame's variables.
"""

import os
import sys
import traceback
from collections.abc import Callable, Iterable, Mapping
from types import CodeType, FrameType
from typing import Any, Final, NamedTuple

lazy from trio.lowlevel import Task


class Wait(NamedTuple):
    """A wait of a task. It has names only, never the values of a message."""

    target: object
    """An actor, or the name of something else."""
    detail: str
    """The class of the message, or the state of a lock. This is no application data."""
    seconds: float | None = None
    holder: Task | None = None
    """The task of this process that holds the lock."""


type Describer = Callable[[Mapping[str, Any]], Wait | None]

_describers: Final[dict[CodeType, Describer]] = {}

_LIBRARY_FRAMES: Final = tuple(
    os.path.join(os.path.dirname(os.path.dirname(os.path.dirname(__file__))), package, "")
    for package in ("actors", "leases", "lifecycle")
)


def shows_wait[F: Callable[..., object]](describe: Describer) -> Callable[[F], F]:
    """Register `describe` for the decorated function, which stays as it is.

    `describe` gets the function's variables, and returns None if it is not waiting. It may run in a signal handler, so
    it must change nothing, and must expect that a variable has no value yet.
    """

    def register(function: F) -> F:
        _describers[function.__code__] = describe
        return function

    return register


def wait_of(task: Task) -> Wait | None:
    """Return the outermost wait of a task. The running task has one while it runs the handler that it has asked."""
    for frame in _frames_of(task):
        if (describe := _describers.get(frame.f_code)) is not None and (wait := describe(frame.f_locals)) is not None:
            return wait
    return None


def _frames_of(task: Task) -> Iterable[FrameType]:
    if not getattr(task.coro, "cr_running", False):
        return (frame for frame, _ in task.iter_await_frames())
    frames = [frame for frame, _ in traceback.walk_stack(sys._getframe())][::-1]  # pyright: ignore[reportPrivateUsage]
    return frames[frames.index(root) :] if (root := task.coro.cr_frame) in frames else ()


def without_wait_frames(stack: tuple[str, ...]) -> tuple[str, ...]:
    """Cut a result of `task_stack` after the application's frame that waits, for a view that shows the wait itself."""
    marked = {(code.co_filename, code.co_qualname) for code in _describers}
    for end, line in enumerate(stack):
        place, _, name = line.rpartition(" in ")
        if (place.rpartition(":")[0], name) in marked:
            kept = list(stack[:end])
            while kept and (kept[-1].startswith(_LIBRARY_FRAMES) or f"{os.sep}contextlib.py:" in kept[-1]):
                kept.pop()
            return tuple(kept) or stack  # An actor of Tenure has no other frames.
    return stack
