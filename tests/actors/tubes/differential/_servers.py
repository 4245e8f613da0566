"""The servers that are compared: beanstalkd, and this one with one slot and with four."""

import os
import signal
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import final

import trio

from actors import System
from actors.testing import eventually, open_test_system
from actors.tubes import GetAddresses, TubeClient
from tests.actors.tubes._oracle import Beanstalkd
from tests.actors.tubes.server._servers import Served, serving

KINDS = ("beanstalkd", "slots1", "slots4")


@final
class Server:
    """A listening server of any implementation."""

    def __init__(self, address: str, drain: Callable[[], Awaitable[None]], check: Callable[[], None]) -> None:
        self.address = address
        self.drain = drain
        """Enter drain mode."""
        self.check = check
        """Checks the store invariants, if they are accessible."""
        self._clients: list[TubeClient] = []

    async def connect(self) -> trio.SocketStream:
        """Open a connection."""
        if self.address.startswith("unix:"):
            return await trio.open_unix_socket(self.address.removeprefix("unix:"))
        host, _, port = self.address.rpartition(":")
        return await trio.open_tcp_stream(host, int(port))

    async def client(self) -> TubeClient:
        """Connect a client that is closed when the server stops."""
        client = TubeClient(await self.connect())
        self._clients.append(client)
        return client

    async def leave(self) -> None:
        """Disconnect all clients."""
        for client in self._clients:
            await client.aclose()


@asynccontextmanager
async def running(
    kind: str,
    *,
    directory: Path | None = None,
    file_size: int | None = None,
    max_job_size: int | None = None,
    socket_file: Path | None = None,
) -> AsyncIterator[Server]:
    """Run a fresh server of the given kind for the block. beanstalkd is killed at the end."""
    if kind == "beanstalkd":
        options = {"-b": directory, "-s": file_size, "-z": max_job_size}
        flags = [str(word) for option in options.items() if option[1] is not None for word in option]
        if directory is not None:
            flags += ["-f", "0"]
        with Beanstalkd(*flags, socket_file=socket_file) as beanstalkd:
            server = Server(beanstalkd.address, lambda: _drain(server, beanstalkd), lambda: None)
            yield server
            await server.leave()
        return
    settings = {"directory": directory, "file_size": file_size, "max_job_size": max_job_size}
    given = {name: value for name, value in settings.items() if value is not None}
    listen = ("127.0.0.1" if socket_file is None else f"unix:{socket_file}", 0)
    async with open_test_system() as system, listening(system, int(kind[-1]), listen=(listen,), **given) as (server, _):
        yield server
        await server.leave()


@asynccontextmanager
async def listening(
    system: System, slots: int, listen: tuple[tuple[str, int], ...] = (("127.0.0.1", 0),), **settings: object
) -> AsyncIterator[tuple[Server, Served]]:
    """Run a `TubeServer` with the given slot count in the test's actor system."""
    async with serving(system, slots, name=f"tubes-{slots}", listen=listen, **settings) as served:
        (address,) = await served.ref.ask(GetAddresses())
        yield Server(address, served.drain, served.check), served


async def _drain(server: Server, beanstalkd: Beanstalkd) -> None:
    os.kill(beanstalkd.process_id, signal.SIGUSR1)
    async with await server.client() as client:

        async def drains() -> bool:
            return (await client.stats())["draining"] == "true"

        await eventually(drains)
