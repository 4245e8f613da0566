"""The process under test: many actors, a steady message stream and a dashboard.

It replies in JSON to `LOAD MESSAGES` with the CPU time for that many messages, and to `address` with the dashboard's
address.
"""

import gc
import json
import random
import sys
import tempfile
import time
from typing import Final

import trio

from actors import Actor, Child, Ref, handles, one_for_one, open_system
from actors.page import GetAddress, LivePage, PageSettings

GROUP_SIZE: Final = 100
"""Actors per subtree."""

PER_SECOND: Final = 2000
TICK: Final = 0.01


class Increment:
    """An empty message."""


class Counter(Actor[Increment]):
    """An actor that counts messages and optionally spawns children."""

    def __init__(self, children: int = 0) -> None:
        self.children = children
        self.count = 0

    async def started(self) -> None:
        for number in range(self.children):
            await self.context.spawn(Counter, name=f"worker-{number}")

    @handles(Increment)
    def job(self, msg: Increment) -> None:
        """Count."""
        self.count += 1


async def send(refs: list[Ref[Increment]]) -> None:
    """Send messages to random actors at a fixed rate until cancelled."""
    job, choose = Increment(), random.Random(0)
    due = trio.current_time()
    while True:
        due += TICK
        await trio.sleep_until(due)
        for ref in choose.choices(refs, k=int(PER_SECOND * TICK)):
            ref.tell(job)


async def main(actors: int, token: str) -> None:
    async with open_system(name="node") as system, trio.open_nursery() as nursery:
        for number in range(max(1, actors // GROUP_SIZE)):
            await system.spawn(Counter, GROUP_SIZE - 1, name=f"group-{number}")
        file = await system.enter(tempfile.NamedTemporaryFile("w"))  # noqa: SIM115
        print(token, file=file, flush=True)
        await system.supervise(one_for_one(), Child(LivePage, PageSettings(admin_token_file=file.name), name="page"))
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
    """Measure the whole process for as long as `messages` messages take to send."""
    cpu, wall = time.process_time(), time.perf_counter()
    await trio.sleep(messages / PER_SECOND)
    return {"n": messages, "cpu": time.process_time() - cpu, "wall": time.perf_counter() - wall}


if __name__ == "__main__":
    trio.run(main, int(sys.argv[1]), sys.argv[2])
