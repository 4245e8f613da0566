"""Ordering, backpressure, deadlines and closing of a link."""

import pytest
import trio
import trio.testing

from actors.testing import eventually
from tests.transport.link._link_pair import LinkEnd, RawPeer, identity, linked, post_when_possible
from transport._framing._frame import Frame, Operation, read_frame
from transport.link import FrameTooLarge, HandshakeFailed, LinkLost, LinkSettings, OutboxFull
from transport.link._errors import Why
from transport.link._link import Link
from transport.link._outbox import Lane


async def test_frames_come_whole_and_in_the_order_of_their_lane(autojump_clock: trio.testing.MockClock) -> None:
    async with linked() as (dialer, acceptor):
        small = [b"%d" % number for number in range(5000)]
        large = [bytes([number]) * (number * 70_001) for number in range(20)]
        for frame in small:
            dialer.link.post(frame)
        for frame in large:
            await post_when_possible(dialer.link, frame)
        acceptor.link.post(b"back")
        await eventually(lambda: len(acceptor.bulk) == 20)
        assert acceptor.frames == small
        assert acceptor.bulk == large
        await eventually(lambda: dialer.frames == [b"back"])
        stats = dialer.link.stats()
        assert (stats.frames_sent, stats.frames_received) == (5020, 1)
        assert stats.bytes_sent > sum(map(len, small + large))
        assert acceptor.link.stats().bytes_received == stats.bytes_sent


async def test_early_frames_wait_for_handshake(autojump_clock: trio.testing.MockClock) -> None:
    ours, theirs = trio.testing.memory_stream_pair()
    dialer, acceptor = LinkEnd(ours, "a", dials=True), LinkEnd(theirs, "b", dials=False)
    dialer.link.post(b"1")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(acceptor.link.run)
        await nursery.start(dialer.link.run)
        dialer.link.post(b"2")
        dialer.link.close()
    assert acceptor.frames == [b"1", b"2"]


async def test_lanes_have_independent_limits(autojump_clock: trio.testing.MockClock) -> None:
    ours, _ = trio.testing.memory_stream_pair()
    link = LinkEnd(ours, "a", dials=True, settings=LinkSettings(control_queue=1000, bulk_queue=1000)).link
    for lane in Lane:
        with pytest.raises(OutboxFull) as caught:
            for _ in range(100):
                link.post(bytes(100), lane)
        assert caught.value.queued >= 900
    with pytest.raises(FrameTooLarge):
        link.post(bytes(65537))


async def test_close_flushes_queued_frames(autojump_clock: trio.testing.MockClock) -> None:
    async with linked() as (dialer, acceptor):
        for number in range(1000):
            dialer.link.post(b"%d" % number)
        dialer.link.post(bytes(3 << 20), Lane.BULK)
        dialer.link.close()
        with pytest.raises(LinkLost):
            dialer.link.post(b"late")
    assert len(acceptor.frames) == 1000
    assert acceptor.bulk == [bytes(3 << 20)]
    assert acceptor.link.lost is not None
    assert acceptor.link.lost.why is Why.PEER_CLOSED


async def test_a_slow_consumer_of_bulk_stops_bulk_only(autojump_clock: trio.testing.MockClock) -> None:
    async with linked(LinkSettings(window=1 << 20)) as (dialer, acceptor):
        acceptor.link.hold(1 << 20)
        for _ in range(4):
            await post_when_possible(dialer.link, bytes(1 << 18))
        await eventually(lambda: len(acceptor.bulk) == 4)
        dialer.link.post(bytes(1 << 20), Lane.BULK)
        for number in range(10):
            dialer.link.post(b"%d" % number)
        await eventually(lambda: len(acceptor.frames) == 10)
        await trio.sleep(20)
        assert len(acceptor.bulk) == 4
        acceptor.link.let_go(1 << 20)
        await eventually(lambda: len(acceptor.bulk) == 5)


async def test_a_control_frame_does_not_wait_for_a_payload(autojump_clock: trio.testing.MockClock) -> None:
    """When the stream is read chunk by chunk, the control frame arrives before the rest of the payload."""
    async with linked() as (dialer, acceptor):
        dialer.link.post(bytes(3 << 20), Lane.BULK)
        await trio.lowlevel.checkpoint()
        dialer.link.post(b"now")
        await eventually(lambda: len(acceptor.lanes) == 2)
        assert acceptor.lanes == [Lane.CONTROL, Lane.BULK]


