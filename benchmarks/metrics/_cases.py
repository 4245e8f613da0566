"""Scrapes of programs with few and with many actors."""

import time
from collections.abc import Callable
from functools import partial
from typing import Any

import trio
import trio.testing

from actors import ActorMetrics, Inbox, System, open_system
from benchmarks._common._harness import Case, Stopwatch, trio_case
from lifecycle import DiagnosticsSampler, RuntimeMetrics, metrics_page

#: Number of distinct actor classes.
CLASSES = 20
#: Seconds. Fifty times the default frequency, so that sampling overlaps the scrapes.
SAMPLE_INTERVAL = 0.1
#: Sleep interval in seconds of the task that detects stalls.
TICK = 0.0005


def _body(number: int) -> Any:
    async def body(inbox: Inbox[int]) -> None:
        async for _ in inbox:
            pass

    body.__name__ = f"body_{number}"
    return body


def _actors(system: System) -> Callable[[], object]:
    return ActorMetrics(system, every=SAMPLE_INTERVAL).page


def _program(system: System) -> Callable[[], object]:
    sampler = DiagnosticsSampler(system.service)
    system.service.group.spawn_cancellable(sampler.run, SAMPLE_INTERVAL)
    return metrics_page(RuntimeMetrics(sampler.sample), ActorMetrics(system, every=SAMPLE_INTERVAL))


async def _scrape(watch: Stopwatch, n: int, *, actors: int, page_of: Callable[[System], Callable[[], object]]) -> None:
    """Time rendering of the metrics page, excluding background sampling."""
    async with open_system(name="bench") as system:
        page = page_of(system)
        bodies = [_body(number) for number in range(CLASSES)]
        for number in range(actors):
            await system.spawn(bodies[number % CLASSES])
        page()
        wall = cpu = 0.0
        for _ in range(n):
            with watch:
                page()
            wall, cpu = wall + watch.wall, cpu + watch.cpu
            await trio.lowlevel.checkpoint()
        watch.wall, watch.cpu = wall, cpu


async def _pause(watch: Stopwatch, n: int, *, actors: int) -> None:
    """Measure the longest event loop stall during scrapes, in thread CPU time to exclude other processes."""
    longest = 0.0
    ticked = trio.Event()

    async def detect_stalls() -> None:
        nonlocal longest
        last = time.thread_time()
        while True:
            await trio.sleep(TICK)
            now = time.thread_time()
            longest, last = max(longest, now - last), now
            ticked.set()

    async with open_system(name="bench") as system:
        page = _program(system)
        bodies = [_body(number) for number in range(CLASSES)]
        refs = [await system.spawn(bodies[number % CLASSES]) for number in range(actors)]
        page()
        await trio.testing.wait_all_tasks_blocked()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(detect_stalls)
            with watch:
                for number in range(n):
                    refs[number % actors].tell(number)
                    await page.render_async_()  # as the HTTP server does
                    await trio.sleep(10 * TICK)
            await ticked.wait()
            nursery.cancel_scope.cancel()
    watch.extra["longest"] = longest


def cases(many: int) -> list[Case]:
    """Return cases with `many` actors and with a hundredth as many."""
    few = max(1, many // 100)
    return [
        *(
            trio_case(f"{name}.{label}", name, 1000, partial(_scrape, actors=count, page_of=page_of))
            for name, page_of in (("actors", _actors), ("program", _program))
            for label, count in (("few", few), ("many", many))
        ),
        trio_case("program.pause", "pause", 300, partial(_pause, actors=many)),
    ]
