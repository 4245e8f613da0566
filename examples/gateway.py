"""A TCP gateway that relays lines between its clients: a hub, and one supervised actor for each connection.

    python -m examples.gateway                until Ctrl-C; it prints its address
    python -m examples.gateway --port 7000    then run `nc 127.0.0.1 7000` in several terminals

A client can set its name with `/name NAME`, and write to one other client with `/tell NAME TEXT`. Any other line goes
to all clients. A bad request gets an error, and a client that stops reading is disconnected. Neither affects the
others. At SIGTERM or Ctrl-C, the gateway takes no new lines, and delivers those that it has accepted.
"""

from __future__ import annotations

import argparse
import sys
from contextlib import suppress
from typing import TYPE_CHECKING, Never

import attrs
import trio

from actors import Actor, ActorError, Child, MailboxFull, Request, Terminated, handles, one_for_one, open_system
from lifecycle import Runtime, RuntimeConfig

if TYPE_CHECKING:
    from actors import AnyRef, Exit, Ref, Supervision
    from lifecycle import ServiceContext

MAX_CONNECTIONS = 500
MAX_LINE = 4096
"""Bytes."""
MAX_UNSENT = 65536
"""The bytes that a connection collects for one write."""
SEND_TIMEOUT = 5
"""Seconds for one write."""
SHUTDOWN_MARGIN = 20
"""Seconds. A client that is still reading this long before the shutdown deadline, 30 s by default, is disconnected."""
CLOSE_TIMEOUT = 1
"""Seconds for a client to close its side in a shutdown."""


class BadRequestError(Exception):
    """A client's mistake, which must fail only its own request."""


@attrs.frozen
class Join(Request[None]):
    """Add a connection to the hub."""

    connection: Ref[bytes]


@attrs.frozen
class SetName(Request[None]):
    """Give a connection a name that no other one has."""

    connection: Ref[bytes]
    name: bytes


@attrs.frozen
class SendTo(Request[None]):
    """Send a line to the connection with this name."""

    name: bytes
    line: bytes


@attrs.frozen
class Broadcast(Request[None]):
    """Send a line to every connection."""

    line: bytes


HubMessage = Join | SetName | SendTo | Broadcast | Terminated


@attrs.define
class Member:
    """A connection, as the hub knows it."""

    connection: Ref[bytes]
    name: bytes | None = None


class Hub(Actor[HubMessage]):
    """Knows all connections, and never waits for a client."""

    cancel_abandoned = False  # Finish a broadcast even if the connection that asked for it ends.

    def __init__(self, members: dict[AnyRef, Member]) -> None:
        self.members = members  # An argument, so that a restart of the hub does not forget them.

    async def started(self) -> None:
        for connection in self.members:  # A restart ends the watches.
            self.context.watch(connection)

    @handles(Join)
    def join(self, msg: Join) -> None:
        self.members[msg.connection] = Member(msg.connection)
        self.context.watch(msg.connection)
        msg.connection.tell(b"* connected")

    @handles(Terminated)
    def leave(self, msg: Terminated) -> None:
        """Forget a connection, however it has ended."""
        del self.members[msg.ref]

    @handles(SetName, raises=BadRequestError)
    def set_name(self, msg: SetName) -> None:
        if not msg.name or b" " in msg.name:
            raise BadRequestError("a name must be one word")
        if self.named(msg.name):
            raise BadRequestError("that name is taken")
        self.members[msg.connection].name = msg.name

    @handles(SendTo, raises=BadRequestError)
    async def send_to(self, msg: SendTo) -> None:
        if not (recipients := self.named(msg.name)):
            raise BadRequestError("no client has that name")
        await self.deliver(msg.line, recipients)

    @handles(Broadcast)
    async def broadcast(self, msg: Broadcast) -> None:
        await self.deliver(msg.line, list(self.members.values()))

    def named(self, name: bytes) -> list[Member]:
        return [member for member in self.members.values() if member.name == name]

    async def deliver(self, line: bytes, recipients: list[Member]) -> None:
        for member in recipients:
            try:
                member.connection.tell(line)  # `send` would make all clients wait for the slowest.
            except MailboxFull:
                self.context.log.warning("disconnecting a slow client", connection=member.connection.path)
                await member.connection.kill()


class EndOfInput:
    """The client has finished sending, but may still read the lines that are queued for it."""


