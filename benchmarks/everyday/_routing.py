"""Messages that go to one of several actors or to all of them, against dictionaries, lists and `gather`."""

import asyncio
from collections import defaultdict
from functools import partial
from typing import Final

import trio

from actors import Actor, Call, System, Topic, method
from benchmarks._common._harness import Stopwatch
from benchmarks.everyday._tallies import PlainTally, Tally
from benchmarks.everyday._use import Use, expect, in_system, on_asyncio

SUBSCRIBERS: Final = 100
POOL_SIZE: Final = 8


async def _by_key(system: System, watch: Stopwatch, count: int, keys: int | None = None) -> None:
    """Spread requests over `keys` keys, or give each a new one."""
    tallies, keys = await system.per_key(Tally, max_keys=count), keys or count
    with watch:
        for number in range(count):
            await tallies.ask(number % keys, Tally.add(1))
    expect(sum([await tallies.ask(key, Tally.add(0)) for key in tallies.keys]), count)


async def _plain_by_key(watch: Stopwatch, count: int, keys: int | None = None) -> None:
    tallies, keys = defaultdict(PlainTally), keys or count
    with watch:
        for number in range(count):
            await tallies[number % keys].ask(1)
    expect(sum(each.sum for each in tallies.values()), count)


@in_system
async def _publish(system: System, watch: Stopwatch, count: int) -> None:
    topic, tallies = Topic("numbers"), [await system.spawn(Tally) for _ in range(SUBSCRIBERS)]
    for each in tallies:
        topic.subscribe(each)
    with watch:
        for _ in range(count):
            topic.publish(Tally.add(1))
            await trio.lowlevel.checkpoint()
        expect({await each.ask(Tally.add(0)) for each in tallies}, {count})


@on_asyncio
async def _plain_publish(watch: Stopwatch, count: int) -> None:
    tallies = [PlainTally() for _ in range(SUBSCRIBERS)]
    with watch:
        for _ in range(count):
            for each in tallies:
                each.queue.put_nowait((1, None))
            await asyncio.sleep(0)
        expect({await each.ask(0) for each in tallies}, {count})


class _Negator(Actor[Call["_Negator"]]):
    @method
    async def negate(self, number: int) -> int:
        return -number


@in_system
async def _map(system: System, watch: Stopwatch, count: int) -> None:
    pool = await system.pool(_Negator, size=POOL_SIZE)
    with watch:
        results = await pool.map(_Negator.negate, range(count))
    expect(results, [*range(0, -count, -1)])


@on_asyncio
async def _plain_map(watch: Stopwatch, count: int) -> None:
    slots = asyncio.Semaphore(POOL_SIZE)

    async def negate(number: int) -> int:
        async with slots:
            return -number

    with watch:
        results = await asyncio.gather(*[negate(number) for number in range(count)])
    expect(results, [*range(0, -count, -1)])


USES: Final = (
    Use(
        "known_keys",
        "`per_key` with 100 keys / a dictionary of tasks",
        20_000,
        in_system(partial(_by_key, keys=100)),
        on_asyncio(partial(_plain_by_key, keys=100)),
    ),
    Use("new_keys", "`per_key` with new keys / the same", 3000, in_system(_by_key), on_asyncio(_plain_by_key), 0.6),
    Use("topic", f"a topic with {SUBSCRIBERS} subscribers / a list of queues", 300, _publish, _plain_publish),
    Use("pool_map", "`Pool.map` / `gather` with a semaphore", 10_000, _map, _plain_map),
)
