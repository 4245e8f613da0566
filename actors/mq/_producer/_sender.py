"""A producer's send loop, which batches messages and keeps one transaction in flight.

Invariants:

- A producer has at most one write that is in flight or unresolved. Its message numbers advance only when a write is
  known to be applied, so a failed put leaves no gap.
- A write that was not applied returns to the front of the queue, so later messages do not overtake it.
- After a lost reply, nothing more is sent until the `CommitTracker` has fenced that write and read its outcome.
- Nothing is sent while the member lease is overdue, as after a process pause. The session is then likely to end during
  the write, and the outcome of a departed member's write cannot always be read. Queued puts move to the next session.
  If the store refuses this client, puts are sent anyway, so that they raise its error.
- A cancelled put reports "not put" only if none of its messages can have been stored, and none is sent afterward.

Design: A put only queues its messages and sleeps. The loop does the store calls, so cancelling one put cannot interrupt
a transaction that carries other puts. A batch is whatever was queued during the previous commit, so it grows with the
load, and a lone put waits for no timer. The loop that holds the `GroupCommitter`'s lock commits for all of the client's
producers in the channel; another loop may therefore find that its messages are already stored.

The loop has two modes. While there is capacity, it relies on the counters that it last saw, and the transaction's
compares catch a stale view. When a put does not fit, it watches the counters, so that freed capacity wakes it. It stops
watching `WATCH_CAPACITY_FOR` seconds after the last put that had to wait.

Rejected:

- Sending a write again after a lost reply. A consumer may already have handled and deleted the first copy, so the
  absence of its key proves nothing, and the messages would be delivered twice.
- One transaction per producer. The producers of one client would conflict with each other on the capacity keys.
- Always watching the capacity counters. They change with every commit of every consumer, and matter only when full.
- A synchronous shortcut for embedded stores. It would be a second implementation of put, and tests on the memory store
  would not run the code that the other stores use.
"""

from collections.abc import Callable, Sequence
from math import inf
from typing import Final

import trio

from actors.mq._errors import ChannelClosed, PayloadTooLarge, PutInterrupted
lazy from actors.mq._channel._membership import ChannelMembership
lazy from leases import Change

from ._commit_tracker import CommitTracker
lazy from ._group_commit import GroupCommitter
lazy from ._send_buffer import PendingMessage, SendBuffer

MAX_WAITING: Final = 65_536
"""Queued messages per producer, beyond which further puts wait."""

WATCH_CAPACITY_FOR: Final = 5.0
"""Seconds that the capacity counters stay watched after the channel was full."""

WARN_AFTER: Final = 30.0
"""Seconds that a put waits before the reason is logged, and between such warnings."""


