"""Hypothesis strategies for client commands and conversations."""

import re

import attrs
from hypothesis import strategies as st

from ._conversations import NO_JOB, Finish, Leave, Rest, Say, Step
from ._differences import differs

Words = st.SearchStrategy[bytes]
Commands = st.SearchStrategy[tuple[bytes, ...]]
"""Lines with their bodies, each of which has one reply."""


@attrs.frozen
class Times:
    """The durations, in seconds, that generated commands use."""

    delay: tuple[bytes, ...]
    ttr: tuple[bytes, ...]
    pause: tuple[bytes, ...]
    timeout: tuple[bytes, ...]


ENDLESS = Times((b"0", b"0", b"0", b"1000", b"3000"), (b"5000",), (b"0", b"0", b"1000"), (b"0",))
"""Durations that never expire during a test."""
SHORT = Times((b"0", b"0", b"1"), (b"5000", b"5000", b"1", b"0"), (b"0", b"1"), (b"0", b"0", b"0", b"1"))
"""Durations that expire during a `Rest`."""

_PLACE = re.compile(rb"<(\d+x?|mine)>")
_priorities = st.sampled_from([b"0", b"1", b"1", b"1023", b"1024", b"4294967295"])
_jobs = st.integers(0, 7).map(lambda number: b"<%d>" % number)
_mine = st.one_of(st.just(b"<mine>"), st.just(b"<mine>"), st.just(b"<mine>"), _jobs)
_tubes = st.sampled_from([b"default", b"default", b"default", b"a", b"a", b"a-longer.name", b"emails", b"b"])
# These would be parsed as a job.
_bodies = st.one_of(
    st.binary(max_size=6).map(lambda body: body.replace(b"<", b"(")),
    st.sampled_from([b"\r\n", b"kick 1\r\n", b"x" * 300]),
)


def _line(*words: bytes | Words) -> Commands:
    parts = [st.just(word) if isinstance(word, bytes) else word for word in words]
    return st.tuples(*parts).map(lambda found: (b" ".join(found) + b"\r\n",))


def _said(*lines: bytes) -> Commands:
    return st.sampled_from([(line,) for line in lines])


def _put(priority: bytes, delay: bytes, ttr: bytes, body: bytes, more: bytes) -> tuple[bytes, ...]:
    return (b"put %b %b %b %d\r\n%b%b" % (priority, delay, ttr, len(body), body, more),)


# -- invalid input

_verbs = st.sampled_from(
    b"put use reserve reserve-with-timeout reserve-job delete release bury touch watch ignore peek peek-ready"
    b" peek-delayed peek-buried kick kick-job pause-tube stats-tube stats-job list-tubes list-tube-used"
    b" list-tubes-watched quit nosuch PUT".split()
)
# These are invalid for every command, in any position.
_wrong = st.sampled_from([b"-1", b"+1", b"0x1", b"1x", b"1.0", b"\t1", b"18446744073709551616", b"-x", b"\xff", b"a\0"])
_right = st.sampled_from([b"", b"0", b"1", b"007", b"default"])
_mistakes: Commands = st.one_of(
    st.tuples(_verbs, _right, _wrong, _right).map(lambda words: (b" ".join(words).rstrip(b" ") + b"\r\n",)),
    _line(st.binary(max_size=8).map(lambda noise: noise.replace(b"\r", b"\n"))),
    _line(_verbs.filter(lambda verb: verb not in (b"quit", b"reserve")), st.just(b"")),
    # An overlong line, an oversized job, and a body of the wrong length.
    _said(b"x" * 222 + b"\r\n", b"x" * 230 + b"\r\n", b"use " + b"x" * 500 + b"\r\n"),
    _said(b"put 0 0 900 70000 x\r\n<70002x>", b"put 0 0 900 3\r\nabcde", b"put 0 0 900 0\r\nxx"),
    st.sampled_from(
        [
            (b"put -1 0 60 7\r\n", b"testjob\r\n"),
            (b"put 0 0 60 7 \r\n", b"testjob\r\n"),
            (b"put 0 0 900 3\r\nabcd\r", b"\nlist-tube-used\r\n"),
        ]
    ),
).filter(lambda lines: not differs(b"".join(lines)) and not lines[0].startswith(b"quit"))


