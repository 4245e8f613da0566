"""Move the jobs of one queue between its channel and the table, a page at a time, and the settings of an operator.

Invariants:

- A job is never both deliverable in the channel and claimable in the table, and never stays in neither.
- Only the holder of the channel's `TransferLock` moves jobs, and it calls `recover` first, and again after any error.

Design: No transaction covers both stores, so each page takes three steps.

1. Its rows become `HELD`, stamped with the lock's token, which no other page has. No worker claims such a row.
2. One key-value transaction removes or adds the messages, and writes the token to the queue's `Marker`. It compares the
   lock's revision with the token, so it cannot take effect once `recover` has raised that.
3. The rows are released if their messages were removed, and deleted if they were added.

`recover` does step 3 for the rows that have the marker's token, and undoes step 1 for all others. Steps 1 and 3 are not
fenced, so a paused process can run them late. Late rows have a token that the marker never gets, and a late step 3
touches only rows with its own token.

A message that is not a job becomes a failed job. Its `arguments` are then a MessagePack array of the message's
serialized parts, which no worker accepts, and which the way back restores.

Rejected:

- An insert followed by an acknowledgment. After a crash between them, the job would be in both stores.
- A token for each sub-channel. Consumers move messages between sub-channels, so the recovery of one could delete the
  held row that another relies on.
- Keeping the marker among the channel's keys. Deleting the channel would then lose jobs that had already left it.
"""

from contextlib import suppress
from math import inf, isfinite
from typing import Any, Final, final

import msgspec

from actors._jobs._queues import failover_time
from actors._jobs.etcd._queues import arguments_in, channel_options
from actors._jobs.table._transfers import Marker, committed_token, marker_key, sources
from actors._jobs.table._values import ISOLATE_AFTER, MAX_KEY_BYTES, AttemptRecord, QueueRecord, State, StoredJob
from actors.mq import ChannelNotFound, ChannelSettings, DeadLetterInfo, PayloadDamaged
from actors.mq._channel._settings import DEFAULT_DELIVERIES, FORMER_DEAD_LETTERS, UNLIMITED
from actors.mq._job_queues._conversion import (
    ID_HEADER,
    ORIGIN_HEADER,
    TIME_HEADER,
    TRACE_HEADER,
    failed_message,
    operator_settings,
)
from actors.mq._open import borrowing
from actors.mq._payload._codec import SECRET_HEADER, Scalar, pack, unpack
from actors.mq._transfer._lock import LockLost, TransferLock, hold_transfer_lock
from actors.mq._transfer._message import StoredMessage
from actors.mq._transfer._reader import MessageReader
from actors.mq._transfer._survey import stored_settings, subs_with_messages
from actors.mq._transfer._writer import MessageWriter
from leases import NO_LEASE, Compare, Put
lazy from actors._jobs.registry._definition import JobDefinition
lazy from actors._jobs.table._protocol import JobStore
lazy from actors._store_context import StoreContext

MIN_SKEW: Final = 1.0
"""Seconds by which the clocks of the store and of this process must differ before due times are converted."""

_ONLY_STORED: Final = {
    "capacity_bytes": None,
    "max_deliveries": DEFAULT_DELIVERIES,
    "dead_letter_policy": "drop_oldest",
}
"""With their defaults, besides `ttl`. The capacity is not carried, because each worker sets it from the code."""


_LOCK_HEADER: Final = "job_lock"
_UNIQUE_HEADER: Final = "job_unique"
"""No channel applies a job's keys. They are kept for its return to the table."""

_STEP: Final = 2e-6
"""Seconds between jobs that were put at the same time, so that the table keeps their order."""

_MAX_TIME: Final = 2.0**37  # in the year 6325, and so within the range of every store


