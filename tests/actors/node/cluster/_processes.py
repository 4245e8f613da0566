"""Start and control `_peer` processes, and collect their events."""

import json
import os
import signal
import sys
from collections.abc import AsyncGenerator, Mapping
from contextlib import asynccontextmanager
from typing import Any

import trio

from actors.testing import eventually
from tests._subprocess import running

START = 60.0
"""The startup timeout in seconds, generous for loaded machines."""

LINKS = {"beat": 0.3, "dead": 1.5}
"""Link settings for fast failure detection."""


class Peer:
    """A process with a node."""

    def __init__(self, name: str, running: trio.Process) -> None:
        self.name = name
        self._running = running
        self.said: list[dict[str, Any]] = []

    async def listen(self) -> None:
        assert self._running.stdout is not None
        rest = b""
        async for data in self._running.stdout:
            *whole, rest = (rest + data).split(b"\n")
            self.said += [json.loads(line) for line in whole]

    async def ready(self) -> str:
        """Wait until the node listens and has joined its cluster, if any. Return its address."""
        (addresses,) = await eventually(lambda: self.all("ready"), START)
        return str(addresses[0]) if addresses else ""

    def all(self, key: str) -> list[Any]:
        """Return all events of one kind."""
        return [line[key] for line in self.said if key in line]

    @property
    def others(self) -> list[str]:
        """The currently connected peers."""
        return (self.all("others") or [[]])[-1]  # type: ignore[no-any-return]

    @property
    def ends(self) -> list[str]:
        """The reported actor exits and their reasons."""
        return [f"{path.split('/')[2]} {kind}" for path, kind in self.all("ended")]

    async def order(self, line: str) -> None:
        assert self._running.stdin is not None
        await self._running.stdin.send_all(line.encode() + b"\n")

    async def do(self, line: str, within: float = START) -> str:
        """Send a command and wait for its result."""
        before = len(self.outcomes(line))
        await self.order(line)
        found: list[str] = await eventually(lambda: self.outcomes(line)[before:], within)
        return found[0]

    def outcomes(self, line: str) -> list[str]:
        return [each["outcome"] for each in self.said if each.get("order") == line]

    def signal(self, number: signal.Signals) -> None:
        self._running.send_signal(number)


@asynccontextmanager
async def peer(
    name: str, *prefix: str, environment: Mapping[str, str] | None = None, **settings: Any
) -> AsyncGenerator[Peer]:
    """Start a node process, and kill it on exit. `prefix` is prepended to its command line."""
    what = json.dumps({"name": name, "links": LINKS, **settings})
    command = [*prefix, sys.executable, "-m", "tests.actors.node.cluster._peer", what]
    async with running(command, {**os.environ, **(environment or {})}) as process:
        made = Peer(name, process)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(made.listen)
            yield made
            nursery.cancel_scope.cancel()
