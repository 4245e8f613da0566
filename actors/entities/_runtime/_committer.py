"""Group commit: write the turns of all local entities in one transaction, then release their results.

Invariants:

- One commit is in flight at a time, and turns commit in the order of `submit`. The store therefore never holds a turn
  without the earlier turns that it depends on.
- Every commit names the epochs of its partitions, and the store applies all of it or nothing. A group without writes
  still has its epochs checked.
- A turn whose activation or partition has closed is dropped, because it may depend on a write that was lost.
- The jobs of a turn are inserted by its commit, in the order of the turns, so they exist when it replies.
- Each submitted turn gets exactly one call of `on_end`, even if the host stops.

Design: A group is whatever arrived during the previous commit, up to `MAX_BATCH_TURNS` and about `MAX_BATCH_BYTES`. It
writes only the last state of each entity, and omits a message that is both added and consumed within it. `is_full`
makes new turns wait when the store falls behind.

The reaction to a failed commit depends on what is known:

- After a transient error, the same group is sent again. No handler runs again, and no memory is discarded.
- After an unknown outcome, it is sent again with the same number, and marked as recorded, so that a late first attempt
  cannot be applied after it. Calls with effects are marked `may_be_applied`, in case they return to their source.
- If some epochs are stale, those partitions close, and the remaining turns are sent again.
- After a permanent error, the turns fail and their activations close. If an earlier attempt may have been applied, the
  partitions close too, because only a new epoch fences that attempt.

Rejected:

- One transaction per turn. Each would pay for its own round trip and fsync.
- A timer that collects a group. It would delay a lone turn, and under load the previous commit already collects one.
- Refusing a job because its queue is full. That would fail the whole group, or need a second, unbounded queue.
- Closing the partitions after every store error. A brief outage would then run handlers again and reload every entity.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from typing import Final, final

import trio

from actors.entities._errors import path_of
from actors.entities._stores._protocol import StoredMessage, StoredReply, StoredState, WriteBatch
from leases import OutcomeUnknown, StoreError
from lifecycle._util._exceptions import mark_handled
from lifecycle._util._logs import get_logger
from lifecycle._util._struct import Struct
lazy from actors._jobs.table._values import NewJob

from ._context import LOGGER, TRANSIENT_ERRORS, EntityContext
from ._wakeup import Wakeup
lazy from ._activation import Activation
lazy from ._call import Call, Result
lazy from ._partitions import Partition, PartitionTable

_log = get_logger(LOGGER)

MAX_BATCH_TURNS: Final = 2048
MAX_BATCH_BYTES: Final = 8_000_000


class Turn(Struct):
    """The writes of one turn, and the result to release once they are durable."""

    call: Call | None
    """None for the dispatcher's changes to stored messages."""
    partition: Partition
    memory: Activation | Partition
    """The state in memory on which the turn is based."""
    on_end: Callable[[Turn, StoreError | str | None], None]
    """Called with None after the commit, with the store's permanent error, or with the reason to run it again."""
    result: Result = b""
    is_duplicate: bool = False
    writes_state: bool = False
    state: StoredState | None = None
    reply: StoredReply | None = None
    added: Sequence[StoredMessage] = ()
    consumed: Sequence[bytes] = ()
    updated: Sequence[StoredMessage] = ()
    failed: Sequence[StoredMessage] = ()
    """Like `updated`, but logged after the commit."""
    jobs: Sequence[NewJob] = ()
    size: int = 0
    """The approximate bytes to write."""

    @property
    def has_effects(self) -> bool:
        """Whether running the turn twice would differ from running it once."""
        return self.writes_state or bool(self.added or self.consumed or self.jobs)

    def add_to(self, batch: WriteBatch) -> None:
        """Merge the writes into `batch`, replacing those of earlier turns."""
        if (call := self.call) is not None:
            if self.writes_state:
                batch.states[call.entity] = self.state
            if self.reply is not None and call.request_id is not None:
                batch.replies[(*call.entity, call.request_id)] = self.reply
        if self.updated or self.failed:
            batch.updated.update((message.id, message) for message in (*self.updated, *self.failed))
        for message in self.added:
            batch.added[message.id] = message
        for message_id in self.consumed:
            batch.updated.pop(message_id, None)
            if batch.added.pop(message_id, None) is None:
                batch.consumed.append(message_id)


