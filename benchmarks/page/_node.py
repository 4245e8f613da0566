"""The node whose page is looked at: many actors, and a steady stream of messages to any of them.

Reads lines `LOAD MESSAGES` and answers each in JSON, when so many messages have been handled, with the CPU time that
this took. The line `address` is answered with where the page is.
"""

from __future__ import annotations

import gc
import json
import random
import sys
import time
from typing import Final

import trio

from actors import Actor, Child, Ref, handles, one_for_one, open_system
from actors.page import GetAddress, LivePage

GROUP: Final = 100
"""Actors below each parent."""

PER_SECOND: Final = 2000
TICK: Final = 0.01


class Job:
    """Something to do."""


class Counter(Actor[Job]):
    """Counts, and may have children."""

    def __init__(self, children: int = 0) -> None:
        self.children = children
        self.count = 0

    async def started(self) -> None:
        for number in range(self.children):
            await self.context.spawn(Counter, name=f"worker-{number}")

    @handles(Job)
    def job(self, msg: Job) -> None:
        """Count."""
        self.count += 1


async def send(refs: list[Ref[Job]]) -> None:
    """The load, for ever."""
    job, choose = Job(), random.Random(0)
    due = trio.current_time()
    while True:
        due += TICK
        await trio.sleep_until(due)
        for ref in choose.choices(refs, k=int(PER_SECOND * TICK)):
            ref.tell(job)


async def main(actors: int) -> None:
    async with open_system(name="node") as system, trio.open_nursery() as nursery:
        for number in range(max(1, actors // GROUP)):
            await system.spawn(Counter, GROUP - 1, name=f"group-{number}")
        await system.supervise(one_for_one(), Child(LivePage, name="page"))
        address = await system.find("/page", LivePage).ask(GetAddress())
        nursery.start_soon(
            send, [system.find(actor.path, Counter) for actor in system.dump().actors if "group" in actor.path]
        )
        gc.collect()
        async with trio.lowlevel.FdStream(0) as orders:
            async for line in orders:
                words = line.decode().split()
                answer = {"address": address} if words == ["address"] else await measure(int(words[1]))
                print(json.dumps(answer), flush=True)
        nursery.cancel_scope.cancel()


async def measure(messages: int) -> dict[str, float]:
    """How long so many messages take, and everything else beside them."""
    cpu, wall = time.process_time(), time.perf_counter()
    await trio.sleep(messages / PER_SECOND)
    return {"n": messages, "cpu": time.process_time() - cpu, "wall": time.perf_counter() - wall}


if __name__ == "__main__":
    trio.run(main, int(sys.argv[1]))
