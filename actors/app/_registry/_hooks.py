"""An app's hooks and tracer."""

from __future__ import annotations

import inspect
from contextlib import asynccontextmanager, contextmanager
from typing import TYPE_CHECKING, Any, TypeAlias, final

from actors._errors import InvalidSetting
from lifecycle._util._callables import call_target, layers, name_of, own_signature

from ._tracing import Tracing

if TYPE_CHECKING:
    from collections.abc import Callable
    from contextlib import AbstractAsyncContextManager, AbstractContextManager

    from actors.app._current import JobAttempt

    from ._definition import Loop

AttemptHook: TypeAlias = "Callable[[JobAttempt], AbstractContextManager[object]]"
RunHook: TypeAlias = "Callable[[], AbstractAsyncContextManager[object]]"


@final
class Hooks:
    """What surrounds the attempts and the run of one app. The first of each list is the outermost."""

    def __init__(self) -> None:
        self.around_attempt: list[AttemptHook] = []
        self.around_run: list[RunHook] = []
        self.loop: Loop = "trio"
        """That of the `around_run` hooks."""
        self.tracing: Tracing = Tracing()

    def add_around_attempt(self, hook: Any) -> None:
        """Register a hook of `App.around_attempt`. Raises `InvalidSetting`."""
        _check_call("around_attempt", hook, "one argument, the JobAttempt", None)
        if any(inspect.isasyncgenfunction(one) or inspect.iscoroutinefunction(one) for one in layers(hook)):
            raise InvalidSetting(
                f"around_attempt hook {name_of(hook)} is async, but it also runs in the threads of `def` jobs. Make it "
                "a plain `def` with @contextmanager. Use around_run for async setup and cleanup."
            )
        self.around_attempt.append(contextmanager(hook) if inspect.isgeneratorfunction(call_target(hook)) else hook)

    def add_around_run(self, hook: Any) -> None:
        """Register a hook of `App.around_run`. Raises `InvalidSetting`."""
        _check_call("around_run", hook, "no arguments")
        if inspect.iscoroutinefunction(call_target(hook)) or any(map(inspect.isgeneratorfunction, layers(hook))):
            raise InvalidSetting(
                f"around_run hook {name_of(hook)} must return an async context manager. Make it an `async def` that "
                "yields once, with @asynccontextmanager."
            )
        self.around_run.append(asynccontextmanager(hook) if inspect.isasyncgenfunction(call_target(hook)) else hook)


def _check_call(kind: str, hook: Any, expected: str, *arguments: object) -> None:
    try:
        if not callable(hook):
            raise TypeError
        own_signature(hook, follow_wrapped=True).bind(*arguments)
    except TypeError:
        raise InvalidSetting(f"An {kind} hook must be a function that takes {expected} (got {hook!r})") from None
