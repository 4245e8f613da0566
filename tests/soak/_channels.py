"""The channel soak: no message may be lost or reordered while members, connections and stores fail.

Processes are simulated on the embedded store, and real on etcd with Redis.
"""

import logging
from collections.abc import AsyncGenerator, Callable
from contextlib import asynccontextmanager
from functools import partial
from math import inf
from random import Random
from typing import ClassVar
from unittest.mock import patch

import attrs
import trio
from trio.testing import MockClock

from actors.mq import open_channels
from actors.mq._channel._keys import ids_name
from actors.testing import eventually, run_virtual
from leases import MemoryClient, MemoryPayloads, MemoryStore
from tests.actors.mq.processes._child import Command, Worker
from tests.actors.mq.processes._children import Child, ProcessGroup, Site
from tests.actors.mq.processes._controlled import ControlledProcess
from tests.actors.mq.processes._workload import RandomWorkload
from tests.leases._etcd import EtcdServer
from tests.leases._proxy import open_proxy
from tests.leases.payload._redis import RedisServer
from tests.soak._environments import EtcdWorld, MemoryWorld, NotedFaults, Place
from tests.soak._ledger import Ledger

TTL = 10
"""Seconds. Store outages are shorter; connection faults may be longer."""

World = EtcdWorld | MemoryWorld


# -- embedded store


class SimulatedProcess(ControlledProcess):
    """A simulated process. Pausing it partitions it from the store."""

    def __init__(self, name: str, store: MemoryClient, payloads: MemoryPayloads) -> None:
        super().__init__(name)
        self.place = Place(name, None, store)
        self._store = store
        self._payloads = payloads
        self._life = trio.CancelScope()
        self._tells, self._told = trio.open_memory_channel[Command | None](inf)

    async def run(self, task_status: trio.TaskStatus[None]) -> None:
        with self._life:
            async with (
                open_channels(self._store, payload=self._payloads, instance=self.name) as kv,
                trio.open_nursery() as nursery,
            ):
                worker = Worker(self.name, kv, self.on_report, nursery)
                task_status.started()
                while (order := await self._told.receive()) is not None:
                    nursery.start_soon(worker.obey, order)
                nursery.cancel_scope.cancel()
        self.on_exit()

    def send_(self, order: Command | None) -> None:
        self._tells.send_nowait(order)

    async def kill(self) -> None:
        self._store.partition()
        self._life.cancel()
        await self.ended()

    async def stop(self) -> None:
        self._store.partition(patience=TTL)
        self.place.dead = True  # prevents fault injection from healing this partition
        await trio.lowlevel.checkpoint()

    def resume(self) -> None:
        self.place.dead = False
        self._store.heal()


class SimulatedGroup(ProcessGroup):
    """A group of simulated processes."""

    def __init__(self, ledger: Ledger, seed: int, nursery: trio.Nursery) -> None:
        super().__init__()
        self.places: list[Place] = []
        self.store = MemoryStore(seed=seed)
        self.memory = MemoryPayloads(seed=seed)
        self.world: World = MemoryWorld(ledger.outages, self.store)
        self._ledger = ledger
        self._dice = Random(seed)
        self._nursery = nursery

    async def child(self, name: str) -> ControlledProcess:
        faults = NotedFaults(
            self._dice.getrandbits(32), lambda what, length: self._ledger.outages.add(what, name, length)
        )
        client = self.store.client(name, faults)
        child = SimulatedProcess(name, client, self.memory)
        self.children.append(child)
        await self._nursery.start(child.run)
        self._nursery.start_soon(self._lives, child)
        return child

    async def _lives(self, child: SimulatedProcess) -> None:
        self.places.append(child.place)
        await child.ended()
        self.places.remove(child.place)

    @asynccontextmanager
    async def kept(self) -> AsyncGenerator[None]:
        """Keep the channel alive during the block, and check for leaks afterward."""
        async with open_channels(self.store, payload=self.memory) as kv, kv.producer("jobs", ttl=TTL, retention=TTL):
            yield
        await eventually(lambda: not self.store.state().leases, within=3 * TTL)
        assert [item.key for item in (await self.store.range("")).items] == [f"ids/{ids_name('default')}"]


# -- etcd


@attrs.define
class Servers(EtcdWorld):
    """An etcd server and a Redis server."""

    redis: RedisServer
    faults: ClassVar[tuple[str, ...]] = (*EtcdWorld.faults, "SIGSTOP of Redis")

    async def disturb(self, fault: str, place: Place, seconds: float, dice: Random) -> None:
        if fault != "SIGSTOP of Redis":
            await super().disturb(fault, place, seconds, dice)
            return
        with self.outages.during(fault):
            self.redis.pause()
            await trio.sleep(seconds)
            self.redis.resume()


