"""The sans-I/O parts of a link: failure detection, backoff, flow control, queues and duplicate connections."""

import itertools
from collections import deque

import pytest
from hypothesis import given, strategies as st

from transport._framing._bundle import LAST, PIECE, read_bundle
from transport._framing._errors import BundleRefused, FrameUnfit
from transport._framing._frame import Frame, Operation, read_frame
from transport.link import HandshakeFailed, LinkSettings, LinkSettingsInvalid
from transport.link._dialer import Redial
from transport.link._heartbeat import FailureDetector, RoundTrip
from transport.link._inbound import ReceiveWindow
from transport.link._links import PeerTable
from transport.link._outbox import FRAME_OVERHEAD, Outbox, item_of
from transport.link._settings import Identity, Peer

# -- silence


def watchdog(now: float = 0.0) -> FailureDetector:
    return FailureDetector(now, step=1, dead=5)


def test_silence_makes_a_peer_dead() -> None:
    dog, now = watchdog(), 0.0
    while wait := dog.poll(now):
        assert not dog.dead
        now += wait
    assert dog.dead
    assert now == 5


def test_any_input_resets_failure_detector() -> None:
    dog = watchdog()
    for now in range(1, 100):
        dog.heard(now - 0.5)
        dog.poll(now)
        assert dog.silence == 0.5


def test_failure_detector_ignores_local_pause() -> None:
    dog = watchdog()
    for now in (1, 2, 3, 4):
        dog.poll(now)
    dog.poll(1000)  # stopped for a quarter of an hour
    assert not dog.dead
    dog.heard(1000)  # buffered input is read now
    dog.poll(1001)
    assert dog.silence == 1


def test_after_a_pause_a_dead_peer_is_found_by_the_silence_that_follows() -> None:
    dog = watchdog()
    dog.poll(60)
    now = 60.0
    while not dog.dead:
        now += 1
        dog.poll(now)
    assert now == 65


# -- the round trip


def test_round_trip_is_independent_of_clock_offset() -> None:
    near, far, away = RoundTrip(), RoundTrip(), 1e6
    now = 10.0
    for _ in range(50):
        far.received(near.beat(now), now + 0.02 + away)
        near.received(far.beat(now + 0.5 + away), now + 0.55)  # held for 0.48 s, and back in 0.05
        now += 1
    assert near.seconds == pytest.approx(0.07, abs=1e-4)


def test_implausible_round_trips_are_ignored() -> None:
    trip = RoundTrip()
    trip.received(b"\xff" * 20, 1)
    assert trip.seconds is None
    with pytest.raises(BundleRefused):
        trip.received(b"short", 1)


# -- reconnection


def test_redial_backoff_grows_and_resets() -> None:
    most = Redial(chance=lambda: 1)
    assert [most.failed() for _ in range(8)] == pytest.approx([0.2, 0.4, 0.8, 1.6, 3.2, 5, 5, 5])
    assert most.failed(held=29) == 5
    assert most.failed(held=30) == pytest.approx(0.2)
    least = Redial(chance=lambda: 0)
    assert {least.failed() for _ in range(20)} == {0.1}
    waits = [Redial().failed() for _ in range(100)]
    assert len(set(waits)) > 50


# -- credits


@given(st.lists(st.tuples(st.integers(0, 1000), st.booleans())))
def test_a_sender_never_starves_and_never_has_more_than_the_window(steps: list[tuple[int, bool]]) -> None:
    window, credit, held = ReceiveWindow(1000), 1000, deque[int]()
    for size, holds in steps:
        sent = min(size, credit)
        credit -= sent
        assert window.record(sent)
        if holds:
            window.hold(sent)
            held.append(sent)
        elif held:
            window.let_go(held.popleft())
        credit += window.grant()
        assert credit <= 1000
        assert credit > 0 or sum(held) >= 999  # only held bytes withhold credit
    while held:
        window.let_go(held.popleft())
    credit += window.grant()
    assert credit >= 500


def test_bytes_beyond_the_window_are_noticed() -> None:
    window = ReceiveWindow(1000)
    assert window.record(1000)
    assert not window.record(1)


# -- send queues


