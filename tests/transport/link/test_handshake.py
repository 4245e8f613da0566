"""Mutual authentication, and the errors of a failed handshake on both sides."""

from typing import Any

import attrs
import pytest
import trio
import trio.testing
from hypothesis import given, strategies as st

from tests.transport.link._link_pair import TOKEN, identity
from tools.conformance import ROOT
from transport.link import HandshakeFailed
from transport.link._handshake import Handshake
from transport.link._link import Link
from transport.link._outbox import Lane
from transport.link._settings import Identity


async def run_handshake(one: Identity, other: Identity) -> list[HandshakeFailed | None]:
    """Run a handshake, and return the errors of the dialer and the acceptor."""
    raised: list[HandshakeFailed | None] = [None, None]

    def ignore(link: Link, frame: bytes, lane: Lane) -> None:
        pass

    async def run(index: int, stream: trio.abc.Stream, me: Identity) -> None:
        link = Link(stream, me, ignore, dials=index == 0)
        try:
            async with trio.open_nursery() as nursery:
                await nursery.start(link.run)
                link.close()
        except* HandshakeFailed as group:
            (raised[index],) = group.exceptions  # type: ignore[assignment]

    async with trio.open_nursery() as nursery:
        for index, (stream, me) in enumerate(zip(trio.testing.memory_stream_pair(), (one, other), strict=True)):
            nursery.start_soon(run, index, stream, me)
    return raised


MISTAKES: dict[str, tuple[dict[str, Any], str]] = {
    "token": ({"token": b"another token......"}, "token"),
    "no token": ({"token": b""}, "token"),
    "cluster": ({"cluster": "other"}, "cluster"),
    "fingerprint": ({"fingerprint": "other"}, "fingerprint"),
    "version": ({"versions": (2, 9)}, "version"),
    "node": ({"node": "a"}, "own"),
}


@pytest.mark.parametrize("turned", [False, True])
@pytest.mark.parametrize(("change", "code"), MISTAKES.values(), ids=MISTAKES)
async def test_handshake_error_reaches_both_sides(
    autojump_clock: trio.testing.MockClock, change: dict[str, Any], code: str, turned: bool
) -> None:
    pair = [identity("a"), attrs.evolve(identity("b"), **change)]
    began = trio.current_time()
    raised = await run_handshake(*(reversed(pair) if turned else pair))
    assert [exc and exc.code for exc in raised] == [code, code]
    assert sorted(exc.told for exc in raised if exc is not None) == [False, True]
    assert not any("token..." in str(exc) for exc in raised)
    assert trio.current_time() - began < 2


async def test_newest_common_version_is_negotiated(autojump_clock: trio.testing.MockClock) -> None:
    one, other = Handshake(identity("a", versions=(1, 3)), 1, dials=True), Handshake(identity("b"), 1, dials=False)
    talk(one, other)
    assert one.peer is not None
    assert other.peer is not None
    assert (one.peer.version, one.peer.node, one.peer.dialed) == (1, "b", True)
    assert (other.peer.version, other.peer.node, other.peer.dialed) == (1, "a", False)


@pytest.mark.parametrize(("name", "limit"), [("hello-1", 0), ("hello-1.1", 1 << 20)])
def test_released_hellos_are_accepted(name: str, limit: int) -> None:
    acceptor = Handshake(identity("b"), 1, dials=False)
    acceptor.receive((ROOT / "tests" / "formats" / name).read_bytes())
    assert (acceptor.claimed, acceptor.peer_limit) == ("a", limit)


def talk(dialer: Handshake, acceptor: Handshake) -> list[bytes]:
    said = [dialer.begin()]
    sides = (acceptor, dialer)
    while said[-1]:
        said.append(sides[(len(said) - 1) % 2].receive(said[-1]))
    return said


def test_the_token_is_never_sent_and_no_proof_can_be_used_again() -> None:
    one = talk(Handshake(identity("a"), 1, dials=True), Handshake(identity("b"), 1, dials=False))
    other = talk(Handshake(identity("a"), 1, dials=True), Handshake(identity("b"), 1, dials=False))
    assert not any(TOKEN in message for message in one)
    assert len(set(one[:4] + other[:4])) == 8
    acceptor = Handshake(identity("b"), 1, dials=False)
    acceptor.receive(one[0])  # Replay the hello and its proof.
    with pytest.raises(HandshakeFailed, check=lambda error: error.code == "token"):
        acceptor.receive(one[2])


def test_reflected_proof_is_rejected() -> None:
    dialer = Handshake(identity("a"), 1, dials=True)
    stranger = Handshake(identity("b", token=b"guessed, and wrongly"), 1, dials=False)
    proof = dialer.receive(stranger.receive(dialer.begin()))
    with pytest.raises(HandshakeFailed, check=lambda error: error.code == "token"):
        dialer.receive(proof)
    assert dialer.peer is None


def test_unauthenticated_client_receives_no_proof() -> None:
    """A proof sent to an unauthenticated client would allow offline guessing of the token."""
    stranger = Handshake(identity("x", token=b"guessed, and wrongly"), 1, dials=True)
    acceptor = Handshake(identity("b"), 1, dials=False)
    with pytest.raises(HandshakeFailed, check=lambda error: error.code == "token"):
        acceptor.receive(stranger.receive(acceptor.receive(stranger.begin())))


@given(st.binary(max_size=300), st.booleans(), st.integers(0, 2))
def test_arbitrary_handshake_bytes_raise_a_typed_error(data: bytes, dials: bool, position: int) -> None:
    ours, theirs = Handshake(identity("a"), 1, dials=dials), Handshake(identity("b"), 1, dials=not dials)
    if position and dials:
        ours.receive(theirs.receive(ours.begin()))
    elif position:
        ours.receive(theirs.begin())
    with pytest.raises(HandshakeFailed, check=lambda error: error.code == "garbled"):
        ours.receive(data)
    with pytest.raises(HandshakeFailed, check=lambda error: error.code == "garbled"):
        ours.receive(b"\x91" * 4000 + b"\x00")
    assert ours.peer is None