@final
class Transfer:
    """The moves of one queue under a held lock. All methods raise store errors, and are safe to cancel."""

    def __init__(self, table: JobStore, queue: str, lock: TransferLock) -> None:
        self._table, self._queue, self._lock = table, queue, lock
        self._stores: StoreContext = lock.member.context
        self._key = marker_key(self._stores.cluster, queue)
        self._importing, self._exporting = sources(queue)
        self._skew = 0.0

    async def recover(self) -> None:
        """Finish or undo the pages that were interrupted. Raises `LockLost`."""
        table = self._table
        await self._lock.refresh()
        # The marker comes first. By the time that it changes, the rows with its token are resolved.
        committed = await committed_token(self._stores.control, self._stores.cluster, self._queue)
        for source in (self._importing, self._exporting):
            pages: dict[int, list[str]] = {}
            for held in await table.held(source):
                if held.token < self._lock.token:
                    pages.setdefault(held.token, []).append(held.job.id)
            for token, ids in pages.items():
                if (token == committed) == (source == self._importing):
                    await table.release_held(ids, token)
                else:
                    await table.drop_held(source, token + 1, ids)
        before, store_now, after = self._stores.clock.now(), await table.now(), self._stores.clock.now()
        self._skew = 0.0 if before - MIN_SKEW < store_now < after + MIN_SKEW else store_now - after

    async def import_sub(self, sub: str, capacity: int) -> None:
        """Move a sub-channel's messages into the table, unless it has an owner.

        A missing queue gets `capacity`.
        """
        if not (claim := await self._lock.claim(sub)):
            return
        reader, builder = MessageReader(self._lock, sub, claim), RowBuilder(self._queue, self._skew)
        if await reader.open():
            while (messages := await reader.next_page()) is not None:
                rows, token = builder.rows(messages, self._stores.clock.now()), self._lock.token
                if rows:
                    await self._table.hold(rows, capacity, self._importing, token)
                await reader.settle([self._mark(token)])
                if rows:
                    await self._table.release_held([row.id for row in rows], token)
        await self._lock.release(sub)

    async def export(self) -> list[int]:
        """Move the unfinished and failed jobs into the channel until a worker runs one. Return the number of each."""
        writer, counts = MessageWriter(self._lock), [0, 0]
        while jobs := await self._table.hold_stored(self._queue, writer.page_size, self._exporting, self._lock.token):
            messages, token = [message_of(job, self._skew) for job in jobs], self._lock.token
            await writer.write(messages, [self._mark(token)])
            await self._table.drop_held(self._exporting, token + 1, [job.id for job in jobs])
            for message in messages:
                counts[message.dead_letter is not None] += 1
        return counts

    def _mark(self, token: int) -> Put:
        return Put(self._key, msgspec.json.encode(Marker(token=token)), lease=NO_LEASE)


async def import_queue(
    stores: StoreContext, table: JobStore, job: JobDefinition, channel: int | None, is_interrupted: bool
) -> None:
    """Move the messages of a job's channel into the table, and resolve its held rows. Raises channel errors too."""
    queue, settings = job.channel, ChannelSettings.of(channel_options(stores, job.channel, job.capacity))
    target: str | int
    if channel is not None and (stored := await stored_settings(stores, channel)) is not None:
        if stored.kind != settings.kind:  # No job of this name can have used that channel.
            return
        await import_settings(stores, table, queue, stored)
        if not (is_interrupted or await subs_with_messages(stores, channel)):
            return
        target, settings = channel, ChannelSettings(ttl=settings.ttl)
    elif is_interrupted:
        target = queue  # This creates the deleted channel again, because the lock is one of its keys.
    else:
        return
    with suppress(LockLost, ChannelNotFound):  # The next pass sees what the other process has left.
        async with borrowing(stores) as context, hold_transfer_lock(context, target, settings) as lock:
            transfer = Transfer(table, queue, lock)
            await transfer.recover()
            for sub in await subs_with_messages(stores, lock.member.channel):
                await transfer.import_sub(sub, job.capacity)


async def import_settings(stores: StoreContext, table: JobStore, queue: str, settings: ChannelSettings) -> None:
    """Give an existing queue those of its channel's settings that are not defaults, unless that was done before."""
    key = marker_key(stores.cluster, queue)
    if await stores.control.get(key) is not None:
        return
    defaults = {**_ONLY_STORED, "ttl": failover_time(stores.control)}
    others = {name: value for name, default in defaults.items() if (value := getattr(settings, name)) != default}
    max_failed = None if settings.max_dead_letters == FORMER_DEAD_LETTERS else settings.max_dead_letters
    if others or max_failed is not None:
        text = msgspec.json.encode(others).decode() if others else None
        await table.configure(queue, max_failed=max_failed, settings=text)
    await stores.control.transact([Compare.absent(key)], [Put(key, msgspec.json.encode(Marker()), lease=NO_LEASE)])


def exported_settings(queue: QueueRecord, channel: ChannelSettings, dead_letters: int) -> dict[str, Any]:
    """Return the settings to change in a queue's channel, which already has `dead_letters`."""
    wanted = operator_settings(queue)
    failed = queue.failed + dead_letters
    if queue.max_failed is not None:
        wanted["max_dead_letters"] = queue.max_failed
    elif failed >= (channel.max_dead_letters or UNLIMITED):  # The next failure there would drop the surplus.
        wanted["max_dead_letters"] = failed + FORMER_DEAD_LETTERS
    return {name: value for name, value in wanted.items() if value != getattr(channel, name)}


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
            headers, arguments = content.headers, msgspec.msgpack.encode(arguments_in(content.payload))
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


def message_of(job: StoredJob, skew: float) -> StoredMessage:
    """Return the channel message for a job. `skew` is as for `RowBuilder`."""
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