class RealGroup(Site):
    """A group of real processes, each with its own proxy to etcd."""

    def __init__(self, ledger: Ledger, etcd: EtcdServer, redis: RedisServer, nursery: trio.Nursery) -> None:
        super().__init__("soak", etcd, redis, nursery)
        self.places: list[Place] = []
        self.world: World = Servers(ledger.outages, etcd, {}, redis)

    async def child(self, name: str, *, store: str = "") -> Child:
        child: Child = await self.nursery.start(self._lives, name)
        return child

    async def _lives(self, name: str, task_status: trio.TaskStatus[Child]) -> None:
        async with open_proxy(self.etcd.endpoint) as proxy:
            child = await super().child(name, store=self.etcd.url(self.name, proxy=proxy.endpoint))
            place = Place(name, None, proxy)
            self.places.append(place)
            task_status.started(child)
            await child.ended()
            self.places.remove(place)

    @asynccontextmanager
    async def kept(self) -> AsyncGenerator[None]:
        """Keep the channel alive during the block, and check for leaks afterward."""
        async with self.open_client() as kv, kv.producer("jobs", ttl=TTL, retention=TTL):
            yield
            traces = await self.traces()
        await self.is_clean(traces, within=3 * TTL)


# -- fault injection


async def _disturb(
    stage: SimulatedGroup | RealGroup, ledger: Ledger, dice: Random, end: float, *, stores: bool
) -> None:
    """Inject connection and store faults, one at a time."""
    pause, longest = (50.0, 0.3 * TTL) if stores else (5.0, 1.5 * TTL)
    while trio.current_time() < end:
        await trio.sleep(dice.uniform(pause / 5, pause))
        fault = dice.choice(stage.world.faults if stores else stage.world.ways)
        if places := [place for place in stage.places if not place.dead]:
            ledger.counts[f"faults: {fault}"] += 1
            await stage.world.disturb(fault, dice.choice(places), dice.uniform(0.1, longest), dice)


async def _tell(stage: ProcessGroup, ledger: Ledger, seconds: float) -> None:
    for line in range(1, 21):
        await trio.sleep(seconds / 20)
        put, done = stage.names("put"), stage.names("done")
        ledger.say(f"{line * seconds / 20:5.0f} s: {len(put)} put, {len(put - done)} of them not done yet")


async def _soak(stage: SimulatedGroup | RealGroup, ledger: Ledger, seconds: float, seed: int) -> Ledger:
    workload = RandomWorkload(stage, seed, TTL, pause=0.1, patience=10 * TTL, counts=ledger.counts)
    async with stage.kept(), trio.open_nursery() as nursery:
        end = trio.current_time() + seconds
        nursery.start_soon(_tell, stage, ledger, seconds)
        for stores in (False, True):
            nursery.start_soon(partial(_disturb, stage, ledger, Random(f"{seed}/{stores}"), end, stores=stores))
        await workload.run(seconds)
    for complaint in workload.violations():
        ledger.violation(complaint)
    return ledger


def soak_channels(store: str, seconds: float, seed: int, say: Callable[[str], None]) -> Ledger:
    """Run on "embedded" (in virtual time, reproducible by seed) or "etcd" (in real time)."""

    log, listener = logging.getLogger("tenure"), logging.Handler(logging.WARNING)

    async def main(
        open_stage: Callable[[Ledger, trio.Nursery], SimulatedGroup | RealGroup], slack: float, late: float
    ) -> Ledger:
        ledger = Ledger(slack, late, say)
        listener.emit = lambda record: ledger.note(f"log: {record.getMessage()}")  # type: ignore[method-assign]
        async with trio.open_nursery() as nursery:
            await _soak(open_stage(ledger, nursery), ledger, seconds, seed)
            nursery.cancel_scope.cancel()
        return ledger

    with patch.multiple(log, handlers=[listener], propagate=False):
        if store == "embedded":
            simulated_group = partial(main, lambda ledger, nursery: SimulatedGroup(ledger, seed, nursery), 0.1, 0.01)
            return run_virtual(simulated_group, seed=seed)
        with EtcdServer(name="soak") as etcd, RedisServer() as redis:
            real_group = partial(main, lambda ledger, nursery: RealGroup(ledger, etcd, redis, nursery), 0.3, 3.0)
            return trio.run(real_group, clock=MockClock(rate=1))  # starts at 0, like the virtual clock
