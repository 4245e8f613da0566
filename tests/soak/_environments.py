"""The soak environments: an embedded store in virtual time, or etcd with a proxy for each process."""

import http.client
from collections.abc import AsyncGenerator, Callable
from contextlib import asynccontextmanager
from random import Random
from typing import Any, ClassVar

import attrs
import trio

from leases import Leases, MemoryStore, StoreLimits, StoreUnavailable, open_leases
from leases.memory import Operation
from leases.memory._faults import MemoryFaults, StoreFault
from tests.leases import _claimants
from tests.leases._etcd import EtcdServer
from tests.leases._etcd_queries import EtcdFailed
from tests.leases._proxy import TcpProxy, open_proxy
from tests.soak._ledger import Outages


@attrs.define(eq=False)
class Place:
    """One process's store connection (a client or a proxy), and its leases if it is simulated."""

    name: str
    leases: Any
    way: Any
    dead: bool = False

    def die(self) -> None:
        self.dead = True
        if isinstance(self.way, TcpProxy):
            self.way.reject()
            self.way.cut()
        else:
            self.way.partition()


class NotedFaults(MemoryFaults):
    """A fault injector that records each failed renewal as an outage."""

    def __init__(self, seed: int, note: Callable[[str, float], object]) -> None:
        super().__init__(seed)
        self.note = note
        for kind in ("slow", "slow_reply", "error", "lost_request", "lost_reply", "late"):
            self.rate("any", kind, 0.012, delay=(0.0, 0.5))
        self.rate("keep_alive", "short_answer", 0.02)
        self.rate("receive", "lost_watch", 0.05)

    def draw(self, operation: Operation) -> StoreFault | None:
        fault = super().draw(operation)
        if fault is not None and operation == "keep_alive":
            self.note(f"a renewal met {fault.kind!r}", fault.delay)
        return fault


@attrs.define
class MemoryWorld:
    """An embedded store, with its connection faults (`ways`) and store faults (`faults`)."""

    outages: Outages
    store: MemoryStore
    ways = ("partition", "partition that hangs")
    faults = ("restart",)

    @asynccontextmanager
    async def open(self, name: str, dice: Random) -> AsyncGenerator[Place]:
        """Connect a process for the duration of the block."""
        faults = NotedFaults(dice.getrandbits(32), lambda what, length: self.outages.add(what, name, length))
        client = self.store.client(name, faults)
        async with _claimants.running(_claimants.Process(client, name, seed=dice.getrandbits(32))) as process:
            yield Place(name, Leases(client, process.manager, process.hub), client)

    async def leases(self) -> set[int] | None:
        """List the store's leases, bypassing the code under test. Return None if it does not respond."""
        await trio.lowlevel.checkpoint()
        return set(self.store.state().leases)

    async def disturb(self, fault: str, place: Place, seconds: float, dice: Random) -> None:
        """Inject a fault into the store or this process's connection, and wait until it is over."""
        restart = fault == "restart"
        if restart:
            self.store.restart(down=seconds)
        else:
            place.way.partition(lasting=seconds, patience=0.0 if fault == "partition" else 3.0)
        with self.outages.during(fault, "" if restart else place.name, renews=restart):
            await trio.sleep(seconds)


@attrs.define
class EtcdWorld:
    """The equivalent of `MemoryWorld` on a real etcd. `options` are added to the store URL."""

    outages: Outages
    server: EtcdServer
    options: dict[str, str]
    ways = ("cut", "lost answer", "delay", "black hole")
    faults: ClassVar[tuple[str, ...]] = ("kill -9", "SIGSTOP")

    @asynccontextmanager
    async def open(self, name: str, dice: Random) -> AsyncGenerator[Place]:
        async with open_proxy(self.server.endpoint) as proxy:
            url, opened = self.server.url("soak", proxy=proxy.endpoint, **self.options), False
            while not opened:
                try:
                    async with open_leases(url, limits=StoreLimits(min_ttl=2), name=name) as leases:
                        opened = True
                        yield Place(name, leases, proxy)
                except StoreUnavailable:
                    if opened:
                        raise
                    await trio.sleep(0.2)

    async def leases(self) -> set[int] | None:
        try:
            return await self.server.leases()
        except EtcdFailed, OSError, http.client.HTTPException:
            return None

    async def disturb(self, fault: str, place: Place, seconds: float, dice: Random) -> None:
        server, proxy = self.server, place.way
        match fault:
            case "SIGSTOP":
                with self.outages.during(fault):
                    server.pause()
                    await trio.sleep(seconds)
                    server.resume()
            case "kill -9":
                with self.outages.during(fault, renews=True):
                    server.kill()
                    await trio.sleep(seconds)
                    server.launch()
                    await server.ready()
            case "black hole":
                with self.outages.during(fault, place.name):
                    proxy.blackhole()
                    await trio.sleep(seconds)
                    if dice.random() < 0.5:
                        proxy.cut()  # otherwise buffered requests arrive late
                    proxy.heal()
                    proxy.rejecting = place.dead
            case "delay":  # per chunk; leases must survive this, so it is not an outage
                proxy.delay = dice.uniform(0.01, 0.05)
                await trio.sleep(seconds)
                proxy.delay = 0.0
            case "lost answer":
                call = dice.choice((b"/v3/lease/keepalive", b"/v3/lease/grant", b"/v3/kv/txn"))
                with trio.move_on_after(20):
                    await proxy.cut_answer(request=call).done.wait()
                self.outages.add(fault, place.name)
            case _:
                proxy.cut(reset=dice.random() < 0.5)
                self.outages.add(fault, place.name)
