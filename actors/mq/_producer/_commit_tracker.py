"""Track the outcome of one producer's writes, and wake the tasks that wait for them."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

import attrs
import trio

from actors.mq._channel._records import Offsets, bundle, encode_json, encode_packed, read
from actors.mq._errors import PUT_IN_DOUBT, ChannelClosed, PutInterrupted
from leases import (
    Answer,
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
lazy from actors.mq._channel._capacity import CapacityReservation
lazy from actors.mq._channel._membership import ChannelMembership
lazy from leases.payload import Parts

lazy from ._send_buffer import PendingMessage, SendBuffer, WriteBatch

GONE: Final = "its member lease has expired, or its record was deleted"


@attrs.frozen
class Bundled:
    """Bundle payloads, and the batch writes that replace the original ones, by action index."""

    parts: dict[str, Parts]
    writes: dict[int, Put]


class CommitTracker:
    """One producer's write in flight, which a `GroupCommitter` sends.

    `on_gone` is called with the reason when the session cannot continue, and `on_work` when the send loop has work.
    """

    def __init__(
        self,
        membership: ChannelMembership,
        buffer: SendBuffer,
        on_gone: Callable[[str], None],
        on_work: Callable[[], object],
    ) -> None:
        self.on_gone: Callable[[str], None] = on_gone
        self.on_work: Callable[[], object] = on_work
        self.put: int = 0
        self.put_bytes: int = 0
        self.is_in_doubt: bool = False
        """Whether the outcome of the last transaction is unknown."""
        self._control = membership.context.control
        self.membership: ChannelMembership = membership
        self._buffer: SendBuffer = buffer
        self._in_flight: WriteBatch | None = None
        self._bundles: int = 0

    @property
    def is_busy(self) -> bool:
        """Whether a transaction is in flight or unresolved."""
        return self._in_flight is not None

    @property
    def has_waiting(self) -> bool:
        """Whether messages are queued."""
        return bool(self._buffer.waiting)

    async def set_weight(self, weight: int) -> None:
        """Rewrite the producer's record with a new weight. Raises store errors."""
        membership = self.membership
        membership.record = replace(membership.record, weight=weight)
        self._buffer.weight = weight
        try:
            result = await self._control.commit([self._own()], [self._touch()])
        except CompareFailed, LeaseNotFound:
            self.on_gone(GONE)
            return
        self._buffer.revision = max(self._buffer.revision, result.revision)

    # -- transactions

    def prepare(self, now: float, reservation: CapacityReservation) -> WriteBatch | None:
        """Plan this producer's part of the next transaction, or return None if it can send nothing now."""
        if self.membership.awaits_lease():
            return None
        self._in_flight = self._buffer.plan(now, reservation)
        return self._in_flight

    def unprepare(self, write_batch: WriteBatch) -> None:
        """Requeue the messages of a write that was not applied."""
        self._in_flight = None
        self._requeue(write_batch)

    def _requeue(self, write_batch: WriteBatch) -> None:
        self._buffer.requeue(write_batch)
        self.membership.add_orphans(write_batch.payloads)

    def bundle(self, write_batch: WriteBatch, max_bytes: int) -> Bundled:
        """Convert the batches with more than `max_bytes` of inline bodies to bundles."""
        found = Bundled({}, {})
        for index, batch in enumerate(write_batch.batches):
            write = write_batch.actions[index]
            if isinstance(write, Put) and sum(len(one) for one in batch.bodies if isinstance(one, bytes)) > max_bytes:
                self._bundles += 1
                name = f"{self.membership.member}/bundle-{self._bundles}"
                found.parts[name] = bundle(batch, name)
                found.writes[index] = Put(write.key, encode_packed(batch), lease=write.lease)
        return found

    # These callbacks ignore a write that the producer has already resolved itself, while closing.

    def on_committed(self, write_batch: WriteBatch) -> None:
        """Handle an applied write."""
        if self._in_flight is write_batch:
            self._in_flight = None
            self._done(write_batch)

    def on_not_applied(self, write_batch: WriteBatch, answers: Mapping[str, Answer], gone: str = "") -> None:
        """Requeue a write that was not applied. `answers` are the compared keys; `gone` ends the session."""
        if self._in_flight is write_batch:
            self.unprepare(write_batch)
            if gone:
                self.on_gone(gone)
            elif answers:
                self._learn(write_batch, answers)
            self.on_work()  # another producer may have committed the write while this one's loop was parked

    def on_rejected(self, write_batch: WriteBatch, error: Exception) -> None:
        """Fail a write that the store refused, and all messages queued behind it, so that none overtakes it."""
        if self._in_flight is write_batch:
            self.unprepare(write_batch)
            self.refuse_waiting(error)

    def refuse_waiting(self, error: Exception) -> None:
        """Fail all messages that have not been sent."""
        for message in self._buffer.waiting:
            message.state = "withdrawn"
            self.refuse(message, error)
        self._buffer.waiting.clear()

    def on_outcome_unknown(self, write_batch: WriteBatch) -> None:
        """Mark a write as in doubt, for the send loop to resolve."""
        if self._in_flight is write_batch:
            self.is_in_doubt = True
            self.on_work()

    async def settle(self) -> None:
        """Resolve the last transaction, retrying until the store responds."""
        write_batch = self._in_flight
        if write_batch is not None:
            await self._settle(write_batch)
        self.is_in_doubt = False

    def _learn(self, write_batch: WriteBatch, answers: Mapping[str, Answer]) -> None:
        """Update the known revisions after a failed compare."""
        for compare in write_batch.compares:
            answer = answers[compare.key]
            item = answer if isinstance(answer, KeyValue) else None
            revision = compare.operand if isinstance(compare.operand, int) else 0
            if compare.key == self.membership.key:
                if item is None:
                    self.on_gone(GONE)
                    return
                self._buffer.revision = item.mod_revision
            elif item is None or item.mod_revision != revision:
                self._buffer.avoid(compare.key.rpartition("/")[2], revision)

    async def _settle(self, write_batch: WriteBatch) -> None:
        """Determine whether an unanswered transaction was applied, and prevent it from being applied later.

        Rewriting the producer's record fences it, because every put compares that record. A missing batch may already
        have been consumed, in which case the offsets show it.
        """
        batch, offsets, first = self._buffer.evidence(write_batch)
        retry, reads = self.membership.retry("determine the outcome of a put"), [Get(batch), Get(offsets)]
        while True:
            try:
                result = await self._control.commit([self._own()], [self._touch(), *reads], reads)
            except CompareFailed as error:  # the member is gone, which fences the transaction too
                is_member, (put, done) = False, error.answers
                break
            except LeasesError as error:
                await retry.wait(error)
            else:
                is_member, (_, put, done) = True, result.answers
                self._buffer.revision = result.revision
                break
        retry.log_recovery()
        was_undone = not is_member and put is None and await retry.call(self.membership.was_undone)
        if self._in_flight is not write_batch:  # the reply arrived after all
            return
        self._in_flight = None
        # Consumers delete the offsets of departed producers, so for these a missing record proves nothing.
        acknowledged = self._next_in(done) if isinstance(done, KeyValue) else 0 if is_member or was_undone else None
        if put is not None or (acknowledged or 0) > first:
            self._done(write_batch)
        elif acknowledged is None:
            self._fail(write_batch)
        else:
            self._requeue(write_batch)
        if not is_member or (put is None and acknowledged is None):  # its message numbers cannot be used again
            self.on_gone(GONE)

    def _next_in(self, item: KeyValue) -> int | None:
        try:
            return read(Offsets, self._control.uid, item).next
        except StoreError:
            return None

    def _own(self) -> Compare:
        return Compare.created_at(self.membership.key, self.membership.created)

    def _touch(self) -> Put:
        membership = self.membership
        return Put(membership.key, encode_json(membership.record), lease=membership.lease)

    # -- waiters

    def abandon(self) -> None:
        """Fail an unresolved write with an unknown outcome."""
        if self._in_flight is not None:
            self._fail(self._in_flight)
            self._in_flight = None

    def refuse(self, message: PendingMessage, error: Exception) -> None:
        """Fail a message and wake its waiter."""
        message.error = error
        _wake(message)

    def _done(self, write_batch: WriteBatch) -> None:
        self._buffer.put(write_batch)
        self.put += len(write_batch.pending)
        for message in write_batch.pending:
            self.put_bytes += message.size
            if message.task is not None:
                _wake(message)

    def _fail(self, write_batch: WriteBatch) -> None:
        error = ChannelClosed(self.membership.name, "producer", PUT_IN_DOUBT)
        error.__cause__ = PutInterrupted("unknown")
        for message in write_batch.pending:
            self.refuse(message, error)


def _wake(message: PendingMessage) -> None:
    if message.task is not None:
        trio.lowlevel.reschedule(message.task)
        message.task = None
