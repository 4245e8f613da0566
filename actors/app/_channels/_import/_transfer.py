"""Move the jobs of one queue between its channel and the table, a page at a time, and the settings of an operator.

Invariants:

- A job is never both deliverable in the channel and claimable in the table, and never in neither for good.
- Only the holder of the channel's `TransferLock` moves jobs, and it calls `recover` first, and again after any error.

Design: No transaction covers both stores, so each page takes three steps.

1. Its rows become `HELD`, stamped with the lock's token, which no other page has. No worker claims such a row.
2. One key-value transaction removes or adds the messages, and writes the token to the queue's `Marker`. It compares the
   lock's revision with the token, so it cannot take effect once `recover` has raised that.
3. The rows are released if their messages were removed, and deleted if they were added.

`recover` does step 3 for the rows that have the marker's token, and undoes step 1 for all others. Steps 1 and 3 are not
fenced, so a paused process can run them late. Late rows have a token that the marker never gets, and a late step 3
touches only rows with its own token.

Rejected:

- An insert followed by an acknowledgment. After a crash between them, an old worker runs the job too.
- A token for each sub-channel. Old workers move messages between sub-channels, so the recovery of one could delete the
  held row that another relies on.
- Keeping the marker among the channel's keys. Deleting the channel would then lose jobs that had already left it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, final

import msgspec

from actors.app._queues import failover_time
from actors.mq._channel._settings import DEFAULT_DEAD_LETTERS, DEFAULT_DELIVERIES
from actors.mq._jobs._transfers import Marker, committed_token, marker_key, sources
from actors.mq._transfer import MessageReader, MessageWriter
from leases import NO_LEASE, Compare, Put

from ._convert import RowBuilder, message_of

if TYPE_CHECKING:
    from actors._store_retry import StoreContext
    from actors.mq import ChannelSettings
    from actors.mq._transfer import TransferLock
    from leases._jobs._protocol import JobStore
    from leases._jobs._values import QueueRecord

MIN_SKEW: Final = 1.0
"""Seconds by which the clocks of the store and of this process must differ before due times are converted."""

_ONLY_STORED: Final = {
    "capacity_bytes": None,
    "max_deliveries": DEFAULT_DELIVERIES,
    "dead_letter_policy": "drop_oldest",
}
"""With their defaults, besides `ttl`. The capacity is not carried, because each worker sets it from the code."""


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
        """Finish or undo the pages that were interrupted. Raises LockLost."""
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

    async def import_sub(self, sub: str, capacity: int) -> int | None:
        """Move a sub-channel's messages into the table, unless it has an owner.

        Returns the revision up to which it was read, or None if it has an owner. A missing queue gets `capacity`.
        """
        if not (claim := await self._lock.claim(sub)):
            return None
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
        return reader.revision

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


async def import_settings(stores: StoreContext, table: JobStore, queue: str, settings: ChannelSettings) -> None:
    """Give an existing queue those of its channel's settings that are not defaults, unless that was done before."""
    key = marker_key(stores.cluster, queue)
    if await stores.control.get(key) is not None:
        return
    defaults = {**_ONLY_STORED, "ttl": failover_time(stores.control)}
    others = {name: value for name, default in defaults.items() if (value := getattr(settings, name)) != default}
    max_failed = None if settings.max_dead_letters == DEFAULT_DEAD_LETTERS else settings.max_dead_letters
    if others or max_failed is not None:
        text = msgspec.json.encode(others).decode() if others else None
        await table.configure(queue, max_failed=max_failed, settings=text)
    await stores.control.transact([Compare.absent(key)], [Put(key, msgspec.json.encode(Marker()), lease=NO_LEASE)])


def exported_settings(queue: QueueRecord, channel: ChannelSettings, dead_letters: int) -> dict[str, Any]:
    """Return the settings to change in a queue's channel, which already has `dead_letters`."""
    stored = msgspec.json.decode(queue.settings or "{}", type=dict[str, Any])
    wanted = {name: stored[name] for name in (*_ONLY_STORED, "ttl") if name in stored}
    failed = queue.failed + dead_letters
    if queue.max_failed is not None:
        wanted["max_dead_letters"] = queue.max_failed
    elif failed >= (channel.max_dead_letters or 0):  # The next failure there would drop the surplus.
        wanted["max_dead_letters"] = failed + DEFAULT_DEAD_LETTERS
    return {name: value for name, value in wanted.items() if value != getattr(channel, name)}
