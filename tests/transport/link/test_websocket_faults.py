"""Known WebSocket failure modes. A link must fail in bounded time, report the reason, and affect nothing else."""

import socket
import ssl
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path

import pytest
import trio
import trio.testing
import trustme
from trio_websocket import WebSocketConnection
from wsproto.events import AcceptConnection, BytesMessage, CloseConnection, Ping, Pong, RejectConnection, Request

from actors.testing import eventually
from tests.transport.link._link_pair import LinkEnd, RawPeer, identity, link_to_raw_peer, linked, post_when_possible
from transport._framing._bundle import PIECE, item
from transport.link import HandshakeFailed, LinkLost, LinkSettings, TcpAddress, UnixAddress
from transport.link._acceptor import Acceptor
from transport.link._address import connect
from transport.link._errors import Why
from transport.link._link import Link
from transport.link._links import Links
from transport.link._outbox import Lane
from transport.link._websocket import MAX_MESSAGE_BYTES, PATH, REPLACED, SUBPROTOCOL

CLOSE = LinkSettings().close


def ignore(link: Link, frame: bytes, lane: Lane) -> None:
    pass


def streams() -> tuple[trio.SocketStream, trio.SocketStream]:
    """Create a stream pair with real socket buffers."""
    one, other = (trio.SocketStream(trio.socket.from_stdlib_socket(end)) for end in socket.socketpair())
    return one, other


def test_overridden_websocket_methods_exist() -> None:
    for name in REPLACED:
        assert callable(getattr(WebSocketConnection, name))


async def test_saturated_peers_do_not_deadlock() -> None:
    ours, theirs = streams()
    came = {"a": 0, "b": 0}

    def count(link: Link, frame: bytes, lane: Lane) -> None:
        assert link.peer is not None
        came[link.peer.node] += 1

    settings = LinkSettings(beat=0.01, dead=30)
    one = Link(ours, identity("a"), count, dials=True, settings=settings)
    other = Link(theirs, identity("b"), count, dials=False, settings=settings)

    async def flood(link: Link) -> None:
        for _ in range(40):
            await post_when_possible(link, bytes(1 << 20))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(other.run)
        await nursery.start(one.run)
        nursery.start_soon(flood, one)
        nursery.start_soon(flood, other)
        await eventually(lambda: came == {"a": 40, "b": 40}, within=60)
        one.close()


async def test_ping_is_answered_while_peer_is_not_reading(autojump_clock: trio.testing.MockClock) -> None:
    async def play(raw: RawPeer) -> None:
        await raw.greet()
        for _ in range(3):
            await raw.send(BytesMessage(data=b"\x01"))  # bundles without a frame
        await raw.send(Ping(payload=b"there?"))
        while not isinstance(event := await raw.next(), Pong):
            assert event is not None
        assert event.payload == b"there?"
        await raw.send(CloseConnection(code=1000))

    end, _, took = await link_to_raw_peer(play)
    assert end.link.lost is not None
    assert end.link.lost.why is Why.PEER_CLOSED
    assert took < 1


async def test_ping_flood_closes_link(autojump_clock: trio.testing.MockClock) -> None:
    async def play(raw: RawPeer) -> None:
        await raw.greet()
        for _ in range(2000):
            await raw.send(Ping(payload=bytes(125)))
        await trio.sleep_forever()

    ours, theirs = trio.testing.lockstep_stream_pair()  # a write waits until it is read
    link = Link(ours, identity("a"), ignore, dials=True)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(play, RawPeer(theirs))
        with trio.fail_after(10):
            await link.run()
        nursery.cancel_scope.cancel()
    assert link.lost is not None
    assert link.lost.why is Why.VIOLATION


async def test_half_open_connection_times_out(autojump_clock: trio.testing.MockClock) -> None:
    async def play(raw: RawPeer) -> None:
        await raw.greet()
        await trio.sleep_forever()

    end, _, took = await link_to_raw_peer(play)
    assert end.link.lost is not None
    assert end.link.lost.why is Why.SILENT
    assert 5 <= took < 6.5


async def test_disconnect_during_handshake_fails_immediately(autojump_clock: trio.testing.MockClock) -> None:
    async def play(raw: RawPeer) -> None:
        await raw.next()
        await raw.stream.aclose()

    _, raised, took = await link_to_raw_peer(play)
    assert raised.code == "connect"
    assert took == 0


async def test_http_rejection_reaches_only_caller(autojump_clock: trio.testing.MockClock) -> None:
    async def play(raw: RawPeer) -> None:
        await raw.next()
        await raw.send(RejectConnection(status_code=403, headers=[(b"content-length", b"0")]))
        await trio.sleep_forever()

    _, raised, took = await link_to_raw_peer(play)
    assert raised.code == "garbled"
    assert "403" in str(raised)
    assert took <= CLOSE


