"""Put messages and dead letters into a channel with their history, whatever its capacity."""

from collections.abc import Sequence
from contextlib import suppress
from typing import Final, final

from actors.mq._channel._capacity import CapacityReservation, CapacityTracker
from actors.mq._channel._keys import DEAD
from actors.mq._channel._members import sub_order
from actors.mq._channel._records import (
    Batch,
    DeliveryOptions,
    Origin,
    PayloadRef,
    SubChannelRecord,
    batch_format,
    encode_packed,
    payload_name,
    read,
    size_of,
)
from actors.mq._errors import ChannelNotFound
from actors.mq._payload._codec import Packed
from leases import Action, Compare, CompareFailed, Put
from lifecycle._util._struct import replace
lazy from leases.payload import Parts

lazy from ._lock import TransferLock
lazy from ._message import StoredMessage

_MAX_TEXT: Final = 1000


@final
class MessageWriter:
    """The one writer of a lock's membership. After an error, use a new membership, because numbers may be taken."""

    def __init__(self, lock: TransferLock) -> None:
        self.page_size: int = lock.member.context.limits.keys // 2
        """The most messages per `write`."""
        self._lock, self._member = lock, lock.member
        self._positions: dict[str, tuple[int, int]] = {}  # messages and bytes, by sub-channel
        self._payloads = 0
        self._letters = 0

    async def write(self, messages: Sequence[StoredMessage], actions: Sequence[Action]) -> None:
        """Store messages and run `actions` in one fenced transaction. Raises `CompareFailed` and other store errors."""
        member, payloads = self._member, dict[str, "Parts"]()
        page = [(message, self._body(message, payloads)) for message in messages]
        if payloads:
            await member.context.payloads.put(member.meta.payload_lease, payloads)
        writes = [*actions, *(self._letter(*each) for each in page if each[0].dead_letter is not None)]
        if not (waiting := [each for each in page if each[0].dead_letter is None]):
            await self._lock.commit([], writes)
            return
        retry = member.retry("put messages")
        while True:
            with suppress(CompareFailed):  # A producer took capacity, or a consumer closed the sub-channel.
                await self._commit(waiting, writes)
                return
            await member.context.control.commit(self._lock.fence()[0], [])  # It fails too if the lock is gone.
            await retry.sleep()

    def _body(self, message: StoredMessage, payloads: dict[str, Parts]) -> bytes | PayloadRef:
        head, *buffers = message.parts or (b"",)
        if not buffers and len(head) <= self._member.context.inline:
            return head
        self._payloads += 1
        name = payload_name(self._member.member, self._payloads, head)
        payloads[name] = message.parts
        return PayloadRef(name, Packed(head, tuple(buffers)).size)

    def _letter(self, message: StoredMessage, body: bytes | PayloadRef) -> Put:
        member, number = self._member, self._letters
        self._letters += 1
        cause = message.dead_letter
        assert cause is not None
        error, location = cause.error[:_MAX_TEXT], cause.location[:_MAX_TEXT]
        id_ = message.id or f"{DEAD}/{member.member}/{number}"
        info = replace(cause, producer=member.member, number=number, id=id_, error=error, location=location)
        batch = Batch(batch_format([body]), message.put_at, 1, [body], None, info)
        return Put(member.keys.batch(DEAD, member.member, number), encode_packed(batch), lease=member.backlog_lease)

    async def _commit(self, page: list[tuple[StoredMessage, bytes | PayloadRef]], writes: list[Action]) -> None:
        member, keys, context = self._member, self._member.keys, self._member.context
        subs = (await context.control.range(keys.sub(""))).items
        open_subs = [item for item in subs if not read(SubChannelRecord, context.control.uid, item).closing]
        if not open_subs:
            raise ChannelNotFound(member.name)
        target = min(open_subs, key=lambda item: sub_order(item.key))
        sub, bodies = target.key.removeprefix(keys.sub("")), [body for _, body in page]
        (first, before), size = self._positions.get(sub, (0, 0)), sum(map(size_of, bodies))
        origins, options = list[Origin](), dict[int, DeliveryOptions]()
        for index, (one, _) in enumerate(page):
            id_ = one.id or f"{sub}/{member.member}/{first + index}"
            origins.append(Origin(id_, one.put_at, one.failures, 0, one.crashes > 0, max(0, one.crashes - 1)))
            if one.priority or one.due:
                options[index] = DeliveryOptions(one.priority, one.due)
        oldest = min(origin.at for origin in origins)
        batch = Batch(batch_format(bodies), oldest, 1, bodies, options or None, before=before, origins=origins)
        room = CapacityTracker(context.control.uid, keys, member.meta, context.limits, context.random)
        room.learn((await context.control.range(keys.room)).items)
        reservation = CapacityReservation(room)
        reservation.add(sub, len(page), size)
        reserved, counters = reservation.plan()
        put = Put(keys.batch(sub, member.member, first), encode_packed(batch), lease=member.backlog_lease)
        is_open = Compare.unmodified(target.key, target.mod_revision)
        await self._lock.commit([is_open, *reserved], [put, *counters, *writes])
        self._positions[sub] = (first + len(page), before + size)
