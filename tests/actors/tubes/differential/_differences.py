"""The complete list of allowed differences from beanstalkd 1.12.

Compared conversations never contain the input in `LINES`. Differences in `REPLIES` are normalized, mostly by `plain`.
Each entry has a test. Process, version, host and log file statistics are not compared.
"""

import re
from collections.abc import Sequence

import attrs


@attrs.frozen
class Line:
    """A kind of command line that the servers parse differently."""

    reason: str
    pattern: re.Pattern[bytes]
    """Matches such lines in a command stream."""
    said: bytes
    """An example, followed by another command."""
    beanstalkd: tuple[bytes, ...]
    tenure: tuple[bytes, ...]


def _begins(rest: bytes) -> re.Pattern[bytes]:
    return re.compile(rb"(?:\A|\n)" + rest, re.DOTALL)


LINES = [
    Line(
        "`kick` takes a number as every command does; beanstalkd takes whatever there is for one, and -1 for all",
        _begins(rb"kick (?! *[0-9]{1,9}\r\n)"),
        b"put 0 9 9 0\r\n\r\nkick -1\r\n",
        (b"INSERTED 1\r\n", b"KICKED 1\r\n"),
        (b"INSERTED 1\r\n", b"BAD_FORMAT\r\n"),
    ),
    Line(
        "the timeout of `reserve-with-timeout` is a number, with nothing behind it, as in 1.13",
        _begins(rb"reserve-with-timeout (?! *[0-9]{1,9}\r\n)"),
        b"reserve-with-timeout 0 junk\r\n",
        (b"TIMED_OUT\r\n",),
        (b"BAD_FORMAT\r\n",),
    ),
    Line(
        "a verb ends where its word does: nothing is paused by mistake",
        _begins(rb"pause-tube[^ \r]"),
        b"pause-tubedefault 0\r\n",
        (b"PAUSED\r\n",),
        (b"UNKNOWN_COMMAND\r\n",),
    ),
    Line(
        "a verb ends where its word does: nobody is sent away by mistake",
        _begins(rb"quit[^ \r]"),
        b"quits\r\nlist-tube-used\r\n",
        (),
        (b"UNKNOWN_COMMAND\r\n", b"USING default\r\n"),
    ),
    Line(
        "a malformed `pause-tube` counts as none, like every malformed command but `put`",
        _begins(rb"pause-tube (?! *[A-Za-z0-9+/;.$_()][A-Za-z0-9+/;.$_()\-]{0,199} +[0-9]{1,9}\r\n)"),
        b"pause-tube -x 0\r\nstats-tube nosuch\r\n",  # the counter has its own test
        (b"BAD_FORMAT\r\n", b"NOT_FOUND\r\n"),
        (b"BAD_FORMAT\r\n", b"NOT_FOUND\r\n"),
    ),
    Line(
        "a CR alone ends no line, and hides none; beanstalkd looks at the first one only",
        re.compile(rb"\r(?!\n)"),
        b"list-\rtube-used\r\nlist-tube-used\r\n",
        (),
        (b"UNKNOWN_COMMAND\r\n", b"USING default\r\n"),
    ),
    Line(
        "a line that is too long ends wherever it does; beanstalkd misses an end that is cut in two by byte 224",
        _begins(rb"(?:[^\r]{224})*[^\r]{223}\r\n"),
        b"x" * 223 + b"\r\nlist-tube-used\r\n",
        (b"BAD_FORMAT\r\n",),
        (b"BAD_FORMAT\r\n", b"USING default\r\n"),
    ),
]

REPLIES = {
    "ids": "an id is given to a job that is complete; beanstalkd gives one to each that is announced",
    "quotes": "names and texts in figures are in quotes, as in 1.13",
    "lists": "tubes are listed in the order in which they came; beanstalkd puts the last in the place of one that goes",
    "delays": "jobs that get the same delay in one packet come by their ids; in beanstalkd, in the order of commands",
    "waiting": "who waits longest is served first; beanstalkd does not keep to that with four of them",
    "expiry": "a job comes back when its time is over; beanstalkd forgets some, until the worker says something",
}
"""Keyed by test name, such as `lists` for `test_lists`."""


def differs(said: bytes) -> bool:
    """Return whether a command stream may contain a known difference."""
    return any(line.pattern.search(said) for line in LINES)


# -- reply normalization

_QUOTED = re.compile(rb'^(name|tube): "?(.*?)"?$', re.MULTILINE)
_OWN = re.compile(
    rb"^(pid|version|rusage-utime|rusage-stime|uptime|binlog-.*|id|hostname|os|platform): .*$", re.MULTILINE
)
_PASSING = re.compile(rb"^(age|time-left|pause-time-left): ([0-9]+)$", re.MULTILINE)


def _place(ids: Sequence[int], number: bytes) -> int:
    """Return a job's insertion index, or -1 if its client disconnected before the reply."""
    return ids.index(int(number)) if int(number) in ids else -1


def plain(reply: bytes, ids: Sequence[int]) -> bytes:
    """Normalize a reply. Job IDs are replaced by their index in `ids`, the list of all inserted jobs."""
    word, *numbers = reply.partition(b"\r\n")[0].split()
    if word == b"INSERTED":
        return b"INSERTED <%d>" % _place(ids, numbers[0])
    if word in (b"RESERVED", b"FOUND"):
        return b"%b <%d> %b" % (word, _place(ids, numbers[0]), reply.partition(b"\r\n")[2])
    if word != b"OK":
        return reply
    body = reply.partition(b"\r\n")[2]
    if body.startswith(b"---\n- "):
        return b"\n".join(sorted(body.strip().split(b"\n")))
    if b"\ncmd-put: " in body:
        return _OWN.sub(rb"\1", body)
    body = re.sub(rb"^id: (\d+)$", lambda found: b"id: <%d>" % _place(ids, found[1]), body, flags=re.MULTILINE)
    return _QUOTED.sub(rb"\1: \2", body)


def timeless(reply: bytes) -> bytes:
    """Remove elapsed-time fields from a normalized reply."""
    return _PASSING.sub(rb"\1", reply)


def alike(one: bytes, other: bytes) -> bool:
    """Compare normalized replies, allowing for the time between the queries to the two servers."""
    if one == other:
        return True
    seconds = [[int(found[2]) for found in _PASSING.finditer(reply)] for reply in (one, other)]
    return timeless(one) == timeless(other) and all(abs(a - b) <= 1 for a, b in zip(*seconds, strict=True))
