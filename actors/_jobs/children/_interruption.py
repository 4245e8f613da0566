"""Interrupt a job in a child process, so that its own code sees a `TimeoutError` and no library does.

A signal handler can interrupt a blocking call only by raising an exception in it. The job expects a `TimeoutError`, but
that is an `OSError`. Libraries catch those, and then return early or repeat their request. So the exception changes its
class on the way up the stack. Inside a library it is `_Unwind`, which `except Exception` does not catch.

For example, a retry decorator calls the job, which calls an HTTP client, which is reading a socket. The client sees
`_Unwind`. Where that reaches the job's frame, it becomes the `TimeoutError`. If the job does not catch it, it becomes
`_Unwind` again for the decorator. A frame at which the class changes is a *border*.

Invariants:
- In the frames that are on the stack at the signal, the job's code sees only the `TimeoutError`, and a library sees
  only `_Unwind`. That includes a library around the job's code, such as a retry decorator.
- If a library swallows or replaces `_Unwind`, the job's code still gets the `TimeoutError`, as soon as it resumes.

Design: Each border gets a trace function, and an exception from a trace function replaces the one that is passing.
Python then turns tracing off, so a profile function turns it on again for the next border. After the last one, it gives
tracing back to the debugger or coverage tool. Nothing is traced before the signal.

Rejected: Refusing an interrupted job's success would leave its side effects.
"""

import sys
from functools import partial
from types import CodeType, FrameType
from typing import Any, Never, final

from lifecycle._util._tracebacks import TENURE, is_library, module_of, package_of


class _Unwind(SystemExit):
    """asyncio swallows any other class in its callbacks, except `KeyboardInterrupt`, on which libraries act."""


@final
class Interruption:
    """The delivery of `error`. The code of `packages` is the job's own, even if they are installed like libraries."""

    def __init__(self, error: TimeoutError, packages: set[str]) -> None:
        self._error = error
        self._packages = packages
        self._is_hidden = True
        self._borders: dict[FrameType, tuple[bool, Any]] = {}
        """The traced frames, innermost first: whether each is the job's own, and its earlier trace function."""
        self._tracer: Any = sys.gettrace()
        self._profiler: Any = sys.getprofile()

    def raise_in(self, frame: FrameType | None, outermost: CodeType) -> Never:
        """Raise the exception, in a signal handler that has interrupted `frame` below a call of `outermost`."""
        frames: list[FrameType] = []
        while frame is not None and not (frames and frames[-1].f_code is outermost):
            frames.append(frame)
            frame = frame.f_back
        # Tenure's frames around the job pass the error to the hooks, and `contextlib` to the managers of its caller.
        are_own, is_inside = [True], False
        for each in reversed(frames):
            is_inside = is_inside or package_of(each) not in TENURE
            are_own.append(self._is_own(each) if is_inside and module_of(each) != "contextlib" else are_own[-1])
        is_callee_own = False  # A library in C has no frame.
        for each, is_own in zip(frames, reversed(are_own), strict=False):
            if is_own != is_callee_own:
                self._borders[each], is_callee_own = (is_own, each.f_trace), is_own
                each.f_trace, each.f_trace_opcodes = self._trace, is_own
        if not self._borders:
            raise self._error
        sys.settrace(_trace_no_call)
        raise _Unwind(str(self._error))

    def unwrap(self, error: BaseException) -> BaseException:
        """Return the exception to record for an attempt that has raised `error`."""
        is_for_hooks = error.__cause__ is self._error and not isinstance(error, Exception)
        return self._error if is_for_hooks or isinstance(error, _Unwind) else error

    def _is_own(self, frame: FrameType) -> bool:
        is_installed = is_library(frame) or "-packages" in frame.f_code.co_filename
        return not is_installed or package_of(frame) in self._packages

    def _trace(self, frame: FrameType, event: str, details: Any) -> None:
        is_own, passing = self._borders[frame][0], details[1] if event == "exception" else None
        if is_own and not self._is_hidden:  # Code below it has caught the error, and tracing would slow the rest.
            self._resume(frame)
        if not (self._is_hidden if is_own else passing is self._error):
            return
        self._is_hidden = not is_own
        error = self._error if is_own else _Unwind(str(self._error))
        sys.setprofile(partial(self._resume, frame))
        raise error.with_traceback(details[2] if event == "exception" else None)

    def _resume(self, passed: FrameType, *_: object) -> None:
        sys.setprofile(self._profiler if callable(self._profiler) else None)
        passed.f_trace, passed.f_trace_opcodes = self._borders[passed][1], False
        sys.settrace(self._tracer if passed is next(reversed(self._borders)) else _trace_no_call)


def _trace_no_call(*_: object) -> None:
    """Frames are traced only while there is a global trace function."""
