"""Call a function before the asyncio loop of a test is closed.

`asyncio.run`, pytest-asyncio and AnyIO end a loop with `asyncio.Runner.close`. That cancels the loop's tasks before it
calls `loop.close`, which is too late for a hook to clean up
(`test_a_hook_with_a_task_is_left_before_its_loop_ends`). A loop does not know its runner, so the method is wrapped on
the class. The wrappers stay, and do nothing without a callback, because the blocks of two apps can end in any order.

Rejected: Finding the runner through the garbage collector. In a large application, that takes longer than most tests.
"""

import asyncio
from collections.abc import Callable, Generator
from contextlib import ExitStack, contextmanager, suppress
from functools import cache, wraps
from typing import Final
from weakref import WeakKeyDictionary

_CALLBACKS: Final = WeakKeyDictionary[asyncio.AbstractEventLoop, "list[Callable[[], None]]"]()


@contextmanager
def before_close(loop: asyncio.AbstractEventLoop, callback: Callable[[], None]) -> Generator[None]:
    """During a block, call `callback` once before `loop` or its runner is closed."""
    _wrap_runners()
    if loop not in _CALLBACKS:
        _wrap_loop(loop)
    callbacks = _CALLBACKS.setdefault(loop, [])
    callbacks.append(callback)
    try:
        yield
    finally:
        with suppress(ValueError):  # It has been called.
            callbacks.remove(callback)


@cache
def _wrap_runners() -> None:
    close_now = asyncio.Runner.close

    @wraps(close_now)
    def close(runner: asyncio.Runner) -> None:
        try:
            for attribute in list(vars(runner).values()):  # `get_loop` would create a loop, or fail for a closed one.
                if isinstance(attribute, asyncio.AbstractEventLoop):
                    _call_callbacks(attribute)
        finally:
            close_now(runner)

    setattr(asyncio.Runner, "close", close)  # noqa: B010 (type checkers refuse an assignment to a method)


def _wrap_loop(loop: asyncio.AbstractEventLoop) -> None:
    """Wrap `loop.close` too, for a fixture that creates its loop without a runner."""
    close_now = loop.close

    def close() -> None:
        try:
            _call_callbacks(loop)
        finally:
            close_now()

    vars(loop)["close"] = close


def _call_callbacks(loop: asyncio.AbstractEventLoop) -> None:
    """Call the newest first, and all of them even if one raises."""
    callbacks = _CALLBACKS.get(loop, [])
    with ExitStack() as stack:
        while callbacks:
            stack.callback(callbacks.pop(0))
