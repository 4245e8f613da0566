"""Parsing of valid command lines, and the error replies for invalid ones."""

import pytest

from transport._beanstalk import (
    LONGEST_NAME,
    Bury,
    Command,
    CommandParser,
    Delete,
    Ignore,
    Kick,
    KickJob,
    ListTubes,
    ListTubesWatched,
    ListTubeUsed,
    PauseTube,
    Peek,
    PeekBuried,
    PeekDelayed,
    PeekReady,
    Put,
    Quit,
    Refused,
    RefusedPut,
    Release,
    Reserve,
    ReserveJob,
    ReserveWithTimeout,
    Stats,
    StatsJob,
    StatsTube,
    Touch,
    Use,
    Watch,
    is_tube_name,
)

BAD = Refused(b"BAD_FORMAT\r\n")
UNKNOWN = Refused(b"UNKNOWN_COMMAND\r\n")
BAD_PUT = RefusedPut(b"BAD_FORMAT\r\n")

MAX_UINT32 = 2**32 - 1
MAX_UINT64 = 2**64 - 1
NAME_BYTES = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/;.$_()-"


def read(line: bytes) -> Command:
    """Parse one line, and check that the command after it is unaffected."""
    command, after = CommandParser().receive(line + b"\r\nlist-tubes\r\n")
    assert after == ListTubes()
    return command


# -- every command


@pytest.mark.parametrize(
    ("line", "command"),
    [
        (b"use t", Use(b"t")),
        (b"reserve", Reserve()),
        (b"reserve-with-timeout 5", ReserveWithTimeout(5)),
        (b"reserve-job 7", ReserveJob(7)),
        (b"delete 7", Delete(7)),
        (b"release 7 1 2", Release(7, 1, 2)),
        (b"bury 7 1", Bury(7, 1)),
        (b"touch 7", Touch(7)),
        (b"watch t", Watch(b"t")),
        (b"ignore t", Ignore(b"t")),
        (b"peek 7", Peek(7)),
        (b"peek-ready", PeekReady()),
        (b"peek-delayed", PeekDelayed()),
        (b"peek-buried", PeekBuried()),
        (b"kick 7", Kick(7)),
        (b"kick-job 7", KickJob(7)),
        (b"pause-tube t 7", PauseTube(b"t", 7)),
        (b"stats", Stats()),
        (b"stats-tube t", StatsTube(b"t")),
        (b"stats-job 7", StatsJob(7)),
        (b"list-tubes", ListTubes()),
        (b"list-tube-used", ListTubeUsed()),
        (b"list-tubes-watched", ListTubesWatched()),
        (b"quit", Quit()),
    ],
)
def test_valid_command(line: bytes, command: Command) -> None:
    assert read(line) == command
    # Commands are case-sensitive.
    assert read(line.swapcase()) == UNKNOWN


def test_put_with_its_body() -> None:
    assert CommandParser().receive(b"put 1 2 3 4\r\nbody\r\n") == [Put(1, 2, 3, b"body")]


# -- invalid input


@pytest.mark.parametrize(
    "verb",
    [b"put", b"peek", b"delete", b"kick", b"kick-job", b"touch", b"use", b"watch", b"ignore", b"bury", b"release"],
)
def test_a_verb_alone_is_unknown_and_with_a_space_badly_formed(verb: bytes) -> None:
    assert read(verb) == UNKNOWN
    assert read(verb + b" ") == BAD
    assert read(verb + b"x 1") == UNKNOWN


@pytest.mark.parametrize(
    "line",
    [
        b"reserve ", b"reservex", b"reserve-job", b"reserve-job ", b"reserve-with-timeout", b"reserve-with-timeout ",
        b"reserve 1", b"stats ", b"statsx", b"stats-tube", b"stats-tube ", b"stats-job", b"stats-job ", b"stats-a",
        b"stats-tube a b", b"list-tubes ", b"list-tubesx", b"list-tube-used ", b"list-tube-usedx",
        b"list-tubes-watched ", b"list-tubes-watched x", b"peek-ready ", b"peek-readyx", b"peek-delayed ",
        b"peek-delayedx", b"peek-buried ", b"peek-buriedx",
    ],
)  # fmt: skip
def test_known_prefix_with_trailing_text_is_bad_format(line: bytes) -> None:
    """Clients use this reply for feature detection: only old servers do not know `reserve-job`."""
    assert read(line) == BAD


@pytest.mark.parametrize(
    "line",
    [
        b"", b" ", b" stats", b" put 0 0 1 1", b"list-tube", b"peek-", b"peek-x", b"qui", b"nosuch", b"quitx",
        b"lisT-tubes", b"\tstats", b"\xff", b"\nstats",
    ],
)  # fmt: skip
def test_unknown_command(line: bytes) -> None:
    assert read(line) == UNKNOWN


def test_quit_may_be_followed_by_words() -> None:
    assert read(b"quit now") == Quit()


@pytest.mark.parametrize("line", [b"stats\0", b"\0", b"nosuch\0", b"use a\0b", b"delete 1\0", b"quit \0"])
def test_nul_byte_is_bad_format(line: bytes) -> None:
    assert read(line) == BAD


# -- numbers