def outbox(
    *, control: int = 1000, bulk: int = 1000, message: int = 100, chunk: int = 50, credit: int = 10**6
) -> Outbox:
    box = Outbox(control=control, bulk=bulk, message=message, chunk=chunk)
    box.credit = credit
    return box


def test_bundle_has_control_frames_then_bulk_chunk() -> None:
    box = outbox()
    box.bulk.post(b"b" * 120)
    for frame in (b"1", b"2", b"3"):
        box.control.post(frame)
    assert read_bundle(box.next(0)) == ([b"1", b"2", b"3"], [(PIECE, b"b" * 50)])
    box.control.post(b"4")
    assert read_bundle(box.next(0)) == ([b"4"], [(PIECE, b"b" * 50)])
    assert read_bundle(box.next(0)) == ([], [(LAST, b"b" * 20)])
    assert box.next(0) == b""
    assert box.empty


def test_control_frames_do_not_wait_for_credit_and_bulk_does() -> None:
    box = outbox(credit=30)
    box.bulk.post(b"b" * 40)
    assert read_bundle(box.next(0)) == ([], [(PIECE, b"b" * 30)])
    assert box.next(0) == b""
    box.control.post(b"now")
    assert read_bundle(box.next(0)) == ([b"now"], [])
    box.credit += 100
    assert read_bundle(box.next(0)) == ([], [(LAST, b"b" * 10)])


def test_lane_bounds_tiny_frames_and_tracks_sent() -> None:
    box = outbox(control=10 * FRAME_OVERHEAD)
    numbers = list(itertools.takewhile(bool, (box.control.post(b"") for _ in range(100))))
    assert numbers == list(range(1, 12))
    assert box.control.left == 0
    box.next(0)
    assert box.control.left == 11
    assert box.control.size == 0
    assert box.control.post(b"x" * 5000) == 12  # an empty queue has room for any frame


@given(
    st.lists(st.tuples(st.booleans(), st.binary(max_size=300)), max_size=40), st.lists(st.integers(0, 200), max_size=40)
)
def test_every_frame_leaves_whole_and_in_the_order_of_its_lane(
    frames: list[tuple[bool, bytes]], credits_: list[int]
) -> None:
    box = outbox(control=10**6, bulk=10**6, credit=0)
    control: list[bytes] = []
    bulk: list[bytes] = []
    part = b""
    for is_bulk, frame in frames:
        (box.bulk if is_bulk else box.control).post(frame)
    for credit in (*credits_, 10**6):
        box.credit += credit
        while bundle := box.next(0):
            small, others = read_bundle(bundle)
            control += small
            for kind, piece in others:
                part += piece
                if kind == LAST:
                    bulk.append(part)
                    part = b""
    assert control == [frame for is_bulk, frame in frames if not is_bulk]
    assert bulk == [frame for is_bulk, frame in frames if is_bulk]


def test_a_bulk_frame_waits_for_the_control_frames_before_it_and_for_no_others() -> None:
    """The last of those frames may define an atom that this frame uses."""
    box = outbox(control=10**6, message=100)
    for _ in range(3):
        box.control.post(b"c" * 100)
    box.bulk.post(b"b" * 70)
    for _ in range(3):
        box.control.post(b"d" * 100)
    kinds = [[kind for kind, _ in read_bundle(box.next(0))[1]] for _ in range(6)]
    assert kinds == [[], [], [PIECE], [LAST], [], []]


# -- deadlines


def asks(bundle: bytes) -> list[tuple[int, float]]:
    """Return the ID and remaining timeout of each frame in both queues."""
    control, others = read_bundle(bundle)
    frames = [read_frame(data, 0) for data in (*control, *(data for _, data in others))]
    return [(frame.id, frame.deadline) for frame in frames if frame is not None]


def test_outbox_time_counts_against_deadline() -> None:
    box = outbox()
    for queue, id in ((box.control, 1), (box.bulk, 2)):
        queue.post(item_of(Frame(Operation.ASK, id, deadline=110), 100))
    assert asks(box.next(107.5)) == [(1, 2.5), (2, 2.5)]


