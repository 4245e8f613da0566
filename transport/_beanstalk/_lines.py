"""Parsing and validation of one command line.

The rules follow `doc/protocol.txt` and `prot.c` of beanstalkd 1.13, but are stricter in three ways: `kick` validates
its number like other commands, nothing may follow the number of `reserve-with-timeout`, and a command name must be a
whole word.
"""

import re
from collections.abc import Callable, Mapping
from operator import gt
from typing import Final, final

from lifecycle._util._struct import Struct

from ._commands import (
    BAD_FORMAT,
    UNKNOWN_COMMAND,
    Bury,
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
    Quit,
    Refused,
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
)
lazy from ._commands import Command

LONGEST_NAME: Final = 200
"""The maximum length of a tube name in bytes."""

MAX_UINT32: Final = 2**32 - 1
MAX_UINT64: Final = 2**64 - 1
MAX_TIMEOUT: Final = 2**31 - 1

_NAME: Final = re.compile(rb"[A-Za-z0-9+/;.$_()][A-Za-z0-9+/;.$_()\-]{0,199}")
_PAUSE: Final = re.compile(rb" *([^ ]+) +([0-9]+)")
_NUMBERS: Final = re.compile(rb" *[0-9]+(?: +[0-9]+)*")
_PUT: Final = re.compile(rb" *([0-9]+) +([0-9]+) +([0-9]+) +([0-9]+)(.*)", re.DOTALL)


@final
class PutHeader(Struct, frozen=True, gc=False):
    """A parsed `put` line. A body of `size` bytes follows it."""

    priority: int
    delay: int
    ttr: int
    size: int
    is_clean: bool = True
    """False if the line has trailing text. That is `BAD_FORMAT`, but `JOB_TOO_BIG` takes precedence."""


class LineRefused(Exception):
    """A malformed command line."""


def is_tube_name(name: bytes) -> bool:
    """Return whether `name` is a valid tube name: 1 to 200 letters, digits or `-+/;.$_()`, not starting with `-`."""
    return _NAME.fullmatch(name) is not None


def read_line(line: bytes) -> Command | PutHeader:
    """Parse a command line without its CRLF."""
    command = _WITHOUT_ARGUMENTS.get(line)
    if command is not None:
        return command
    if 0 in line:  # a NUL byte; searching for an int is several times faster
        return _BAD
    word, space, rest = line.partition(b" ")
    try:
        if space:
            read = _WITH_ARGUMENTS.get(word)
            if read is not None:
                return read(rest)
            if word == b"quit":
                return _QUIT
        elif word == b"pause-tube":  # beanstalkd matches this command without a trailing space
            return _BAD
    except LineRefused:
        return _BAD
    return _BAD if line.startswith(_BAD_PREFIXES) else _UNKNOWN


def _numbers(text: bytes, *maximums: int) -> list[int]:
    """Parse one space-separated integer per given maximum, or raise `LineRefused`."""
    if _NUMBERS.fullmatch(text) is None:
        raise LineRefused
    # Lines have at most 222 bytes, so int() cannot hit Python's limit on digits.
    numbers = list(map(int, text.split()))
    if len(numbers) != len(maximums) or any(map(gt, numbers, maximums, strict=True)):
        raise LineRefused
    return numbers


def _id(text: bytes) -> int:
    if text.isdigit() and len(text) < 20:
        return int(text)
    return _numbers(text, MAX_UINT64)[0]


def _delete(text: bytes) -> Delete:
    return Delete(int(text) if text.isdigit() and len(text) < 20 else _id(text))


def _reserve_with_timeout(text: bytes) -> ReserveWithTimeout:
    return ReserveWithTimeout(int(text) if text.isdigit() and len(text) < 10 else _numbers(text, MAX_TIMEOUT)[0])


def _name(text: bytes) -> bytes:
    if _NAME.fullmatch(text) is None:
        raise LineRefused
    return text


def _put(text: bytes) -> PutHeader:
    found = _PUT.fullmatch(text)
    if found is None:
        raise LineRefused
    priority, delay, ttr, size = int(found[1]), int(found[2]), int(found[3]), int(found[4])
    if priority | delay | ttr | size > MAX_UINT32:
        raise LineRefused
    return PutHeader(priority, delay, ttr, size, not found[5])


def _pause(text: bytes) -> PauseTube:
    found = _PAUSE.fullmatch(text)
    if found is None:
        raise LineRefused
    return PauseTube(_name(found[1]), _numbers(found[2], MAX_UINT32)[0])


_WITH_ARGUMENTS: Final[Mapping[bytes, Callable[[bytes], Command | PutHeader]]] = {
    b"put": _put,
    b"use": lambda text: Use(_name(text)),
    b"reserve-with-timeout": _reserve_with_timeout,
    b"reserve-job": lambda text: ReserveJob(_id(text)),
    b"delete": _delete,
    b"release": lambda text: Release(*_numbers(text, MAX_UINT64, MAX_UINT32, MAX_UINT32)),
    b"bury": lambda text: Bury(*_numbers(text, MAX_UINT64, MAX_UINT32)),
    b"touch": lambda text: Touch(_id(text)),
    b"watch": lambda text: Watch(_name(text)),
    b"ignore": lambda text: Ignore(_name(text)),
    b"peek": lambda text: Peek(_id(text)),
    b"kick": lambda text: Kick(*_numbers(text, MAX_UINT32)),
    b"kick-job": lambda text: KickJob(_id(text)),
    b"pause-tube": _pause,
    b"stats-tube": lambda text: StatsTube(_name(text)),
    b"stats-job": lambda text: StatsJob(_id(text)),
}

_WITHOUT_ARGUMENTS: Final[Mapping[bytes, Command]] = {
    b"reserve": Reserve(),
    b"peek-ready": PeekReady(),
    b"peek-delayed": PeekDelayed(),
    b"peek-buried": PeekBuried(),
    b"stats": Stats(),
    b"list-tubes": ListTubes(),
    b"list-tube-used": ListTubeUsed(),
    b"list-tubes-watched": ListTubesWatched(),
    b"quit": Quit(),
}

_QUIT: Final = Quit()
_BAD: Final = Refused(BAD_FORMAT)
_UNKNOWN: Final = Refused(UNKNOWN_COMMAND)

_BAD_PREFIXES: Final = (
    b"reserve", b"stats", b"list-tubes", b"list-tube-used", b"peek-ready", b"peek-delayed", b"peek-buried",
)  # fmt: skip
"""Prefixes for which beanstalkd replies `BAD_FORMAT` instead of `UNKNOWN_COMMAND`.

Clients use the difference to detect whether a command is supported.
"""
