"""Starting and stopping actors, against asyncio's tasks."""

import asyncio
from collections.abc import Callable
from contextlib import ExitStack
from typing import Final

from actors import System, open_system
from benchmarks._common._harness import Stopwatch
from benchmarks.everyday._tallies import Add, PlainTally, Tally, tally_function
from benchmarks.everyday._use import Side, Use, expect, in_system, on_asyncio, on_trio


def _lives(body: Callable, message: Callable[[int], object]) -> Side:
    async def run(system: System, watch: Stopwatch, count: int) -> None:
        with watch:
            for number in range(count):
                tally = await system.spawn(body)
                expect(await tally.ask(message(number)), number)
                await tally.stop()

    return in_system(run)


@on_asyncio
async def _plain_lives(watch: Stopwatch, count: int) -> None:
    with watch:
        for number in range(count):
            tally = PlainTally()
            expect(await tally.ask(number), number)
            tally.queue.put_nowait(None)
            await tally.task


@in_system
async def _spawn_many(system: System, watch: Stopwatch, count: int) -> None:
    with watch:
        tallies = [await system.spawn(Tally) for _ in range(count)]
        expect(sum([await each.ask(Tally.add(1)) for each in tallies]), count)


@on_asyncio
async def _plain_spawn_many(watch: Stopwatch, count: int) -> None:
    with watch:
        tallies = [PlainTally() for _ in range(count)]
        expect(sum([await each.ask(1) for each in tallies]), count)


@on_trio
async def _shutdown(watch: Stopwatch, count: int) -> None:
    with ExitStack() as timing:
        async with open_system() as system:
            tallies = [await system.spawn(Tally) for _ in range(count)]
            await system.wait_idle()
            timing.enter_context(watch)
    expect([each for each in tallies if each.alive], [])
    expect(system.report.is_healthy(), True)


@on_asyncio
async def _plain_shutdown(watch: Stopwatch, count: int) -> None:
    tallies = [PlainTally() for _ in range(count)]
    await asyncio.sleep(0)  # All tasks start, and wait for their queues.
    with watch:
        for each in tallies:
            each.queue.put_nowait(None)
        await asyncio.gather(*[each.task for each in tallies])


USES: Final = (
    Use("life_class", "spawn, ask and stop a class actor / a task", 2000, _lives(Tally, Tally.add), _plain_lives),
    Use("life_function", "the same with a function actor / a task", 2000, _lives(tally_function, Add), _plain_lives),
    Use("spawn_many", "spawn many actors, and ask each / tasks", 10_000, _spawn_many, _plain_spawn_many, 2),
    Use("shutdown", "shut down idle actors / tasks", 10_000, _shutdown, _plain_shutdown),
)
