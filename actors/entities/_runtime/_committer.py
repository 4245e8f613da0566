"""Group commit: write the turns of all local entities in one transaction, then release their results."""

from __future__ import annotations

import logging
from collections import deque
from typing import TYPE_CHECKING, Final, final

import trio

from actors.entities._errors import path_of, rejected_by_store
from actors.entities._stores._protocol import WriteBatch
from leases import OutcomeUnknown, StoreError

from ._context import LOGGER, TRANSIENT_ERRORS
from ._wakeup import Wakeup

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from actors.entities._stores._protocol import StoredMessage

    from ._context import EntityContext
    from ._partitions import PartitionTable
    from ._turn import Turn

_log = logging.getLogger(LOGGER)

MAX_BATCH_TURNS: Final = 2048
MAX_BATCH_BYTES: Final = 8_000_000


@final
class GroupCommitter:
    """Commits turns in order. A group is whatever arrived during the previous commit, so it needs no timer."""

    def __init__(self, context: EntityContext, partitions: PartitionTable) -> None:
        self._context = context
        self._partitions = partitions
        self._queue: deque[Turn] = deque()
        self._queued_bytes = 0
        self._writing: list[Turn] = []
        self._wakeup = Wakeup()
        self._progress = trio.lowlevel.ParkingLot()
        self._is_aborted = False
        self.is_full = False
        """Whether new turns should wait for `wait_for_commit`."""
        self.on_messages: list[Callable[[Sequence[StoredMessage]], None]] = []
        """Callbacks for newly committed reminders and outbox messages."""

    def submit(self, turn: Turn) -> None:
        self._queue.append(turn)
        self._queued_bytes += turn.size
        self.is_full = self._queued_bytes >= MAX_BATCH_BYTES
        self._wakeup.set()
        if self._is_aborted:
            self.abort()

    async def wait_for_commit(self) -> None:
        """Wait until the current or next group has ended."""
        await self._progress.park()

    async def wait_idle(self) -> None:
        while self._queue or self._writing:
            await self.wait_for_commit()

    def abort(self) -> None:
        """Return all turns to their sources, because `run` was cancelled."""
        self._is_aborted = True
        for turn in self._writing:
            turn.call.may_be_applied |= turn.has_effects
        turns, self._writing = [*self._writing, *self._queue], []
        self._queue.clear()
        for turn in turns:
            self._retry(turn, "the entity host stopped")

    async def run(self) -> None:
        while True:
            await self._wakeup.wait()
            while self._queue:
                self._take_group()
                while self._drop_closed():
                    await self._commit()
                if self._progress:
                    self._progress.unpark_all()

    def _take_group(self) -> None:
        queue, group, size = self._queue, self._writing, 0
        while queue and size < MAX_BATCH_BYTES and len(group) < MAX_BATCH_TURNS:
            group.append(turn := queue.popleft())
            size += turn.size
        self._queued_bytes -= size
        self.is_full = self._queued_bytes >= MAX_BATCH_BYTES

    def _drop_closed(self) -> bool:
        """Discard the turns of closed partitions, which may depend on lost writes. Return whether any turns remain."""
        closed = [turn for turn in self._writing if turn.partition.state == "closed"]
        if closed:
            self._writing = [turn for turn in self._writing if turn.partition.state != "closed"]
            for turn in closed:
                self._retry(turn, "its partition was closed")
        return bool(self._writing)

    async def _commit(self) -> None:
        """Try to commit the current group. Its turns remain if it was fenced."""
        context, turns = self._context, self._writing
        batch, epochs = WriteBatch({}, {}, {}, {}, []), dict[str, int]()
        for turn in turns:
            epochs[turn.partition.name] = turn.partition.epoch
            turn.add_to(batch)
        started = trio.current_time()
        try:
            stale = await context.store.commit(epochs, batch)
        except StoreError as error:
            self._writing = []
            self._failed(turns, error)
            return
        if stale:
            context.counters.fenced += len(stale)
            context.log.warning(
                "fenced",
                "Another process acquired entity partition %s, so its turns will be retried. If this repeats, check "
                "that all processes using %s are in one cluster.",
                min(stale),
                context.store.uid,
            )
            self._partitions.reset(turn.partition for turn in turns if turn.partition.name in stale)
            return
        self._writing = []
        self._partitions.failures = 0
        context.store_problem = ""
        context.counters.commits += 1
        context.counters.commit_seconds += trio.current_time() - started
        self._release(turns)
        if batch.added:
            for callback in self.on_messages:
                callback(list(batch.added.values()))

    def _release(self, turns: list[Turn]) -> None:
        type_counters = self._context.type_counters
        for turn in turns:
            call, result = turn.call, turn.result
            counters = type_counters[call.entity[0]]
            if turn.is_duplicate:
                counters.duplicates += 1
            elif isinstance(result, bytes):
                counters.turns += 1
            else:
                counters.failures += 1
                if turn.failed is not None:
                    self._log_failed_delivery(turn.failed)
            turn.on_end(call)
            call.source.finish(call, result)

    def _log_failed_delivery(self, message: StoredMessage) -> None:
        details = message.message_type, path_of((message.kind, message.key)), message.attempts, message.error
        if message.due is None:
            text = "Message %s for %s is a dead letter after %d attempts (%s). Retry it with `tenure entities redrive`."
            _log.error(text, *details)
        else:
            text = "Message %s for %s failed in attempt %d (%s). Retrying with backoff."
            self._context.log.warning(message.kind, text, *details)

    def _failed(self, turns: list[Turn], error: StoreError) -> None:
        self._context.store_failed("commit entity turns", error)
        self._partitions.reset(turn.partition for turn in turns)
        for turn in turns:
            call = turn.call
            if isinstance(error, OutcomeUnknown):
                call.may_be_applied |= turn.has_effects
            if isinstance(error, TRANSIENT_ERRORS):
                self._retry(turn, str(error))
            else:
                turn.on_end(call)
                call.source.finish(call, rejected_by_store(call.entity, error))

    def _retry(self, turn: Turn, reason: str) -> None:
        turn.on_end(turn.call)
        turn.call.source.retry(turn.call, reason)