@pytest.mark.parametrize(("at_a_time", "messages"), [(1, 5), (3, 1)])
async def test_frame_bursts_are_batched(autojump_clock: trio.testing.MockClock, at_a_time: int, messages: int) -> None:
    async with linked() as (dialer, acceptor):
        await trio.sleep(0.5)
        before = acceptor.link.messages
        for _ in range(5):
            for _ in range(at_a_time):
                dialer.link.post(b"frame")
            await trio.lowlevel.checkpoint()
            if at_a_time == 1:
                await trio.testing.wait_all_tasks_blocked()
        await eventually(lambda: len(acceptor.frames) == 5 * at_a_time)
        assert acceptor.link.messages - before == messages


async def test_any_byte_counts_as_a_heartbeat(
    autojump_clock: trio.testing.MockClock,
) -> None:
    ours, theirs = trio.testing.memory_stream_pair()
    link = LinkEnd(ours, "a", dials=True).link
    raw = RawPeer(theirs)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(raw.greet)
        await nursery.start(link.run)
        await trio.sleep(3.5)
        await theirs.send_all(b"\x82")  # the beginning of a frame
        await trio.sleep(4.5)
        assert link.is_up
        nursery.cancel_scope.cancel()
    assert link.lost is not None
    assert link.lost.why is Why.CANCELLED


async def test_a_frame_over_the_limit_ends_the_link_that_brought_it(autojump_clock, monkeypatch) -> None:
    monkeypatch.setattr("transport.link._handshake.Handshake.peer_limit", 0)  # A faulty sender ignores it.
    ours, theirs = trio.testing.memory_stream_pair()
    dialer = LinkEnd(ours, "a", dials=True)
    acceptor = LinkEnd(theirs, "b", dials=False, settings=LinkSettings(bulk_frame=100_000))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(acceptor.link.run)
        await nursery.start(dialer.link.run)
        dialer.link.post(bytes(100_000), Lane.BULK)
        dialer.link.post(bytes(100_001), Lane.BULK)
    assert [len(frame) for frame in acceptor.bulk] == [100_000]
    assert acceptor.link.lost is not None
    assert acceptor.link.lost.why is Why.VIOLATION


async def test_the_peers_limit_applies_at_the_sender(autojump_clock, caplog) -> None:
    ours, theirs = trio.testing.memory_stream_pair()
    dialer = LinkEnd(ours, "a", dials=True)
    acceptor = LinkEnd(theirs, "b", dials=False, settings=LinkSettings(bulk_frame=100_000))
    for size in (1, 100_001, 100_000):  # The limit is not known yet.
        dialer.link.post(bytes(size), Lane.BULK)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(acceptor.link.run)
        await nursery.start(dialer.link.run)
        with pytest.raises(FrameTooLarge, match="bulk_frame on node 'b'"):
            dialer.link.post(bytes(100_001), Lane.BULK)
        dialer.link.post(bytes(2), Lane.BULK)
        dialer.link.close()
    assert [len(frame) for frame in acceptor.bulk] == [1, 100_000, 2]
    assert "Dropped a frame of 100001 bytes" in caplog.text


async def test_a_link_measures_the_round_trip(autojump_clock: trio.testing.MockClock) -> None:
    async with linked() as (dialer, acceptor):
        await trio.sleep(5)
        assert dialer.link.stats().round_trip == 0  # Memory streams have no latency.
        assert acceptor.link.stats().round_trip == 0


def test_incarnation_is_random() -> None:
    assert identity("a").incarnation != identity("a").incarnation


async def test_a_process_that_was_paused_does_not_declare_its_peers_dead(mock_clock: trio.testing.MockClock) -> None:
    """Both ends resume long after the heartbeat timeout."""
    ours, theirs = trio.testing.memory_stream_pair()
    ends = LinkEnd(ours, "a", dials=True), LinkEnd(theirs, "b", dials=False)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(ends[1].link.run)
        await nursery.start(ends[0].link.run)
        for seconds in (600, 1, 1, 600, 1):
            mock_clock.jump(seconds)
            await trio.testing.wait_all_tasks_blocked()
            assert all(end.link.is_up for end in ends)
        nursery.cancel_scope.cancel()


