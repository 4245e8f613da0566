"""One producer's part in the transactions that put its messages: what it gives, and what has come of it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import attrs
import trio

from actors.mq._channel._bundles import bundle
from actors.mq._channel._records import Offsets, encode_json, encode_packed, read
from actors.mq._errors import ChannelClosed, PutInterrupted
from leases import (
    Compare,
    CompareFailed,
    Get,
    KeyValue,
    LeaseNotFound,
    LeasesError,
    Put,
    StoreError,
)
from lifecycle._util._struct import replace

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence

    from actors.mq._channel._capacity import Room, Taking
    from actors.mq._channel._client_context import Stores
    from actors.mq._channel._membership import Attachment
    from leases import Answer, InstantStore
    from leases.payload import Parts

    from ._send_buffer import Outbox, Parcel, Shipment

GONE: Final = "its member lease has expired, or its record was deleted"


@attrs.frozen
class Bundled:
    """Payloads that hold the messages of a shipment, and what is written then, by the place of the action."""

    parts: dict[str, Parts]
    writes: dict[int, Put]


class Courier:
    """Gives shipments to a `Convoy`, or puts them at once where that can be done. Those who wait for their messages are
    told when they are put.

    `on_gone` is called with the reason when nothing can be put any more, `on_lost` when the send loop has work.
    """

    def __init__(self, stores: Stores, attachment: Attachment, outbox: Outbox, room: Room) -> None:
        self.on_gone: Callable[[str], None] = lambda _: None
        self.on_lost: Callable[[], None] = lambda: None
        self.put: int = 0
        self.put_bytes: int = 0
        self.is_lost: bool = False
        """Whether nobody knows what became of the last transaction."""
        self._stores: Stores = stores
        self._attachment: Attachment = attachment
        self._outbox: Outbox = outbox
        self._room: Room = room
        self._on_its_way: Shipment | None = None
        self._bundles: int = 0

    @property
    def is_busy(self) -> bool:
        """Whether a transaction is on its way, or was when the producer ended."""
        return self._on_its_way is not None

    @property
    def has_waiting(self) -> bool:
        """Whether messages wait to be put."""
        return bool(self._outbox.waiting)

    def send_now(self, store: InstantStore) -> None:
        """Put what waits, in the task that brought it, as far as it can be done without waiting."""
        reads: Sequence[Get] = ()
        while (shipment := self._outbox.plan(self._stores.clock.now())) is not None:
            try:
                result = store.commit_now(shipment.compares, shipment.actions, reads and self._outbox.reads(shipment))
            except CompareFailed as error:
                self._outbox.take_back(shipment)
                if error.answers:
                    keys = [compare.key for compare in shipment.compares]
                    answers = dict(zip(keys, error.answers, strict=True))
                    self._learn(shipment, answers)
                    self._room.refuted(shipment.compares, answers)
                reads = (Get(self._attachment.key),)  # from now on, ask what is there
                continue
            except StoreError:
                result = None  # the producer's loop will meet the same, and knows what to do
            if result is None:
                self._outbox.take_back(shipment)
                return
            self._done(shipment, result.revision)

    async def weigh(self, weight: int) -> None:
        """Write the producer's record anew, with another weight. Raises what the store raises."""
        attachment = self._attachment
        attachment.record = replace(attachment.record, weight=weight)
        self._outbox.weight = weight
        try:
            result = await self._stores.control.commit([self._own()], [self._touch()])
        except (CompareFailed, LeaseNotFound):
            self.on_gone(GONE)
            return
        self._outbox.revision = max(self._outbox.revision, result.revision)

    # ---------------------------------------------------------------- on the way

    def load(self, now: float, taking: Taking) -> Shipment | None:
        """What the next transaction is to put for it; None if there is no room for anything."""
        self._on_its_way = self._outbox.plan(now, taking)
        return self._on_its_way

    def unload(self, shipment: Shipment) -> None:
        """It was not put, and is planned anew."""
        self._on_its_way = None
        self._take_back(shipment)

    def _take_back(self, shipment: Shipment) -> None:
        self._outbox.take_back(shipment)
        self._attachment.add_orphans(shipment.payloads)

    def discard_payloads(self, names: Iterable[str]) -> None:
        """Schedule payloads that no batch refers to for deletion."""
        self._attachment.add_orphans(names)

    async def delete_discarded(self) -> None:
        """Delete the payloads that no batch refers to."""
        await self._attachment.delete_orphans()

    def bundle(self, shipment: Shipment, most: int) -> Bundled:
        """Of its batches, those with more than so many bytes for the control store as payloads."""
        found = Bundled({}, {})
        for place, batch in enumerate(shipment.batches):
            write = shipment.actions[place]
            if isinstance(write, Put) and sum(len(one) for one in batch.bodies if isinstance(one, bytes)) > most:
                self._bundles += 1
                name = f"{self._attachment.member}/bundle-{self._bundles}"
                found.parts[name] = bundle(batch, name)
                found.writes[place] = Put(write.key, encode_packed(batch), lease=write.lease)
        return found

    # Of each of these a producer hears nothing if it has found out for itself: it has ended meanwhile.

    def arrived(self, shipment: Shipment, revision: int) -> None:
        """It was put."""
        if self._on_its_way is shipment:
            self._on_its_way = None
            self._done(shipment, revision)

    def refused(self, shipment: Shipment, answers: Mapping[str, Answer], gone: str = "") -> None:
        """It was not put, since the store holds other than was known; or since all is `gone`."""
        if self._on_its_way is shipment:
            self.unload(shipment)
            if gone:
                self.on_gone(gone)
            elif answers:
                self._learn(shipment, answers)
            self.on_lost()  # another producer may have carried the shipment while this one's loop was parked

    def rejected(self, shipment: Shipment, error: Exception) -> None:
        """Fail a write that the store refused, and all messages queued behind it, so that none overtakes it."""
        if self._on_its_way is shipment:
            self.unload(shipment)
            self.refuse_waiting(error)

    def refuse_waiting(self, error: Exception) -> None:
        """Fail all messages that have not been sent."""
        for parcel in self._outbox.waiting:
            parcel.state = "withdrawn"
            self.refuse(parcel, error)
        self._outbox.waiting.clear()

    def lost(self, shipment: Shipment) -> None:
        """Nobody knows whether it was put."""
        if self._on_its_way is shipment:
            self.is_lost = True
            self.on_lost()

    async def settle(self) -> None:
        """Find out what became of the last transaction, however long the store cannot tell."""
        shipment = self._on_its_way
        if shipment is not None:
            await self._settle(shipment)
        self.is_lost = False

    def _learn(self, shipment: Shipment, answers: Mapping[str, Answer]) -> None:
        """Take the store as it is."""
        for compare in shipment.compares:
            answer = answers[compare.key]
            item = answer if isinstance(answer, KeyValue) else None
            revision = compare.operand if isinstance(compare.operand, int) else 0
            if compare.key == self._attachment.key:
                if item is None:
                    self.on_gone(GONE)
                    return
                self._outbox.revision = item.mod_revision
            elif compare.key.startswith(self._attachment.keys.room):
                continue
            elif item is None or item.mod_revision != revision:
                self._outbox.avoid(compare.key.rpartition("/")[2], revision)

    async def _settle(self, shipment: Shipment) -> None:
        """A transaction has no answer: find out whether it was done, and see to it that it is not done later.

        The latter by writing the producer's own record anew, which every transaction compares. A batch that is not
        there may be done with already: then its consumer has counted it.
        """
        batch, offsets, first = self._outbox.evidence(shipment)
        retry, reads = self._attachment.retry("determine the outcome of a put"), [Get(batch), Get(offsets)]
        while True:
            try:
                result = await self._stores.control.commit([self._own()], [self._touch(), *reads], reads)
            except CompareFailed as error:  # the member is gone, which fences the transaction too
                is_member, (put, done) = False, error.answers
                break
            except LeasesError as error:
                await retry.wait(error)
            else:
                is_member, (_, put, done) = True, result.answers
                self._outbox.revision = result.revision
                break
        if self._on_its_way is not shipment:  # the reply arrived after all
            return
        self._on_its_way = None
        # Consumers delete the offsets of departed producers, so for these a missing record proves nothing.
        acknowledged = self._next_in(done) if isinstance(done, KeyValue) else 0 if is_member else None
        if put is not None or (acknowledged or 0) > first:
            self._done(shipment, 0)
        elif acknowledged is None:
            self._fail(shipment)
        else:
            self._take_back(shipment)
        if not is_member or (put is None and acknowledged is None):  # its message numbers cannot be used again
            self.on_gone(GONE)

    def _next_in(self, item: KeyValue) -> int | None:
        try:
            return read(Offsets, self._stores.control.uid, item).next
        except StoreError:
            return None

    def _own(self) -> Compare:
        return Compare.created_at(self._attachment.key, self._attachment.created)

    def _touch(self) -> Put:
        attachment = self._attachment
        return Put(attachment.key, encode_json(attachment.record), lease=attachment.lease)

    # ---------------------------------------------------------------- those who wait

    async def finish(self) -> None:
        """The producer was ended, perhaps in the middle of a transaction: find out what has become of it."""
        await self.settle()

    def abandon(self) -> None:
        """Nobody will find out any more: those who wait are told that it is unknown."""
        if self._on_its_way is not None:
            self._fail(self._on_its_way)
            self._on_its_way = None

    def refuse(self, parcel: Parcel, error: Exception) -> None:
        """A message is not put, or nobody knows: tell whoever waits for it."""
        parcel.error = error
        _wake(parcel)

    def _done(self, shipment: Shipment, revision: int) -> None:
        self._outbox.put(shipment, revision)
        self.put += len(shipment.parcels)
        for parcel in shipment.parcels:
            self.put_bytes += parcel.size
            if parcel.task is not None:
                _wake(parcel)

    def _fail(self, shipment: Shipment) -> None:
        error = ChannelClosed(self._attachment.name, "producer", "it left the channel while the put was in flight")
        error.__cause__ = PutInterrupted("unknown")
        for parcel in shipment.parcels:
            self.refuse(parcel, error)


def _wake(parcel: Parcel) -> None:
    if parcel.task is not None:
        trio.lowlevel.reschedule(parcel.task)
        parcel.task = None
