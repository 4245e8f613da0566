"""Cases that show whether the cost of a message grows with the size of a pool, or with the asks that a hub awaits."""

from functools import partial

import trio
from trio.testing import wait_all_tasks_blocked

from actors import Actor, Call, Ref, method, open_system
from benchmarks._common._harness import Case, Stopwatch, trio_case


class Worker(Actor[Call["Worker"]]):
    """An actor that stays busy until an event is set."""

    @method
    async def wait(self, event: trio.Event) -> None:
        await event.wait()

    @method
    async def ask_all(self, refs: list[Ref[Call[Worker]]], event: trio.Event) -> None:
        async with trio.open_nursery() as nursery:
            for ref in refs:
                nursery.start_soon(ref.ask, Worker.wait(event))

    @method
    async def ask_one(self, ref: Ref[Call[Worker]], event: trio.Event) -> None:
        await ref.ask(Worker.wait(event))


async def _send_to_busy_pool(size: int, watch: Stopwatch, n: int) -> None:
    """Time `send` to a pool whose members are all busy, from a sender that yields after each message."""
    msg = Worker.wait(done := trio.Event())
    async with open_system(name="bench") as system:
        pool = await system.pool(Worker, size=size)
        pool.broadcast(msg)
        await wait_all_tasks_blocked()
        with watch:
            for _ in range(n):
                await pool.send(msg)
                await trio.lowlevel.checkpoint()
        done.set()


async def _ask_waiting_hub(replies: int, watch: Stopwatch, n: int) -> None:
    """Time the asks of `n` actors to a hub that awaits `replies` others, until each ask is queued."""
    done = trio.Event()
    async with open_system(name="bench") as system:
        hub, *others = [await system.spawn(Worker) for _ in range(1 + replies + n)]
        hub.tell(Worker.ask_all(others[:replies], done))
        await wait_all_tasks_blocked()
        with watch:
            for caller in others[replies:]:
                caller.tell(Worker.ask_one(hub, done))
            await wait_all_tasks_blocked()
        done.set()
        await system.wait_idle()


def cases() -> list[Case]:
    """Return each case in two sizes. No mailbox fills up."""
    return [
        *(trio_case(f"tenure.pool_{size}", "pool", 20_000, partial(_send_to_busy_pool, size)) for size in (30, 300)),
        *(trio_case(f"tenure.hub_{size}", "hub", 900, partial(_ask_waiting_hub, size)) for size in (100, 1000)),
    ]
