"""MessagePack encoding of the messages between frontend and owner processes.

Each frame starts with `HEAD`: a request ID, which the reply repeats, and a session number in place of a ref. Request ID
0 marks an event for the session or, with an empty payload, the end of the session.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, Any, Final

import msgspec

from actors.tubes._owner._messages import (
    AddWaiter,
    ClaimJob,
    Execute,
    FindBest,
    GetStats,
    Offered,
    OwnerReply,
    OwnerStats,
    RemoveWaiter,
    Served,
    StopUsing,
)
from transport.beanstalk import Command, RefusedPut

if TYPE_CHECKING:
    from actors.tubes._owner._messages import OwnerMessage, ReplyKind, SessionEvent, SessionRef, SessionRequest


HEAD: Final = struct.Struct("<QQ")

KINDS: Final[tuple[type[SessionRequest], ...]] = (Execute, StopUsing, FindBest, ClaimJob, AddWaiter, RemoveWaiter)
_CODES: Final = {kind: code for code, kind in enumerate(KINDS)}
_GET_STATS: Final = len(KINDS)

_pack: Final = msgspec.msgpack.Encoder().encode
_read_head: Final = msgspec.msgpack.Decoder(tuple[int, int, msgspec.Raw]).decode
_read_work: Final = msgspec.msgpack.Decoder(tuple[float, list[Command | RefusedPut]]).decode
_read_plain: Final = msgspec.msgpack.Decoder(tuple[int, int]).decode
_read_reply: Final = msgspec.msgpack.Decoder(tuple[int, list[bytes], bool, int, int, bool, bool, str]).decode
_read_event: Final = msgspec.msgpack.Decoder(tuple[bytes, int, int, int | None, int]).decode
_read_stats: Final = msgspec.msgpack.Decoder(OwnerStats).decode

_HALF: Final = 2**64
"""Ranks have 96 bits, so they are sent as two integers. A high part of `_NONE` encodes None."""
_NONE: Final = _HALF - 1


def _split_rank(job_rank: int | None) -> tuple[int, int]:
    return (_NONE, 0) if job_rank is None else divmod(job_rank, _HALF)


def _join_rank(high: int, low: int) -> int | None:
    return None if high == _NONE else high * _HALF + low


def pack_message(message: OwnerMessage) -> bytes:
    """Encode a request to an owner."""
    match message:
        case GetStats():
            return _pack((_GET_STATS, 0, None))
        case Execute():
            return _pack((0, message.generation, (message.late, message.commands)))
        case FindBest():
            content = (int(message.nowait), 0)
        case ClaimJob():
            content = _split_rank(message.job_rank)
        case AddWaiter():
            content = (message.number, 0)
        case _:
            content = (0, 0)
    return _pack((_CODES[type(message)], message.generation, content))


def unpack_message(data: bytes, session: SessionRef) -> OwnerMessage:
    """Decode a request, with `session` as its sender."""
    code, generation, content = _read_head(data)
    if code == _GET_STATS:
        return GetStats()
    kind: Any = KINDS[code]
    if kind is Execute:
        late, commands = _read_work(content)
        return Execute(session, generation, commands, late)
    high, low = _read_plain(content)
    if kind is FindBest:
        return FindBest(session, generation, bool(high))
    if kind is ClaimJob:
        return ClaimJob(session, generation, high * _HALF + low)
    if kind is AddWaiter:
        return AddWaiter(session, generation, high)
    return kind(session, generation)  # type: ignore[no-any-return]


def pack_reply(answer: OwnerReply | OwnerStats, *, holds: bool) -> bytes:
    """Encode an owner's reply. `holds` is whether the session has reserved any of that owner's jobs."""
    if isinstance(answer, OwnerStats):
        return _pack(answer)
    high, low = _split_rank(answer.job_rank)
    return _pack(
        (answer.generation, answer.replies, answer.is_waiting, high, low, answer.is_deadline_soon, holds, answer.kind)
    )


def unpack_reply(data: bytes) -> OwnerReply:
    """Decode the reply to a session's request."""
    generation, replies, is_waiting, high, low, is_deadline_soon, holds, kind = _read_reply(data)
    known: Any = kind
    answer_kind: ReplyKind = known
    return OwnerReply(generation, replies, is_waiting, _join_rank(high, low), is_deadline_soon, holds, answer_kind)


def unpack_stats(data: bytes) -> OwnerStats:
    """Decode the reply to `GetStats`."""
    return _read_stats(data)


def pack_event(event: SessionEvent) -> bytes:
    """Encode an event from an owner to a session."""
    if isinstance(event, Served):
        return _pack((event.reply, 0, 0, None, 0))
    assert isinstance(event, Offered), "other events originate in the frontend"
    return _pack((b"", event.slot, event.number, event.priority, event.id))


def unpack_event(data: bytes) -> SessionEvent:
    """Decode an event from an owner to a session."""
    reply, slot, number, priority, job = _read_event(data)
    return Served(reply) if reply else Offered(slot, number, priority, job)
