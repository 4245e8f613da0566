"""Links over real sockets, where frames can be written without the writer task."""

import math
from contextlib import asynccontextmanager

import pytest
import trio

from tests.transport.link._link_pair import identity
from transport._framing._frame import Frame, Operation
from transport.link import LinkSettings
from transport.link._errors import Why
from transport.link._link import Link
from transport.link._outbox import Lane

# No heartbeat may wake the writer, because that would hide a missed wake-up.
SETTINGS = LinkSettings(beat=600, dead=2400, handshake=600, close=600)


@asynccontextmanager
async def echo_link(**callbacks):
    """Yield a link to a peer that echoes each frame, the echoes, and the link's socket. Send buffers are small."""
    ours, theirs = trio.socket.socketpair()
    for end in (ours, theirs):
        end.setsockopt(trio.socket.SOL_SOCKET, trio.socket.SO_SNDBUF, 4096)
    received, echoes = trio.open_memory_channel(math.inf)

    def receive(link, frame, lane):
        received.send_nowait(frame)

    link = Link(trio.SocketStream(ours), identity("a"), receive, dials=True, settings=SETTINGS, **callbacks)
    peer = Link(trio.SocketStream(theirs), identity("b"), Link.press, dials=False, settings=SETTINGS)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(peer.run)
        await nursery.start(link.run)
        for _ in range(3):
            link.post(b"warm-up")
            await echoes.receive()
        yield link, echoes, ours
        link.close()


async def test_sequential_request_is_written_without_yielding():
    async with echo_link() as (link, echoes, _):
        first, second = link.post(b"first"), link.post(b"second")
        assert link.has_left(first)
        assert not link.has_left(second)  # the rest of a burst is batched
        assert [await echoes.receive(), await echoes.receive()] == [b"first", b"second"]


@pytest.mark.parametrize("lane", Lane)
@pytest.mark.parametrize("in_flight", [1, 8])
async def test_partial_writes_keep_frames_whole_and_in_order(lane, in_flight):
    async with echo_link() as (link, echoes, _):
        for size in (30_000, 1, 200, 5_000, 30_000, 1):
            frames = [bytes([number]) * size for number in range(in_flight)]
            for frame in frames:
                link.post(frame, lane)
            assert [await echoes.receive() for _ in frames] == frames
    assert link.heard_out


async def test_expired_frame_is_reported_after_post_returns():
    expired = trio.Event()
    async with echo_link(expired=lambda link, frame: expired.set()) as (link, _, _):
        link.post(Frame(Operation.ASK, 1, deadline=trio.current_time() - 1))
        assert not expired.is_set()
        await expired.wait()


@pytest.mark.parametrize("fault", ["shutdown", "close"])
async def test_write_error_breaks_the_link_and_is_not_raised_by_post(fault):
    async with echo_link() as (link, _, socket):
        if fault == "close":
            socket.close()
        else:
            socket.shutdown(trio.socket.SHUT_WR)
        link.post(b"lost")
        while link.lost is None:
            await trio.lowlevel.checkpoint()
    assert link.lost.why is Why.BROKEN