# Each case: a line template, the resulting command, and the maximum value.
NUMBERS = [
    (b"delete %b", Delete, MAX_UINT64),
    (b"peek %b", Peek, MAX_UINT64),
    (b"touch %b", Touch, MAX_UINT64),
    (b"kick-job %b", KickJob, MAX_UINT64),
    (b"reserve-job %b", ReserveJob, MAX_UINT64),
    (b"stats-job %b", StatsJob, MAX_UINT64),
    (b"kick %b", Kick, MAX_UINT32),
    (b"reserve-with-timeout %b", ReserveWithTimeout, 2**31 - 1),
    (b"bury %b 5", lambda number: Bury(number, 5), MAX_UINT64),
    (b"bury 5 %b", lambda number: Bury(5, number), MAX_UINT32),
    (b"release %b 5 6", lambda number: Release(number, 5, 6), MAX_UINT64),
    (b"release 5 %b 6", lambda number: Release(5, number, 6), MAX_UINT32),
    (b"release 5 6 %b", lambda number: Release(5, 6, number), MAX_UINT32),
    (b"pause-tube t %b", lambda number: PauseTube(b"t", number), MAX_UINT32),
]
IDS = [line.decode() for line, _, _ in NUMBERS]


@pytest.mark.parametrize(("line", "make", "most"), NUMBERS, ids=IDS)
def test_numeric_arguments_are_range_checked(line: bytes, make: type[Delete], most: int) -> None:
    for number in (0, 1, most):
        assert read(line % b"%d" % number) == make(number)
    for number in (most + 1, 10 * most, 10**100):
        assert read(line % b"%d" % number) == BAD


@pytest.mark.parametrize(("line", "make", "most"), NUMBERS, ids=IDS)
def test_leading_spaces_and_zeros_are_accepted(line: bytes, make: type[Delete], most: int) -> None:
    for text in (b"007", b"   7", b"  007", b"0" * 100 + b"7"):
        assert read(line % text) == make(7)


@pytest.mark.parametrize(
    "text", [b"", b"-1", b"+1", b"0x1", b"1.0", b"1x", b"x", b"\t1", b"1\t", b"\xb2", b"1_0", b"1\n"]
)
@pytest.mark.parametrize(("line", "make", "most"), NUMBERS, ids=IDS)
def test_invalid_number(line: bytes, make: type[Delete], most: int, text: bytes) -> None:
    assert read(line % text) == BAD


@pytest.mark.parametrize(("line", "make", "most"), NUMBERS, ids=IDS)
def test_nothing_may_follow_the_last_number(line: bytes, make: type[Delete], most: int) -> None:
    for more in (b" ", b" 1", b" x", b"x"):
        assert read(line % b"1" + more) == BAD


@pytest.mark.parametrize("place", range(4))
def test_put_numeric_arguments_are_validated(place: int) -> None:
    numbers = [b"1", b"2", b"3", b"4"]
    for bad in (b"-1", b"x", b"+1", b"%d" % (MAX_UINT32 + 1), b""):
        assert read(b"put " + b" ".join([*numbers[:place], bad, *numbers[place + 1 :]])) == BAD
    if place < 3:
        numbers[place] = b"%d" % MAX_UINT32
        put = Put(*(int(number) for number in numbers[:3]), b"body")
        assert CommandParser().receive(b"put  " + b"  ".join(numbers) + b"\r\nbody\r\n") == [put]


# -- names


@pytest.mark.parametrize(
    ("line", "make"),
    [
        (b"use %b", Use),
        (b"watch %b", Watch),
        (b"ignore %b", Ignore),
        (b"stats-tube %b", StatsTube),
        (b"pause-tube %b 0", lambda name: PauseTube(name, 0)),
    ],
)
def test_tube_names_are_validated(line: bytes, make: type[Use]) -> None:
    for name in (b"+", b"/", b"123", b"(", b"a-", NAME_BYTES, b"x" * LONGEST_NAME):
        assert is_tube_name(name)
        assert read(line % name) == make(name)
    for name in (b"", b"-", b"-x", b"x" * (LONGEST_NAME + 1), b"a b", b"a,b", b"\xc3\xa9", b"a\n", b"a\tb", b"a\r"):
        assert not is_tube_name(name)
        assert read(line % name) == BAD


def test_every_byte_that_a_name_may_have() -> None:
    allowed = {bytes([byte]) for byte in range(256) if is_tube_name(b"a%c" % byte)}
    assert allowed == {bytes([byte]) for byte in NAME_BYTES}
    assert {bytes([byte]) for byte in range(256) if is_tube_name(b"%c" % byte)} == allowed - {b"-"}


def test_name_follows_exactly_one_space() -> None:
    assert read(b"use  foo") == BAD
    assert read(b"use foo ") == BAD
    assert read(b"pause-tube   default   0") == PauseTube(b"default", 0)
    assert read(b"pause-tubedefault 0") == UNKNOWN


@pytest.mark.parametrize("line", [b"pause-tube", b"pause-tube ", b"pause-tube x", b"pause-tube x ", b"pause-tube 0"])
def test_pause_tube_requires_name_and_delay(line: bytes) -> None:
    assert read(line) in (BAD, UNKNOWN)


# -- put: error precedence


def test_job_too_big_takes_precedence_over_trailing_text() -> None:
    """The body is discarded in this case. After any other malformed line, it is parsed as commands."""
    parser = CommandParser(max_job_size=3)
    for line in (b"put 0 0 1 4 junk", b"put 0 0 1 4junk", b"put 0 0 1 4 "):
        assert parser.receive(line + b"\r\nabcd\r\nstats\r\n") == [RefusedPut(b"JOB_TOO_BIG\r\n"), Stats()]
    for line in (b"put 0 0 1 3 junk", b"put 0 0 1 3junk", b"put 0 0 1 3 "):
        for _ in range(2):  # no state carries over
            assert parser.receive(line + b"\r\nabc\r\nstats\r\n") == [BAD_PUT, UNKNOWN, Stats()]
