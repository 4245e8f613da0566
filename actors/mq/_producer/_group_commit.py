"""Group commit for all the producers that one client has in a channel.

They share one transaction because separate ones would conflict on the capacity keys.
"""

from typing import Final

import trio

from actors.mq._channel._capacity import CapacityReservation, CapacityTracker
from actors.mq._channel._conditional_writer import ConditionalWriter
from actors.mq._channel._engine import CHANNEL_ENDED
from actors.mq._channel._records import Meta, read
from leases import (
    Action,
    Answer,
    Compare,
    CompareFailed,
    InstantStore,
    KeyValue,
    LeaseNotFound,
    LeasesError,
    StoreBusy,
    StoreError,
    StoreUnavailable,
)
from lifecycle._util._backoff import backoff_delay
lazy from actors.mq._channel._client_context import ClientContext
lazy from actors.mq._channel._membership import ChannelMembership
lazy from leases.payload import Parts

lazy from ._commit_tracker import CommitTracker
lazy from ._send_buffer import WriteBatch

MIN_CONFLICT_DELAY: Final = 0.01
MAX_CONFLICT_DELAY: Final = 1.0
"""Bounds, in seconds, of the backoff after conflicts. It starts at the store's latency."""

REFRESH_INTERVAL: Final = 1.0
"""The minimum seconds between reads of the capacity counters."""

RESTORED: Final = "the store was restored, or a capacity counter was deleted"


class CommitGroup:
    """The writes of several producers in one transaction, and their combined capacity reservation."""

    def __init__(self, capacity: CapacityTracker) -> None:
        self.write_batches: dict[CommitTracker, WriteBatch] = {}
        self.reservation: CapacityReservation = CapacityReservation(capacity)
        self._limits = capacity.limits
        self._compares: dict[str, Compare] = {}
        self._writes: int = 0
        self._weight: int = 0

    def add(self, tracker: CommitTracker, now: float) -> bool:
        """Add a producer's queued messages. Return False if they do not fit this transaction."""
        write_batch = tracker.prepare(now, self.reservation)
        if write_batch is None:
            return True
        if self.write_batches and not self._fits(write_batch):
            for sub, count in write_batch.counts.items():
                self.reservation.add(sub, -count, -write_batch.sizes[sub])
            tracker.unprepare(write_batch)
            return False
        self.write_batches[tracker] = write_batch
        self._compares.update((compare.key, compare) for compare in write_batch.compares)
        self._writes += len(write_batch.actions)
        self._weight += write_batch.weight
        return True

    def _fits(self, write_batch: WriteBatch) -> bool:
        """Return whether a write fits the size limits and expects the same sub-channel revisions as the others."""
        compares = self._compares
        return (
            self._weight + write_batch.weight <= self._limits.size
            and self._writes + len(write_batch.actions) <= self._limits.keys
            and len(compares) + len(write_batch.compares) <= self._limits.keys
            and all(compares.get(one.key, one) == one for one in write_batch.compares)
        )

    def transaction(self) -> tuple[list[Compare], list[Action]]:
        """Return the compares and actions."""
        compares, actions = self.reservation.plan()
        for write_batch in self.write_batches.values():
            actions += write_batch.actions
        return [*self._compares.values(), *compares], actions


