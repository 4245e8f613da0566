"""Incremental parsing of lines and bodies, and recovery from invalid input."""

import tracemalloc

import pytest
from hypothesis import example, given, strategies as st

from tests._scale import scaled
from transport._beanstalk import (
    LONGEST_LINE,
    MAX_JOB_SIZE,
    Command,
    CommandParser,
    Delete,
    ListTubeUsed,
    PauseTube,
    Put,
    Refused,
    RefusedPut,
    Stats,
)

BAD = Refused(b"BAD_FORMAT\r\n")
UNKNOWN = Refused(b"UNKNOWN_COMMAND\r\n")
TOO_BIG = RefusedPut(b"JOB_TOO_BIG\r\n")
EXPECTED_CRLF = RefusedPut(b"EXPECTED_CRLF\r\n")


def parse(stream: bytes, *sizes: int, max_job_size: int = MAX_JOB_SIZE) -> list[Command]:
    """Parse a stream in chunks of the given sizes, followed by the remainder."""
    parser = CommandParser(max_job_size)
    commands: list[Command] = []
    for size in sizes:
        commands += parser.receive(stream[:size])
        stream = stream[size:]
    return commands + parser.receive(stream)


def one_by_one(stream: bytes, max_job_size: int = MAX_JOB_SIZE) -> list[Command]:
    return parse(stream, *[1] * len(stream), max_job_size=max_job_size)


# -- lines


def test_line_requires_crlf() -> None:
    assert parse(b"list-tube-used\nlist-tube-used\r\n") == [BAD]
    assert parse(b"list-\rtube-used\r\nlist-tube-used\r\n") == [UNKNOWN, ListTubeUsed()]
    assert parse(b"stats\r") == []
    assert parse(b"stats\r\r\nstats\r\n") == [BAD, Stats()]


@pytest.mark.parametrize("size", scaled([200, *range(220, 228), *range(444, 452), 470], range(200, 471)))
def test_overlong_line_gives_one_error(size: int) -> None:
    """The next command parses correctly for any line length and chunk boundary."""
    for letter in (b"x", b"\r"):
        stream = letter * size + b"\r\nlist-tube-used\r\n"
        expected = [UNKNOWN if size <= LONGEST_LINE - 2 else BAD, ListTubeUsed()]
        assert parse(stream) == expected
        assert one_by_one(stream) == expected
        assert all(parse(stream, cut) == expected for cut in (222, 223, 224, 225, 226, size, size + 1, size + 2))


