"""Simulated processes that contend for claims, each with its own client, manager and hub."""

from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from typing import Generic, TypeVar

from leases import Claim, CoordinationStore, LeaseHandle, LeaseManager, MemoryClient, WatchHub
from leases.memory import MemoryFaults, MemoryStore
from lifecycle._util._background import running as beside

TTL = 6

Client = TypeVar("Client", bound=CoordinationStore)


class Process(Generic[Client]):
    """A simulated process. `asleep` is its simulated suspend time in seconds."""

    def __init__(self, client: Client, name: str, ttl: int = TTL, seed: int | None = None) -> None:
        self.client = client
        self.name = name
        self.ttl = ttl
        self.asleep = 0.0
        self.manager = LeaseManager(name=name, seed=seed, suspended=lambda: self.asleep)
        self.hub = WatchHub(client, seed=seed)

    def claim(self, name: str = "orders", *, lease: LeaseHandle | None = None, value: bytes | None = None) -> Claim:
        return Claim(
            self.client,
            self.manager,
            self.hub,
            name,
            ttl=self.ttl if lease is None else None,
            lease=lease,
            value=self.name.encode() if value is None else value,
        )

    def contributions(self) -> int:
        return self.manager.snapshot().handles


@asynccontextmanager
async def running(process: Process[Client]) -> AsyncGenerator[Process[Client]]:
    async with beside(process.manager.run, process.hub.run):
        yield process


@asynccontextmanager
async def process(
    store: MemoryStore, name: str = "a", faults: MemoryFaults | None = None
) -> AsyncGenerator[Process[MemoryClient]]:
    seed = ord(name[0])  # distinct seeds prevent lease ID collisions
    async with running(Process(store.client(name, faults), name, seed=seed)) as made:
        yield made


async def keys(store: CoordinationStore, prefix: str = "claims/") -> list[str]:
    return [item.key for item in (await store.range(prefix)).items]
