"""Find the due reminders and outbox messages of the local partitions.

A sender's commit inserts a message into the recipient's partition, and the commit of the turn that handles it deletes
it. So it takes effect once, with no deduplication window and no cursor that could skip rows.
"""

from collections import Counter
from collections.abc import Collection, Sequence
from heapq import merge
from math import inf
from typing import Final, final

import attrs
import trio

from actors.entities._stores._protocol import EntityId
from leases import StoreError
from lifecycle._util._wall_clock import step_check_interval
lazy from actors.entities._stores._protocol import StoredMessage

from ._backlogs import Backlogs
from ._delivery import Deliveries
from ._wakeup import Wakeup
lazy from ._activations import ActivationTable
lazy from ._partitions import Partition

POLL_INTERVAL: Final = 1.0
"""Seconds between reads when idle. It bounds the delay if another process's notification is lost."""
REFUSAL_DELAY: Final = 0.1

PAGE_SIZE: Final = 256
OVERDUE_PER_READ: Final = 32
# The limits for each entity type.
MAX_IN_FLIGHT: Final = 8192
MAX_RECIPIENTS: Final = 512
"""About this many entities handle reminders or outbox messages at a time in one process. Further deliveries wait."""
MAX_IN_FLIGHT_BYTES: Final = 64_000_000
SCAN_SHARE: Final = 0.2
"""The largest share of the time for each of the two kinds of read that pass a whole backlog."""
RELAY_BACKLOG_BYTES: Final = 1_000_000
"""A relay needs several writes for this much, so it is behind even if its page is not full."""


@attrs.define
class _InFlight:
    """The deliveries of one entity type or channel."""

    recipients: dict[EntityId, None] = attrs.Factory(dict["EntityId", None])
    messages: int = 0
    size: int = 0
    has_backlog: bool = False
    """Whether it fills pages. It then gets its own, so that it cannot delay the other types."""

    @property
    def is_saturated(self) -> bool:
        return (
            len(self.recipients) >= MAX_RECIPIENTS or self.size >= MAX_IN_FLIGHT_BYTES or self.messages >= MAX_IN_FLIGHT
        )


