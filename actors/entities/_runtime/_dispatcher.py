"""Deliver the due reminders and outbox messages of the local partitions.

A sender's commit inserts a message into the recipient's partition, and the commit of the turn that handles it deletes
it. So it takes effect once, with no deduplication window and no cursor that could skip rows.
"""

from __future__ import annotations

from math import inf
from typing import TYPE_CHECKING, Final, final

import trio

from leases import StoreError

from ._call import Call
from ._channel_relay import ChannelRelay
from ._wakeup import Wakeup

if TYPE_CHECKING:
    from collections.abc import Sequence

    from actors.entities._stores._protocol import EntityId, StoredMessage

    from ._activations import ActivationTable
    from ._call import Result
    from ._committer import GroupCommitter
    from ._context import EntityContext
    from ._partitions import PartitionTable

POLL_INTERVAL: Final = 1.0
"""Seconds between reads when idle. It bounds the delay if another process's notification is lost."""

PAGE_SIZE: Final = 256
MAX_IN_FLIGHT: Final = 8192
MAX_RECIPIENTS: Final = 512
MAX_IN_FLIGHT_BYTES: Final = 64_000_000
BACKLOG_MESSAGES: Final = PAGE_SIZE // 8
"""A recipient with this many messages in a full page probably has many more in the store."""


@final
class Dispatcher:
    """Reads due messages a page at a time.

    It skips recipients that have deliveries in flight. That prevents duplicates, and a slow key cannot block others.
    """

    def __init__(
        self, context: EntityContext, partitions: PartitionTable, local: ActivationTable, committer: GroupCommitter
    ) -> None:
        self._context = context
        self._partitions = partitions
        self._local = local
        self._relay = ChannelRelay(context, partitions, committer)
        self._in_flight: dict[EntityId, int] = {}
        self._backlogged: dict[EntityId, str] = {}
        self._next_backlog_scan = -inf
        self._bytes = 0
        self._wakeup = Wakeup()

    def wake(self) -> None:
        self._wakeup.set()

    def notice(self, messages: Sequence[StoredMessage]) -> None:
        """Wake up if a new message is due here before the next poll."""
        horizon, local = self._context.clock.now() + POLL_INTERVAL, self._partitions.open
        if any(each.due is not None and each.due <= horizon and each.partition in local for each in messages):
            self.wake()

    def finish(self, call: Call, _result: Result | str, /) -> None:
        self._bytes -= len(call.data)
        self._in_flight[call.entity] -= 1
        if not self._in_flight[call.entity]:
            del self._in_flight[call.entity]
            self._backlogged.pop(call.entity, None)
            self.wake()

    def retry(self, call: Call, reason: str, /) -> None:
        self.finish(call, reason)  # Unless the turn committed, the message is still stored and will be read again.

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._poll)
            while True:
                delay = POLL_INTERVAL
                try:
                    delay = await self._dispatch_page(nursery) - self._context.clock.now()
                except StoreError as error:
                    self._context.store_failed("read reminders and outbox messages", error)
                # The minimum keeps rounding errors between the two clocks from causing a busy loop.
                with trio.move_on_after(max(delay, 0.001)):
                    await self._wakeup.wait()

    async def _poll(self) -> None:
        """Look for messages that other processes have added, and for those that are due later than `notice` sees."""
        seen = -1
        while True:
            seen = await self._context.store.wait_for_change(seen)
            await trio.sleep(POLL_INTERVAL)
            self.wake()

    async def _dispatch_page(self, nursery: trio.Nursery) -> float:
        """Start the next deliveries, and return the wall-clock time at which to look again."""
        context, in_flight = self._context, self._in_flight
        serving = {name: each for name, each in self._partitions.open.items() if each.state == "serving"}
        if not serving or self._is_saturated():
            return inf
        names = self._partitions_to_read(list(serving))
        messages, next_due = await context.store.due(names, context.clock.now(), PAGE_SIZE, list(in_flight))
        outgoing: dict[str, list[Call]] = {}
        for message in messages:
            if serving[message.partition].state != "serving":  # Another owner may have consumed it since the read.
                continue
            entity = (message.kind, message.key)
            call = Call(entity, message.partition, message.message_type, message.data, self, inf, stored=message)
            if message.kind in context.channels:
                outgoing.setdefault(message.partition, []).append(call)
            elif self._local.submit(call) is not None:
                continue
            in_flight[entity] = in_flight.get(entity, 0) + 1
            self._bytes += len(message.data)
            if in_flight[entity] == BACKLOG_MESSAGES and len(messages) >= PAGE_SIZE:
                self._backlogged[entity] = message.partition
        for name, calls in outgoing.items():
            self._relay.start(nursery, serving[name], calls)
        if len(messages) >= PAGE_SIZE:
            return -inf
        return min(next_due, context.clock.now() + POLL_INTERVAL) if self._backlogged else next_due

    def _partitions_to_read(self, names: list[str]) -> list[str]:
        """Include the partition of a busy, backlogged recipient only once per poll interval.

        The store scans all due messages of a skipped recipient, so draining a backlog would take quadratic time.
        """
        omitted = set(self._backlogged.values())
        if omitted and trio.current_time() >= self._next_backlog_scan:
            self._next_backlog_scan = trio.current_time() + POLL_INTERVAL
            return names
        return [name for name in names if name not in omitted]

    def _is_saturated(self) -> bool:
        return (
            len(self._in_flight) >= MAX_RECIPIENTS
            or self._bytes >= MAX_IN_FLIGHT_BYTES
            or sum(self._in_flight.values()) >= MAX_IN_FLIGHT
        )
