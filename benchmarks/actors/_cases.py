"""Actor cases that do the same work as the baselines in `_trio_baseline.py`, with all guarantees enabled."""

import attrs
import trio

from actors import Actor, Request, handles, open_system
from benchmarks._common._harness import Case, Stopwatch, trio_case
from benchmarks._common._trio_baseline import BURST, Meter, bursts

#: The default timeout of `gen_server:call`, in seconds.
TIMEOUT = 5


@attrs.frozen
class Add:
    """A one-way message with two fields."""

    amount: int
    label: str


@attrs.frozen
class Take(Request[int]):
    """A request whose reply is the running total."""

    amount: int


class CountingActor(Actor[Add | Take]):
    """An actor that counts one-way messages and sums requests."""

    def __init__(self, meter: Meter) -> None:
        self.meter = meter
        self.total = 0

    @handles(Add)
    def add(self, msg: Add) -> None:
        meter = self.meter
        meter.count += 1
        if meter.count == meter.goal:
            meter.reached.set()

    @handles(Take)
    def take(self, msg: Take) -> int:
        self.total += msg.amount
        return self.total


class AsyncCountingActor(Actor[Take]):
    """An actor that sums requests in an `async def` handler, which always runs in the actor's own task."""

    def __init__(self) -> None:
        self.total = 0

    @handles(Take)
    async def take(self, msg: Take) -> int:
        self.total += msg.amount
        return self.total


async def _tell(watch: Stopwatch, n: int) -> int:
    """Time `tell` with prebuilt messages."""
    meter = Meter()
    batch = [Add(number, "label") for number in range(BURST)]
    async with open_system(name="bench") as system:
        tell = (await system.spawn(CountingActor, meter)).tell
        with watch:
            for _ in range(bursts(n)):
                meter.expect(BURST)
                for msg in batch:
                    tell(msg)
                await meter.reached.wait()
    return bursts(n) * BURST


async def _tell_built(watch: Stopwatch, n: int) -> int:
    """Time `tell` including message construction."""
    meter = Meter()
    numbers = range(BURST)
    async with open_system(name="bench") as system:
        tell = (await system.spawn(CountingActor, meter)).tell
        with watch:
            for _ in range(bursts(n)):
                meter.expect(BURST)
                for number in numbers:
                    tell(Add(number, "label"))
                await meter.reached.wait()
    return bursts(n) * BURST


async def _ask_inline(watch: Stopwatch, n: int) -> None:
    """Time inline dispatch: an idle actor's synchronous handler runs on the caller's stack."""
    async with open_system(name="bench") as system:
        ask = (await system.spawn(CountingActor, Meter())).ask
        msg = Take(1)
        with watch:
            for _ in range(n):
                await ask(msg)


async def _ask_queued(watch: Stopwatch, n: int) -> None:
    """Time `ask` through the mailbox, with inline dispatch disabled."""
    async with open_system(name="bench") as system:
        ask = (await system.spawn(CountingActor, Meter(), inline=False)).ask
        msg = Take(1)
        with watch:
            for _ in range(n):
                await ask(msg)


async def _ask_timeout(watch: Stopwatch, n: int) -> None:
    """Time `ask` with a timeout and a synchronous handler."""
    async with open_system(name="bench") as system:
        ask = (await system.spawn(CountingActor, Meter())).ask
        msg = Take(1)
        with watch:
            for _ in range(n):
                await ask(msg, timeout=TIMEOUT)


async def _ask_async_timeout(watch: Stopwatch, n: int) -> None:
    """Time `ask` with a timeout and an `async def` handler."""
    async with open_system(name="bench") as system:
        ask = (await system.spawn(AsyncCountingActor)).ask
        msg = Take(1)
        with watch:
            for _ in range(n):
                await ask(msg, timeout=TIMEOUT)


async def _ask_fail_after(watch: Stopwatch, n: int) -> None:
    """Time `ask` with a cancel scope for each call and a synchronous handler."""
    async with open_system(name="bench") as system:
        ask = (await system.spawn(CountingActor, Meter())).ask
        msg = Take(1)
        with watch:
            for _ in range(n):
                with trio.fail_after(TIMEOUT):
                    await ask(msg)


async def _spawn_stop(watch: Stopwatch, n: int) -> None:
    """Spawn and stop actors sequentially, waiting for each step to complete."""
    meter = Meter()
    async with open_system(name="bench") as system:
        with watch:
            for _ in range(n):
                ref = await system.spawn(CountingActor, meter)
                await ref.stop()


def cases() -> list[Case]:
    """Return the cases, each in the family of its baseline and peers."""
    return [
        trio_case("tenure.tell", "tell", 400_000, _tell),
        trio_case("tenure.tell_built", "tell", 200_000, _tell_built),
        trio_case("tenure.ask_inline", "ask", 300_000, _ask_inline),
        trio_case("tenure.ask_queued", "ask", 30_000, _ask_queued),
        trio_case("tenure.ask_timeout", "ask", 300_000, _ask_timeout),
        trio_case("tenure.ask_async_timeout", "ask", 30_000, _ask_async_timeout),
        trio_case("tenure.ask_fail_after", "ask", 30_000, _ask_fail_after),
        trio_case("tenure.spawn_stop", "spawn_stop", 6_000, _spawn_stop),
    ]
