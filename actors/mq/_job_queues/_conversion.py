"""Convert the rows of the job table into snapshots, settings and dead letters. Sans-I/O."""

import re
from collections.abc import Callable
from math import inf
from typing import Any, Final

import attrs
import msgspec

from actors._jobs.table._values import CRASH_SUFFIX, WORKER_TTL, QueueRecord, StoredJob
from actors.mq._channel._records import DeadLetterInfo
from actors.mq._channel._settings import DEFAULT_DELIVERIES, FORMER_DEAD_LETTERS, MPMC, MPSC, ChannelSettings
from actors.mq._errors import PayloadDamaged
from actors.mq._payload._codec import SECRET_HEADER, Scalar, Unpacked, unpack
from actors.mq._stats._failed_messages import FailedMessage
from actors.mq._stats._snapshots import ChannelSnapshot, DeadLettersSnapshot, MemberSnapshot
from lifecycle._util._struct import replace

QUEUE_ID_BASE: Final = 10**12
"""Added to a queue's id. No counter of channel ids gets this far, and the sum is exact in JSON."""

STORED_SETTINGS: Final = ("ttl", "capacity_bytes", "max_deliveries", "dead_letter_policy")
"""The settings that a queue keeps in `QueueRecord.settings`, and that have no effect on its rows."""

ID_HEADER: Final = "id"
TIME_HEADER: Final = "at"
ORIGIN_HEADER: Final = "module"
TRACE_HEADER: Final = "trace"
"""Its value is that of `NewJob.headers`."""
CRON_PREFIX: Final = "cron:"

_REASON: Final = re.compile(rf"(1 delivery has|\d+ deliveries have) failed({CRASH_SUFFIX})?")

_decode_arguments: Final[Callable[[bytes], dict[str, bytes] | tuple[bytes, ...]]] = msgspec.msgpack.Decoder(
    dict[str, bytes] | tuple[bytes, ...]
).decode


def copy_marker_key(app: str, queue: str) -> str:
    """Return the key that records the source of a queue that `tenure channels --copy-to` wrote."""
    return f"apps/{app}/copies/{queue}"


def operator_settings(queue: QueueRecord) -> dict[str, Any]:
    """Return those of `STORED_SETTINGS` that an operator has set."""
    stored = msgspec.json.decode(queue.settings or "{}", type=dict[str, Any])
    return {name: stored[name] for name in STORED_SETTINGS if name in stored}


def queue_settings(queue: QueueRecord, channel: ChannelSettings | None = None) -> ChannelSettings:
    """Return a queue's settings. Those that it lacks come from its real `channel`, or are the defaults for jobs."""
    if channel is None:
        channel = ChannelSettings(
            kind=MPSC if queue.name.startswith(CRON_PREFIX) else MPMC,
            ttl=int(WORKER_TTL),
            scope="channel",
            max_deliveries=DEFAULT_DELIVERIES,
            dead_letter_policy="drop_oldest",
            retention=inf,
        )
    own_limit = None if channel.max_dead_letters == FORMER_DEAD_LETTERS else channel.max_dead_letters
    limit = queue.max_failed or own_limit
    return attrs.evolve(channel, **operator_settings(queue), capacity=queue.capacity, max_dead_letters=limit)


def queue_snapshot(queue: QueueRecord, channel: ChannelSnapshot | None) -> ChannelSnapshot:
    """Return a queue's snapshot, added to that of its real `channel`, whose id it then keeps."""
    if channel is None:
        channel = ChannelSnapshot(
            QUEUE_ID_BASE + queue.id,
            queue.name,
            settings=None,
            age=None,
            revision=0,
            messages=0,
            size=0,
            in_hand=0,
            oldest=None,
            producers=(),
            consumers=(),
            subs=(),
            dead_letters=DeadLettersSnapshot(),
            damaged=(),
        )
    settings, dead = queue_settings(queue, channel.settings), channel.dead_letters
    names = {worker.name for worker in queue.workers}
    consumers = [member for member in channel.consumers if member.instance not in names]
    consumers += [MemberSnapshot(f"{each.id:016x}", each.name, 1, each.joined_at) for each in queue.workers]
    return attrs.evolve(
        channel,
        settings=settings,
        age=_greater(channel.age, queue.age),
        messages=channel.messages + queue.unfinished,
        size=channel.size + queue.size,
        in_hand=channel.in_hand + (queue.running if queue.workers else 0),  # A dead worker's jobs are waiting.
        oldest=_greater(channel.oldest, queue.oldest),
        consumers=tuple(consumers[:1] if settings.kind == MPSC else consumers),
        dead_letters=DeadLettersSnapshot(
            dead.messages + queue.failed,
            _greater(dead.oldest, queue.oldest_failed),
            dead.owner,
            dead.dropped + queue.dropped,
        ),
        finished=channel.finished + queue.finished,
    )


def failed_message(job: StoredJob) -> FailedMessage:
    """Return a failed job as a dead letter. One that was a dead letter before keeps that id."""
    id_, position = job.message_id or job.id, replace(job, arguments=b"", attempts=job.attempts[-1:])
    headers: dict[str, Scalar] = {ID_HEADER: job.id, TIME_HEADER: job.scheduled_at}
    if job.secret:
        headers[SECRET_HEADER] = job.secret
    try:
        content = _content(job.arguments, headers)
    except PayloadDamaged as error:
        return FailedMessage(id_, None, {}, job.enqueued_at, _cause(job, id_), error.problem, position)
    return FailedMessage(id_, content.payload, content.headers, job.enqueued_at, _cause(job, id_), "", position)


def _content(arguments: bytes, headers: dict[str, Scalar]) -> Unpacked:
    """Decode a job's arguments, or the parts of an imported message that was no job. Raises `PayloadDamaged`."""
    try:
        stored = _decode_arguments(arguments)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise PayloadDamaged(f"its arguments are corrupt ({error})") from error
    if isinstance(stored, dict):
        return Unpacked(stored, headers)
    if not stored:
        raise PayloadDamaged("its payload is gone")
    return unpack(stored[0], stored[1:])


def _cause(job: StoredJob, id_: str) -> DeadLetterInfo:
    count, reason = job.failed_deliveries, job.failure_reason
    if not job.attempts:
        return DeadLetterInfo(reason, count, "", 0, id_)
    last = job.attempts[-1]
    if _REASON.fullmatch(last.error):  # An imported dead letter without an exception has its reason there.
        return DeadLetterInfo(last.error, count, "", 0, id_, "", last.error.endswith(CRASH_SUFFIX))
    if last.error.partition(":")[0] == "DoNotRetry":
        reason = "its handler raised DoNotRetry"
    return DeadLetterInfo(
        reason,
        deliveries=count,
        producer="",
        number=0,
        id=id_,
        error=last.error,
        crashed=last.crashed,
        location=last.location,
    )


def _greater(one: float | None, other: float | None) -> float | None:
    return max((each for each in (one, other) if each is not None), default=None)
