"""Tenure: two nodes that communicate through remote actor references."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from importlib.metadata import version

import attrs
import trio
from _link import main
from _trio_link import TrioLink, print_address, wait_for_eof

from actors import Actor, Child, Ref, Request, handles, one_for_one, open_system
from actors.node import Node, NodeActor, NodeSettings

TOKEN = b"for benchmarks only"


@attrs.frozen
class Echo(Request[bytes]):
    """A request whose reply is its body."""

    body: bytes


@attrs.frozen
class GetCount(Request[int]):
    """A request for the number of one-way messages received."""


@attrs.frozen
class OneWay:
    """A one-way message."""

    body: bytes


class EchoActor(Actor[Echo]):
    """An actor that echoes requests."""

    @handles(Echo)
    def echo(self, msg: Echo) -> bytes:
        return msg.body


class SinkActor(Actor[OneWay | GetCount]):
    """An actor that counts one-way messages."""

    def __init__(self) -> None:
        self._count = 0

    @handles(OneWay)
    def take(self, _: OneWay) -> None:
        self._count += 1

    @handles(GetCount)
    def taken(self, _: GetCount) -> int:
        return self._count


class TenureLink(TrioLink):
    """A link over references to the two remote actors."""

    def __init__(self, echo: Ref[Echo], sink: Ref[OneWay | GetCount]) -> None:
        super().__init__()
        self._echo = echo
        self._sink = sink

    async def write(self, number: int, body: bytes) -> None:
        raise NotImplementedError

    async def ask(self, body: bytes) -> None:
        await self._echo.ask(Echo(body))

    async def send(self, body: bytes) -> None:
        await self._sink.send(OneWay(body))

    async def flush(self) -> None:
        await self._sink.ask(GetCount())


@asynccontextmanager
async def connect(address: str) -> AsyncIterator[TenureLink]:
    """Start a node and look up the server's actors."""
    async with open_system(name="near", shutdown_within=5) as system:
        node = Node(NodeSettings("near", seeds=[address], token=TOKEN))
        await system.supervise(one_for_one(), Child(NodeActor, node, name="node"))
        echo, sink = await node.find("asked", EchoActor, at="far"), await node.find("told", SinkActor, at="far")
        yield TenureLink(echo, sink)


async def serve() -> None:
    """Run a node that exports both actors."""
    async with open_system(name="far", shutdown_within=5) as system:
        node = Node(NodeSettings("far", listen=["tcp://127.0.0.1:0"], token=TOKEN))
        node.export(await system.spawn(EchoActor), "asked")
        node.export(await system.spawn(SinkActor), "told")
        await system.supervise(one_for_one(), Child(NodeActor, node, name="node"))
        print_address(node.addresses[0])
        await wait_for_eof()


if __name__ == "__main__":
    main(version("tenure"), trio.run, serve, connect)
