"""Batch the reads of entity states and stored replies."""

from __future__ import annotations

from collections import deque
from typing import Final, final

import attrs
import trio

from leases import StoreError
lazy from actors.entities._stores._protocol import EntityId, StoredEntity, StoredReply

from ._context import TRANSIENT_ERRORS, EntityContext
from ._wakeup import Wakeup
lazy from ._partitions import Partition

MAX_BATCH: Final = 512


@attrs.define(eq=False)
class Lookup:
    """A read of an entity or, with `request_id`, of one of its replies. It never ends if its partition closes."""

    partition: Partition
    entity: EntityId
    request_id: bytes | None
    is_done: bool = False
    stored: StoredEntity | None = None
    reply: StoredReply | None = None
    error: StoreError | None = None
    users: int = 0
    """The calls that share this lookup."""
    _waiter: trio.lowlevel.Task | None = None

    @property
    def found_nothing(self) -> bool:
        return self.is_done and self.reply is None and self.stored is None and self.error is None

    @trio.lowlevel.enable_ki_protection
    async def wait(self) -> None:
        """Wait for `finish`. Only the entity's actor waits, so this needs none of the objects of a `trio.Event`."""
        self._waiter = trio.lowlevel.current_task()
        await trio.lowlevel.wait_task_rescheduled(self._abort)

    def finish(self) -> None:
        self.is_done = True
        waiter, self._waiter = self._waiter, None
        if waiter is not None:
            trio.lowlevel.reschedule(waiter)

    def _abort(self, _: object) -> trio.lowlevel.Abort:
        self._waiter = None
        return trio.lowlevel.Abort.SUCCEEDED


@final
class Loader:
    """Runs one read at a time, so that a burst of activations cannot overload the store."""

    def __init__(self, context: EntityContext) -> None:
        self._context = context
        self._failures = 0
        self._queue: deque[Lookup] = deque()
        self._wakeup = Wakeup()

    def start(self, partition: Partition, entity: EntityId, request_id: bytes | None = None) -> Lookup:
        lookup = Lookup(partition, entity, request_id)
        self._queue.append(lookup)
        self._wakeup.set()
        return lookup

    async def run(self) -> None:
        while True:
            await self._wakeup.wait()
            while self._queue:
                await self._load([self._queue.popleft() for _ in range(min(MAX_BATCH, len(self._queue)))])

    async def _load(self, lookups: list[Lookup]) -> None:
        lookups = [each for each in lookups if not each.partition.is_closed]
        if not lookups:
            return
        try:
            entities, replies = await self._context.store.load(
                [each.entity for each in lookups if each.request_id is None],
                [(*each.entity, each.request_id) for each in lookups if each.request_id is not None],
            )
        except StoreError as error:
            failure = error
        else:
            self._failures = 0
            self._context.store_succeeded("load entities")
            for lookup in lookups:
                if lookup.request_id is None:
                    lookup.stored = entities.get(lookup.entity)
                else:
                    lookup.reply = replies.get((*lookup.entity, lookup.request_id))
                lookup.finish()
            return
        self._context.store_failed("load entities", failure)
        if isinstance(failure, TRANSIENT_ERRORS):
            self._queue.extendleft(reversed(lookups))
            self._failures += 1
            await self._context.back_off(self._failures)
        elif len(lookups) == 1:
            lookups[0].error = failure
            lookups[0].finish()
        else:  # Isolate a corrupt row, so that it fails only its own key.
            await self._load(lookups[::2])
            await self._load(lookups[1::2])
