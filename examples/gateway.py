"""A TCP gateway that relays each line to all clients, with one supervised actor per connection.

    python -m examples.gateway                until Ctrl-C; it prints its address
    python -m examples.gateway --port 7000    then run `nc 127.0.0.1 7000` in several terminals

A client that disconnects during a send, stops reading or sends too long a line crashes only its own actor.
"""

from __future__ import annotations

import argparse
import sys
from typing import TYPE_CHECKING, Never

import trio

from actors import Actor, ActorError, Child, Lagged, Mailbox, Topic, handles, one_for_one, open_system
from lifecycle import Runtime, RuntimeConfig

if TYPE_CHECKING:
    from actors import Supervision
    from lifecycle import ServiceContext

MAX_CONNECTIONS = 500
MAX_LINE = 4096
"""Bytes."""
SEND_TIMEOUT = 10
"""Seconds."""


class EndOfInput:
    """The client has finished sending, but may still read the lines that are queued for it."""


class Connection(Actor[bytes | Lagged | EndOfInput]):
    """Publishes the lines of one client, and sends it every published line."""

    mailbox = Mailbox(limit=1000)

    def __init__(self, stream: trio.SocketStream, lines: Topic[bytes]) -> None:
        self.stream = stream
        self.lines = lines

    async def started(self) -> None:
        await self.context.enter(self.stream)  # closed when this actor stops or crashes
        self.context.ref.tell(b"* connected")
        self.lines.subscribe_lagged(self.context.ref)
        self.context.start_soon(self.receive)

    async def receive(self) -> None:
        rest = b""
        async for data in self.stream:
            *lines, rest = (rest + data).split(b"\n")
            if (longest := max(map(len, [*lines, rest]))) > MAX_LINE:
                raise ValueError(f"A line must have at most {MAX_LINE} bytes (got at least {longest})")
            for line in lines:
                self.lines.publish(line)
        await self.context.ref.send(EndOfInput())

    @handles(bytes)
    async def send(self, line: bytes) -> None:
        with trio.fail_after(SEND_TIMEOUT):
            await self.stream.send_all(line + b"\n")

    @handles(Lagged)
    async def report_lag(self, msg: Lagged) -> None:
        """Tell a slow client that its mailbox was full."""
        await self.send(b"* missed %d lines" % msg.missed)

    @handles(EndOfInput)
    def disconnect(self, msg: EndOfInput) -> None:
        self.context.stop()


class Listener(Actor[Never]):
    """Accepts clients, and starts a `Connection` for each."""

    def __init__(self, port: int, connections: Supervision, lines: Topic[bytes]) -> None:
        self.port = port
        self.connections = connections
        self.lines = lines

    async def started(self) -> None:
        (listener,) = await trio.open_tcp_listeners(self.port, host="127.0.0.1")
        await self.context.enter(listener)
        print("listening on {}:{}".format(*listener.socket.getsockname()), flush=True)
        self.context.start_soon(self.accept, listener)

    async def accept(self, listener: trio.SocketListener) -> None:
        while True:
            stream = await listener.accept()
            if len(self.connections.children()) >= MAX_CONNECTIONS:
                await stream.aclose()
                continue
            try:
                # A temporary child is never restarted, and its crash affects no other actor.
                await self.connections.start(Child(Connection, stream, self.lines, restart="temporary"))
            except ActorError:  # the gateway is shutting down
                await stream.aclose()


async def serve(context: ServiceContext, port: int) -> None:
    async with open_system(context, name="gateway") as system:
        connections = await system.supervise(one_for_one(), name="connections")
        listener = Child(Listener, port, connections, Topic[bytes]("lines"), name="listener")
        await system.supervise(one_for_one(), listener, name="network")
        await system.wait_stopped()


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m examples.gateway", description="Relay lines between TCP clients.")
    parser.add_argument("--port", type=int, default=0, help="loopback port (default: any free port)")
    report = Runtime.plan(RuntimeConfig(name="gateway")).build().run(serve, parser.parse_args().port)
    print(report)
    return 0 if report.is_healthy() else 1


if __name__ == "__main__":
    sys.exit(main())
