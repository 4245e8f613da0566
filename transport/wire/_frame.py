"""One frame: 24 bytes that say where it belongs, then what it carries, which whoever passes it on need not read."""

from __future__ import annotations

import math
import struct
from enum import IntEnum
from typing import Final, TypeAlias

from lifecycle._util._struct import Struct

from ._errors import FrameRefused, FrameUnfit, OperationUnknown

MAX_COPY_BYTES: Final = 4096

Buffer: TypeAlias = bytes | memoryview
"""Received bytes. More than 4 KiB are a view, which keeps the whole frame in memory."""

LONGEST_META: Final = (1 << 20) - 1
"""Bytes in the meta of a frame. What is longer belongs into the body."""

LONGEST_NAME: Final = 1024
"""Bytes in the name of an actor or of a class, as UTF-8."""


class Operation(IntEnum):
    """What a frame is for. A number below 128 must be understood; a frame with another one is skipped if it is not."""

    ATOM = 1
    TELL = 2
    ASK = 3
    REPLY = 4
    ERROR = 5
    CANCEL = 6
    WATCH = 7
    CREDIT = 8
    DOWN = 9
    STOP = 10
    FIND = 11
    SPAWN = 12
    SESSION = 13
    LOAD = 128
    PLACE = 129
    CONTEXT = 130


class Trace(Struct, frozen=True, gc=False):
    """The trace that a frame belongs to, as W3C's `traceparent` has it."""

    trace_id: bytes
    """16 bytes."""
    span_id: bytes
    """8 bytes."""
    flags: int = 0


class Frame(Struct, frozen=True, gc=False):
    """What one side of a link tells the other. The same on both sides, but for the clock of the deadline."""

    operation: int
    id: int = 0
    """Tells which frames belong together: an ask, its reply, its cancel."""
    target: int | str = 0
    """For whom: the number of a name, or the name where it has none; 0 is nobody."""
    sender: int | str = 0
    deadline: float = math.inf
    """Until when somebody waits, by the clock of this process, in seconds. What crosses the wire is the time left."""
    meta: bytes = b""
    body: Buffer = b""
    trace: Trace | None = None

    def write(self, now: float) -> bytes:
        """The bytes of the frame, for a link that sends them now: time spent in a queue is the sender's.

        Raises `FrameUnfit`.
        """
        deadline, meta = self.deadline, self.meta
        if self.trace is None:
            try:
                left = _NO_DEADLINE if deadline == _NEVER else _ceil((deadline - now) * 1000)
                return _pack(self.operation, 0, len(meta), self.id, self.target, self.sender, left) + meta + self.body
            except (struct.error, ArithmeticError, ValueError):
                pass  # a number is out of range, or is a name
        return self._write_extended(_NO_DEADLINE if deadline == _NEVER else _milliseconds(deadline - now))

    def _write_extended(self, left: int) -> bytes:
        """The same, for a frame that has more than most have."""
        size = len(self.meta)
        if size > LONGEST_META:
            raise FrameUnfit(f"meta is {size} bytes, limit is {LONGEST_META}; put large data into a field of bytes")
        trace, between, flags = self.trace, b"", size >> 16 << 4
        target, target_name = _number_and_name(self.target)
        sender, sender_name = _number_and_name(self.sender)
        try:
            if trace is not None:
                if len(trace.trace_id) != 16 or len(trace.span_id) != 8:
                    raise FrameUnfit("trace_id must be 16 bytes and span_id 8 bytes")
                flags |= _TRACED
                between = _TRACE.pack(trace.trace_id, trace.span_id, trace.flags)
            if target_name or sender_name:
                flags |= _NAMED
                between += _SIZE.pack(len(target_name)) + target_name + _SIZE.pack(len(sender_name)) + sender_name
            header = _pack(self.operation, flags, size & 0xFFFF, self.id, target, sender, left)
        except struct.error as error:
            raise FrameUnfit(f"a header field is out of range ({error})") from error
        return b"".join((header, between, self.meta, self.body))


