"""Tell the test kit's virtual clock that a task waits for a thread or a child process.

Put each such wait in `blocking_call`, or a timeout around it expires at once in a test. The kit finds calls of
`trio.to_thread.run_sync` by itself. In production there is no observer.
"""

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from typing import Final, Literal, Protocol

import trio

type CallKind = Literal["thread", "file", "stop", "asyncio", "store", "boot", "process", "exit"]
"""A dedicated thread has a "stop". A child process has a "boot", its calls ("process") and an "exit"."""


class CallObserver(Protocol):
    """The receiver of `blocking_call`."""

    def track(
        self, kind: CallKind, name: str, expected: Callable[[], object] | None
    ) -> AbstractContextManager[None]: ...


CALL_OBSERVER: Final = trio.lowlevel.RunVar[CallObserver | None]("tenure_call_observer", default=None)

_UNOBSERVED: Final = nullcontext()


def blocking_call(
    kind: CallKind, name: str = "", expected: Callable[[], object] | None = None
) -> AbstractContextManager[None]:
    """Mark a block that waits for a call. `name` distinguishes the callee from others of its kind.

    A block that outlasts single calls passes `expected`. Its result is false while nothing is expected of the thread
    or process, and changes with each call. A `trio.to_thread.run_sync` in the block is not counted again.
    """
    observer = CALL_OBSERVER.get()
    return _UNOBSERVED if observer is None else observer.track(kind, name, expected)
