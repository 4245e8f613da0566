"""Blocking calls in a thread pool, against `asyncio.to_thread`."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from operator import neg
from typing import Final

from actors import System
from benchmarks._common._harness import Stopwatch
from benchmarks.everyday._use import Use, expect, in_system, on_asyncio


async def _calls(in_thread: Callable[..., Awaitable[int]], watch: Stopwatch, count: int) -> None:
    with watch:
        for number in range(count):
            expect(await in_thread(neg, number), -number)


@in_system
async def _lane_calls(system: System, watch: Stopwatch, count: int) -> None:
    await _calls(system.service.lanes.storage_io.run, watch, count)


_plain_calls: Final = on_asyncio(partial(_calls, asyncio.to_thread))

USES: Final = (Use("thread_calls", "`Lane.run` / `asyncio.to_thread`", 1000, _lane_calls, _plain_calls),)
