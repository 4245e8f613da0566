"""Invalid input to a running node is rejected and counted, and does not affect other links."""

import ssl
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from typing import Any

import attrs
import msgspec
import pytest
import trio
import trustme
from wsproto.events import BytesMessage, CloseConnection

from actors import Child, InvalidSetting, one_for_one, open_system
from actors.node import Node, NodeActor, NodeSettings, NotGranted
from actors.node._keeper import take_snapshot
from actors.node._remoting._control import Find, Found
from actors.node._remoting._error_codec import pack, read_error
from actors.node._remoting._session_manager import MAX_INVALID_FRAMES, SessionOffer
from actors.testing import eventually
from tests.actors.node.cluster._actors import Echo, Speaker
from tests.actors.node.cluster._tls import secured, tls
from tests.transport.link._link_pair import RawPeer
from transport._framing._frame import Frame, Operation, read_frame
from transport.link import LinkSettings, TcpAddress
from transport.link._dialer import Dialer, Redial
from transport.link._handshake import Handshake
from transport.link._link import Link
from transport.link._links import Links
from transport.link._outbox import Lane
from transport.link._settings import Identity

WITHIN = 60.0
"""The timeout in seconds, generous for loaded machines."""

TOKEN = b"a token for tests"  # must match the token of `RawPeer`


@attrs.frozen
class TargetNode:
    """The node under test."""

    node: Node
    address: TcpAddress
    heard: list[str]


@asynccontextmanager
async def bank(settings: NodeSettings, friend: NodeSettings) -> AsyncGenerator[TargetNode]:
    """Run the node with a healthy peer whose continuous requests must all succeed."""
    async with open_system(shutdown_within=5) as system, open_system(shutdown_within=5) as other:
        heard: list[str] = []
        node = Node(settings)
        node.export(await system.spawn(Speaker, "bank", heard, name="speaker"), "speaker")
        await system.supervise(one_for_one(), Child(NodeActor, node, name="node"))
        (address,) = node.addresses
        assert isinstance(address, TcpAddress)
        there = Node(attrs.evolve(friend, seeds=[address]))
        await other.supervise(one_for_one(), Child(NodeActor, there, name="node"))
        with trio.fail_after(WITHIN):
            speaker = await there.find("speaker", Speaker, at="bank")
        asked = 0

        async def ask() -> None:
            nonlocal asked
            while True:
                with trio.fail_after(WITHIN):
                    assert await speaker.ask(Echo("friend")) == "bank: friend"
                asked += 1
                await trio.sleep(0.005)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(ask)
            before = node.home_.sessions["friend"].id
            yield TargetNode(node, address, heard)
            now = asked
            await eventually(lambda: asked > now + 3, within=WITHIN)
            assert speaker.alive
            assert node.home_.sessions["friend"].id == before
            nursery.cancel_scope.cancel()


@asynccontextmanager
async def loopback() -> AsyncGenerator[TargetNode]:
    """Run the node on loopback with a token."""
    settings = NodeSettings("bank", listen=["tcp://127.0.0.1:0"], token=TOKEN, fingerprint="v1")
    async with bank(settings, NodeSettings("friend", token=TOKEN, fingerprint="v1")) as found:
        yield found


@pytest.mark.parametrize(
    ("wrong", "code"),
    [
        ({"token": b"another token...."}, "token"),
        ({"token": b""}, "token"),
        ({"cluster": "elsewhere"}, "cluster"),
        ({"fingerprint": "v2"}, "fingerprint"),
        ({"versions": (7, 9)}, "version"),
    ],
)
async def test_rejected_peer_receives_reason(wrong: dict[str, Any], code: str) -> None:
    async with loopback() as there, trio.open_nursery() as nursery:
        me = Identity(**{"node": "stranger", "token": TOKEN, "fingerprint": "v1", **wrong})
        links = Links(attrs.evolve(me, token=TOKEN), lambda *_: None)
        dialer = Dialer(links, there.address, redial=Redial(least=0.01, most=0.02))
        links.me = me
        nursery.start_soon(dialer.run)
        await eventually(lambda: there.node.refused[code] > 1, WITHIN)
        await eventually(lambda: getattr(dialer.failure, "code", None) == code, WITHIN)
        assert there.node.others == ("friend",)
        nursery.cancel_scope.cancel()