class Connection(Actor[bytes | EndOfInput]):
    """Passes the lines of one client to the hub, and writes the lines in its mailbox to that client."""

    def __init__(self, stream: trio.SocketStream, hub: Ref[HubMessage]) -> None:
        self.stream = stream
        self.hub = hub
        self.unsent = bytearray()

    async def started(self) -> None:
        await self.context.enter(self.stream)  # closed when this actor stops or crashes
        await self.hub.ask(Join(self.context.ref))
        self.context.start_soon(self.receive)

    async def receive(self) -> None:
        rest = b""
        with suppress(trio.BrokenResourceError):
            async for data in self.stream:
                *lines, rest = (rest + data).split(b"\n")
                if (longest := max(map(len, [*lines, rest]))) > MAX_LINE:
                    raise ValueError(f"A line must have at most {MAX_LINE} bytes (got at least {longest})")
                for line in lines:
                    if self.context.system.stopping.is_set():
                        return
                    await self.request(line)
        await self.send_to_self(EndOfInput())

    async def request(self, line: bytes) -> None:
        """Wait for the hub's answer, so that one client cannot fill the hub's mailbox."""
        command, _, argument = line.strip().partition(b" ")
        try:
            if command == b"/name":
                await self.hub.ask(SetName(self.context.ref, argument))
            elif command == b"/tell":
                name, _, text = argument.partition(b" ")
                await self.hub.ask(SendTo(name, text))
            else:
                await self.hub.ask(Broadcast(line))
        except BadRequestError as error:
            await self.send_to_self(f"* error: {error}".encode())

    async def send_to_self(self, msg: bytes | EndOfInput) -> None:
        # In a shutdown, a message from this task would end the actor before the hub has finished writing to it.
        if not self.context.system.stopping.is_set():
            await self.context.ref.send(msg)

    @handles(bytes)
    async def write(self, line: bytes) -> None:
        """Write queued lines together. One write for each line could not keep up with many senders."""
        self.unsent += line + b"\n"
        if self.context.ref.depth == 0 or len(self.unsent) >= MAX_UNSENT:
            await self.flush()

    @handles(EndOfInput)
    async def disconnect(self, msg: EndOfInput) -> None:
        await self.flush()
        self.context.stop()

    async def flush(self) -> None:
        data, self.unsent = self.unsent, bytearray()
        shutdown_limit = self.context.system.deadline.end - SHUTDOWN_MARGIN  # infinite until a shutdown begins
        try:
            with trio.fail_at(min(trio.current_time() + SEND_TIMEOUT, shutdown_limit)):
                await self.stream.send_all(data)
        except (trio.TooSlowError, trio.BrokenResourceError) as error:  # The client's fault, so this is no crash.
            self.context.log.warning("disconnecting a client that does not read", error=type(error).__name__)
            self.context.stop()

    async def stopping(self, reason: Exit) -> None:
        """Let the client close first. Closing a socket that has unread input discards the output in transit."""
        if reason.kind == "drained":
            with trio.move_on_after(CLOSE_TIMEOUT), suppress(trio.BrokenResourceError):
                await self.stream.send_eof()
                async for _ in self.stream:
                    pass


class Listener(Actor[Never]):
    """Accepts clients, and starts a `Connection` for each."""

    def __init__(self, port: int, server: Supervision, hub: Ref[HubMessage]) -> None:
        self.port = port
        self.server = server
        self.hub = hub

    async def started(self) -> None:
        (listener,) = await trio.open_tcp_listeners(self.port, host="127.0.0.1")
        await self.context.enter(listener)
        print("listening on {}:{}".format(*listener.socket.getsockname()), flush=True)
        self.context.start_soon(self.accept, listener)

    async def accept(self, listener: trio.SocketListener) -> None:
        while True:
            stream = await listener.accept()
            if len(self.server.children()) > MAX_CONNECTIONS:  # One child is the hub.
                await stream.aclose()
                continue
            try:
                # A temporary child is never restarted, so its crash does not count toward the restart limit.
                await self.server.start(Child(Connection, stream, self.hub, restart="temporary"))
            except ActorError:  # the gateway is shutting down
                await stream.aclose()


async def serve(context: ServiceContext, port: int) -> None:
    async with open_system(context, name="gateway") as system:
        server = await system.supervise(one_for_one(), name="server")
        members: dict[AnyRef, Member] = {}
        hub = await server.start(Child(Hub, members, name="hub"))
        # Its own supervisor stops it as soon as a shutdown begins.
        await system.supervise(one_for_one(), Child(Listener, port, server, hub, name="listener"), name="network")
        await system.wait_stopped()


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m examples.gateway", description="Relay lines between TCP clients.")
    parser.add_argument("--port", type=int, default=0, help="loopback port (default: any free port)")
    report = Runtime.plan(RuntimeConfig(name="gateway")).build().run(serve, parser.parse_args().port)
    print(report)
    return 0 if report.is_healthy() else 1


if __name__ == "__main__":
    sys.exit(main())