async def test_oversized_message_closes_link(autojump_clock: trio.testing.MockClock) -> None:
    seen: list[object] = []

    async def play(raw: RawPeer) -> None:
        await raw.greet()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(raw.send, BytesMessage(data=bytes(MAX_MESSAGE_BYTES + 1)))
            while not isinstance(event := await raw.next(), CloseConnection):
                assert event is not None
            seen.append(event.code)
            nursery.cancel_scope.cancel()

    end, _, took = await link_to_raw_peer(play)
    assert end.link.lost is not None
    assert end.link.lost.why is Why.VIOLATION
    assert seen == [1009]
    assert took <= CLOSE


BAD_FRAMES = {
    "a reserved opcode": b"\x83\x00",
    "a reserved bit": b"\xc2\x00",
    "a masked frame of a server": b"\x82\x81\0\0\0\0\x01",
    "a long ping": b"\x89\x7e\x01\x00" + bytes(256),
    "text": b"\x81\x02hi",
    "a message that is no bundle": b"\x82\x02no",
    "a bundle of another version": b"\x82\x01\x02",
    "a length that lies": b"\x82\x05\x01\x09\x00\x00\x00",
    "a heartbeat that is none": b"\x82\x05\x01\x00\x00\x00\x30",
    "something of the link that is unknown": b"\x82\x05\x01\x00\x00\x00\x70",
}


@pytest.mark.parametrize("frame", BAD_FRAMES.values(), ids=BAD_FRAMES)
async def test_invalid_websocket_frame_closes_link(autojump_clock: trio.testing.MockClock, frame: bytes) -> None:
    told: list[object] = []

    async def play(raw: RawPeer) -> None:
        await raw.greet()
        await raw.stream.send_all(frame)
        while not isinstance(event := await raw.next(), CloseConnection):
            assert event is not None
        told.append(event)
        await trio.sleep_forever()

    end, _, took = await link_to_raw_peer(play)
    assert end.link.lost is not None
    assert end.link.lost.why is Why.VIOLATION
    assert len(told) == 1
    assert took <= CLOSE


async def test_input_after_violation_is_discarded(autojump_clock: trio.testing.MockClock) -> None:
    async def play(raw: RawPeer) -> None:
        await raw.greet()
        await raw.stream.send_all(b"\x83\x00")
        while True:
            await raw.stream.send_all(bytes(1 << 16))

    end, _, took = await link_to_raw_peer(play)
    assert end.link.lost is not None
    assert end.link.lost.why is Why.VIOLATION
    assert end.link.stats().bytes_received < 2 << 20
    assert took <= CLOSE


async def test_exceeding_bulk_credit_closes_link(autojump_clock: trio.testing.MockClock) -> None:
    async def play(raw: RawPeer) -> None:
        await raw.greet()
        for _ in range(3):
            await raw.send(BytesMessage(data=b"\x01" + item(PIECE, bytes(2000))))
        await raw.drain()

    async def patient(raw: RawPeer) -> None:
        end.link.hold(1 << 20)
        await play(raw)

    ours, theirs = trio.testing.memory_stream_pair()
    end = LinkEnd(ours, "a", dials=True, settings=LinkSettings(window=4096))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(patient, RawPeer(theirs))
        await end.link.run()
        nursery.cancel_scope.cancel()
    assert end.link.lost is not None
    assert "granted" in end.link.lost.detail


