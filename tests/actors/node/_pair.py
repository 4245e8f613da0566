"""Two nodes with an in-memory connection that tests can break."""

import random
from collections.abc import AsyncGenerator
from contextlib import asynccontextmanager
from typing import Any, ClassVar

import attrs
import trio
import trio.testing

from actors import Actor, Child, Request, System, Terminated, handles, one_for_one
from actors.node import Node, NodeActor, NodeSettings
from actors.testing import open_test_system
from transport.link import HandshakeFailed, LinkSettings


class ControlledConnection:
    """A controllable connection from node `a` to node `b`."""

    def __init__(self, nursery: trio.Nursery, a: Node, b: Node, *, sockets: bool) -> None:
        self._nursery = nursery
        self._sockets = sockets
        self._ends = a, b
        self.streams: list[trio.abc.Stream] = []

    def plug(self, *, turned: bool = False, max_delay: float = 0) -> None:
        """Connect the nodes. With `turned`, `b` dials. Each write takes 2% to 100% of `max_delay` seconds."""
        self.streams = list(_narrow_sockets() if self._sockets else trio.testing.memory_stream_pair())
        a, b = self._ends
        for node, stream in zip((a, b), self.streams, strict=True):
            if max_delay:
                _delay_writes(stream.send_stream, max_delay)
            self._nursery.start_soon(self._carry, node, stream, (node is a) != turned)

    async def _carry(self, node: Node, stream: trio.abc.Stream, dials: bool) -> None:
        try:
            await node.carry(stream, dials=dials)
        except HandshakeFailed:
            pass  # Disconnected during the handshake.

    def cut(self) -> None:
        """Break the connection at both ends."""
        for stream in self.streams:
            stream.send_stream.close()  # type: ignore[attr-defined]
            stream.receive_stream.close()  # type: ignore[attr-defined]


def _delay_writes(stream: trio.testing.MemorySendStream, max_delay: float) -> None:
    deliver = stream.send_all_hook

    async def deliver_later() -> None:
        await trio.sleep(random.uniform(max_delay / 50, max_delay))
        await deliver()

    stream.send_all_hook = deliver_later


def _narrow_sockets() -> tuple[trio.SocketStream, trio.SocketStream]:
    """Return a socket pair with small buffers, so that large writes block."""
    ends = trio.socket.socketpair()
    for end in ends:
        end.setsockopt(trio.socket.SOL_SOCKET, trio.socket.SO_SNDBUF, 4096)
    return trio.SocketStream(ends[0]), trio.SocketStream(ends[1])


@attrs.frozen
class Pair:
    """Two systems, their nodes and the connection between them."""

    here: System
    there: System
    a: Node
    b: Node
    cable: ControlledConnection

    async def find(self, name: str, specimen: Any) -> Any:
        """Look up an export of `b` from `a`."""
        return await self.a.find(name, specimen, at="b")


@asynccontextmanager
async def open_pair(
    *, plugged: bool = True, sockets: bool = False, links: LinkSettings | None = None, **options: Any
) -> AsyncGenerator[Pair]:
    """Open two connected nodes.

    `sockets` requires the real clock. `options` go to `open_test_system`; the prefixes `here_` and `there_` select one
    system, and `a_` and `b_` select a node's settings.
    """
    settings = LinkSettings() if links is None else links
    own = {key: options.pop(key) for key in list(options) if key[:2] in ("a_", "b_")}

    def node(name: str) -> Node:
        more = {key[2:]: value for key, value in own.items() if key.startswith(f"{name}_")}
        return Node(NodeSettings(name, **{"links": settings, **more}))

    def of(name: str) -> dict[str, Any]:
        plain = {key: value for key, value in options.items() if not key.startswith(("here_", "there_"))}
        return plain | {key.removeprefix(name): value for key, value in options.items() if key.startswith(name)}

    a, b = node("a"), node("b")
    async with (
        trio.open_nursery() as nursery,
        open_test_system(**of("there_")) as there,
        open_test_system(**of("here_")) as here,
    ):
        cable = ControlledConnection(nursery, a, b, sockets=sockets)
        for system, each in ((here, a), (there, b)):
            await system.supervise(one_for_one(), Child(NodeActor, each, name="node"), name="net")
        if plugged:
            cable.plug()
            await a.wait_for("b")
            await b.wait_for("a")
        yield Pair(here, there, a, b, cable)


@attrs.frozen
class Note:
    """A tell that is recorded."""

    n: int
    data: bytes = b""


@attrs.frozen
class Ask(Request[int]):
    """A request that is recorded and returns its number."""

    n: int


@attrs.frozen
class Slowly(Request[int]):
    """A delayed `Ask` that also records its negated number on completion."""

    shield: ClassVar[bool] = False

    n: int
    seconds: float = 1.0


@attrs.frozen
class Fail(Request[int]):
    """Raises `Crash`."""


@attrs.frozen
class WrongAnswer(Request[int]):
    """A request whose reply has the wrong type."""


@attrs.frozen
class Watch:
    """A request to watch the sender."""


@attrs.frozen
class Return:
    """A request to tell the sender a `Note`."""

    n: int


class Crash(Exception):
    """A deliberate handler failure."""


class Recorder(Actor[Note | Ask | Slowly | Fail | WrongAnswer | Watch | Return | Terminated]):
    """An actor that records its messages."""

    def __init__(self, log: list[Any]) -> None:
        self.log = log

    @handles(Note)
    def note(self, msg: Note) -> None:
        self.log.append(msg.n)

    @handles(Ask)
    def answer(self, msg: Ask) -> int:
        self.log.append(msg.n)
        return msg.n

    @handles(Slowly)
    async def slowly(self, msg: Slowly) -> int:
        self.log.append(msg.n)
        await trio.sleep(msg.seconds)
        self.log.append(-msg.n)
        return msg.n

    @handles(Fail)
    def fail(self, msg: Fail) -> int:
        raise Crash("as it was told")

    @handles(WrongAnswer)
    def wrong(self, msg: WrongAnswer) -> Any:
        return object()

    @handles(Watch)
    def watch(self, msg: Watch) -> None:
        sender = self.context.sender
        assert sender is not None
        self.context.watch(sender)

    @handles(Return)
    def send_back(self, msg: Return) -> None:
        sender: Any = self.context.sender
        sender.tell(Note(msg.n))

    @handles(Terminated)
    def terminated(self, msg: Terminated) -> None:
        self.log.append((msg.ref.path, msg.reason.kind))
