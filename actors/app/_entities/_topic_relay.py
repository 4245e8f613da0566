"""Move the messages of topics from the outbox into the coordination store, where subscribing processes watch them.

Invariants:
- Each message is written once, and those of one entity in order.
- A message that was written and may still be in the outbox has its id in the key's current value.

Design: Each topic has one key, and each batch overwrites it, so the store's bounded history is the only log. A relay
reads the key, then confirms its epoch with a write that also deletes the messages in that value, and then replaces the
value if nobody else has. A relay that has lost its partition therefore fails one of the last two steps, or else its
successor fails the last one and starts again. That write also waits for a standby, so no failover undoes the turn.
A page of the outbox can need several batches. Each repeats the ids of those before it, so one write deletes them all.

Rejected:
- Writing at least once, and dropping repeats by id in each subscribing process. One that has just started knows no ids,
  so it would pass on an old batch from a relay that had been paused.
- Publishing from each entity's own host. A crash right after the commit would lose the message in silence.
"""

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from itertools import accumulate
from typing import Final, final

import msgspec

from leases import NO_LEASE, Compare, KeyValue, LeasesError, NewerFormat, Put, RecordDamaged
lazy from actors._store_context import StoreContext
lazy from actors.entities._for_app import FencedWrite, StoredMessage

FORMAT: Final = 1
MAX_BATCH_BYTES: Final = 500_000
_PLACEHOLDER: Final = b"\xff", b""
"""The key and data of a message that an earlier batch has delivered. No subscriber has that key: it is not UTF-8."""


def batch_key(app: str, topic: str) -> str:
    return f"apps/{app}/topics/{topic}/batch"


def decode_batch(store: str, item: KeyValue) -> list[tuple[bytes, tuple[bytes, bytes]]]:
    """Return the id, the key and the data of each message. Raises `NewerFormat` and `RecordDamaged`."""
    try:
        version, messages = msgspec.msgpack.decode(item.value, type=tuple[int, msgspec.Raw])
        if version > FORMAT:
            raise NewerFormat(store, item.key, version, FORMAT)
        return msgspec.msgpack.decode(messages, type=list[tuple[bytes, tuple[bytes, bytes]]])
    except msgspec.MsgspecError as error:
        raise RecordDamaged(store, item.key, "it is not a batch of a topic's messages") from error


@final
class TopicRelay:
    """The `Relay` of an app's topics. It also serves those that only another version of the app has."""

    def __init__(self, context: StoreContext) -> None:
        self._context = context
        self._revisions: dict[str, int] = {}
        """By key, the revision of this relay's last batch, if that has left the outbox. It saves the read."""

    async def __call__(self, messages: Sequence[StoredMessage], write: FencedWrite, /) -> bool:
        topic, log = messages[0].key.decode(), self._context.warnings
        subject = f"publish {topic}"
        try:
            result = await self._relay(batch_key(self._context.cluster, topic), messages, write)
        except LeasesError as error:
            log.warning(subject, "Cannot publish to topic %s, retrying: %s", topic, error, failing=subject)
            return False
        log.recovery.succeeded(subject, "Can publish to topic %s again", topic)
        return result

    async def _relay(self, key: str, messages: Sequence[StoredMessage], write: FencedWrite) -> bool:
        store, revision, written = self._context.control, self._revisions.pop(key, 0), list[bytes]()
        if not revision and (item := await store.get(key)) is not None:
            revision, written = item.mod_revision, [id for id, _ in decode_batch(store.uid, item)]
        if not await write(updated=messages[:1], consumed=written):
            return False
        ids: list[bytes] = []
        for batch in _batches([each for each in messages if each.id not in written]):
            entries = [*((id, _PLACEHOLDER) for id in ids), *((each.id, msgspec.Raw(each.data)) for each in batch)]
            value = msgspec.msgpack.encode((FORMAT, entries))
            result = await store.transact([Compare.unmodified(key, revision)], [Put(key, value, lease=NO_LEASE)])
            if not result.succeeded:
                return False
            revision = result.revision
            ids += [each.id for each in batch]
        if ids:
            if not await write(consumed=ids):
                return False
            self._revisions[key] = revision
        return True


def _batches(messages: Sequence[StoredMessage]) -> Iterator[Sequence[StoredMessage]]:
    while messages:
        count = bisect_right([*accumulate(len(each.data) for each in messages)], MAX_BATCH_BYTES) or 1
        yield messages[:count]
        messages = messages[count:]
