"""Helpers that run `tenure tubes` in a subprocess."""

import os
import resource
import signal
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, final

import trio

from actors.testing import eventually
from actors.tubes import TubeClient
from tests._ports import free_port
from tests._subprocess import TIMEOUT, Child, environment

LONGEST = TIMEOUT
"""The timeout for a subprocess, in seconds."""


def children_of(parent: int) -> dict[str, int]:
    """Return the live children of a process by name."""
    found: dict[str, int] = {}
    for entry in Path("/proc").iterdir():
        if entry.name.isdecimal():
            try:
                name, _, rest = (entry / "stat").read_text().partition("(")[2].rpartition(") ")
            except FileNotFoundError, ProcessLookupError:
                continue
            state, above = rest.split()[:2]
            if int(above) == parent and state != "Z":
                found[name] = int(entry.name)
    return found


@final
class Program(Child):
    """A server subprocess."""

    def __init__(self, address: str, *arguments: str, **options: Any) -> None:
        super().__init__("-m", "actors.cli", "tubes", *arguments, **options)
        self.address = address

    async def connect(self) -> TubeClient:
        """Connect as soon as the server listens."""

        async def attempt() -> TubeClient | None:
            assert self.process.poll() is None, self.finish()
            try:
                return await TubeClient.connect(self.address)
            except OSError:
                return None

        client = await eventually(attempt, within=LONGEST)
        assert client is not None
        return client

    async def end(self, number: signal.Signals = signal.SIGTERM) -> tuple[int, str]:
        """Send a signal, and return the exit status and output."""
        self.signal(number)
        return await self.ended()

    async def ended(self) -> tuple[int, str]:
        """Wait for the process to exit, and return its status and output."""
        status, _, errors = await trio.to_thread.run_sync(self.finish)
        return status, errors


@asynccontextmanager
async def running(
    *arguments: str | Path | int,
    address: str | None = None,
    descriptor: int | None = None,
    max_files: int | None = None,
    variables: Mapping[str, str] | None = None,
) -> AsyncIterator[Program]:
    """Run `tenure tubes` for the block, by default on a free loopback port and in memory."""
    if "-b" not in arguments:
        arguments += ("--in-memory",)
    where: list[str] = []
    if address is None:
        address = f"127.0.0.1:{free_port()}"
    if address.startswith("unix:"):
        where = ["-l", address]
    else:
        host, _, port = address.rpartition(":")
        where = ["-l", host, "-p", port]
    more = {**environment(), **(variables or {})}
    if descriptor is not None:
        more["LISTEN_FDS"] = "1"
        where = []

    def prepare() -> None:
        if max_files is not None:
            resource.setrlimit(resource.RLIMIT_NOFILE, (max_files, max_files))
        if descriptor is not None:
            os.dup2(descriptor, 3)

    inherited = () if descriptor is None else (3,)
    with Program(address, *where, *map(str, arguments), env=more, prepare=prepare, pass_fds=inherited) as program:
        yield program
