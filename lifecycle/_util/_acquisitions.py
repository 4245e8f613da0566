"""The tasks that are waiting to acquire a lock or a resource. A stop can cancel such a wait without losing work."""

from collections.abc import Generator

import trio

from ._context_manager import contextmanager

_since: dict[trio.lowlevel.Task | None, float] = {}


@contextmanager
def acquiring() -> Generator[None]:
    """Mark the running task as waiting, for a `with` block. Blocks must not nest."""
    task = trio.lowlevel.current_task()
    _since[task] = trio.current_time()
    try:
        yield
    finally:
        del _since[task]


def acquiring_since(task: trio.lowlevel.Task | None) -> float | None:
    """Return the time on Trio's clock at which `task` began to wait, or None if it is not waiting."""
    return _since.get(task)