@final
class GroupCommitter:
    """Commits the turns of one host, in order."""

    def __init__(self, context: EntityContext, partitions: PartitionTable) -> None:
        self._context = context
        self._partitions = partitions
        self._queue: deque[Turn] = deque()
        self._queued_bytes = 0
        self._writing: list[Turn] = []
        self._is_in_flight = False
        self._failures = 0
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

    async def write(
        self,
        partition: Partition,
        *,
        updated: Sequence[StoredMessage] = (),
        failed: Sequence[StoredMessage] = (),
        consumed: Sequence[bytes] = (),
        jobs: Sequence[NewJob] = (),
    ) -> bool:
        """Update and delete stored messages and insert jobs in the next group, and return whether that committed."""
        done, failures = trio.Event(), list[object]()

        def on_end(_turn: Turn, failure: object) -> None:
            failures.append(failure)
            done.set()

        turn = Turn(None, partition, partition, on_end, consumed=consumed, updated=updated, failed=failed, jobs=jobs)
        turn.size = sum(len(job.arguments) for job in jobs)
        self.submit(turn)
        await done.wait()
        return failures == [None]

    async def wait_for_commit(self) -> None:
        """Wait until the current or next group has ended."""
        await self._progress.park()

    def abort(self) -> None:
        """Return all turns to their sources, because `run` was cancelled."""
        self._is_aborted = True
        if self._is_in_flight:
            self._mark_unknown()
        self._writing += self._queue
        self._queue.clear()
        self._end("the entity host stopped")

    async def run(self) -> None:
        while True:
            await self._wakeup.wait()
            while self._queue:
                self._take_group()
                await self._commit_group()
                if self._progress:
                    self._progress.unpark_all()

    def _take_group(self) -> None:
        queue, group, size = self._queue, self._writing, 0
        while queue and size < MAX_BATCH_BYTES and len(group) < MAX_BATCH_TURNS:
            group.append(turn := queue.popleft())
            size += turn.size
        self._queued_bytes -= size
        self.is_full = self._queued_bytes >= MAX_BATCH_BYTES

    async def _commit_group(self) -> None:
        """Repeat the commit until each turn is durable, rejected, or has lost its epoch. No handler runs again."""
        context, number, is_unknown = self._context, next(self._context.commit_numbers), False
        while self._drop_closed(is_unknown):
            batch, epochs = WriteBatch({}, {}, {}, {}, [], number), dict[str, int]()
            jobs: list[NewJob] = []
            for turn in self._writing:
                epochs[turn.partition.name] = turn.partition.epoch
                turn.add_to(batch)
                jobs += turn.jobs
            batch.jobs, batch.job_table = jobs, context.jobs
            # Other writes can be applied twice, but an added message or a job may have been deleted in between.
            batch.is_recorded = is_unknown or bool(batch.added or jobs)
            started, self._is_in_flight = trio.current_time(), True
            try:
                stale = await context.store.commit(epochs, batch)
            except StoreError as error:
                is_unknown, self._is_in_flight = is_unknown or isinstance(error, OutcomeUnknown), False
                self._failed(error, is_unknown)
                mark_handled(error)
                await context.back_off(self._failures)
                continue
            self._is_in_flight = False
            if not stale:
                self._committed(batch, trio.current_time() - started)
                return
            lost = {turn.partition: None for turn in self._writing if turn.partition.name in stale}
            self._partitions.lose(lost, was_blocked=self._partitions.was_blocked)

    def _drop_closed(self, is_unknown: bool) -> bool:
        """Discard the turns that may depend on lost writes. Return whether any turns remain."""
        # After an unknown outcome, only a new epoch makes it safe to load the entity again.
        closed = [turn for turn in self._writing if (turn.partition if is_unknown else turn.memory).is_closed]
        if closed:
            self._writing = [t for t in self._writing if not (t.partition if is_unknown else t.memory).is_closed]
            for turn in closed:
                turn.on_end(turn, "its entity is being reloaded")
        return bool(self._writing)

    def _committed(self, batch: WriteBatch, seconds: float) -> None:
        context = self._context
        self._failures, context.store_problem = 0, ""
        context.store_succeeded("commit entity turns")
        context.counters.commits += 1
        context.counters.commit_seconds += seconds
        for turn in self._writing if batch.updated else ():
            for message in turn.failed:
                self._log_failed_delivery(message)
        self._end(None)
        if batch.added:
            for callback in self.on_messages:
                callback(list(batch.added.values()))
        if batch.jobs and context.jobs is not None:
            context.jobs.on_committed(batch.jobs)

    def _log_failed_delivery(self, message: StoredMessage) -> None:
        details = message.message_type, path_of((message.kind, message.key)), message.attempts, message.error
        if message.due is None:
            text = "Message %s for %s is a dead letter after %d attempts (%s). Retry it with `tenure entities redrive`."
            _log.error(text, *details)
        else:
            text = "Message %s for %s failed in attempt %d (%s). Retrying with backoff."
            self._context.log.warning(message.kind, text, *details)

    def _failed(self, error: StoreError, is_unknown: bool) -> None:
        self._failures += 1
        if is_unknown:
            self._mark_unknown()
        if not isinstance(error, TRANSIENT_ERRORS):
            for turn in self._writing if is_unknown else ():
                self._partitions.close(turn.partition)
            self._end(error)
        self._context.store_failed("commit entity turns", error)

    def _mark_unknown(self) -> None:
        for turn in self._writing:
            if turn.call is not None:
                turn.call.may_be_applied |= turn.has_effects

    def _end(self, failure: StoreError | str | None) -> None:
        turns, self._writing = self._writing, []
        for turn in turns:
            turn.on_end(turn, failure)
