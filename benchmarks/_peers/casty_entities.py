"""A durable counter in casty, on uvloop. With `durable="write"`, each `state.set` waits for its commit."""

import asyncio
from dataclasses import dataclass
from datetime import timedelta
from functools import partial
from importlib.metadata import version

import uvloop
from _counter import WORKLOADS, Workload, database, server_process
from _worker import Stopwatch, main
from casty import ActorSystem, Askable, Context, actor
from casty.stores import SQL

TIMEOUT = timedelta(seconds=30)


@dataclass(frozen=True)
class Add(Askable[int]):
    amount: int


@dataclass(frozen=True)
class Read(Askable[int]):
    pass


@actor(initial=0, durable="write")
async def counter(ctx: Context[int, Add | Read]) -> None:
    async for msg in ctx.inbox:
        total = ctx.state.value
        if isinstance(msg, Add):
            total += msg.amount
            await ctx.state.set(total)
        msg.reply_to.tell(total)


async def measure(workload: Workload, url: str, watch: Stopwatch, n: int) -> int:
    keys, each = workload.caller_keys(), max(1, n // workload.callers)

    async def call(key: str, count: int, reads: bool) -> None:
        ref = system.ref(counter, key)
        for _ in range(count):
            await ref.ask(Read() if reads else Add(1))

    async with SQL(url) as store, ActorSystem(store=store, ask_timeout=TIMEOUT, write_timeout=TIMEOUT) as system:
        await asyncio.gather(*(call(key, 1, False) for key in keys))
        with watch:
            await asyncio.gather(*(call(key, each, workload.reads) for key in keys))
    async with SQL(url) as store, ActorSystem(store=store) as system:
        workload.check([await system.ref(counter, key).ask(Read()) for key in keys[::32]], each)
    return each * len(keys)


def run(workload: Workload, watch: Stopwatch, n: int) -> int:
    watch.server = server_process(workload)
    with database(workload, "sqlite://{}") as url:
        return uvloop.run(measure(workload, url, watch, n))


if __name__ == "__main__":
    main(version("casty"), {name: partial(run, each) for name, each in WORKLOADS.items() if not each.request_ids})
