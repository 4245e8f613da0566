"""Simulated processes on one embedded store, each with a running watch hub."""

from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager

from leases import CoordinationStore, HubSettings, MemoryClient, WatchHub
from leases.memory import MemoryStore
from lifecycle._util._background import running


@asynccontextmanager
async def running_hub(
    store: CoordinationStore, settings: HubSettings | None = None, *, seed: int = 1
) -> AsyncGenerator[WatchHub]:
    """Run a watch hub for the duration of the block."""
    hub = WatchHub(store, settings=settings, seed=seed)
    async with running(hub.run):
        yield hub


class SimulatedProcess:
    """A store and one simulated client process with a watch hub."""

    def __init__(self, store: MemoryStore, client: MemoryClient, hub: WatchHub) -> None:
        self.store = store
        self.client = client
        self.hub = hub

    async def put(self, key: str, value: bytes = b"") -> int:
        """Write a key from another client."""
        return await self.store.put(key, value, lease=0)


@asynccontextmanager
async def simulated_process(settings: HubSettings | None = None, *, seed: int = 1) -> AsyncGenerator[SimulatedProcess]:
    """Yield a simulated process on a new store."""
    store = MemoryStore(seed=seed)
    client = store.client("one")
    async with running_hub(client, settings, seed=seed) as hub:
        yield SimulatedProcess(store, client, hub)
