"""Frame encoding, relative deadlines and malformed frames."""

import math
import struct

import pytest
from hypothesis import given, strategies as st

from transport._framing._errors import FrameUnfit, OperationUnknown
from transport._framing._frame import LONGEST_META, LONGEST_NAME, Frame, Operation, Trace, read_frame
from transport.wire import Refused

numbers = st.integers(0, 2**32 - 1)
names = st.text(min_size=1, max_size=20)
traces = st.builds(Trace, st.binary(min_size=16, max_size=16), st.binary(min_size=8, max_size=8), st.integers(0, 255))


def read(data: bytes, now: float = 0.0) -> Frame:
    frame = read_frame(data, now)
    assert frame is not None
    return frame


def header(operation: int = 3, flags: int = 0, meta: int = 0) -> bytes:
    return struct.pack("<BBHQIII", operation, flags, meta, 7, 0, 0, 2**32 - 1)


@given(
    st.builds(
        Frame,
        operation=st.sampled_from([int(one) for one in Operation]),
        id=st.integers(0, 2**64 - 1),
        target=numbers | names,
        sender=numbers | names,
        meta=st.binary(max_size=100),
        body=st.binary(max_size=100),
        trace=st.none() | traces,
    )
)
def test_a_frame_is_read_as_it_was_written(frame: Frame) -> None:
    assert read(frame.write(5.0)) == frame


@pytest.mark.parametrize("size", [65535, 65536, LONGEST_META])
def test_large_meta_round_trips(size: int) -> None:
    frame = Frame(Operation.TELL, target="/till", meta=b"m" * size, body=b"b")
    assert read(frame.write(0)) == frame


def test_frame_header_layout() -> None:
    frame = Frame(Operation.ASK, 2, 3, 4, 100.25, b"meta", b"body")
    assert frame.write(100) == struct.pack("<BBHQIII", 3, 0, 4, 2, 3, 4, 250) + b"metabody"


def test_a_long_body_is_not_copied() -> None:
    data = Frame(Operation.TELL, body=bytes(4097)).write(0)
    body = read(data).body
    assert isinstance(body, memoryview)
    assert body.obj is data
    assert isinstance(read(data[:-1]).body, bytes)


# -- the deadline


def test_frame_deadline_is_relative_to_send_time() -> None:
    frame = Frame(Operation.ASK, deadline=1010.0)
    assert read(frame.write(1000.0), now=50.0).deadline == 60.0
    assert read(frame.write(1009.0), now=50.0).deadline == 51.0


@pytest.mark.parametrize(
    ("deadline", "left"),
    [(math.inf, math.inf), (10.0, 0), (9.0, 0), (9.5, 0), (-math.inf, 0), (10.0001, 0.001), (1e12, (2**32 - 2) / 1000)],
)
def test_frame_deadline_is_clamped(deadline: float, left: float) -> None:
    assert read(Frame(Operation.ASK, deadline=deadline).write(10.0)).deadline == left


# -- rejected transactions


def test_unknown_required_operation_is_rejected_and_optional_one_is_skipped() -> None:
    with pytest.raises(OperationUnknown) as caught:
        read_frame(header(operation=127), 0)
    assert (caught.value.operation, caught.value.id) == (127, 7)
    assert read_frame(header(operation=255, flags=0xFF, meta=9), 0) is None


@pytest.mark.parametrize(
    ("data", "problem"),
    [
        (b"", "truncated header"),
        (header()[:-1], "truncated header"),
        (header(meta=2) + b"a", "truncated meta"),
        (header(flags=0x10) + b"a" * 65535, "truncated meta"),
        (header(flags=4), "flags 0x04"),
        (header(flags=1) + b"a" * 24, "truncated trace"),
        (header(flags=2), "truncated name"),
        (header(flags=2) + b"\x02\0a", "truncated name"),
        (header(flags=2) + b"\x01\0\xff\0\0", "UTF-8"),
        (header(flags=2) + b"\x01\x04" + b"a" * 1025 + b"\0\0", "too long"),
    ],
)
def test_a_malformed_frame_is_refused(data: bytes, problem: str) -> None:
    with pytest.raises(Refused, match=problem):
        read_frame(data, 0)


@pytest.mark.parametrize(
    "frame",
    [
        Frame(256),
        Frame(3, id=2**64),
        Frame(3, id=-1),
        Frame(3, target=2**32),
        Frame(3, target="a" * (LONGEST_NAME + 1)),
        Frame(3, sender="\ud800"),
        Frame(3, meta=b"m" * (LONGEST_META + 1)),
        Frame(3, trace=Trace(b"short", b"12345678")),
        Frame(3, trace=Trace(b"a" * 16, b"a" * 8, 256)),
    ],
)
def test_a_frame_that_cannot_be_read_is_not_written(frame: Frame) -> None:
    with pytest.raises(FrameUnfit):
        frame.write(0)


def test_oversized_meta_error_suggests_bytes_field() -> None:
    with pytest.raises(FrameUnfit, match="put large data into a field of bytes"):
        Frame(3, meta=b"m" * (LONGEST_META + 1)).write(0)


@given(
    st.binary(max_size=80) | st.builds(lambda flags, rest: header(flags=flags) + rest, st.integers(0, 255), st.binary())
)
def test_arbitrary_bytes_parse_as_a_frame_or_are_rejected(data: bytes) -> None:
    try:
        frame = read_frame(data, 0)
    except Refused:
        return
    if frame is not None:
        assert read(frame.write(0)) == frame
