"""What `tenure bench` measures: what actors do, each with the nearest thing in raw Trio."""

from __future__ import annotations

import gc
import time
from collections.abc import Awaitable, Callable
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple, TypeAlias

import attrs
import trio

from actors import Actor, Request, handles, open_system

if TYPE_CHECKING:
    from actors import Ref

Step: TypeAlias = Callable[[], Awaitable[int]]
"""Does some operations, and returns how many."""

BURST: Final = 500
"""Messages that are sent before the sender waits for the receiver; fewer than a mailbox takes."""

ROUNDS: Final = 5


@attrs.frozen
class Told:
    """A message that is told; the last one of a burst says so."""

    done: trio.Event | None


@attrs.frozen
class Asked(Request[int]):
    """A message that is asked."""


class Target(Actor[Told | Asked]):
    """Does as little as can be."""

    @handles(Told)
    def told(self, msg: Told) -> None:
        if msg.done is not None:
            msg.done.set()

    @handles(Asked)
    def asked(self, msg: Asked) -> int:
        return 1


# ---------------------------------------------------------------- the steps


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
    """A task behind two memory channels."""

    def __init__(self) -> None:
        self.there, self.requests = trio.open_memory_channel[Told | Asked](BURST)
        self.back, self.replies = trio.open_memory_channel[int](0)

    async def run(self) -> None:
        async for msg in self.requests:
            if isinstance(msg, Asked):
                await self.back.send(1)
            elif msg.done is not None:
                msg.done.set()

    async def tell(self) -> int:
        done = trio.Event()
        for _ in range(BURST - 1):
            self.there.send_nowait(Told(None))
        self.there.send_nowait(Told(done))
        await done.wait()
        return BURST

    async def ask(self) -> int:
        for _ in range(BURST):
            await self.there.send(Asked())
            await self.replies.receive()
        return BURST


# ---------------------------------------------------------------- the rounds


class Pair(NamedTuple):
    """One of ours, and its counterpart."""

    name: str
    what: str


PAIRS: Final = (
    Pair("tell", "messages to an actor / through a memory channel to a task"),
    Pair("ask", "questions to an idle actor / to a task, and answers back"),
    Pair("ask queued", "the same through its mailbox, as when it is busy"),
)


async def measure(seconds: float) -> dict[str, list[tuple[float, float]]]:
    """Rates of ours and of theirs by the name of the pair, for each round. Takes about so many seconds."""
    share = seconds / (2 * len(PAIRS) * ROUNDS)
    echo = Echo()
    rounds: dict[str, list[tuple[float, float]]] = {pair.name: [] for pair in PAIRS}
    async with trio.open_nursery() as nursery, open_system(name="bench") as system:
        nursery.start_soon(echo.run)
        idle, queued = await system.spawn(Target), await system.spawn(Target, inline=False)
        steps: dict[str, tuple[Step, Step]] = {
            "tell": (partial(_tell, idle), echo.tell),
            "ask": (partial(_ask, idle), echo.ask),
            "ask queued": (partial(_ask, queued), echo.ask),
        }
        for ours, theirs in steps.values():  # the first calls are slower
            await ours()
            await theirs()
        for _ in range(ROUNDS):
            for name, (ours, theirs) in steps.items():
                rounds[name].append((await _rate(ours, share), await _rate(theirs, share)))
        nursery.cancel_scope.cancel()
    return rounds


async def _rate(step: Step, seconds: float) -> float:
    """Operations per second of processor time, which other programs do not take."""
    gc.collect()
    count, began = 0, time.process_time()
    while (passed := time.process_time() - began) < seconds or not count:
        count += await step()
    return count / passed