class GroupCommitter:
    """Commits for the producers that share one capacity view. The holder of `lock` commits for all of them."""

    def __init__(self, membership: ChannelMembership) -> None:
        context, keys, meta = membership.context, membership.keys, membership.meta
        self.capacity: CapacityTracker = CapacityTracker(
            context.control.uid, keys, meta, context.limits, context.random
        )
        self._retry = membership.retry("put messages")
        self.lock: trio.Lock = trio.Lock()
        self.followers: int = 0
        """The number of senders that are watching the capacity counters."""
        self._context: ClientContext = context
        self._writer: ConditionalWriter = ConditionalWriter(context.control)
        self._lease: int = meta.payload_lease
        self._prefix: str = keys.room
        self._meta_key: str = keys.meta
        self._limits_at: int = membership.created  # a revision at which the tracker's limits were the stored ones
        self._ready: dict[CommitTracker, None] = {}  # producers with queued messages, longest waiting first
        self._stuck_at: int = -1  # the capacity version at which nothing fit
        self._next_refresh: float = 0.0
        self._has_refreshed: bool = False
        self._conflicts: int = 0  # consecutive

    def add(self, tracker: CommitTracker) -> None:
        """Register a producer that has queued messages."""
        self._ready[tracker] = None

    def configure(self, meta: Meta) -> None:
        """Adopt the limits that a producer knows. They may be outdated, so the next transaction checks them."""
        if self.capacity.configure(meta):
            self._limits_at = 0

    def retry(self) -> None:
        """Allow another attempt at the same capacity, because messages or sub-channels have changed."""
        self._stuck_at = -1

    @property
    def is_stuck(self) -> bool:
        """Whether nothing fit at the last attempt and nothing has changed since."""
        return self._stuck_at == self.capacity.version

    async def commit(self) -> bool:
        """Attempt one transaction, and return False if nothing fits.

        Each tracker receives the outcome. After a cancellation or a lost reply, each resolves its own write.
        """
        if self.capacity.was_reset:  # the producers' message numbers may be ahead of the store too
            for tracker in self._ready:
                tracker.on_gone(RESTORED)
            self._ready.clear()
            return False
        await self._refresh_capacity()
        group = self._next_group()
        if not group.write_batches:
            if not self.capacity.has_excess_blocks:
                self._stuck_at = self.capacity.version
                return False
            group.reservation.release_blocks()
        try:
            await self._bundle(group)
            await self._send(group)
        except BaseException:
            self._mark_in_doubt(group)
            raise
        return True

    def _next_group(self) -> CommitGroup:
        group, now = CommitGroup(self.capacity), self._context.clock.now()
        for tracker in list(self._ready):
            if not tracker.has_waiting:
                del self._ready[tracker]
            elif group.reservation.is_used_up or not (tracker.is_busy or group.add(tracker, now)):
                break
        return group

    @property
    def _is_due(self) -> bool:
        """Whether the capacity counters should be read now."""
        wanted = self.capacity.is_low or self._conflicts > 1
        return wanted and not self.followers and trio.current_time() >= self._next_refresh

    async def _refresh_capacity(self) -> None:
        """Read the counters if due. A conflict reveals other clients' reservations, but not freed capacity."""
        capacity = self.capacity
        if self._has_refreshed and not capacity.is_stale and not self._is_due:
            return
        self._has_refreshed = True
        self._next_refresh = trio.current_time() + REFRESH_INTERVAL
        try:
            page = await self._context.control.range(self._prefix, limit=1000)
            items = [*page.items]
            while page.more:
                page = await self._context.control.range(self._prefix, limit=1000, after=items[-1].key)
                items += page.items
        except LeasesError as error:
            self._retry.warn(error)
            return  # a failed compare will correct the view
        capacity.replace_all(items, page.revision)

    # -- sending

    async def _bundle(self, group: CommitGroup) -> None:
        """Move large batches of small messages to the payload store. If that fails, they stay inline."""
        max_bytes = self._context.inline_batch
        if max_bytes is None:
            return
        bundles: dict[str, Parts] = {}
        found = {
            write_batch: tracker.bundle(write_batch, max_bytes) for tracker, write_batch in group.write_batches.items()
        }
        for ready in found.values():
            bundles |= ready.parts
        if bundles:
            for tracker in group.write_batches:
                await tracker.membership.delete_orphans()  # the bundles of failed attempts
            try:
                await self._context.payloads.put(self._lease, bundles)
            except LeasesError as error:
                self._retry.warn(error)
                next(iter(group.write_batches)).membership.add_orphans(bundles)  # some may have been stored
                return
            for write_batch, ready in found.items():
                write_batch.payloads = list(ready.parts)
                for index, write in ready.writes.items():
                    write_batch.actions[index] = write

    async def _send(self, group: CommitGroup) -> None:
        began = trio.current_time()
        compares, actions = group.transaction()
        compares.append(Compare(self._meta_key, "mod_revision", "<", self._limits_at + 1))
        try:
            revision = await self._writer.commit(compares, actions, [compare.key for compare in compares])
        except CompareFailed as error:
            answers = {compare.key: answer for compare, answer in zip(compares, error.answers, strict=True)}
            await self._refused(group, compares, answers, trio.current_time() - began)
        except (StoreUnavailable, StoreBusy) as error:
            # Requeue before the backoff, so that a put that ends during an outage is known not to be stored.
            for tracker, write_batch in group.write_batches.items():
                tracker.on_not_applied(write_batch, {})
            await self._retry.wait(error)
        except LeaseNotFound:
            for tracker, write_batch in group.write_batches.items():
                tracker.on_not_applied(write_batch, {}, CHANNEL_ENDED)
        except LeasesError as error:
            if error.is_permanent_:
                for tracker, write_batch in group.write_batches.items():
                    tracker.on_rejected(write_batch, error)
            else:  # The transaction may have been applied.
                await self._retry.wait(error)
                self._mark_in_doubt(group)
        else:
            self._retry.reset()
            self._done(group, revision)

    def _done(self, group: CommitGroup, revision: int) -> None:
        self._conflicts = 0
        group.reservation.done(revision)
        for tracker, write_batch in group.write_batches.items():
            tracker.on_committed(write_batch)
            self._ready.pop(tracker, None)
            if tracker.has_waiting:
                self._ready[tracker] = None

    async def _refused(
        self, group: CommitGroup, compares: list[Compare], answers: dict[str, Answer], took: float
    ) -> None:
        """Handle a failed compare, which `took` this many seconds."""
        for tracker, write_batch in group.write_batches.items():
            tracker.on_not_applied(write_batch, answers)
        self._learn_limits(answers[self._meta_key])
        if self.capacity.on_conflict(compares, answers) and not self.capacity.was_reset:
            await self._back_off(took)

    def _learn_limits(self, item: Answer) -> None:
        """Adopt the stored limits, which the producers' member lists may not show yet."""
        if isinstance(item, KeyValue):
            self._limits_at = item.mod_revision
            try:
                self.capacity.configure(read(Meta, self._context.control.uid, item))
            except StoreError as error:  # the known limits stay in force
                self._retry.warn(error)

    async def _back_off(self, took: float) -> None:
        """Back off after every second conflict. The first may only mean a stale view; a second means contention."""
        self.capacity.enable_blocks()
        self._conflicts += 1
        # Conflicts are cheap on an embedded store, and its puts take no virtual time.
        if self._conflicts % 2 == 0 and not isinstance(self._context.control, InstantStore):
            delay = backoff_delay(self._conflicts // 2, max(took, MIN_CONFLICT_DELAY), MAX_CONFLICT_DELAY)
            await trio.sleep(self._context.random.uniform(0.0, delay))

    def _mark_in_doubt(self, group: CommitGroup) -> None:
        """Report an unknown outcome to every producer in the group."""
        self.capacity.forget()
        for tracker, write_batch in group.write_batches.items():
            tracker.on_outcome_unknown(write_batch)
