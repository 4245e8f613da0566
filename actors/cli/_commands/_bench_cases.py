"""Benchmark cases for `tenure bench`, each paired with its closest raw Trio equivalent."""

import gc
import time
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

import attrs
import trio

from actors import Actor, Ref, Request, handles, open_system

type Step = Callable[[], Awaitable[int]]
"""Runs a batch of operations and returns their count."""

BURST: Final = 500
"""Messages per batch. Must be below the default mailbox capacity."""

ROUNDS: Final = 5


@attrs.frozen
class Told:
    """A one-way message. The last one in a batch carries an event to set."""

    done: trio.Event | None


@attrs.frozen
class Asked(Request[int]):
    """A request with a constant reply."""


class Target(Actor[Told | Asked]):
    """An actor with minimal handlers."""

    @handles(Told)
    def told(self, msg: Told) -> None:
        if msg.done is not None:
            msg.done.set()

    @handles(Asked)
    def asked(self, msg: Asked) -> int:
        return 1


# -- the steps


async def _tell(ref: Ref[Told]) -> int:
    done = trio.Event()
    for _ in range(BURST - 1):
        ref.tell(Told(None))
    ref.tell(Told(done))
    await done.wait()
    return BURST


async def _ask(ref: Ref[Asked]) -> int:
    for _ in range(BURST):
        await ref.ask(Asked())
    return BURST


class Echo:
    """The raw Trio baseline: a task with request and reply memory channels."""

    def __init__(self) -> None:
        self.send_request, self.requests = trio.open_memory_channel[Told | Asked](BURST)
        self.send_reply, self.replies = trio.open_memory_channel[int](0)

    async def run(self) -> None:
        async for msg in self.requests:
            if isinstance(msg, Asked):
                await self.send_reply.send(1)
            elif msg.done is not None:
                msg.done.set()

    async def tell(self) -> int:
        done = trio.Event()
        for _ in range(BURST - 1):
            self.send_request.send_nowait(Told(None))
        self.send_request.send_nowait(Told(done))
        await done.wait()
        return BURST

    async def ask(self) -> int:
        for _ in range(BURST):
            await self.send_request.send(Asked())
            await self.replies.receive()
        return BURST


# -- the rounds


CASES: Final = {
    "tell": "messages to an actor / through a memory channel to a task",
    "ask": "round trips to an idle actor / to a task",
    "ask queued": "round trips through the mailbox, as for a busy actor",
}
"""The description of each benchmark case, by name."""


async def measure(seconds: float) -> dict[str, list[tuple[float, float]]]:
    """Run for about `seconds`. Return each case's (actor rate, Trio rate) for every round."""
    share = seconds / (2 * len(CASES) * ROUNDS)
    echo = Echo()
    rounds: dict[str, list[tuple[float, float]]] = {name: [] for name in CASES}
    async with trio.open_nursery() as nursery, open_system(name="bench") as system:
        nursery.start_soon(echo.run)
        idle, queued = await system.spawn(Target), await system.spawn(Target, inline=False)
        steps: dict[str, tuple[Step, Step]] = {
            "tell": (partial(_tell, idle), echo.tell),
            "ask": (partial(_ask, idle), echo.ask),
            "ask queued": (partial(_ask, queued), echo.ask),
        }
        for ours, theirs in steps.values():  # warm up
            await ours()
            await theirs()
        for _ in range(ROUNDS):
            for name, (ours, theirs) in steps.items():
                rounds[name].append((await _rate(ours, share), await _rate(theirs, share)))
        nursery.cancel_scope.cancel()
    return rounds


async def _rate(step: Step, seconds: float) -> float:
    """Measure operations per CPU second, which is less sensitive to machine load than wall time."""
    gc.collect()
    count, began = 0, time.process_time()
    while (passed := time.process_time() - began) < seconds or not count:
        count += await step()
    return count / passed
