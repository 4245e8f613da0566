"""The read and commit loop of one owned sub-channel."""

from collections.abc import Callable, Sequence
from math import inf
from typing import Final

import trio

from actors._workers._process import AWAITS_ISOLATION, RUNS_ISOLATED, ProcessJobs
from lifecycle._util._background import running
from lifecycle._util._wall_clock import step_check_interval
lazy from actors.mq._channel._membership import ChannelMembership
lazy from leases import Action, Compare

from ._backlog import Backlog, BacklogLimits
from ._log_reader import BatchReader
from ._offsets import OffsetWriter
lazy from ._offset_commit import SettlementLog
lazy from ._prefetch import Prefetcher
lazy from ._progress import UnackedMessage

WRITE_WITHIN: Final = 0.005
"""Seconds that a settlement may wait, so that many share one transaction."""

WRITE_AT: Final = 64
"""This many finished batches trigger a commit immediately."""

MAX_LAG: Final = 0.05
"""Seconds without a commit, while settlements are waiting, after which a worker starts no job."""


class SubChannelReader:
    """The feed of one owned sub-channel. `on_ready` is called when a message may be available or the feed ends."""

    def __init__(
        self,
        membership: ChannelMembership,
        sub: str,
        token: int,
        limits: BacklogLimits,
        prefetcher: Prefetcher,
        on_ready: Callable[[], None],
        process: ProcessJobs,
    ) -> None:
        self.sub: str = sub
        self.token: int = token
        """The fencing token: the revision of the claim."""
        self.backlog: Backlog = Backlog(limits, sub)
        self.membership: ChannelMembership = membership
        self.is_over: bool = False
        """Whether messages can no longer be taken or settled. `lost` says why."""
        self.lost: str = ""
        self.is_leaving: bool = False
        """Whether the sub-channel is being released to another consumer."""
        self.successor: str = sub
        """A sub-channel of the next consumer in a ring of all, or this one if there is no other."""
        self.on_end: Callable[[SubChannelReader], None] = lambda _: None
        self._settlements: SettlementLog = self.backlog.settlements
        self._clock = membership.context.clock
        self.writer: OffsetWriter = OffsetWriter(membership, sub, token)
        self._prefetcher: Prefetcher = prefetcher
        self._on_ready: Callable[[], None] = on_ready
        self._reader: BatchReader = BatchReader(membership, sub, self.backlog, self._changed)
        self._work: trio.lowlevel.ParkingLot = trio.lowlevel.ParkingLot()
        self._written: trio.lowlevel.ParkingLot = trio.lowlevel.ParkingLot()
        self._is_writing: bool = False
        self._wanted: int = 0  # the backlog position that a flush waits for
        self._is_idle: bool = False  # whether the loop sleeps with nothing to write
        self._wake_by: float = inf  # the wall-clock time of its timer
        self._waiting_since: float = inf  # the last commit, or the first settlement after it
        self._process: ProcessJobs = process
        self._isolated: UnackedMessage | None = None  # the message for which it holds the process's isolation slot

    @property
    def delivered(self) -> int:
        """How many unsettled messages the application holds."""
        return len(self.backlog.in_flight) - self._prefetcher.count(self)

    @property
    def undelivered(self) -> int:
        """How many messages are due and could go to another consumer."""
        return self.backlog.ready + self._prefetcher.count(self) if self._is_active else 0

    @property
    def _is_active(self) -> bool:
        return self.backlog.is_loaded and not self.is_leaving and not self.is_over

    def unwritten_acks(self) -> list[UnackedMessage]:
        """Return the acknowledged messages that are not known to be written."""
        return [item for item in self.writer.unwritten(self.backlog) if item.acked_by is not None]

    # -- the consumer's side

    def take(self, now: float) -> UnackedMessage | None:
        """Return the next message, which is in flight from now on."""
        backlog = self.backlog
        if self.is_over or self.is_leaving or not backlog.is_loaded:
            return None
        item = backlog.take(now)
        if item is None and self._settlements.awaits_commit and self.write_now():
            item = backlog.take(now)
        if item is None or backlog.has_skipped:
            backlog.has_skipped = False
            self._schedule()
        return item

    def start(self, item: UnackedMessage) -> bool:
        """Begin to record the start of a suspect. Return False, and take it back, if it must wait for isolation."""
        if item.crashes:
            if not self._process.acquire_isolation(self._resume_isolated):
                if self.backlog.limits.backoff is None:
                    self._prefetcher.recall(self, item)
                self.backlog.await_isolation(item)
                self._warn("awaits isolation", AWAITS_ISOLATION, item)
                return False
            self._isolated = item
            self._warn(f"isolated {item.number}", RUNS_ISOLATED, item)
        else:
            self._warn("suspects", "Continuing at %s, after its consumer died or lost its lease.", item)
        self.backlog.start(item)
        self._hurry()
        return True

    def cancel_start(self, item: UnackedMessage) -> None:
        """Take back the start of a suspect that nobody has received."""
        self.backlog.cancel_start(item)
        self._schedule()

    @property
    def is_lagging(self) -> bool:
        """Whether settlements are waiting for a blocked event loop or a slow store."""
        is_late = trio.current_time() - self._waiting_since > MAX_LAG
        return is_late and self._settlements.stored < self._settlements.position and not self.is_over

    async def wait_for_commit(self) -> None:
        """Wait until the next attempt to commit has ended."""
        self._hurry()
        await self._written.park()

    def settled(self) -> None:
        """Schedule the write of a settlement, and wake a getter that waits for space in the window."""
        backlog = self.backlog
        if self._waiting_since == inf:
            self._waiting_since = trio.current_time()
        if self._is_idle or self._settlements.finished_batches >= WRITE_AT:
            self._is_idle = False
            self._work.unpark_all()
        if backlog.is_blocked:
            backlog.is_blocked = False
            self._on_ready()

    def nack(self, item: UnackedMessage, delay: float, error: str = "", *, is_final: bool = False) -> None:
        """Record a failed delivery; see `Backlog.nack`."""
        if delay <= 0:
            self._prefetcher.recall(self, item)
        self.backlog.nack(item, self._clock.now(), delay, error, is_final=is_final)
        self._waiting_since = min(self._waiting_since, trio.current_time())
        self._work.unpark_all()
        self._on_ready()

    def put_back(self, item: UnackedMessage) -> None:
        """Requeue a message in flight without counting its delivery."""
        self._prefetcher.recall(self, item)
        self.backlog.requeue(item)
        self._changed()

    def give_away(self, count: int, target: str) -> None:
        """Move up to `count` undelivered messages to the sub-channel `target`."""
        self._prefetcher.recall(self)
        self.backlog.give_away(count, target, self._clock.now())
        self._changed()

    def pass_on(self, item: UnackedMessage, delay: float) -> None:
        """Leave a message in flight to the next consumer, which gets it after `delay` seconds."""
        self.backlog.pass_on(item, self.successor, self._clock.now() + delay)
        self.settled()

    def dead_letter(self, item: UnackedMessage, reason: str) -> None:
        """Turn a message in flight into a dead letter."""
        self.backlog.dead_letter(item, reason)
        self.settled()

    def extend(self, item: UnackedMessage) -> None:
        """Restart a message's ack timeout."""
        self.backlog.extend(item, self._clock.now())

    async def flush(self) -> bool:
        """Wait until all settlements so far are written. Return False if the sub-channel is lost first."""
        wanted = self._wanted = self._settlements.position
        if self._settlements.stored >= wanted or self.is_over:
            await trio.lowlevel.checkpoint()
        while self._settlements.stored < wanted and not self.is_over:
            self._work.unpark_all()
            await self._written.park()
        return self._settlements.stored >= wanted

    def write_now(self) -> bool:
        """Commit without a checkpoint if the store is embedded and delivery waits for it. Return whether it did."""
        backlog, stored = self.backlog, self._settlements.stored
        if self._is_writing or not self._is_urgent() or not self.writer.write_now(backlog):
            return False
        self._after_write(stored)
        return True

    async def commit(self, compares: Sequence[Compare], actions: Sequence[Action]) -> bool:
        """Run a transaction fenced by ownership; see `OffsetWriter.commit`."""
        return not self.is_over and await self.writer.commit(compares, actions)

    def leave(self) -> None:
        """Release the sub-channel to another consumer. The application must not hold any of its messages."""
        self.is_leaving = True
        self._prefetcher.recall(self)
        self._work.unpark_all()

    # -- the loop

    async def run(self) -> None:
        """Read and write until the sub-channel is lost or released. If cancelled, `finish` does the rest."""
        await self.writer.load(self.backlog)
        try:
            async with running(self._read):
                await self._follow()
            if not self.is_over:
                await self.finish()
                await self.writer.give_up()
        finally:
            self._process.stop_waiting(self._resume_isolated)
            self._release_isolation()
        self.end(self.writer.lost)

    async def finish(self, *, failure: str = "") -> None:
        """Write all settlements and return the messages in flight; see `Backlog.close`.

        This is safe after `end`, because the store fences the writes of a former owner.
        """
        if self.backlog.is_loaded:
            self.backlog.close(failed=bool(failure), error=failure)
            while self._has_unwritten and not self.writer.lost:
                await self._write()
            await self.writer.clean_up()

    def end(self, reason: str = "its consumer has closed") -> None:
        """Stop accepting settlements, and wake all waiters."""
        if not self.is_over:
            self._prefetcher.recall(self)
            self.is_over, self.lost = True, reason
            self.on_end(self)
        self.writer.release_bundles()
        self._release_isolation()
        self._work.unpark_all()
        self._written.unpark_all()
        self._on_ready()

    async def _read(self) -> None:
        await self._reader.run()
        self.end("the store has lost data")

    async def _follow(self) -> None:
        """Write settlements and run timers until the feed ends."""
        backlog, clock, write_by = self.backlog, self._clock, inf
        while not self.is_over and not self.is_leaving and not self.writer.lost:
            if backlog.advance(clock.now()):
                self._on_ready()
            now = trio.current_time()
            if not self._has_unwritten:
                write_by = inf
            elif self._is_urgent() or now >= write_by:
                await self._write()
                write_by = inf
                continue
            elif write_by == inf:
                write_by = now + WRITE_WITHIN
            self._is_idle = write_by == inf
            # A message taken during this wait has a full `ack_within`, so waking by then is early enough.
            self._wake_by = min(backlog.next_time(), clock.now() + backlog.limits.ack_within)
            read_clock_at = now + step_check_interval() if backlog.has_delayed else inf
            with trio.move_on_at(min(write_by, clock.ticks(self._wake_by), read_clock_at)):
                await self._work.park()

    @property
    def _has_unwritten(self) -> bool:
        return self._settlements.has_changes or self.writer.is_pending

    def _is_urgent(self) -> bool:
        log = self._settlements
        return log.awaits_commit or log.finished_batches >= WRITE_AT or self._wanted > log.stored

    async def _write(self) -> None:
        self._is_writing, stored = True, self._settlements.stored
        try:
            await self.writer.write(self.backlog)
        finally:
            self._is_writing = False
        self._after_write(stored)
        self._on_ready()

    def _after_write(self, stored_before: int) -> None:
        backlog = self.backlog
        if self._settlements.stored >= self._settlements.position:
            self._waiting_since = inf
        elif self._settlements.stored > stored_before:
            self._waiting_since = trio.current_time()
        if self._isolated is not None and not self._isolated.is_started and backlog.is_written(self._isolated):
            self._release_isolation()
        self._written.unpark_all()

    def _warn(self, cause: str, text: str, item: UnackedMessage) -> None:
        """Log for a worker, whose application has no other way to see what a crash has caused."""
        if self.backlog.limits.logs_failures:
            name, warnings = self.membership.name, self.membership.context.warnings
            warnings.warning(f"{name} {cause}", text, f"message {item.id_in(self.sub)} of channel {name}")

    def _hurry(self) -> None:
        """Have all settlements written without delay."""
        self._wanted = self._settlements.position
        self._work.unpark_all()

    def _release_isolation(self) -> None:
        if self._isolated is not None:
            self._isolated = None
            self._process.release_isolation()

    def _resume_isolated(self) -> None:
        self.backlog.resume_isolated()
        self._on_ready()

    def _changed(self) -> None:
        self._schedule()
        self._on_ready()

    def _schedule(self) -> None:
        """Wake the loop if it has something to do before its timer fires."""
        log = self._settlements
        if log.awaits_commit or (self._is_idle and log.has_changes) or self.backlog.next_time() < self._wake_by:
            self._is_idle = False
            self._work.unpark_all()