class MessageSender:
    """Queues messages for one session and drives their commits. `run` is the send loop."""

    def __init__(self, membership: ChannelMembership, buffer: SendBuffer, committer: GroupCommitter) -> None:
        self._membership: ChannelMembership = membership
        self._buffer: SendBuffer = buffer
        self._committer: GroupCommitter = committer
        self._work: trio.lowlevel.ParkingLot = trio.lowlevel.ParkingLot()
        self._queue: trio.lowlevel.ParkingLot = trio.lowlevel.ParkingLot()
        self.closed: ChannelClosed | None = None
        self.on_closed: Callable[[str], None] = lambda _: None
        self.tracker: CommitTracker = CommitTracker(membership, buffer, self.close, self._work.unpark_all)
        # The start time and messages of each put, by its last message, oldest first.
        self._puts: dict[PendingMessage, tuple[float, Sequence[PendingMessage]]] = {}
        self._warned_at: float = -inf

    @property
    def waiting(self) -> int:
        """The number of queued messages."""
        return len(self._buffer.waiting)

    @property
    def is_full(self) -> bool:
        """Whether no target is known to have capacity for another message."""
        return self._buffer.has_target and self._buffer.is_full

    # -- callers

    async def send(self, pending: Sequence[PendingMessage]) -> None:
        """Queue messages and wait until the last is stored. Raises `ChannelClosed`.

        Cancellation withdraws the unsent ones, and its `__cause__` reports the outcome.
        """
        self._puts[pending[-1]] = (trio.current_time(), pending)
        try:
            await self._send(pending)
        finally:
            del self._puts[pending[-1]]

    @trio.lowlevel.enable_ki_protection
    async def _send(self, pending: Sequence[PendingMessage]) -> None:
        waiting = self._buffer.waiting
        while len(waiting) >= MAX_WAITING and self.closed is None:
            try:
                await self._queue.park()
            except trio.Cancelled as cancelled:
                raise cancelled from PutInterrupted("not put")
        if self.closed is not None:
            raise self.closed
        last = pending[-1]  # Messages are stored in order, so only the last one needs to wake this task.
        waiting.extend(pending)
        self._committer.add(self.tracker)
        self._committer.retry()
        self._work.unpark_all()
        last.task = trio.lowlevel.current_task()

        def abort(_raise_cancel: object) -> trio.lowlevel.Abort:
            # Withdraw now, because the send loop may run before this task does.
            last.task = None
            self._withdraw(pending)
            return trio.lowlevel.Abort.SUCCEEDED

        try:
            await trio.lowlevel.wait_task_rescheduled(abort)
        except trio.Cancelled as cancelled:
            raise cancelled from PutInterrupted(self._withdraw(pending))
        if last.error is not None:
            raise last.error

    def _withdraw(self, pending: Sequence[PendingMessage]) -> str:
        """Remove a put's unsent messages, and return its outcome."""
        waiting = [message for message in pending if message.state == "waiting"]
        for message in waiting:
            self._buffer.waiting.remove(message)
            message.state = "withdrawn"
        self._queue.unpark_all()
        self._committer.retry()  # a smaller message behind them may fit
        self._work.unpark_all()
        return "not put" if all(message.is_unsent for message in pending) else "unknown"

    # -- the loop

    def wake(self) -> None:
        """React to a change of the member list or the settings."""
        self._committer.configure(self._membership.meta)
        self._buffer.update_targets()
        self._committer.retry()
        self._work.unpark_all()

    def close(self, reason: str) -> None:
        """Refuse further messages, and fail the queued ones."""
        if self.closed is not None:
            return
        self.closed = ChannelClosed(self._membership.name, "producer", reason)
        self.tracker.refuse_waiting(self.closed)
        self._queue.unpark_all()
        self._work.unpark_all()
        self.on_closed(reason)

    async def run(self) -> None:
        """Send queued messages until `close`."""
        while self.closed is None:
            await self._send_until_full()
            if self.closed is None:
                await self._send_watching_capacity()

    async def _send_until_full(self) -> None:
        """Send until the channel appears full."""
        while self.closed is None:
            if await self._send_next():
                continue
            if self._buffer.waiting and self._buffer.has_target and not self._membership.awaits_lease():
                return
            await self._wait_for_work(inf)

    async def _send_watching_capacity(self) -> None:
        """Send while watching the capacity counters, until no put has had to wait for a while."""
        capacity = self._committer.capacity
        async with self._membership.context.hub.view(self._membership.keys.room) as view:

            def learn(changes: tuple[Change, ...], resynced: bool | None) -> None:
                if resynced is None:
                    capacity.follow(changes)
                else:
                    if resynced:  # the store's revisions have restarted
                        capacity.forget()
                    capacity.replace_all(view.items.values(), view.revision)
                self._work.unpark_all()

            view.on_change(learn)
            if not self._committer.followers:
                capacity.forget()  # after a restore, counters from the lost revisions would hide the listed ones
            self._committer.followers += 1
            try:
                capacity.replace_all(view.items.values(), view.revision)
                until = trio.current_time() + WATCH_CAPACITY_FOR
                while self.closed is None and trio.current_time() < until:
                    if not await self._send_next():
                        if self._buffer.waiting:
                            until = trio.current_time() + WATCH_CAPACITY_FOR
                        await self._wait_for_work(until)
            finally:
                self._committer.followers -= 1

    async def _wait_for_work(self, until: float) -> None:
        """Wait for a wake-up, until the deadline, or until a warning is due."""
        if self.closed is not None:
            return
        if self._buffer.waiting:
            until = min(until, max(self._warn_at, trio.current_time() + 1))
        if until == inf:
            await self._work.park()
        else:
            with trio.move_on_at(until):
                await self._work.park()

    async def _send_next(self) -> bool:
        """Attempt one transaction. Return False if there is nothing that can be sent."""
        if self.tracker.is_in_doubt:
            await self.tracker.settle()
            return True
        self._refuse_oversized()
        self._warn_if_blocked()
        if not self._buffer.waiting or self._committer.is_stuck:
            return False
        self._committer.add(self.tracker)
        lock = self._committer.lock
        if lock.locked():
            await lock.acquire()
        else:
            lock.acquire_nowait()  # This saves an event loop pass; the commit is the checkpoint.
        try:
            if self.tracker.is_in_doubt:  # The previous holder of the lock sent this producer's write too.
                return True
            if self._buffer.waiting and not await self._committer.commit():
                return False
        finally:
            lock.release()
        self._queue.unpark_all()
        if self._buffer.waiting:  # The callers that were just woken may add to the next transaction.
            await trio.lowlevel.checkpoint()
        return True

    def _refuse_oversized(self) -> None:
        """Fail the first waiting put if it can never fit, because `capacity_bytes` was lowered since it began."""
        waiting, limit = self._buffer.waiting, self._membership.meta.capacity_bytes
        while waiting and limit is not None and waiting[0].size > limit:
            first = waiting[0]
            pending = next((pending for _, pending in self._puts.values() if first in pending), (first,))
            self._withdraw(pending)
            self.tracker.refuse(pending[-1], PayloadTooLarge(self._membership.name, first.size, limit))

    @property
    def _warn_at(self) -> float:
        """The Trio time at which the next warning about a waiting put is due."""
        began, _ = next(iter(self._puts.values()), (inf, ()))
        return max(began, self._warned_at) + WARN_AFTER

    def _warn_if_blocked(self) -> None:
        """Log why the oldest put is waiting. Store errors are logged where they are retried."""
        now, name, meta = trio.current_time(), self._membership.name, self._membership.meta
        if not self._buffer.waiting or now < self._warn_at or not self._buffer.is_full:
            return
        self._warned_at = now
        if self._buffer.has_target:
            size = "" if meta.capacity_bytes is None else f", capacity_bytes={meta.capacity_bytes}"
            scope = " per sub-channel" if meta.scope == "sub-channel" else ""
            reason = (
                f"the channel is full (capacity={meta.capacity}{size}{scope}). Start more consumers, or raise the "
                "limit with ChannelClient.configure(). Handlers that put into their own full channel deadlock: put "
                "follow-up jobs in another channel."
            )
        else:
            reason = (
                "no sub-channel accepts messages: all are closing or unreadable, or the member list is out of date. "
                "Check the store connection, and inspect the channel with `tenure channels`."
            )
        waited = now - next(iter(self._puts.values()))[0]
        self._membership.context.warnings.warning(
            f"{name} put waits", "Channel %s: a put has waited %d s because %s", name, waited, reason
        )

    # -- closing

    def abandon(self) -> None:
        """Fail all remaining messages: an unresolved write as unknown, and requeued ones as not put."""
        self.tracker.abandon()
        if self.closed is not None:
            self.tracker.refuse_waiting(self.closed)