@final
class Dispatcher:
    """Reads due messages a page at a time.

    It skips recipients that have deliveries in flight. That prevents duplicates, and a slow key cannot block others.
    """

    def __init__(self, local: ActivationTable) -> None:
        self._context = local.context
        self._partitions = local.partitions
        self._deliveries = Deliveries(local.context, local)
        self._overdue = local.overdue
        self._in_flight = {kind: _InFlight() for kind in local.context.kinds}
        self._backlogs = Backlogs()
        self._next_backlog_scan = self._next_order_check = -inf
        self._wakeup = Wakeup()

    def wake(self) -> None:
        """Read again, because any recipient may have a new message."""
        self._backlogs.expect_any()
        self._wakeup.set()

    def notice(self, messages: Sequence[StoredMessage]) -> None:
        """Wake up if a new message is due here before the next poll."""
        now = self._context.clock.now()
        horizon, local = now + POLL_INTERVAL, self._partitions.open
        if due := [
            each for each in messages if each.due is not None and each.due <= horizon and each.partition in local
        ]:
            self._backlogs.record_stored(due, now)
            self._wakeup.set()

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._poll)
            while True:
                delay = POLL_INTERVAL
                try:
                    delay = await self._dispatch(nursery) - self._context.clock.now()
                except StoreError as error:
                    self._context.store_failed("read reminders and outbox messages", error)
                if delay < inf:
                    delay = min(delay, step_check_interval())
                # The minimum keeps rounding errors between the two clocks from causing a busy loop.
                with trio.move_on_after(max(delay, 0.001)):
                    await self._wakeup.wait()

    async def _poll(self) -> None:
        """Look for messages that other processes have added, and for those that are due later than `notice` sees."""
        seen = -1
        while True:
            seen = await self._context.store.wait_for_change(seen)
            await trio.sleep(POLL_INTERVAL)
            self._wakeup.set()

    async def _dispatch(self, nursery: trio.Nursery) -> float:
        """Start the next deliveries, and return the wall-clock time at which to look again."""
        partitions, next_poll = self._partitions, self._context.clock.now() + POLL_INTERVAL
        if partitions.has_lost_store or partitions.exclusive_message is not None:
            return next_poll
        if self._overdue:
            await self._dispatch_overdue(nursery)
        if partitions.is_leaving:
            return next_poll
        is_wide = self._backlogs.begin_wide_read(self._context.clock.now())
        omitted = self._backlogs.omitted(is_wide=is_wide)
        began = trio.current_time()
        scans_backlogs = bool(omitted) and began >= self._next_backlog_scan
        if scans_backlogs:
            self._next_backlog_scan, omitted = began + POLL_INTERVAL, set[str]()
        groups: dict[str, list[str]] = {}
        for kind, in_flight in self._in_flight.items():
            if not in_flight.is_saturated:
                groups.setdefault(kind if in_flight.has_backlog else "", []).append(kind)
        times = [await self._dispatch_page(nursery, kinds, omitted) for kinds in groups.values()]
        if scans_backlogs:  # Passing millions of messages must leave time to deliver them.
            self._next_backlog_scan = began + max(POLL_INTERVAL, (trio.current_time() - began) / SCAN_SHARE)
        self._context.backpressure.update(is_behind=any(map(self._is_behind, self._context.relays)))
        next_due = min(times, default=inf)
        is_page_full = next_due == -inf
        if is_wide or not is_page_full:  # A wide read goes on until it has seen everything that is due.
            self._backlogs.expect_any(next_due)
        if omitted:
            next_poll = min(next_poll, self._context.clock.now() + self._next_backlog_scan - trio.current_time())
        return min(next_due, next_poll, self._backlogs.next_wide_read) if self._backlogs else next_due

    def _is_behind(self, kind: str) -> bool:
        in_flight = self._in_flight[kind]
        return in_flight.size >= RELAY_BACKLOG_BYTES or any(map(self._backlogs.is_long, in_flight.recipients))

    async def _dispatch_overdue(self, nursery: trio.Nursery) -> None:
        """Deliver the messages of entities whose calls wait for a reminder, whatever the limits; see `_overdue`."""
        idle = [
            entity
            for entity, (partition, _, _) in self._overdue.items()
            if entity not in self._in_flight[entity[0]].recipients and not self._partitions.holds_messages(partition)
        ]
        taken = [(entity, self._overdue.pop(entity)) for entity in idle]
        for start in range(0, len(taken), OVERDUE_PER_READ):
            now = self._context.clock.now()
            waiting = {
                entity: (partition, due, ids)
                for entity, (partition, due, ids) in taken[start : start + OVERDUE_PER_READ]
                if not partition.is_closed and due.has_any(ids)
            }
            if not waiting:
                continue
            limit, names = PAGE_SIZE // len(waiting), {entity: each[0].name for entity, each in waiting.items()}
            groups = _by_recipient(await self._context.store.due_for(names, now, limit))
            for entity, (partition, due, ids) in waiting.items():
                group = groups.get(entity, [])
                if not any(each.reminder is not None for each in group):  # They have failed without running here.
                    due.forget(ids)
                else:
                    self._start(nursery, partition, group, is_awaited=True)

    def _start(
        self, nursery: trio.Nursery, partition: Partition, group: list[StoredMessage], *, is_awaited: bool = False
    ) -> None:
        entity = group[0].kind, group[0].key
        self._count(entity, group, 1).recipients[entity] = None
        self._backlogs.record_busy(entity)
        nursery.start_soon(self._deliver, entity, partition, group, is_awaited)

    async def _dispatch_page(self, nursery: trio.Nursery, kinds: Collection[str], omitted: Collection[str]) -> float:
        context, kind_of, is_held = self._context, self._context.partition_names, self._partitions.holds_messages
        serving = {
            name: partition
            for name, partition in self._partitions.open.items()
            if partition.is_serving and kind_of[name] in kinds and name not in omitted and not is_held(partition)
        }
        if not serving:
            return inf
        skip = [entity for kind in kinds for entity in self._in_flight[kind].recipients]
        tested = self._backlogs.begin_read(serving)
        messages, next_due = await context.store.due(list(serving), context.clock.now(), PAGE_SIZE, skip)
        context.store_succeeded("read reminders and outbox messages")
        is_full = len(messages) >= PAGE_SIZE
        if is_full:
            messages = await self._keep_order(messages)
        groups = _by_recipient(messages)
        for group in groups.values():
            self._start(nursery, serving[group[0].partition], group)
        if is_full:
            self._backlogs.end_full_read(tested, groups)
            self._in_flight[Counter(each.kind for each in messages).most_common(1)[0][0]].has_backlog = True
            return -inf
        for kind in kinds:
            self._in_flight[kind].has_backlog = False
        return next_due

    async def _keep_order(self, page: list[StoredMessage]) -> list[StoredMessage]:
        """Keep the reminders of a full page from overtaking their recipients' messages that did not fit.

        Looking for those scans the backlog, so it gets only `SCAN_SHARE`. The other reminders wait for a later page.
        """
        kept, early = _split_early_reminders(page, PAGE_SIZE)
        if not early or (began := trio.current_time()) < self._next_order_check:
            return kept
        names = {(each.kind, each.key): each.partition for each in early[:OVERDUE_PER_READ]}
        limit = PAGE_SIZE // len(names)
        found = await self._context.store.due_for(names, self._context.clock.now(), limit)
        self._next_order_check = began + (trio.current_time() - began) / SCAN_SHARE
        own = (each for group in _by_recipient(found).values() for each in _split_early_reminders(group, limit)[0])
        return [*(each for each in kept if (each.kind, each.key) not in names), *own]

    async def _deliver(
        self, entity: EntityId, partition: Partition, messages: list[StoredMessage], is_awaited: bool
    ) -> None:
        if not await self._deliveries.deliver(partition, messages, is_awaited):
            await trio.sleep(REFUSAL_DELAY)
        del self._count(entity, messages, -1).recipients[entity]
        self._backlogs.record_idle(entity, partition.name)
        self._wakeup.set()

    def _count(self, entity: EntityId, messages: Sequence[StoredMessage], sign: int) -> _InFlight:
        in_flight = self._in_flight[entity[0]]
        in_flight.messages += sign * len(messages)
        in_flight.size += sign * sum(len(each.data) for each in messages)
        return in_flight


