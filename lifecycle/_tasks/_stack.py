"""Capture stack traces of suspended tasks and their worker threads."""

import os
import sys
import threading
import traceback
from types import FrameType

lazy import trio

MAX_FRAMES = 64
"""Maximum frames per stack. The innermost are kept."""

# Framework frames that appear in every task's stack.
_INTERNAL_FILES = (os.path.join("lifecycle", "_tasks", "_group.py"), os.path.join("trio", "_core", "_traps.py"))

# The worker thread entry points of Trio and of lanes.
_WORKER_ENTRY_POINTS = ("worker_fn", "work")

_LANE_CALL = os.path.join("lifecycle", "_lanes", "_call.py")


def task_stack(task: trio.lowlevel.Task | None) -> tuple[str, ...]:
    """Return the stack of a suspended task, innermost frame last. Empty if the task is not running.

    If it is waiting for a lane or `trio.to_thread.run_sync`, the worker's frames are appended where available.
    """
    if task is None:
        return ()
    lines: list[str] = []
    thread_name: str | None = None
    try:
        for frame, lineno in task.iter_await_frames():
            if not frame.f_code.co_filename.endswith(_INTERNAL_FILES):
                lines.append(_line(frame, lineno))
            if frame.f_code.co_name == "to_thread_run_sync":
                thread_name = frame.f_locals.get("thread_name")
            elif frame.f_code.co_filename.endswith(_LANE_CALL):
                lines.extend(frame.f_locals["self"].thread_lines())
    except TypeError:
        lines.append("(inside an awaitable that shows no frames)")
    if thread_name is not None:
        lines.extend(_thread_lines(thread_name))
    return tuple(lines) if len(lines) <= MAX_FRAMES else ("(outer frames omitted)", *lines[1 - MAX_FRAMES :])


def thread_frames(ident: int, frames: dict[int, FrameType] | None = None) -> tuple[str, ...]:
    """Return a thread's stack, innermost frame last. `frames` is a result of `sys._current_frames()`."""
    top = (sys._current_frames() if frames is None else frames).get(ident)  # pyright: ignore[reportPrivateUsage]
    walked = list(traceback.walk_stack(top))
    found = [(frame, lineno) for frame, lineno in walked if not _is_internal(frame)]
    if not found:
        # The function itself may be filtered out, such as Event.wait. Show the frames inside the entry point.
        calls = [place for place, (frame, _) in enumerate(walked) if frame.f_code.co_name in _WORKER_ENTRY_POINTS]
        found = walked[: calls[0]] if calls else []
    return tuple(_line(frame, lineno) for frame, lineno in reversed(found[:MAX_FRAMES]))


def _thread_lines(thread_name: str) -> list[str]:
    # Trio names a worker after its function. If the name is ambiguous, show nothing.
    found = [thread.ident for thread in threading.enumerate() if thread.name == thread_name]
    if len(found) != 1 or found[0] is None:
        return []
    # A call into C shows no frame of its own, but the thread's name says what was called.
    return [f"in thread {thread_name!r}", *thread_frames(found[0])]


def _is_internal(frame: FrameType) -> bool:
    module = str(frame.f_globals.get("__name__", ""))
    return module == "lifecycle._lanes._call" or module.partition(".")[0] in ("threading", "trio", "outcome")


def _line(frame: FrameType, lineno: int) -> str:
    return f"{frame.f_code.co_filename}:{lineno} in {frame.f_code.co_qualname}"
