"""A backlog can use the shared lanes of its system, and start top-level actors."""

import pytest
import trio

from actors import Actor, SystemStopped, batched, method, one_for_one, open_system
from lifecycle import LaneClosed, open_runtime


class Saver(Actor):
    def __init__(self, lane, rows):
        self.lane, self.rows = lane, rows

    @method
    async def save(self, row: int) -> None:
        await self.lane.run(self.rows.append, row)

    @method(concurrent=200)
    async def save_beside(self, row: int) -> None:
        await self.lane.run(self.rows.append, row)

    @batched(8)
    async def save_many(self, rows: list[int]) -> None:
        await self.lane.run(self.rows.extend, rows)

    async def stopping(self, reason):
        await self.lane.run(self.rows.append, -1)


@pytest.mark.parametrize("message", [Saver.save, Saver.save_beside, Saver.save_many])
@pytest.mark.parametrize("owner", ["system", "runtime"])
async def test_a_backlog_and_a_hook_use_the_shared_lanes(message, owner):
    rows = []
    async with open_runtime() as context, open_system(context) as system:
        lane = (system.service if owner == "system" else context).lanes.metadata_io
        saver = await system.spawn(Saver, lane, rows)
        for row in range(100):
            saver.tell(message(row))
        await trio.lowlevel.checkpoint()  # Concurrent calls now wait for a thread.
        context.runtime.request_shutdown()
        await system.stopping.wait()
        with pytest.raises(LaneClosed):
            await lane.run(rows.append, "from outside")
    assert sorted(rows) == [-1, *range(100)]
    assert system.report.is_healthy()


class Collector(Actor):
    def __init__(self, rows):
        self.rows, self.held = rows, []

    @method
    async def add(self, row: int) -> None:
        await trio.sleep(0.1)
        self.held.append(row)

    async def stopping(self, reason):
        self.rows += self.held


class Forwarder(Actor):
    def __init__(self, rows):
        self.rows = rows

    async def started(self):
        self.collector = await self.context.system.spawn(Collector, self.rows)

    @method
    def add(self, row: int) -> None:
        self.collector.tell(Collector.add(row))


STARTS = {
    "spawn": (Collector, lambda system, rows: system.spawn(Collector, rows)),
    "pool": (Collector, lambda system, rows: system.pool(Collector, rows, size=2, strategy=one_for_one())),
    "spawn in started": (Forwarder, lambda system, rows: system.spawn(Forwarder, rows)),
}


@pytest.mark.parametrize("start", STARTS)
async def test_a_handler_starts_top_level_actors_that_the_shutdown_drains(start, autojump_clock):
    rows, (kind, begin) = [], STARTS[start]

    async def dispatch(inbox):
        async for row in inbox:
            await trio.sleep(0.1)
            (await begin(system, rows)).tell(kind.add(row))

    async with open_system() as system:
        ref = await system.spawn(dispatch)
        for row in range(10):
            ref.tell(row)
    assert sorted(rows) == list(range(10))
    assert system.report.is_healthy()
    assert trio.current_time() < 2


async def test_outside_code_and_a_stopping_hook_still_cannot_spawn(autojump_clock):
    refused = []

    async def try_to_spawn():
        with pytest.raises(SystemStopped):
            await system.spawn(Collector, [])
        refused.append(True)

    class Late(Collector):
        async def stopping(self, reason):
            await try_to_spawn()

    async with open_system() as system:
        (await system.spawn(Late, [])).tell(Late.add(1))
        system.drain()
        await system.stopping.wait()
        await try_to_spawn()
    assert refused == [True, True]
