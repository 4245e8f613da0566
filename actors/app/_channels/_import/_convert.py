"""Convert between a job's message in a channel and its row. Sans-I/O.

A message that is not a job becomes a failed job. Its `arguments` are then a MessagePack array of the message's
serialized parts, which no worker accepts, and which the way back restores.
"""

from __future__ import annotations

from math import inf, isfinite
from typing import TYPE_CHECKING, Any, Final, final

import msgspec

from actors.mq import DeadLetterInfo, PayloadDamaged
from actors.mq._jobs._conversion import ID_HEADER, ORIGIN_HEADER, TIME_HEADER, TRACE_HEADER, failed_message
from actors.mq._payload._codec import SECRET_HEADER, pack, unpack
from actors.mq._transfer import StoredMessage
from leases._jobs._values import ISOLATE_AFTER, MAX_KEY_BYTES, AttemptRecord, State, StoredJob

if TYPE_CHECKING:
    from actors.mq._payload._codec import Scalar

NOT_A_JOB: Final = "it is not a job; only enqueue() may write to a job's channel"

_LOCK_HEADER: Final = "job_lock"
_UNIQUE_HEADER: Final = "job_unique"
"""No channel applies a job's keys. They are kept for its return to the table."""

_STEP: Final = 2e-6
"""Seconds between jobs that were put at the same time, so that the table keeps their order."""

_MAX_TIME: Final = 2.0**37  # in the year 6325, and so within the range of every store


@final
class RowBuilder:
    """Converts the messages of one pass over a sub-channel, in order.

    Delays are by the clock of this process, as they were for its consumer. The store's clock is `skew` seconds ahead.
    """

    def __init__(self, queue: str, skew: float) -> None:
        self._queue, self._skew = queue, skew
        self._last: dict[State, tuple[float, float]] = {}  # the time of the last message, and of its row

    def rows(self, messages: list[StoredMessage], now: float) -> list[StoredJob]:
        """Return one row for each job id. Of a job that a crash has stored twice, an unfinished copy wins."""
        rows: dict[str, StoredJob] = {}
        for message in messages:
            row = self._row(message, now)
            if row.id not in rows or (rows[row.id].state is State.FAILED and row.state is not State.FAILED):
                rows[row.id] = row
        return list(rows.values())

    def _row(self, message: StoredMessage, now: float) -> StoredJob:
        headers: dict[str, Scalar] = {}
        cause = message.dead_letter
        try:
            if not message.parts:
                raise PayloadDamaged("its payload is gone")
            content = unpack(message.parts[0], message.parts[1:])
            headers, arguments = content.headers, _arguments(content.payload)
        except PayloadDamaged as damaged:
            cause = cause or DeadLetterInfo("", message.failures + 1, "", 0, error=f"PayloadDamaged: {damaged}")
            arguments = msgspec.msgpack.encode(message.parts)
        if cause is not None:
            state, at = State.FAILED, min(message.put_at, now + self._skew)
        elif message.due > now:
            state, at = State.SCHEDULED, min(message.due + self._skew, _MAX_TIME)
        else:
            state, at = State.READY, min(max(message.put_at, message.due), now + self._skew)
        job_id, scheduled_at = headers.get(ID_HEADER), headers.get(TIME_HEADER)
        if not (isinstance(scheduled_at, float) and isfinite(scheduled_at)):
            job_id, scheduled_at = None, message.put_at  # A raw producer's `id` need not be unique.
        # A channel records no attempts. A suspect that fails without another run must still show why.
        crashed = (AttemptRecord(crashed=True),) if message.crashes >= ISOLATE_AFTER else ()
        failures, crashes, attempts = (message.failures, message.crashes, crashed) if cause is None else _history(cause)
        return StoredJob(
            id=job_id if isinstance(job_id, str) and job_id and job_id.isprintable() else message.id,
            queue=self._queue,
            state=state,
            at=self._in_order(state, at),
            arguments=arguments,
            enqueued_at=message.put_at,
            scheduled_at=scheduled_at,
            priority=message.priority,
            secret=str(headers.get(SECRET_HEADER, "")).replace("\0", ""),
            failures=failures,
            crashes=crashes,
            attempts=attempts,
            message_id=message.id,
            module=_text(headers.get(ORIGIN_HEADER)),
            headers=_trace(headers.get(TRACE_HEADER)),
            lock_key=_text(headers.get(_LOCK_HEADER)),
            unique_key=_text(headers.get(_UNIQUE_HEADER)),
        )

    def _in_order(self, state: State, at: float) -> float:
        """Break ties. Dead letters record no time of failure, only their order, so their times never decrease."""
        last, last_stored = self._last.get(state, (-inf, -inf))
        stored = max(at, last_stored + _STEP) if at >= last or state is State.FAILED else at
        self._last[state] = (at, stored)
        return stored


def _history(cause: DeadLetterInfo) -> tuple[int, int, tuple[AttemptRecord, ...]]:
    """Return the failures, crashes and attempts of a dead letter, which records only their sum and the last error."""
    if cause.crashed:
        crashes = min(cause.deliveries, ISOLATE_AFTER + 1)
        return cause.deliveries - crashes, crashes, (AttemptRecord(crashed=True),)
    error_type = cause.error.partition(":")[0]
    last = AttemptRecord(error_type=error_type, error=cause.error or cause.reason, location=cause.location)
    return cause.deliveries, 0, (last,)


def _trace(header: object) -> str:
    return header if isinstance(header, str) and header.isascii() and header.isprintable() else ""


def _text(header: object) -> str:
    return header if isinstance(header, str) and len(header.encode(errors="replace")) <= MAX_KEY_BYTES else ""


def _arguments(payload: Any) -> bytes:
    if type(payload) is not dict or not {*map(type, payload.values())} <= {bytes}:  # pyright: ignore[reportUnknownArgumentType, reportUnknownMemberType]
        raise PayloadDamaged(NOT_A_JOB)
    return msgspec.msgpack.encode(payload)


def message_of(job: StoredJob, skew: float) -> StoredMessage:
    """Return the message that release 89f4a21d would have stored for a job. `skew` is as for `RowBuilder`."""
    return StoredMessage(
        id=job.message_id,
        parts=_parts(job),
        put_at=job.enqueued_at,
        priority=job.priority,
        due=job.at - skew if job.state is State.SCHEDULED else 0.0,
        failures=job.failures,
        crashes=job.crashes + (job.state is State.RUNNING),  # Its worker has died.
        dead_letter=failed_message(job).fate if job.state is State.FAILED else None,
    )


def _parts(job: StoredJob) -> tuple[bytes, ...]:
    try:
        content = msgspec.msgpack.decode(job.arguments, type=dict[str, bytes] | tuple[bytes, ...])
    except msgspec.MsgspecError:
        content = None
    if isinstance(content, tuple):
        return content
    headers: dict[str, Scalar] = {ID_HEADER: job.id, TIME_HEADER: float(job.scheduled_at)}
    if job.secret:
        headers[SECRET_HEADER] = job.secret
    optional = {ORIGIN_HEADER: job.module, _LOCK_HEADER: job.lock_key, _UNIQUE_HEADER: job.unique_key}
    optional[TRACE_HEADER] = job.headers
    headers |= {name: text for name, text in optional.items() if text}
    packed = pack(job.arguments if content is None else content, headers)  # A corrupt row fails there too.
    return packed.head, *map(bytes, packed.buffers)
