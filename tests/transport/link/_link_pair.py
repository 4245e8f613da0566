"""In-memory link pairs and scripted peers."""

from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress

import trio
import trio.testing
from wsproto import ConnectionType, WSConnection
from wsproto.events import AcceptConnection, Request

from transport.link import HandshakeFailed, LinkSettings, OutboxFull
from transport.link._handshake import Handshake
from transport.link._link import Link
from transport.link._outbox import Lane
from transport.link._settings import Identity
from transport.link._websocket import PATH, SUBPROTOCOL

TOKEN = b"a token for tests"


def identity(node: str, **more: object) -> Identity:
    return Identity(**{"node": node, "token": TOKEN, **more})  # type: ignore[arg-type]


class LinkEnd:
    """A link and the frames that it received."""

    def __init__(
        self, stream: trio.abc.Stream, node: str, *, dials: bool, settings: LinkSettings | None = None
    ) -> None:
        self.frames: list[bytes] = []
        self.bulk: list[bytes] = []
        self.lanes: list[Lane] = []
        self.link = Link(
            stream, identity(node), self.receive, dials=dials, settings=settings, address=f"where {node} looks"
        )

    def receive(self, link: Link, frame: bytes, lane: Lane) -> None:
        assert link is self.link
        self.lanes.append(lane)
        (self.frames if lane is Lane.CONTROL else self.bulk).append(frame)


async def post_when_possible(link: Link, frame: bytes) -> None:
    """Post a bulk frame as soon as its queue has room."""
    while True:
        with suppress(OutboxFull):
            link.post(frame, Lane.BULK)
            return
        await trio.sleep(0.001)


@asynccontextmanager
async def linked(settings: LinkSettings | None = None) -> AsyncGenerator[tuple[LinkEnd, LinkEnd]]:
    """Open a connected dialer and acceptor in memory, with a timeout of one minute of Trio time."""
    ours, theirs = trio.testing.memory_stream_pair()
    dialer = LinkEnd(ours, "a", dials=True, settings=settings)
    acceptor = LinkEnd(theirs, "b", dials=False, settings=settings)
    with trio.fail_after(60):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(acceptor.link.run)
            await nursery.start(dialer.link.run)
            yield dialer, acceptor
            dialer.link.close()


class RawPeer:
    """A scripted WebSocket client or server."""

    def __init__(self, stream: trio.abc.Stream, *, dials: bool = False) -> None:
        self.stream = stream
        self.websocket = WSConnection(ConnectionType.CLIENT if dials else ConnectionType.SERVER)
        self.greeting = Handshake(identity("raw"), 1 << 22, dials=dials)
        self.dials = dials
        self.events: list[object] = []

    async def send(self, event: object) -> None:
        await self.stream.send_all(self.websocket.send(event))  # type: ignore[arg-type]

    async def next(self) -> object:
        """Return the next WebSocket event, or None after EOF."""
        while not self.events:
            data = await self.stream.receive_some()
            if not data:
                return None
            self.websocket.receive_data(bytes(data))
            self.events += self.websocket.events()
        return self.events.pop(0)

    async def upgrade(self) -> None:
        if self.dials:
            await self.send(Request(host="raw", target=PATH, subprotocols=[SUBPROTOCOL]))
            assert isinstance(await self.next(), AcceptConnection)
        else:
            assert isinstance(await self.next(), Request)
            await self.send(AcceptConnection(subprotocol=SUBPROTOCOL))

    async def greet(self) -> None:
        """Perform the complete handshake."""
        from wsproto.events import BytesMessage

        await self.upgrade()
        if self.dials:
            await self.send(BytesMessage(data=self.greeting.begin()))
        while self.greeting.peer is None:
            event = await self.next()
            assert isinstance(event, BytesMessage), event
            answer = self.greeting.receive(bytes(event.data))
            if answer:
                await self.send(BytesMessage(data=answer))

    async def drain(self) -> None:
        """Discard input until EOF."""
        try:
            while await self.stream.receive_some():
                pass
        except trio.BrokenResourceError, trio.ClosedResourceError:
            pass


async def link_to_raw_peer(
    play: Callable[[RawPeer], Awaitable[object]], *, dials: bool = True, settings: LinkSettings | None = None
) -> tuple[LinkEnd, HandshakeFailed | None, float]:
    """Run a link against a scripted peer. Return the link, its error and the elapsed time."""
    ours, theirs = trio.testing.memory_stream_pair()
    end = LinkEnd(ours, "a", dials=dials, settings=settings)
    raised: HandshakeFailed | None = None
    began = trio.current_time()
    with trio.fail_after(60):
        async with trio.open_nursery() as nursery:

            async def other() -> None:
                try:
                    await play(RawPeer(theirs, dials=not dials))
                except trio.BrokenResourceError, trio.ClosedResourceError:
                    pass

            nursery.start_soon(other)
            try:
                await end.link.run()
            except HandshakeFailed as exc:
                raised = exc
            took = trio.current_time() - began
            nursery.cancel_scope.cancel()
    try:
        await ours.send_all(b"x")
    except trio.ClosedResourceError:
        return end, raised, took
    raise AssertionError("the link left its stream open")