async def test_certificate_determines_node_name_and_grants() -> None:
    authority = trustme.CA()
    settings = secured(authority, "bank", listen=["tcp://127.0.0.1:0"], grants={"admin": {"stop"}})
    async with bank(settings, secured(authority, "friend")) as there, trio.open_nursery() as nursery:
        victim = await there.node.home_.system.public.spawn(Speaker, "bank", [], name="victim")
        there.node.export(victim, "victim")

        async def dial(settings: NodeSettings, ready: Callable[[Node], Awaitable[object]]) -> None:
            async with open_system(shutdown_within=5) as system:
                node = Node(attrs.evolve(settings, seeds=[there.address]))
                await system.supervise(one_for_one(), Child(NodeActor, node))
                await ready(node)

        def refused(code: str) -> Callable[[Node], Awaitable[object]]:
            return lambda _: eventually(lambda: there.node.refused[code], within=WITHIN)

        async def stop(node: Node) -> None:
            await (await node.find("victim", Speaker, at="bank")).stop()

        async def may_not(node: Node) -> None:
            with pytest.raises(NotGranted):
                await stop(node)
            assert victim.alive

        await dial(NodeSettings("admin", **tls(authority, "guest")), refused("certificate"))
        await dial(NodeSettings("admin", **tls(trustme.CA(), "admin")), refused("tls"))
        await dial(secured(authority, "guest"), may_not)
        await dial(secured(authority, "admin"), stop)
        assert not victim.alive
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize(
    "data",
    [b"GET / HTTP/1.1\r\nHost: x\r\n\r\n", b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03", bytes(range(256)) * 64],
    ids=["http", "tls", "noise"],
)
async def test_garbage_before_the_handshake(data: bytes) -> None:
    async with loopback() as there:
        async with await trio.open_tcp_stream("127.0.0.1", there.address.port) as stream:
            await stream.send_all(data)
            await eventually(
                lambda: sum(there.node.refused[code] for code in ("garbled", "connect", "tls")) == 1, WITHIN
            )
        assert there.node.others == ("friend",)


async def test_garbage_in_the_handshake_and_after_it() -> None:
    settings = NodeSettings("bank", listen=["tcp://127.0.0.1:0"], token=TOKEN)
    async with bank(settings, NodeSettings("friend", token=TOKEN)) as there:
        for is_linked in (False, True):
            stream = await trio.open_tcp_stream("127.0.0.1", there.address.port)
            raw = RawPeer(stream, dials=True)
            if is_linked:
                await raw.greet()
                await eventually(lambda: len(there.node.sessions_.links) == 2, WITHIN)
            else:
                await raw.upgrade()
            await raw.send(BytesMessage(data=b"\x01\xff\xff\xff\xff no bundle"))
            while not isinstance(event := await raw.next(), CloseConnection):
                assert event is not None
            assert event.code == (1002 if is_linked else 4000)
            await stream.aclose()
        await eventually(lambda: there.node.others == ("friend",), WITHIN)
        assert there.node.refused["garbled"] == 1


class MisbehavingPeer:
    """An authenticated peer that sends arbitrary frames."""

    def __init__(self, there: TargetNode) -> None:
        self.links = Links(Identity("rogue", token=TOKEN, fingerprint="v1"), self._receive)
        self.dialer = Dialer(self.links, there.address, redial=Redial(least=0.01, most=0.02))
        self.came: list[Frame] = []

    def _receive(self, _: Link, data: bytes, __: Lane) -> None:
        frame = read_frame(data, 0)
        if frame is not None:
            self.came.append(frame)

    async def link(self) -> Link:
        """A link with a session."""
        link: Link = await eventually(lambda: self.links.to("bank"), WITHIN)
        link.press(Frame(Operation.SESSION, meta=pack(SessionOffer(0, 7))))
        await self.answer(Operation.SESSION)
        return link

    async def answer(self, operation: Operation, id: int = 0) -> Frame:
        """Wait for the frame with this ID."""
        found: list[Frame] = await eventually(
            lambda: [frame for frame in self.came if (frame.operation, frame.id) == (operation, id)], WITHIN
        )
        return found[0]

    async def speaker(self, link: Link) -> str:
        """Return the address of the target node's echo actor."""
        link.press(Frame(Operation.FIND, 1, meta=pack(Find("speaker", "Speaker"))))
        return msgspec.msgpack.decode((await self.answer(Operation.REPLY, 1)).meta, type=Found).address


async def test_invalid_frames_are_dropped_until_link_is_aborted() -> None:
    async with loopback() as there, trio.open_nursery() as nursery:
        rogue = MisbehavingPeer(there)
        nursery.start_soon(rogue.dialer.run)
        link = await rogue.link()
        speaker = await rogue.speaker(link)
        name = f"{Echo.__module__}.{Echo.__qualname__}"
        bad = {
            10: Frame(99, 10),  # an unknown kind of frame
            11: Frame(Operation.ASK, 11, speaker, meta=pack(["no.such.Class", {}])),
            12: Frame(Operation.ASK, 12, speaker, meta=pack([name, {"text": 7}])),  # of the wrong type
            13: Frame(Operation.ASK, 13, speaker, meta=pack([name, {}])),  # a field is missing
            14: Frame(Operation.ASK, 14, speaker, meta=b"\xc1"),
            15: Frame(Operation.ASK, 15, "/nobody#9", meta=pack([name, {"text": "x"}])),
            16: Frame(Operation.FIND, 16, meta=pack(Find("nothing", "Speaker"))),
        }
        for frame in bad.values():
            link.press(frame)
        for id in bad:
            assert read_error((await rogue.answer(Operation.ERROR, id)).meta).code
        link.press(Frame(Operation.ASK, 20, speaker, meta=pack([name, {"text": "still here"}])))
        await rogue.answer(Operation.REPLY, 20)
        assert there.heard.count("still here") == 1
        for _ in range(MAX_INVALID_FRAMES):
            link.press(Frame(Operation.FIND, 30, meta=b"\xc1"))
        await eventually(lambda: link.lost, WITHIN)
        nursery.cancel_scope.cancel()


async def test_oversized_input_closes_only_its_link() -> None:
    settings = NodeSettings("bank", listen=["tcp://127.0.0.1:0"], token=TOKEN, fingerprint="v1")
    async with bank(settings, NodeSettings("friend", token=TOKEN, fingerprint="v1")) as there:
        raw = RawPeer(await trio.open_tcp_stream("127.0.0.1", there.address.port), dials=True)
        raw.greeting = Handshake(Identity("raw", token=TOKEN, fingerprint="v1"), 1 << 22, dials=True)
        await raw.greet()
        with suppress(trio.BrokenResourceError):
            await raw.send(BytesMessage(data=bytes(8 << 20)))
        await raw.drain()
        await raw.stream.aclose()
        await eventually(lambda: there.node.others == ("friend",), WITHIN)


async def test_node_survives_unauthenticated_connection_flood() -> None:
    links = LinkSettings(handshake=1.0, close=0.1)
    settings = NodeSettings("bank", listen=["tcp://127.0.0.1:0"], token=TOKEN, links=links)
    async with bank(settings, NodeSettings("friend", token=TOKEN)) as there:
        strangers = [await trio.open_tcp_stream("127.0.0.1", there.address.port) for _ in range(100)]
        # The limit is 16 per address, including the healthy peer. On a slow machine, some time out
        # before the last ones come.
        await eventually(lambda: there.node.refused.total() == 100, WITHIN)
        found = take_snapshot(there.node).strangers
        assert found.keys() == {"full", "late"}
        assert found["late"] >= 15
        for stream in strangers:
            await stream.aclose()
        assert there.node.others == ("friend",)


@pytest.mark.parametrize(
    ("setting", "value", "problem"),
    [
        ("tls_server", "bank.pem", "must be an ssl.SSLContext"),
        ("tls_server", ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), "other side"),
        ("tls_client", ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), "other side"),
    ],
)
def test_wrong_tls_context_is_refused(setting, value, problem):
    with pytest.raises(InvalidSetting, match=f"{setting} .*{problem}"):
        NodeSettings("bank", **{setting: value})
