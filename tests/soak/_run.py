"""One run of the lease soak, with its leak checks."""

import gc
import logging
import os
import threading
import time
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack
from itertools import count
from math import inf
from random import Random
from unittest.mock import patch

import attrs
import trio
from trio.testing import MockClock

from actors.testing import run_virtual
from leases import MemoryStore
from tests.leases._etcd import EtcdServer
from tests.soak._environments import EtcdWorld, MemoryWorld, Place
from tests.soak._ledger import Ledger
from tests.soak._process import TTLS, Process

LOOK_EVERY = 0.5


@attrs.define
class Soak:
    """A set of processes that restart repeatedly under nearly constant faults."""

    world: MemoryWorld | EtcdWorld
    ledger: Ledger
    seconds: float
    seed: int
    places: list[Place] = attrs.field(factory=list[Place])

    async def run(self) -> None:
        """Run until the deadline, stop all processes, and check that no lease remains."""
        end = trio.current_time() + self.seconds
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.observe)
            async with trio.open_nursery() as inner:
                inner.start_soon(self.disturb, self.world.ways, 5.0, end)
                inner.start_soon(self.disturb, self.world.faults, 50.0, end)
                for name in "abcd":
                    inner.start_soon(self.live, name, end)
            left = trio.current_time()
            while (found := await self.world.leases()) is None or found:
                if found and trio.current_time() > self.ledger.outages.due(left, max(TTLS)):
                    self.ledger.violation(f"leaked leases: {sorted(found)}")
                    break
                await trio.sleep(LOOK_EVERY)
            nursery.cancel_scope.cancel()

    async def live(self, name: str, end: float) -> None:
        """Restart a process whenever it exits. The first process runs for the whole soak."""
        dice = Random(f"{self.seed}/{name}")
        for life in count(1):
            if trio.current_time() >= end:
                return
            until = end if name == "a" else min(end, trio.current_time() + dice.uniform(5.0, 90.0))
            with trio.fail_after(inf) as patience:
                async with self.world.open(f"{name}{life}", dice) as place:
                    self.places.append(place)
                    await Process(place, self.ledger, dice).live(until, patience)
                    self.places.remove(place)

    async def disturb(self, faults: tuple[str, ...], pause: float, end: float) -> None:
        """Inject faults one at a time."""
        dice = Random(f"{self.seed}/{faults}")
        while trio.current_time() < end:
            await trio.sleep(dice.uniform(pause / 5, pause))
            living = [place for place in self.places if not place.dead]
            if living:
                place, fault = dice.choice(living), dice.choice(faults)
                self.ledger.counts[f"faults: {fault}"] += 1
                seconds = (
                    dice.uniform(0.1, 3.0) if dice.random() < 0.8 else dice.uniform(3.0, 25.0)
                )  # most leases survive 3 s
                await self.world.disturb(fault, place, seconds, dice)

    async def observe(self) -> None:
        """Poll the store's leases, and record scheduling stalls as outages."""
        outages, begun, lines = self.ledger.outages, trio.current_time(), 0
        while True:
            asked = trio.current_time()
            found = await self.world.leases()
            now = trio.current_time()
            if found is None or now - asked > outages.slack:
                outages.add("no answer", length=now - asked, ago=now - asked)
            if found is not None:
                self.ledger.compare(asked, found)
            if now - begun >= self.seconds / 20 * lines:
                lines += 1
                counts, tasks = self.ledger.counts, trio.lowlevel.current_statistics().tasks_living
                self.ledger.say(
                    f"{now - begun:5.0f} s: {self.ledger.broken} broken, {counts['LeaseLost, excused']} excused, "
                    f"{counts['leases: handles taken']} handles, {counts['claim: holders']} claims, {tasks} tasks"
                )
            await trio.sleep(LOOK_EVERY)
            stalled = trio.current_time() - now - LOOK_EVERY
            if stalled > outages.slack:
                outages.add("stall", length=stalled, ago=stalled)


def soak(store: str, seconds: float, seed: int, say: Callable[[str], None], **options: str) -> Ledger:
    """Run on "embedded" (in virtual time, reproducible by seed) or "etcd" (in real time)."""
    before, marks, log, listener = _open(), Random(seed), logging.getLogger("tenure"), logging.Handler(logging.WARNING)
    with ExitStack() as stack:
        server = stack.enter_context(EtcdServer(name="soak")) if store == "etcd" else None

        async def main() -> Ledger:
            tasks = trio.lowlevel.current_statistics().tasks_living
            ledger = Ledger(0.3, 3.0, say) if server else Ledger(0.1, 0.01, say)
            listener.emit = lambda record: ledger.note(f"log: {record.getMessage()}")  # type: ignore[method-assign]
            outages = ledger.outages
            world = EtcdWorld(outages, server, options) if server else MemoryWorld(outages, MemoryStore(seed=seed))
            try:
                await Soak(world, ledger, seconds, seed).run()
            except Exception:
                ledger.violation("an exception or a hang ended the soak")
                raise
            if trio.lowlevel.current_statistics().tasks_living > tasks:
                ledger.violation("tasks leaked")
            return ledger

        stack.enter_context(patch.multiple(log, handlers=[listener], propagate=False))
        stack.enter_context(patch("random.SystemRandom.randbytes", marks.randbytes))
        ledger = trio.run(main, clock=MockClock(rate=1)) if server else run_virtual(main, seed=seed)  # both begin at 0
    gc.collect()
    patience = time.monotonic() + 15  # Trio keeps a thread for ten seconds
    while (left := _open() - before) and time.monotonic() < patience:
        time.sleep(0.1)
    if left:
        ledger.broken += 1
        say(f"BROKEN at the end: {dict(left)} are left")
    return ledger


def _open() -> Counter[str]:
    return Counter(files=len(os.listdir("/proc/self/fd")), threads=threading.active_count())