async def test_close_frame_without_eof_closes_link(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async def play(raw: RawPeer) -> None:
        await raw.greet()
        await raw.send(CloseConnection(code=1001, reason="going"))
        await trio.sleep_forever()

    end, _, took = await link_to_raw_peer(play)
    assert end.link.lost == LinkLostMatcher("raw", Why.PEER_CLOSED, "1001 going")
    assert took <= CLOSE


class LinkLostMatcher:
    """A matcher that compares equal to the expected `LinkLost`."""

    def __init__(self, *args: object) -> None:
        self.args = args

    def __eq__(self, other: object) -> bool:
        return type(other) is LinkLost and other.args == self.args

    __hash__ = None  # type: ignore[assignment]


GARBAGE = {
    "a wrong key": (
        b"HTTP/1.1 101 Switching\r\nUpgrade: websocket\r\nConnection: upgrade\r\nSec-WebSocket-Accept: bad\r\n\r\n"
    ),
    "no HTTP": b"220 mail.example ESMTP\r\n\r\n",
    "bytes": bytes(range(256)),
    "more than a handshake needs": b"HTTP/1.1 101 Switching\r\nx: " + b"y" * 9000,
}


@pytest.mark.parametrize("answer", GARBAGE.values(), ids=GARBAGE)
async def test_invalid_handshake_reports_reason(autojump_clock: trio.testing.MockClock, answer: bytes) -> None:
    async def play(raw: RawPeer) -> None:
        await raw.next()
        await raw.stream.send_all(answer)
        await trio.sleep_forever()

    _, raised, took = await link_to_raw_peer(play)
    assert raised.code == "garbled"
    assert took <= CLOSE


async def test_ping_racing_with_close_is_harmless(autojump_clock: trio.testing.MockClock) -> None:
    ours, theirs = trio.testing.memory_stream_pair()
    link = Link(ours, identity("a"), ignore, dials=True)

    async def play(raw: RawPeer) -> None:
        await raw.greet()
        await eventually(lambda: link.is_up)
        link.close()
        while not isinstance(event := await raw.next(), CloseConnection):
            assert event is not None
        await raw.stream.send_all(b"\x89\x00")  # was in flight when the peer's close arrived
        await raw.send(event.response())

    async with trio.open_nursery() as nursery:
        nursery.start_soon(play, RawPeer(theirs))
        await link.run()
    assert link.lost is not None
    assert link.lost.why is Why.CLOSED


async def test_links_work_over_unix_sockets(tmp_path: Path) -> None:
    came: list[bytes] = []
    links = Links(identity("b", token=b""), lambda link, frame, lane: came.append(frame))
    async with trio.open_nursery() as nursery:
        address = await nursery.start(Acceptor(links, UnixAddress(str(tmp_path / "node"))).run)
        me = identity("a", token=b"")
        link = Link(await connect(address, me, None, None), me, ignore, dials=True)
        await nursery.start(link.run)
        link.post(b"hello")
        await eventually(lambda: came == [b"hello"])
        nursery.cancel_scope.cancel()
    assert not await trio.Path(tmp_path / "node").exists()


async def test_wrong_certificate_fails_immediately() -> None:
    authority = trustme.CA()
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert("other.example").configure_cert(server)
    client = ssl.create_default_context()
    authority.configure_trust(client)
    acceptor = Acceptor(Links(identity("b"), ignore), TcpAddress("127.0.0.1", 0), tls=server)
    async with trio.open_nursery() as nursery:
        address = await nursery.start(acceptor.run)
        with trio.fail_after(4), pytest.raises(HandshakeFailed, check=lambda error: error.code == "tls") as caught:
            await connect(address, identity("a"), client, None)
        assert isinstance(caught.value.__cause__, ssl.SSLCertVerificationError)
        await eventually(lambda: acceptor.refused == {"tls": 1})
        nursery.cancel_scope.cancel()


async def test_plain_http_request_leaks_nothing() -> None:
    acceptor = Acceptor(Links(identity("b"), ignore), TcpAddress("127.0.0.1", 0))
    async with trio.open_nursery() as nursery:
        address = await nursery.start(acceptor.run)
        before = trio.lowlevel.current_statistics().tasks_living

        async def ask() -> None:
            async with await trio.open_tcp_stream(address.host, address.port) as stream:
                await stream.send_all(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
                assert bytes(await stream.receive_some()).startswith(b"HTTP/1.1 400 ")

        async with trio.open_nursery() as asking:
            for _ in range(12):
                asking.start_soon(ask)
        await eventually(lambda: acceptor.connections == 0)
        assert trio.lowlevel.current_statistics().tasks_living == before
        assert acceptor.refused == {"garbled": 12}
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize("size", [0, 1])
async def test_fragmented_message_is_rejected(autojump_clock: trio.testing.MockClock, size: int) -> None:
    async def play(raw: RawPeer) -> None:
        await raw.greet()
        await raw.stream.send_all(b"\x02" + bytes([0x80 | size]) + bytes(4 + size))
        while not isinstance(event := await raw.next(), CloseConnection):
            assert event is not None
        assert event.code == 1002
        await raw.drain()

    end, _, took = await link_to_raw_peer(play, dials=False)
    assert end.link.lost is not None
    assert "fragments" in end.link.lost.detail
    assert took <= CLOSE


async def test_heartbeats_accumulate_no_ping_state(autojump_clock: trio.testing.MockClock) -> None:
    pings: list[object] = []

    async def play(raw: RawPeer) -> None:
        await raw.greet()
        while (event := await raw.next()) is not None:
            if isinstance(event, Ping):
                pings.append(event)
            if isinstance(event, CloseConnection):
                await raw.send(event.response())

    end, _, _ = await link_to_raw_peer(play)
    assert end.link.lost is not None
    assert end.link.lost.why is Why.SILENT  # it read five beats, and sent none
    assert pings == []
    async with linked() as (dialer, acceptor):
        await trio.sleep(50)
        assert dialer.link.is_up
        assert acceptor.link.is_up
        assert dialer.link.stats().control_queued == 0


@pytest.mark.actor_system(unread_failures=KeyError)
async def test_receive_callback_error_closes_only_its_link(caplog: pytest.LogCaptureFixture) -> None:
    def receive(link: Link, frame: bytes, lane: Lane) -> None:
        if frame == b"bad":
            raise KeyError("a mistake")  # the library would mistake a KeyError for one of its own

    links = Links(identity("server"), receive)
    async with trio.open_nursery() as nursery:
        address = await nursery.start(Acceptor(links, TcpAddress("127.0.0.1", 0)).run)
        ends: list[Link] = []
        for node in ("a", "b"):
            me = identity(node)
            link = Link(await connect(address, me, None, None), me, ignore, dials=True)
            await nursery.start(link.run)
            ends.append(link)
        ends[0].post(b"bad")
        await eventually(lambda: ends[0].lost)
        await eventually(lambda: len(links) == 1)
        ends[1].post(b"good")
        await eventually(lambda: [link.stats().frames_received for link in links] == [1])
        assert ends[1].is_up
        nursery.cancel_scope.cancel()
    assert "a mistake" in caplog.text


async def test_frame_racing_with_close_may_be_delivered(autojump_clock: trio.testing.MockClock) -> None:
    """A post that races the peer's close returns, and the link then reports which frames may have arrived."""
    async with linked() as (dialer, acceptor):
        sent = dialer.link.post(b"first")
        await eventually(lambda: acceptor.frames == [b"first"])
        acceptor.link.cut()
        late = dialer.link.post(b"second")
        await eventually(lambda: dialer.link.lost)
        later = dialer.link.post  # the link accepts no more frames
        with pytest.raises(LinkLost):
            later(b"third")
        assert acceptor.frames == [b"first"]
        assert dialer.link.has_left(sent)
        assert not dialer.link.has_left(late + 1)


REQUESTS: dict[str, tuple[str, list[str], list[tuple[bytes, bytes]], int]] = {
    "a page in a browser": (PATH, [SUBPROTOCOL], [(b"Origin", b"https://evil.example")], 403),
    "another path": ("/?token=abc", [SUBPROTOCOL], [], 404),
    "another protocol": (PATH, [], [], 400),
}


@pytest.mark.parametrize("request_", REQUESTS.values(), ids=REQUESTS)
async def test_non_node_upgrade_request_is_rejected(
    autojump_clock: trio.testing.MockClock, request_: tuple[str, list[str], list[tuple[bytes, bytes]], int]
) -> None:
    target, protocols, headers, status = request_

    async def play(raw: RawPeer) -> None:
        await raw.send(Request(host="b", target=target, subprotocols=protocols, extra_headers=headers))
        answer = await raw.next()
        assert not isinstance(answer, AcceptConnection)
        assert isinstance(answer, RejectConnection)
        assert answer.status_code == status

    _, raised, took = await link_to_raw_peer(play, dials=False)
    assert raised.code == "garbled"
    assert took <= CLOSE


async def _say_nothing(raw: RawPeer) -> None:
    await trio.sleep_forever()


async def _upgrade_only(raw: RawPeer) -> None:
    await raw.upgrade()
    await raw.drain()


async def _trickle(raw: RawPeer) -> None:
    while True:
        await raw.stream.send_all(b"G")
        await trio.sleep(0.5)


STALLS: dict[str, tuple[Callable[[RawPeer], Awaitable[None]], bool]] = {
    "silence, as a server": (_say_nothing, True),
    "silence, as a client": (_say_nothing, False),
    "no hello, as a server": (_upgrade_only, True),
    "no hello, as a client": (_upgrade_only, False),
    "a byte now and then": (_trickle, False),
}


@pytest.mark.parametrize(("play", "dials"), STALLS.values(), ids=STALLS)
async def test_link_handshake_times_out(
    autojump_clock: trio.testing.MockClock, play: Callable[[RawPeer], Awaitable[None]], dials: bool
) -> None:
    _, raised, took = await link_to_raw_peer(partial(play), dials=dials)
    assert isinstance(raised, HandshakeFailed)
    assert raised.code == "late"
    assert took <= 5 + CLOSE
