"""Scrapes of programs with few and with many actors."""

from __future__ import annotations

import time
from functools import partial
from typing import TYPE_CHECKING, Any

import trio
import trio.testing

from actors import ActorMetrics, Inbox, open_system
from benchmarks._common._harness import Case, Watch, trio_case
from lifecycle import DiagnosticsSampler, RuntimeMetrics, metrics_page

if TYPE_CHECKING:
    from collections.abc import Callable

    from actors import System

#: Classes that the actors are of.
CLASSES = 20
#: Seconds between two looks at all actors: fifty times as often as it is usual, so that they fall between the scrapes.
EVERY = 0.1
#: Seconds that the one sleeps who feels the pauses.
TICK = 0.0005


def _body(number: int) -> Any:
    async def body(inbox: Inbox[int]) -> None:
        async for _ in inbox:
            pass

    body.__name__ = f"body_{number}"
    return body


def _actors(system: System) -> Callable[[], object]:
    return ActorMetrics(system, every=EVERY).page


def _program(system: System) -> Callable[[], object]:
    sampler = DiagnosticsSampler(system.service)
    system.service.group.spawn_cancellable(sampler.run, EVERY)
    return metrics_page(RuntimeMetrics(sampler.sample), ActorMetrics(system, every=EVERY))


async def _scrape(watch: Watch, n: int, *, actors: int, page_of: Callable[[System], Callable[[], object]]) -> None:
    """Read the page. What is done between scrapes, in the background, is not in the time."""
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


async def _pause(watch: Watch, n: int, *, actors: int) -> None:
    """Scrape and tell, and note the longest time for which the loop worked before a task that sleeps had its turn. By
    the CPU time of the thread: other programs are not in it."""
    longest = 0.0
    felt = trio.Event()

    async def feel() -> None:
        nonlocal longest
        last = time.thread_time()
        while True:
            await trio.sleep(TICK)
            now = time.thread_time()
            longest, last = max(longest, now - last), now
            felt.set()

    async with open_system(name="bench") as system:
        page = _program(system)
        bodies = [_body(number) for number in range(CLASSES)]
        refs = [await system.spawn(bodies[number % CLASSES]) for number in range(actors)]
        page()
        await trio.testing.wait_all_tasks_blocked()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(feel)
            with watch:
                for number in range(n):
                    refs[number % actors].tell(number)
                    await page.render_async_()  # as the HTTP server does
                    await trio.sleep(10 * TICK)
            await felt.wait()
            nursery.cancel_scope.cancel()
    watch.extra["longest"] = longest


def cases(most: int) -> list[Case]:
    """Those of one page are in one family. `most` is the number of many actors."""
    few = max(1, most // 100)
    return [
        *(
            trio_case(f"{name}.{label}", name, 1000, partial(_scrape, actors=count, page_of=page_of))
            for name, page_of in (("actors", _actors), ("program", _program))
            for label, count in (("few", few), ("many", most))
        ),
        trio_case("program.pause", "pause", 300, partial(_pause, actors=most)),
    ]
