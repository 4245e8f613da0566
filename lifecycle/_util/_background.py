"""Run background tasks for the duration of a block."""

from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import asynccontextmanager

import trio


@asynccontextmanager
async def running(*runs: Callable[[], Awaitable[None]]) -> AsyncGenerator[None]:
    """Run `runs` concurrently with the block and cancel them when it exits.

    The body's exception propagates unwrapped. A task's exception cancels the body and is raised in an exception group.
    """
    failure: BaseException | None = None
    async with trio.open_nursery() as nursery:
        for run in runs:
            nursery.start_soon(run)
        try:
            yield
        except BaseException as exc:  # noqa: ASYNC103 (raised below, without the nursery's wrapping)
            failure = exc
        nursery.cancel_scope.shield = True  # safe: the remaining tasks are cancelled next
        nursery.cancel_scope.cancel()
    if failure is not None:
        raise failure
