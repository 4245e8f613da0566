"""Managers and hubs that run for the length of a block."""

from __future__ import annotations

from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

import trio

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Awaitable, Callable


@asynccontextmanager
async def running(*runs: Callable[[], Awaitable[None]]) -> AsyncGenerator[None, None]:
    """Run these, which never return, beside a block, and cancel them at its end. What the body raises leaves as it is;
    what one of them raises cancels the body, and leaves in a group."""
    failure: BaseException | None = None
    async with trio.open_nursery() as nursery:
        for run in runs:
            nursery.start_soon(run)
        try:
            yield
        except BaseException as exc:  # noqa: ASYNC103 (raised below, without the nursery's wrapping)
            failure = exc
        nursery.cancel_scope.shield = True  # only they are left, and they end at once
        nursery.cancel_scope.cancel()
    if failure is not None:
        raise failure
