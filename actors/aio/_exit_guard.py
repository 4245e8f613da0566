"""Keep `sys.exit` in the tasks and callbacks of an `aio.call_asyncio` call from stopping the event loop.

Invariants: Only code that inherited the call's context variables is guarded. The host's own `sys.exit`, and one from a
signal handler, still stop the loop.

Design: asyncio lets `SystemExit` and `KeyboardInterrupt` escape from a callback or a task's step, and out of
`run_forever`. Under an ASGI server, that call is not ours to resume. Every step and callback is scheduled through four
methods of the loop, so the first guarded call wraps those on the loop object, until the guest run ends.

Rejected:

- A task factory. It does not see callbacks, and would have to replace the exception that the task's awaiter expects.
- A separate loop for jobs. They could not use the application's connection pools.
"""

import asyncio
import os
from collections.abc import Callable
from contextvars import Context, ContextVar
from typing import Any, Final, final

from lifecycle._util._exceptions import is_from_signal
from lifecycle._util._inherited_run import exit_child

_GUARD: Final[ContextVar[ExitGuard | None]] = ContextVar("tenure_exit_guard", default=None)

_CALLBACK_POSITIONS: Final = {"call_soon": 0, "call_soon_threadsafe": 0, "call_later": 1, "call_at": 1}
_REPLACED: Final = "_tenure_replaced_methods"
"""The loop's attribute that holds each wrapper, and the instance attribute that it replaced, by name."""


@final
class ExitGuard:
    """The guard of one call. `on_exit` receives a callback's exception; once it is None, that is only logged."""

    __slots__ = ("_loop", "_pid", "on_exit")

    def __init__(self, loop: asyncio.AbstractEventLoop, on_exit: Callable[[BaseException], None]) -> None:
        self.on_exit: Callable[[BaseException], None] | None = on_exit
        self._loop = loop
        self._pid = os.getpid()

    def activate(self) -> None:
        """Guard all that is scheduled from the current context and its copies. Call this in the loop's thread."""
        _GUARD.set(self)
        attributes = _attributes(self._loop)
        if _REPLACED not in attributes:
            replaced = attributes[_REPLACED] = {}
            for name, position in _CALLBACK_POSITIONS.items():
                replaced[name] = _guarded(getattr(self._loop, name), position), attributes.get(name)
                attributes[name] = replaced[name][0]

    def run(self, callback: Callable[..., object], *args: object) -> None:
        """Call a callback, or a step of a task."""
        try:
            callback(*args)
        except (SystemExit, KeyboardInterrupt) as error:
            if os.getpid() != self._pid:  # a forked child must not run its parent's loop
                exit_child(error)
            if is_from_signal(error):
                raise
            task = getattr(callback, "__self__", None)
            if isinstance(task, asyncio.Task) and task.done():  # Awaiting the task raises the exception.
                return
            if self.on_exit is not None:
                self.on_exit(error)
            else:
                self._loop.call_exception_handler(
                    {"message": f"Exception in callback {callback!r}", "exception": error}
                )


def unguard(loop: asyncio.AbstractEventLoop) -> None:
    """Give a loop its own methods back, except those that another library has wrapped in the meantime."""
    attributes = _attributes(loop)
    for name, (wrapper, previous) in attributes.pop(_REPLACED, {}).items():
        if attributes.get(name) is wrapper:
            del attributes[name]
            if previous is not None:
                attributes[name] = previous


def _attributes(loop: asyncio.AbstractEventLoop) -> dict[str, Any]:
    return getattr(loop, "__dict__", {})  # Those of asyncio and uvloop have one. Any other stays unguarded.


def _guarded(schedule: Callable[..., object], position: int) -> Callable[..., object]:
    def guarded(*args: object, context: Context | None = None, **keywords: object) -> object:
        guard = _GUARD.get() if context is None else context.get(_GUARD)
        if guard is None or len(args) <= position:
            return schedule(*args, context=context, **keywords)
        return schedule(*args[:position], guard.run, *args[position:], context=context, **keywords)

    return guarded
