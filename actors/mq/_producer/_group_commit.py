"""Takes messages to the store: those of all producers that one client has in a channel, by one transaction at a time.

Each for itself, they would enable_blocks for the channel's capacity, and all but one would try in vain.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import trio

from actors.mq._channel._capacity import CapacityReservation, CapacityTracker
from actors.mq._channel._engine import CHANNEL_ENDED
from actors.mq._channel._retry import REFUSALS
from leases import (
    Compare,
    CompareFailed,
    Get,
    InstantStore,
    LeaseNotFound,
    LeasesError,
    StoreBusy,
    StoreUnavailable,
)

if TYPE_CHECKING:
    from actors.mq._channel._client_context import ClientContext
    from actors.mq._channel._membership import ChannelMembership
    from leases import Action, Answer
    from leases.payload import Parts

    from ._commit_tracker import CommitTracker
    from ._send_buffer import WriteBatch

MIN_CONFLICT_DELAY: Final = 0.01
MAX_CONFLICT_DELAY: Final = 1.0
"""Seconds that a client lets others put their messages, at max_bytes: as many as the store takes, and more each time."""

REFRESH_INTERVAL: Final = 1.0
"""Seconds between two looks at what was freed, at least."""


class CommitGroup:
    """What one transaction carries: write_batches of several producers, and the capacity that they take together."""

    def __init__(self, capacity: CapacityTracker) -> None:
        self.write_batches: dict[CommitTracker, WriteBatch] = {}
        self.reservation: CapacityReservation = CapacityReservation(capacity)
        self._limits = capacity.limits
        self._compares: dict[str, Compare] = {}
        self._writes: int = 0
        self._weight: int = 0

    def add(self, tracker: CommitTracker, now: float) -> bool:
        """Take what a producer has to put. False if that does not go together with the rest."""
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
        """Whether there is capacity for it in the transaction, and it knows the same sub-channels as the rest."""
        compares = self._compares
        return (
            self._weight + write_batch.weight <= self._limits.size
            and self._writes + len(write_batch.actions) <= self._limits.keys
            and len(compares) + len(write_batch.compares) <= self._limits.keys
            and all(compares.get(one.key, one) == one for one in write_batch.compares)
        )

    def transaction(self) -> tuple[list[Compare], list[Action]]:
        """What it compares and writes."""
        compares, actions = self.reservation.plan()
        for write_batch in self.write_batches.values():
            actions += write_batch.actions
        return [*self._compares.values(), *compares], actions


class GroupCommitter:
    """Carries the messages of producers that share what is known of the capacity. Whoever has the `lock` calls `commit`, for
    all."""

    def __init__(self, stores: ClientContext, membership: ChannelMembership) -> None:
        keys, meta = membership.keys, membership.meta
        self.capacity: CapacityTracker = CapacityTracker(stores.control.uid, keys, meta, stores.limits, stores.random)
        self._retry = membership.retry("put messages")
        self.lock: trio.Lock = trio.Lock()
        self.followers: int = 0
        """How many replace_all to it that the capacity is known."""
        self._stores: ClientContext = stores
        self._lease: int = meta.payload_lease
        self._prefix: str = keys.room
        self._ready: dict[CommitTracker, None] = {}  # those that have messages; who has waited longest comes first
        self._stuck_at: int = -1  # what was known of the capacity when there was none for anybody
        self._next_refresh: float = 0.0
        self._has_refreshed: bool = isinstance(stores.control, InstantStore)  # there, trying costs nothing
        self._conflicts: int = 0  # times in a row that others were faster

    def add(self, tracker: CommitTracker) -> None:
        """A producer has something to put."""
        self._ready[tracker] = None

    def retry(self) -> None:
        """There are new messages, or new places for them: so something may be put even if the capacity is as it was."""
        self._stuck_at = -1

    @property
    def is_stuck(self) -> bool:
        """Whether nothing can be put, as long as nothing changes."""
        return self._stuck_at == self.capacity.version

    async def commit(self) -> bool:
        """Attempt one transaction. False if there is nothing that can be put.

        What became of it is told to each tracker. Cancelled, and without an answer, each finds it out for itself.
        """
        await self._refresh_capacity()
        group = self._next_group()
        if not group.write_batches:
            self._stuck_at = self.capacity.version
            return False
        try:
            await self._bundle(group)
            await self._send(group)
        except BaseException:
            self._mark_in_doubt(group)
            raise
        return True

    def _next_group(self) -> CommitGroup:
        group, now = CommitGroup(self.capacity), self._stores.clock.now()
        for tracker in list(self._ready):
            if not tracker.has_waiting:
                del self._ready[tracker]
            elif group.reservation.is_used_up or not (tracker.is_busy or group.add(tracker, now)):
                break
        return group

    @property
    def _is_due(self) -> bool:
        """Whether it is time for a refresh_capacity, and nobody does it anyway."""
        wanted = self.capacity.is_low or self._conflicts > 1
        return wanted and not self.followers and trio.current_time() >= self._next_refresh

    async def _refresh_capacity(self) -> None:
        """What others have taken shows when a transaction fails. What was freed does not: ask for it in good time."""
        capacity = self.capacity
        if self._has_refreshed and not capacity.is_stale and not self._is_due:
            return
        self._has_refreshed = True
        self._next_refresh = trio.current_time() + REFRESH_INTERVAL
        try:
            page = await self._stores.control.range(self._prefix, limit=1000)
            items = [*page.items]
            while page.more:
                page = await self._stores.control.range(self._prefix, limit=1000, after=items[-1].key)
                items += page.items
        except LeasesError as error:
            self._retry.warn(error)
            return  # it will be found out by trying
        capacity.replace_all(items, page.revision)

    # ---------------------------------------------------------------- on the delay

    async def _bundle(self, group: CommitGroup) -> None:
        """Store messages that are too many for the control store in the payload store, together. If that cannot be done
        now, they go as they are."""
        max_bytes = self._stores.inline_batch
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
                await tracker.delete_discarded()  # the bundles of failed attempts
            try:
                await self._stores.payloads.put(self._lease, bundles)
            except LeasesError as error:
                self._retry.warn(error)
                next(iter(group.write_batches)).discard_payloads(bundles)  # some may have been stored
                return
            for write_batch, ready in found.items():
                write_batch.payloads = list(ready.parts)
                for index, write in ready.writes.items():
                    write_batch.actions[index] = write

    async def _send(self, group: CommitGroup) -> None:
        began = trio.current_time()
        compares, actions = group.transaction()
        reads = [Get(compare.key) for compare in compares]
        try:
            result = await self._stores.control.commit(compares, actions, reads)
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
        except REFUSALS as error:
            for tracker, write_batch in group.write_batches.items():
                tracker.on_rejected(write_batch, error)
        except LeasesError as error:  # the transaction may have been applied
            await self._retry.wait(error)
            self._mark_in_doubt(group)
        else:
            self._retry.reset()
            self._done(group, result.revision)

    def _done(self, group: CommitGroup, revision: int) -> None:
        self._conflicts = 0
        group.reservation.done(revision)
        for tracker, write_batch in group.write_batches.items():
            tracker.on_committed(write_batch, revision)
            self._ready.pop(tracker, None)
            if tracker.has_waiting:
                self._ready[tracker] = None

    async def _refused(
        self, group: CommitGroup, compares: list[Compare], answers: dict[str, Answer], took: float
    ) -> None:
        """The store was other than was known, and has said so in so many seconds."""
        for tracker, write_batch in group.write_batches.items():
            tracker.on_not_applied(write_batch, answers)
        if self.capacity.on_conflict(compares, answers):
            await self._back_off(took)

    async def _back_off(self, took: float) -> None:
        """Others were faster. The first time shows what they have written; after a second time there are many of them,
        and whoever waits for a while lets them get on."""
        self.capacity.enable_blocks()
        self._conflicts += 1
        if self._conflicts % 2 == 0:
            delay = max(took, MIN_CONFLICT_DELAY) * 2 ** (self._conflicts // 2 - 1)
            await trio.sleep(self._stores.random.uniform(0.0, min(delay, MAX_CONFLICT_DELAY)))

    def _mark_in_doubt(self, group: CommitGroup) -> None:
        """Nobody knows whether it was done."""
        self.capacity.forget()
        for tracker, write_batch in group.write_batches.items():
            tracker.on_outcome_unknown(write_batch)
