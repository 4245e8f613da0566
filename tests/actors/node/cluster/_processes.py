"""Starts `_peer` processes, gives them orders, and keeps what they say."""

from __future__ import annotations

import json
import os
import sys
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Any

import trio

from actors.testing import eventually
from tests._subprocess import running

if TYPE_CHECKING:
    import signal
    from collections.abc import AsyncGenerator, Mapping

START = 60.0
"""Seconds for a process to start, on a machine that has much to do."""

LINKS = {"beat": 0.3, "suspect": 1.0, "dead": 1.5}
"""Settings of links that notice soon."""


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
        """Wait until it listens, and is a member if it is to be one. Where it listens."""
        (addresses,) = await eventually(lambda: self.all("ready"), START)
        return str(addresses[0]) if addresses else ""

    def all(self, key: str) -> list[Any]:
        """All that it said of this."""
        return [line[key] for line in self.said if key in line]

    @property
    def others(self) -> list[str]:
        """Who is linked to it now."""
        return (self.all("others") or [[]])[-1]  # type: ignore[no-any-return]

    @property
    def ends(self) -> list[str]:
        """The ends of actors that it was told of: whose, and how."""
        return [f"{path.split('/')[2]} {kind}" for path, kind in self.all("ended")]

    async def order(self, line: str) -> None:
        assert self._running.stdin is not None
        await self._running.stdin.send_all(line.encode() + b"\n")

    async def do(self, line: str, within: float = START) -> str:
        """Give an order and wait for its outcome."""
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
    """One that is starting; killed at the end. `prefix` is what its command begins with."""
    what = json.dumps({"name": name, "links": LINKS, **settings})
    command = [*prefix, sys.executable, "-m", "tests.actors.node.cluster._peer", what]
    async with running(command, {**os.environ, **(environment or {})}) as process:
        made = Peer(name, process)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(made.listen)
            yield made
            nursery.cancel_scope.cancel()
