"""The soak of channels: producers and consumers end in every way and are replaced, while their ways to the store are
disturbed, and the stores fail for a moment now and then. No message may be lost, or overtake one of its producer.

On the embedded store processes are played; on an etcd, with a Redis, they are real.
"""

from __future__ import annotations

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

from actors.mq import open_kv_client
from actors.mq._channel._keys import ids_name
from actors.testing import eventually, run_virtual
from leases import MemoryPayloads, MemoryStore
from leases.memory import MemoryClient
from tests.actors.mq.processes._child import Order, Worker
from tests.actors.mq.processes._children import Child, Site, Stage
from tests.actors.mq.processes._play import Play
from tests.actors.mq.processes._told import Told
from tests.leases._etcd import EtcdServer
from tests.leases._proxy import open_proxy
from tests.leases.payload._redis import RedisServer
from tests.soak._ledger import Ledger
from tests.soak._worlds import EtcdWorld, MemoryWorld, NotedFaults, Place

TTL = 10
"""Seconds. The stores fail for less, or they would end the channel; a way is disturbed for longer, too."""

World = EtcdWorld | MemoryWorld


# ---------------------------------------------------------------- on the embedded store


class Played(Told):
    """A process that is played. One that is stopped goes on, and reaches nobody."""

    def __init__(self, name: str, store: MemoryClient, payloads: MemoryPayloads) -> None:
        super().__init__(name)
        self.place = Place(name, None, store)
        self._store = store
        self._payloads = payloads
        self._life = trio.CancelScope()
        self._tells, self._told = trio.open_memory_channel[Order | None](inf)

    async def run(self, task_status: trio.TaskStatus[None]) -> None:
        with self._life:
            async with (
                open_kv_client(self._store, payload=self._payloads, instance=self.name) as kv,
                trio.open_nursery() as nursery,
            ):
                worker = Worker(self.name, kv, self.hear_, nursery)
                task_status.started()
                while (order := await self._told.receive()) is not None:
                    nursery.start_soon(worker.obey, order)
                nursery.cancel_scope.cancel()
        self.has_ended_()

    def send_(self, order: Order | None) -> None:
        self._tells.send_nowait(order)

    async def kill(self) -> None:
        self._store.partition()
        self._life.cancel()
        await self.ended()

    async def stop(self) -> None:
        self._store.partition(patience=TTL)
        self.place.dead = True  # or a disturbance would end this one
        await trio.lowlevel.checkpoint()

    def go_on(self) -> None:
        self.place.dead = False
        self._store.heal()


class Village(Stage):
    """Processes that are played."""

    def __init__(self, ledger: Ledger, seed: int, nursery: trio.Nursery) -> None:
        super().__init__()
        self.places: list[Place] = []
        self.store = MemoryStore(seed=seed)
        self.memory = MemoryPayloads(seed=seed)
        self.world: World = MemoryWorld(ledger.outages, self.store)
        self._ledger = ledger
        self._dice = Random(seed)
        self._nursery = nursery

    async def child(self, name: str) -> Told:
        faults = NotedFaults(
            self._dice.getrandbits(32), lambda what, length: self._ledger.outages.add(what, name, length)
        )
        client = self.store.client(name, faults)
        child = Played(name, client, self.memory)
        self.children.append(child)
        await self._nursery.start(child.run)
        self._nursery.start_soon(self._lives, child)
        return child

    async def _lives(self, child: Played) -> None:
        self.places.append(child.place)
        await child.ended()
        self.places.remove(child.place)

    @asynccontextmanager
    async def kept(self) -> AsyncGenerator[None, None]:
        """Somebody keeps the channel in this block. Soon after it, nothing of it is left."""
        async with open_kv_client(self.store, payload=self.memory) as kv, kv.producer("jobs", ttl=TTL):
            yield
        await eventually(lambda: not self.store.state().leases, within=3 * TTL)
        assert [item.key for item in (await self.store.range("")).items] == [f"ids/{ids_name('default')}"]


# ---------------------------------------------------------------- on an etcd


@attrs.define
class Servers(EtcdWorld):
    """An etcd and a Redis."""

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


class Town(Site):
    """Each process has a way of its own to the etcd."""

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
    async def kept(self) -> AsyncGenerator[None, None]:
        """Somebody keeps the channel in this block. Soon after it, nothing of it is left."""
        async with self.look() as kv, kv.producer("jobs", ttl=TTL):
            yield
            traces = await self.traces()
        await self.is_clean(traces, within=3 * TTL)


# ---------------------------------------------------------------- what goes wrong


async def _disturb(stage: Village | Town, ledger: Ledger, dice: Random, end: float, *, stores: bool) -> None:
    """One thing after the other goes wrong: with the ways to the store, or with the store itself."""
    pause, longest = (50.0, 0.3 * TTL) if stores else (5.0, 1.5 * TTL)
    while trio.current_time() < end:
        await trio.sleep(dice.uniform(pause / 5, pause))
        fault = dice.choice(stage.world.faults if stores else stage.world.ways)
        if places := [place for place in stage.places if not place.dead]:
            ledger.counts[f"faults: {fault}"] += 1
            await stage.world.disturb(fault, dice.choice(places), dice.uniform(0.1, longest), dice)


async def _tell(stage: Stage, ledger: Ledger, seconds: float) -> None:
    for line in range(1, 21):
        await trio.sleep(seconds / 20)
        put, done = stage.names("put"), stage.names("done")
        ledger.say(f"{line * seconds / 20:5.0f} s: {len(put)} put, {len(put - done)} of them not done yet")


async def _soak(stage: Village | Town, ledger: Ledger, seconds: float, seed: int) -> Ledger:
    play = Play(stage, seed, TTL, pause=0.1, patience=10 * TTL, counts=ledger.counts)
    async with stage.kept(), trio.open_nursery() as nursery:
        end = trio.current_time() + seconds
        nursery.start_soon(_tell, stage, ledger, seconds)
        for stores in (False, True):
            nursery.start_soon(partial(_disturb, stage, ledger, Random(f"{seed}/{stores}"), end, stores=stores))
        await play.run(seconds)
    for complaint in play.complaints():
        ledger.wrong(complaint)
    return ledger


def soak_channels(store: str, seconds: float, seed: int, say: Callable[[str], None]) -> Ledger:
    """On the *embedded* store, in virtual time, where a seed repeats the run; or on an *etcd*, in real time."""

    log, listener = logging.getLogger("tenure"), logging.Handler(logging.WARNING)

    async def main(open_stage: Callable[[Ledger, trio.Nursery], Village | Town], slack: float, late: float) -> Ledger:
        ledger = Ledger(slack, late, say)
        listener.emit = lambda record: ledger.note(f"log: {record.getMessage()}")  # type: ignore[method-assign]
        async with trio.open_nursery() as nursery:
            await _soak(open_stage(ledger, nursery), ledger, seconds, seed)
            nursery.cancel_scope.cancel()
        return ledger

    with patch.multiple(log, handlers=[listener], propagate=False):
        if store == "embedded":
            village = partial(main, lambda ledger, nursery: Village(ledger, seed, nursery), 0.1, 0.01)
            return run_virtual(village, seed=seed)
        with EtcdServer(name="soak") as etcd, RedisServer() as redis:
            town = partial(main, lambda ledger, nursery: Town(ledger, etcd, redis, nursery), 0.3, 3.0)
            return trio.run(town, clock=MockClock(rate=1))  # which begins at 0, as the other