def _split_early_reminders(read: list[StoredMessage], limit: int) -> tuple[list[StoredMessage], list[StoredMessage]]:
    """Separate the reminders that are due after the last message of a read that has reached its `limit`."""
    sent = [each.scheduled for each in read if not each.due and each.reminder is None]
    last = inf if len(sent) < limit or sent[-1] is None else sent[-1]
    parts: tuple[list[StoredMessage], list[StoredMessage]] = [], []
    for each in read:
        parts[each.reminder is not None and (each.due or 0.0) > last].append(each)
    return parts


def _by_recipient(messages: Sequence[StoredMessage]) -> dict[EntityId, list[StoredMessage]]:
    groups: dict[EntityId, list[StoredMessage]] = {}
    for message in messages:
        groups.setdefault((message.kind, message.key), []).append(message)
    return {entity: _in_time_order(group) if len(group) > 1 else group for entity, group in groups.items()}


def _in_time_order(group: list[StoredMessage]) -> list[StoredMessage]:
    """Put each reminder or retry before the messages that were sent after it was due.

    A delivery can take only the first of a group, and a message that is held would otherwise stay in front forever.
    """
    timed = [each for each in group if each.due or each.reminder is not None]
    if not timed:
        return group
    immediate = [each for each in group if not each.due and each.reminder is None]
    return [*merge(immediate, timed, key=lambda each: each.due or each.scheduled or 0.0)]
