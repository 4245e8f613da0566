"""xoscar: one pool in each of two processes, with the actor in the server's pool."""

import asyncio
import logging
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from importlib.metadata import version
from typing import Any

import xoscar
from _link import AsyncioLink, main, run_asyncio
from _worker import free_port

logging.disable(logging.CRITICAL)


class ServerActor(xoscar.StatelessActor):  # type: ignore[misc]
    """The server actor. It is declared stateless so that xoscar runs its calls concurrently."""

    def __init__(self) -> None:
        self.count = 0
        self.goal = 0
        self.reached = asyncio.Event()

    async def echo(self, body: bytes) -> bytes:
        return body

    async def take(self, _: bytes) -> None:
        self.count += 1
        if self.count == self.goal:
            self.reached.set()

    async def taken(self) -> int:
        return self.count

    async def wait(self, goal: int) -> None:
        if self.count < goal:
            self.goal = goal
            self.reached.clear()
            await self.reached.wait()


class XoscarLink(AsyncioLink):
    """A link over a reference to the server actor."""

    def __init__(self, far: Any, count: int) -> None:
        self._far = far
        self._sent = count

    async def ask(self, body: bytes) -> None:
        await self._far.echo(body)

    async def send(self, body: bytes) -> None:
        self._sent += 1
        await self._far.take.tell(body)

    async def flush(self) -> None:
        await self._far.wait(self._sent)


@asynccontextmanager
async def connect(address: str) -> AsyncIterator[XoscarLink]:
    """Create a client pool and look up the server actor."""
    pool = await xoscar.create_actor_pool(address=f"127.0.0.1:{free_port()}", n_process=0)
    async with pool:
        far = await xoscar.actor_ref(address=address, uid="far")
        yield XoscarLink(far, await far.taken())


async def serve() -> None:
    """Run a pool with the server actor."""
    pool = await xoscar.create_actor_pool(address=f"127.0.0.1:{free_port()}", n_process=0)
    async with pool:
        await xoscar.create_actor(ServerActor, address=pool.external_address, uid="far")
        print(pool.external_address, flush=True)
        await asyncio.to_thread(sys.stdin.read)


if __name__ == "__main__":
    main(version("xoscar"), run_asyncio, serve, connect)