def test_expired_frame_releases_capacity() -> None:
    box = outbox(control=4 * FRAME_OVERHEAD, message=1)
    late, timely = Frame(Operation.ASK, 1, deadline=110), Frame(Operation.ASK, 2, deadline=111)
    for queue in (box.control, box.bulk):
        while queue.post(item_of(late, 100)):
            pass
        posted = queue.posted
        assert box.next(110) == b""
        assert queue.capacity_recovered()
        assert queue.post(item_of(timely, 100)) == posted + 1
        assert asks(box.next(110)) == [(2, 1)]
        assert (queue.left, queue.size) == (posted + 1, 0)
        assert box.overdue == [late] * posted
        box.overdue.clear()
    assert box.empty


def test_bulk_frame_expires_only_before_first_chunk() -> None:
    box = outbox(credit=30)
    for id in (1, 2):
        box.bulk.post(item_of(Frame(Operation.TELL, id, deadline=10, body=bytes(16)), 0))
    (_, [(kind, begin)]) = read_bundle(box.next(9))
    assert (kind, len(begin)) == (PIECE, 30)
    assert box.next(11) == b""
    box.credit += 100
    (_, [(kind, end)]) = read_bundle(box.next(11))
    assert kind == LAST
    frame = read_frame(begin + end, 0)
    assert frame is not None
    assert (frame.id, frame.deadline, frame.body) == (1, 1, bytes(16))
    assert [late.id for late in box.overdue] == [2]
    assert (box.bulk.size, box.empty) == (0, True)


def test_frames_are_encoded_when_queued() -> None:
    assert item_of(Frame(Operation.TELL, 5), 100) == Frame(Operation.TELL, 5).write(0)
    with pytest.raises(FrameUnfit):
        item_of(Frame(Operation.TELL, -1, deadline=110), 100)


# -- duplicate connections


def peer(node: str, *, dialed: bool, incarnation: int = 1) -> Peer:
    return Peer(node, incarnation, 1, 4096, dialed)


def test_peer_tables_choose_same_connection() -> None:
    """Covers every order in which the two handshakes can finish on either side."""
    for first_at_a, first_at_b in itertools.product((True, False), repeat=2):
        kept = []
        for me, other, first in (("a", "b", first_at_a), ("b", "a", first_at_b)):
            seats = PeerTable(me)
            seat = None
            for dialed in (first, not first):
                try:
                    seats.check(peer(other, dialed=dialed))
                except HandshakeFailed:
                    continue
                seats.take(peer(other, dialed=dialed))
                seat = me if dialed else other
            kept.append(seat)
        assert kept == ["a", "a"]


def test_stale_incarnation_is_rejected() -> None:
    seats = PeerTable("a")
    old, new = peer("b", dialed=False), peer("b", dialed=False, incarnation=2)
    assert not seats.take(old)
    seats.leave(old)
    assert not seats.take(peer("b", dialed=True))  # the same incarnation again
    seats.check(new)
    assert seats.take(new)
    with pytest.raises(HandshakeFailed, check=lambda error: error.code == "stale"):
        seats.check(old)
    seats.leave(old)
    seats.check(peer("b", dialed=False, incarnation=2))  # a redial implies that the dialer's previous link is gone
    seats.leave(new)
    seats.check(old)
    assert seats.take(old)
    with pytest.raises(HandshakeFailed, check=lambda error: error.code == "stale"):
        seats.check(new)


# -- settings


def test_link_settings_report_all_errors() -> None:
    with pytest.raises(LinkSettingsInvalid) as caught:
        LinkSettings(beat=0, chunk=1, window=1)
    assert len(caught.value.mistakes) == 3
    with pytest.raises(LinkSettingsInvalid) as caught:
        Identity("", cluster="x" * 201, versions=(2, 1), token=b"short", incarnation=-1)
    assert len(caught.value.mistakes) == 5
    assert "secret" not in repr(Identity("a", token=b"secret" * 3))


def test_rounding_does_not_postpone_failure_detection() -> None:
    for start in range(1, 200):
        now = start / 7
        detector = FailureDetector(now, step=0.3, dead=5)
        for _ in range(20):
            now += detector.poll(now)
        assert detector.dead