def _number_and_name(party: int | str) -> tuple[int, bytes]:
    """One of them, and nothing for the other."""
    if not isinstance(party, str):
        return party, b""
    try:
        name = party.encode()
    except UnicodeEncodeError as error:
        raise FrameUnfit(f"the name {party!r} cannot be encoded as UTF-8") from error
    if len(name) > LONGEST_NAME:
        raise FrameUnfit(f"a name must be at most {LONGEST_NAME} bytes (got {len(name)})")
    return 0, name


def stamp(data: bytes, left: float) -> bytes:
    """A frame as it was written, with another time left, in seconds."""
    return b"%b%b%b" % (data[:20], _milliseconds(left).to_bytes(4, "little"), data[24:])


def read_frame(data: bytes, now: float) -> Frame | None:
    """The frame that `data` is; None if it is of a kind that is unknown and may be.

    `now` is when it was sent, by this process's clock: the time of its arrival, less half a round trip.
    Raises `FrameRefused` and `OperationUnknown`.
    """
    try:
        operation, flags, size, id, target, sender, left = _unpack(data)
    except struct.error:
        raise FrameRefused("truncated header") from None
    if operation not in _KNOWN:
        if operation >= _MAY_BE_UNKNOWN:
            return None
        raise OperationUnknown(operation, id)
    at, trace = 24, None
    if flags:
        at, size, target, sender, trace = _read_extensions(data, flags, size, target, sender)
    end = at + size
    if end > len(data):
        raise FrameRefused("truncated meta")
    deadline = _NEVER if left == _NO_DEADLINE else now + left / 1000
    body = data[end:] if len(data) - end <= MAX_COPY_BYTES else memoryview(data)[end:]
    return Frame(operation, id, target, sender, deadline, data[at:end], body, trace)


def _read_extensions(data: bytes, flags: int, size: int, target: int, sender: int) -> _Extensions:
    """What stands between header and meta, and what the flags say of both."""
    if flags & _UNKNOWN_FLAGS:
        raise FrameRefused(f"unknown flags {flags:#04x}")
    at, trace = 24, None
    if flags & _TRACED:
        at += 25
        if len(data) < at:
            raise FrameRefused("truncated trace")
        trace = Trace(*_TRACE.unpack_from(data, 24))
    size |= flags >> 4 << 16
    if not flags & _NAMED:
        return at, size, target, sender, trace
    target_name, at = _read_name(data, at)
    sender_name, at = _read_name(data, at)
    return at, size, target_name or target, sender_name or sender, trace


def _read_name(data: bytes, at: int) -> tuple[str, int]:
    start = at + 2
    if len(data) < start:
        raise FrameRefused("truncated name")
    end = start + _SIZE.unpack_from(data, at)[0]
    if len(data) < end or end - start > LONGEST_NAME:
        raise FrameRefused("truncated name, or the name is too long")
    try:
        return str(data[start:end], "utf-8"), end
    except UnicodeDecodeError:
        raise FrameRefused("a name is not UTF-8") from None


def _milliseconds(seconds: float) -> int:
    """As the wire has them: 0 if there is no time left, and never so many that they mean no deadline."""
    return math.ceil(min(seconds * 1000, _NO_DEADLINE - 1)) if seconds > 0 else 0


_Extensions: TypeAlias = tuple[int, int, int | str, int | str, Trace | None]
"""Where the meta begins, its size, for whom, from whom, the trace."""

_HEADER: Final = struct.Struct("<BBHQIII")
_TRACE: Final = struct.Struct("<16s8sB")
_SIZE: Final = struct.Struct("<H")
_pack: Final = _HEADER.pack
_unpack: Final = _HEADER.unpack_from

_ceil: Final = math.ceil
_NEVER: Final = math.inf
_NO_DEADLINE: Final = 0xFFFFFFFF
_TRACED: Final = 1
_NAMED: Final = 2
_UNKNOWN_FLAGS: Final = 0x0C
"""The upper four bits are the highest of the size of the meta."""

_KNOWN: Final = frozenset(int(operation) for operation in Operation)
_MAY_BE_UNKNOWN: Final = 128