async def test_close_before_handshake_fails_immediately(autojump_clock: trio.testing.MockClock) -> None:
    ours, _ = trio.testing.memory_stream_pair()
    link = LinkEnd(ours, "a", dials=True).link

    async def close() -> None:
        await trio.testing.wait_all_tasks_blocked()
        link.close()

    began = trio.current_time()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(close)
        with pytest.raises(HandshakeFailed, check=lambda error: error.code == "connect"):
            await link.run()
    assert trio.current_time() - began <= LinkSettings().close


@pytest.mark.parametrize("why", [Why.SILENT, Why.BROKEN])
async def test_cut_sends_no_close_frame(autojump_clock: trio.testing.MockClock, why: Why) -> None:
    async with linked() as (dialer, acceptor):
        dialer.link.cut(why)
        await eventually(lambda: acceptor.link.lost)
        assert acceptor.link.lost is not None
        assert acceptor.link.lost.why is Why.BROKEN


async def test_close_times_out_if_peer_does_not_read(autojump_clock: trio.testing.MockClock) -> None:
    ours, theirs = trio.testing.lockstep_stream_pair()  # a write waits until it is read
    link = LinkEnd(ours, "a", dials=True).link
    async with trio.open_nursery() as nursery:
        nursery.start_soon(RawPeer(theirs).greet)
        await nursery.start(link.run)
        for _ in range(10):
            link.post(bytes(60_000))
        began = trio.current_time()
        link.close()
    assert trio.current_time() - began == LinkSettings().close
    assert link.has_left(1)
    assert not link.has_left(10)


async def test_queue_time_counts_against_frame_deadline(
    autojump_clock: trio.testing.MockClock,
) -> None:
    """The frame is posted three seconds before the link connects."""
    ours, theirs = trio.testing.memory_stream_pair()
    expired: list[tuple[Link, Frame]] = []

    def expire(link: Link, frame: Frame) -> None:
        expired.append((link, frame))
        link.post(b"sorry")  # must wake the idle writer

    rare = LinkSettings(beat=100, dead=300)  # no heartbeat wakes the writer
    acceptor = LinkEnd(theirs, "b", dials=False, settings=rare)
    link = Link(ours, identity("a"), lambda *_: None, dials=True, settings=rare, expired=expire)
    now = trio.current_time()
    late, timely = (Frame(Operation.ASK, id, deadline=now + id) for id in (2, 10))
    for lane in Lane:
        link.post(late, lane)
    link.post(timely)
    await trio.sleep(3)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(acceptor.link.run)
        await nursery.start(link.run)
        await eventually(lambda: len(acceptor.frames) == 3)
        link.post(Frame(Operation.ASK, 3, deadline=now), Lane.BULK)
        await eventually(lambda: len(acceptor.frames) == 4)
        assert trio.current_time() < now + 50
        link.close()
    assert expired == [(link, late), (link, late), (link, Frame(Operation.ASK, 3, deadline=now))]
    arrived = read_frame(acceptor.frames[0], 0)
    assert arrived is not None
    assert (arrived.id, arrived.deadline) == (10, 7)
    assert acceptor.frames[1:] == [b"sorry"] * 3
    assert acceptor.bulk == []
    assert (link.stats().frames_sent, link.stats().frames_expired) == (4, 3)


@pytest.mark.actor_system(unread_failures=IndexError)
async def test_expired_callback_error_closes_link(
    autojump_clock: trio.testing.MockClock,
) -> None:
    ours, theirs = trio.testing.memory_stream_pair()
    acceptor = LinkEnd(theirs, "b", dials=False)
    link = Link(ours, identity("a"), lambda *_: None, dials=True, expired=lambda *_: [][0])
    async with trio.open_nursery() as nursery:
        nursery.start_soon(acceptor.link.run)
        await nursery.start(link.run)
        link.post(Frame(Operation.ASK, deadline=trio.current_time()))
    assert link.lost is not None
    assert link.lost.why is Why.FAILED
    assert acceptor.link.lost is not None
    assert acceptor.link.lost.why is Why.PEER_CLOSED