def _commands(times: Times) -> Commands:
    delays, pauses = st.sampled_from(times.delay), st.sampled_from(times.pause)
    # No two the same: see `delays` in the list of differences.
    long = st.integers(4000, 10**6).map(lambda seconds: b"%d" % seconds)
    releases = delays if times is SHORT else st.just(b"0") | long
    ends = st.sampled_from([b"\r\n"] * 9 + [b"xx"])
    puts = st.builds(_put, _priorities, delays, st.sampled_from(times.ttr), _bodies, ends)
    # `one_of` would deduplicate equal strategies.
    kinds: list[Commands] = [
        *[puts] * 4,
        *[_line(b"reserve-with-timeout", st.just(b"0"))] * 4,
        _said(b"put 7 0 900 65535\r\n<65535x>\r\n", b"put 7 0 900 65536\r\n<65536x>\r\n"),
        *[_line(b"release", _mine, _priorities, releases)] * 2,
        *[_line(b"bury", _mine, _priorities)] * 4,
        _line(st.sampled_from([b"delete", b"touch", b"stats-job"]), _mine),
        _line(st.sampled_from([b"delete", b"reserve-job", b"kick-job", b"peek", b"stats-job"]), _jobs),
        *[_line(st.sampled_from([b"use", b"watch", b"ignore"]), _tubes)] * 2,
        *[_line(b"kick", st.sampled_from([b"0", b"1", b"1", b"2", b" 100"]))] * 2,
        *[_line(b"pause-tube", _tubes, pauses)] * 2,
        _said(b"peek-ready\r\n", b"peek-delayed\r\n", b"peek-buried\r\n", b"peek-buried\r\n"),
        _said(b"list-tubes\r\n", b"list-tube-used\r\n", b"list-tubes-watched\r\n"),
        _mistakes,
    ]
    return st.sampled_from(kinds).flatmap(lambda kind: kind)


_harmless = _said(b"list-tube-used\r\n", b"list-tubes-watched\r\n", b"nosuch\r\n")


# -- arbitrary bytes and chunk boundaries


def _cut(stream: bytes, sizes: list[int]) -> tuple[bytes, ...]:
    pieces: list[bytes] = []
    for size in sizes:
        pieces.append(stream[:size])
        stream = stream[size:]
    return tuple(piece for piece in (*pieces, stream) if piece)


_endless = _commands(ENDLESS)
_fragments = st.one_of(
    st.binary(max_size=8),
    st.sampled_from([b"\r\n", b"\r\n", b"x" * 230, b"put 0 0 900 3\r\n", b"put 0 0 900 70000 x\r\n", b"put 0 0 900 "]),
    *[_endless.map(lambda lines: _PLACE.sub(NO_JOB, b"".join(lines)))] * 2,
)
streams = st.builds(
    _cut,
    st.lists(_fragments, max_size=25).map(b"".join).map(lambda stream: re.sub(rb"\r(?!\n)", b"\n", stream)),
    st.lists(st.integers(1, 300), max_size=10),
).filter(lambda pieces: not differs(b"".join(pieces)))
"""Arbitrary chunks of bytes, mostly valid commands."""


# -- conversations


def scripts(clients: int = 1) -> st.SearchStrategy[list[Say]]:
    """Generate conversations in which no command blocks."""
    said = st.builds(Say, st.integers(0, clients - 1), _several(_endless))
    return st.lists(said, min_size=5, max_size=40)


def _several(commands: Commands, least: int = 1) -> Commands:
    return st.lists(commands, min_size=least, max_size=5).map(lambda several: sum(several, ()))


def meetings(clients: int, *, timed: bool = False) -> st.SearchStrategy[list[Step]]:
    """Generate conversations with blocking reserves and disconnects and, if `timed`, with expiring timers."""
    speaker = st.sampled_from([0, 0, 0, *range(clients)])
    times = SHORT if timed else ENDLESS
    several = _several(_commands(times))
    said = st.builds(Say, speaker, several)
    # Some clients pipeline commands around a blocking reserve, but none whose result depends on other clients'
    # progress.
    timeouts = [b"reserve\r\n", *(b"reserve-with-timeout %b\r\n" % timeout for timeout in times.timeout)]
    waits = st.builds(
        lambda client, before, wait, behind: Say(client, (*before, wait, *behind)),
        speaker,
        st.just(()) | several,
        st.sampled_from(timeouts),
        st.just(()) | _harmless,
    )
    ends = st.one_of(
        st.builds(Finish, speaker, streams),
        st.builds(Leave, speaker, st.sampled_from([b"", b"", b"use", b"put 0 0 900 5\r\nab", b"put 0 0 900 0\r\n\r"])),
    )
    kinds: list[st.SearchStrategy[Step]] = [said, said, said, waits, ends]
    if timed:
        kinds.append(st.just(Rest()))
    # Start with some jobs, a few of them reserved.
    puts = _several(
        st.builds(_put, _priorities, st.just(b"0"), st.sampled_from(times.ttr), _bodies, st.just(b"\r\n")), 4
    )
    start = st.tuples(st.builds(Say, speaker, puts), st.just(Say(0, (b"reserve-with-timeout 0\r\n",) * 3)))
    steps = st.lists(st.sampled_from(kinds).flatmap(lambda kind: kind), min_size=5, max_size=12 if timed else 25)
    return st.tuples(start, steps).map(lambda parts: [*parts[0], *parts[1]])