@pytest.mark.parametrize("size", [500, 5018, 1_000_000])
def test_a_line_that_is_much_too_long(size: int) -> None:
    assert parse(b"x" * size + b"\r\nstats\r\n", *[4096] * (size // 4096)) == [BAD, Stats()]


def test_longest_valid_line() -> None:
    name = b"x" * 200
    line = b"pause-tube %b 4294967295\r\n" % name
    assert len(line) == LONGEST_LINE
    assert parse(line) == one_by_one(line) == [PauseTube(name, 2**32 - 1)]
    assert parse(line.replace(b" 4", b" 04")) == [BAD]


# -- bodies


@pytest.mark.parametrize(
    "body", [b"", b"\0\xff\r\n", b"\r\n", b"\r", b"\n", b"quit\r\nput 0 0 1 1\r\n", bytes(range(256)) * 255]
)
def test_body_may_contain_any_bytes(body: bytes) -> None:
    stream = b"put 1 2 3 %d\r\n%b\r\nstats\r\n" % (len(body), body)
    expected = [Put(1, 2, 3, body), Stats()]
    assert parse(stream) == expected
    assert parse(stream, *[7] * (len(stream) // 7)) == expected


def test_the_size_of_a_job_is_limited_to_the_byte() -> None:
    largest = b"x" * MAX_JOB_SIZE
    assert parse(b"put 0 0 1 65535\r\n%b\r\n" % largest) == [Put(0, 0, 1, largest)]
    assert parse(b"put 0 0 1 65536\r\n%bx\r\nstats\r\n" % largest) == [TOO_BIG, Stats()]
    assert parse(b"put 0 0 1 0\r\n\r\nput 0 0 1 1\r\nx\r\n", max_job_size=0) == [Put(0, 0, 1, b""), TOO_BIG]


def test_oversized_body_is_discarded_before_the_reply() -> None:
    parser = CommandParser(max_job_size=3)
    assert parser.receive(b"put 0 0 1 4\r\n") == []
    assert not parser.is_reading_job
    assert parser.receive(b"stats") == []
    assert parser.receive(b"!") == [TOO_BIG]  # the terminator is not checked
    assert parser.receive(b"stats\r\n") == [Stats()]


@pytest.mark.parametrize("size", [3_000_000_000, 2**32 - 1])
def test_a_huge_job_costs_no_memory(size: int) -> None:
    parser = CommandParser()
    piece = bytes(100_000)
    tracemalloc.start()
    try:
        assert parser.receive(b"put 0 0 0 %d\r\n" % size) == []
        for _ in range(100):
            assert parser.receive(piece) == []
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert parser.missing == size + 2 - 100 * len(piece)
    assert peak < 3 * len(piece)


@pytest.mark.parametrize(
    ("stream", "expected"),
    [
        (b"put 0 0 1 3\r\nabcd\r\nlist-tube-used\r\n", [EXPECTED_CRLF, UNKNOWN]),
        (b"put 0 0 1 3\r\nabcdefstats\r\n", [EXPECTED_CRLF, UNKNOWN]),
        (b"put 0 0 1 3\r\nabcdestats\r\n", [EXPECTED_CRLF, Stats()]),
        (b"put 0 0 1 3\r\nabc\n\rstats\r\n", [EXPECTED_CRLF, Stats()]),
        # The client counted characters instead of bytes, so leftover bytes precede the next command.
        ("put 0 0 1 1\r\n\N{GRINNING FACE}\r\nstats\r\n".encode(), [EXPECTED_CRLF, UNKNOWN, Stats()]),
    ],
)
def test_exactly_the_announced_bytes_are_the_body(stream: bytes, expected: list[Command]) -> None:
    assert parse(stream) == one_by_one(stream) == expected


def test_body_after_a_malformed_put_is_parsed_as_commands() -> None:
    assert parse(b"put -1 0 60 7\r\ntestjob\r\nstats\r\n") == [BAD, UNKNOWN, Stats()]


def test_parser_reports_whether_it_is_reading_a_job_body() -> None:
    parser = CommandParser()
    assert not parser.is_reading_job
    parser.receive(b"put 0 0 1 3\r\nab")
    assert parser.is_reading_job
    assert parser.missing == 3
    parser.receive(b"c\r\n")
    assert not parser.is_reading_job


@pytest.mark.parametrize("size", [0, 2, 5])
@pytest.mark.parametrize("rest", [b"", b"\r\n", b"ab\r\n", b"\r\n\r\n", b"abcd", b"abcde\r\n", b"ab\r\nstats\r\n"])
def test_repeated_put_line_is_parsed_like_the_first(size: int, rest: bytes) -> None:
    line = b"put 1 2 3 %d\r\n" % size
    fresh, used = CommandParser(4), CommandParser(4)
    used.receive(line + bytes(size) + b"\r\n")
    assert (used.receive(line + rest), used.missing) == (fresh.receive(line + rest), fresh.missing)


def test_bytes_like_input_is_accepted() -> None:
    """Streams may pass a bytearray and then reuse it."""
    data = bytearray(b"put 0 0 1 3\r\nabc\r\ndelete 1\r\nput 0 0 1 3\r\nab")
    parser = CommandParser()
    put, delete = parser.receive(data)
    data[:] = bytes(len(data))
    assert [put, delete] == [Put(0, 0, 1, b"abc"), Delete(1)]
    assert type(put) is Put
    assert type(put.body) is bytes
    assert parser.receive(bytearray(b"c\r\n")) == [Put(0, 0, 1, b"abc")]


# -- arbitrary bytes and chunk boundaries

MOST = 20
"""A small job size limit, so that many jobs exceed it."""


def slowly(stream: bytes) -> list[Command]:
    """Parse a complete stream with a simple reference implementation."""
    commands: list[Command] = []
    while b"\r\n" in stream:
        line, _, stream = stream.partition(b"\r\n")
        parser = CommandParser(MOST)
        alone = parser.receive(line + b"\r\n")
        if alone:  # every line except a valid header is a complete command
            commands += alone
            continue
        size = int(line.split()[4].rstrip(b"junk"))
        body, end, rest = stream[:size], stream[size : size + 2], stream[size + 2 :]
        if len(end) < 2:
            return commands
        if size > MOST:
            commands.append(TOO_BIG)
        elif end == b"\r\n":
            commands.append(Put(*(int(word) for word in line.split()[1:4]), body))
        else:
            commands.append(EXPECTED_CRLF)
        stream = rest
    return commands


def _job(size: int, wrong: int, body: bytes) -> bytes:
    return b"put 0 0 1 %d\r\n%b\r\n" % (max(0, size + wrong), body[:size].ljust(size, b"."))


pieces = st.one_of(
    st.binary(max_size=12),
    st.sampled_from([b"\r", b"\n", b"\r\n", b"\0", b" ", b"put 0 0 1 ", b"put 0 0 1 3", b"7", b"junk"]),
    st.sampled_from([b"stats\r\n", b"delete 1\r\n", b"use a\r\n", b"put 0 0 1 90 junk\r\n", b"put 0 0 1 9 junk\r\n"]),
    st.integers(215, 230).map(lambda size: b"x" * size),
    st.builds(_job, st.integers(0, MOST + 3), st.sampled_from([0, 0, 0, -2, -1, 1, 2]), st.binary(max_size=MOST + 3)),
)
streams = st.lists(pieces, max_size=12).map(b"".join)


@given(stream=streams, sizes=st.lists(st.integers(1, 40), max_size=60))
@example(stream=b"x" * 223 + b"\r\nstats\r\n", sizes=[224])
@example(stream=b"x" * 447 + b"\r\nstats\r\n", sizes=[224, 224])
def test_parsing_is_independent_of_chunk_boundaries(stream: bytes, sizes: list[int]) -> None:
    parser = CommandParser(MOST)
    commands: list[Command] = []
    rest = stream
    for size in [*sizes, len(stream)]:
        commands += parser.receive(rest[:size])
        rest = rest[size:]
        # The parser buffers at most one line and one body.
        assert len(parser._line) < LONGEST_LINE
        assert len(parser._body) <= MOST + 2
        assert 0 <= parser.missing <= 2**32 + 1
    assert commands == slowly(stream)
    # After any input, completing the body and the line resynchronizes the parser.
    if parser.missing < 10_000:
        parser.receive(b"." * parser.missing)
        assert parser.receive(b"x\r\nstats\r\n")[-1] == Stats()


@given(st.binary(max_size=2000), st.integers(1, 300))
def test_arbitrary_input_never_raises(noise: bytes, size: int) -> None:
    parser = CommandParser()
    for at in range(0, len(noise), size):
        for command in parser.receive(noise[at : at + size]):
            assert isinstance(command, Command)
