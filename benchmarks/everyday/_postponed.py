"""Messages that are handled later, through timers and the stash, against `loop.call_later` and a list."""

import asyncio
from typing import Final

import trio

from actors import Actor, Call, Mailbox, System, method
from benchmarks._common._harness import Stopwatch
from benchmarks.everyday._tallies import PlainTally
from benchmarks.everyday._use import Use, expect, in_system, on_asyncio

BURST: Final = 500
"""The timers that are pending at once. Their messages must fit into a mailbox."""
SPACING: Final = 1e-6
NEVER: Final = 60.0


def _bursts(count: int) -> list[int]:
    return [min(BURST, count - done) for done in range(0, count, BURST)]


class _Alarms(Actor[Call["_Alarms"]]):
    def __init__(self) -> None:
        self.rings = self.expected = 0

    @method
    def arm(self, count: int) -> trio.Event:
        self.expected, self.all_rung = self.expected + count, trio.Event()
        for place in range(count):
            self.context.send_after(place * SPACING, _Alarms.ring())
        return self.all_rung

    @method
    def arm_and_cancel(self, count: int) -> None:
        for _ in range(count):
            self.context.send_after(NEVER, _Alarms.ring()).cancel()

    @method
    def ring(self) -> None:
        self.rings += 1
        if self.rings == self.expected:
            self.all_rung.set()

    @method
    def count(self) -> int:
        return self.rings


@in_system
async def _timers(system: System, watch: Stopwatch, count: int) -> None:
    alarms = await system.spawn(_Alarms)
    with watch:
        for burst in _bursts(count):
            await (await alarms.ask(_Alarms.arm(burst))).wait()
        expect(await alarms.ask(_Alarms.count()), count)


@on_asyncio
async def _plain_timers(watch: Stopwatch, count: int) -> None:
    tally, call_later = PlainTally(), asyncio.get_running_loop().call_later
    with watch:
        for burst in _bursts(count):
            for place in range(burst):
                call_later(place * SPACING, tally.queue.put_nowait, (1, None))
            await asyncio.sleep(2 * BURST * SPACING)
        expect(await tally.ask(0), count)


@in_system
async def _cancelled_timers(system: System, watch: Stopwatch, count: int) -> None:
    alarms = await system.spawn(_Alarms)
    with watch:
        await alarms.ask(_Alarms.arm_and_cancel(count))
        expect(await alarms.ask(_Alarms.count()), 0)


@on_asyncio
async def _plain_cancelled_timers(watch: Stopwatch, count: int) -> None:
    tally, call_later = PlainTally(), asyncio.get_running_loop().call_later
    with watch:
        for _ in range(count):
            call_later(NEVER, tally.queue.put_nowait, (1, None)).cancel()
        expect(await tally.ask(0), 0)  # Meanwhile the loop removes the timers from its heap.


class _Stasher(Actor[Call["_Stasher"]]):
    def __init__(self) -> None:
        self.sum, self.is_ready = 0, False

    @method
    def add(self, number: int) -> int | None:
        if not self.is_ready:
            return self.context.stash()
        self.sum += number
        return self.sum

    @method
    def become_ready(self) -> None:
        self.is_ready = True
        self.context.unstash_all()


@in_system
async def _stash(system: System, watch: Stopwatch, count: int) -> None:
    stasher = await system.spawn(_Stasher, mailbox=Mailbox(count + 1))
    with watch:
        for _ in range(count):
            await stasher.send(_Stasher.add(1))
        await stasher.ask(_Stasher.become_ready())
        expect(await stasher.ask(_Stasher.add(0)), count)


@on_asyncio
async def _plain_stash(watch: Stopwatch, count: int) -> None:
    async def keep_until_zero(number: int) -> None:
        if number != 0:
            kept.append(number)
            return
        for each in kept:
            await tally.handle(each)

    kept: list[int] = []
    tally = PlainTally(keep_until_zero)
    with watch:
        for _ in range(count):
            await tally.queue.put((1, None))
        await tally.ask(0)
    expect(tally.sum, count)


USES: Final = (
    Use("timers", "timers that fire / `call_later`", 10_000, _timers, _plain_timers),
    Use("cancelled_timers", "cancelled timers / `call_later`", 20_000, _cancelled_timers, _plain_cancelled_timers),
    Use("stash", "stash and unstash / a queue and a list", 20_000, _stash, _plain_stash),
)
