"""Watches. One task per store reads the log for all of them, when a hint arrives or by polling.

Invariants:
- Changes come only from the log. A `NOTIFY` hint decides only when the log is read, so a lost, repeated or forged hint
  can delay a change or cause a needless read, and nothing else.
- A watch has buffered or delivered every change up to its `position`, in revision order. Writers take their revisions
  under one lock, so no commit can appear later at an earlier position.
- While a watch's buffer is full, the log is not read for it, and the other watches continue.
- A watch belongs to one epoch of the server. After a restart or failover it ends with `WatchLost` and drops its buffer,
  which may hold commits that were undone.

Design: One query serves all watches that are up to date, and a second one serves all that are catching up, so a slow
reader does not make the others read old revisions again. This happens at most once per `MIN_INTERVAL`.

With a working `LISTEN`, the task sleeps until a hint names a watched directory. A busy writer asks for a window of
polling instead of sending a hint for each commit (see `_hints`). Without `LISTEN`, as behind a pooler in transaction
mode, the task polls, and slows down while nothing changes. In both cases the store's periodic status check wakes it if
a watch is behind. If that check finds commits that no hint announced, the task polls until the listener works again.

Rejected:
- Sending the changes in the notifications. Any role can listen, a payload must be shorter than 8,000 bytes, and
  notifications are lost while a listener is disconnected.
- A notification for each commit. Each takes a server-wide lock and wakes every listener of the database.
- A query for each watch. The cost of polling would grow with the number of watches.
- Revisions from a sequence. They can commit out of order and leave gaps, so a range query could skip a change.
"""

import time
from collections import Counter
from collections.abc import AsyncGenerator, Awaitable, Callable, Collection, Sequence
from contextlib import asynccontextmanager
from copy import copy
from math import inf
from typing import Final, final

import trio

from leases._sql.postgres._binary import bigint, bytea_array

from .._errors import Compacted, LeasesError, StoreClosed, WatchLost
from .._store._validation import prefix_range
from .._store._values import Batch, Change, Changed, Removed
from . import _routines
from ._hints import ANY_KEY, KEEP_POLLING, POLL_WINDOW, decode_hint, directory_of
lazy from ._encoding import Reply
lazy from ._session import Session, Status

MIN_INTERVAL: Final = 0.005
MAX_INTERVAL: Final = 0.5
"""Seconds between reads of the log. Without hints, the interval is a tenth of the time since the last change."""

MIN_BUSY_INTERVAL: Final = 0.01
MAX_BUSY_INTERVAL: Final = 0.02
INTERVAL_PER_REVISION: Final = 0.003
"""Seconds between reads while a hint has asked for polling. They grow with the revisions that the last read found,
because a read costs about as much as handling ten changes."""

_NO_RANGES: Final = bytea_array([])


@final
class PostgresWatch:
    """A `WatchStream`. While its buffer is full, the log is not read for it."""

    def __init__(self, follower: Follower, prefix: str, position: int, epoch: int) -> None:
        self.prefix: str = prefix
        self.position: int = position
        """All changes up to this revision are buffered or delivered."""
        self.epoch: int = epoch
        self.error: LeasesError | None = None
        self.checked_at: float = time.monotonic()
        self._follower = follower
        self._changes: list[Change] = []
        self._size = 0
        self._receiver = trio.lowlevel.ParkingLot()

    @property
    def lag(self) -> float:
        """Seconds since the receiver was last known to have all changes."""
        return time.monotonic() - self.checked_at

    @property
    def is_full(self) -> bool:
        return len(self._changes) >= _routines.BATCH_CHANGES or self._size >= _routines.BATCH_BYTES

    async def receive(self) -> Batch:
        """Wait for the next changes. Raises `WatchLost` or `Compacted`. Cancellation loses nothing."""
        if self._receiver:
            raise trio.BusyResourceError("Another task is already receiving from this watch")
        if self._changes or self.error is not None:
            await trio.lowlevel.checkpoint()
        while not self._changes:
            if self.error is not None:
                raise copy(self.error)
            await self._receiver.park()
        if self.is_full:
            self._follower.wake()
        changes, self._changes, self._size = tuple(self._changes), [], 0
        return Batch(changes, changes[-1].revision)

    def add(self, change: Change, size: int) -> None:
        if change.revision > self.position:
            self._changes.append(change)
            self._size += size
            self._receiver.unpark()

    def end(self, error: LeasesError) -> None:
        """Drop the buffer, which may have commits that a failover has undone."""
        if self.error is None:
            self.error, self._changes = error, []
            self._receiver.unpark()


@final
class Follower:
    """Reads the log once for all watches that are up to date, and once more for all that are catching up."""

    def __init__(self, session: Session, wait_for_own_write: Callable[[int], Awaitable[None]]) -> None:
        self._session = session
        self._wait_for_own_write = wait_for_own_write
        self._is_closed = False
        self._listener = session.pool.listener
        self._watches: dict[PostgresWatch, None] = {}
        self._directories: Counter[bytes] = Counter()
        self._cursor = 0  # the position of the watches that are up to date
        self._wanted = trio.Event()
        self._first_watch = trio.Event()
        self._changed_at = -inf
        self._poll_until = -inf
        self._last_window = -inf  # the end of the latest one, for any directory
        self._checked = 0, 0, inf  # the epoch, the revision and the time of the last periodic check
        # The highest revisions in the hints before and after that check. Those of other stores must not count for long.
        self._hinted: tuple[float, float] = 0, 0
        self._ranges: tuple[frozenset[str], bytes] = frozenset(), _NO_RANGES

    @asynccontextmanager
    async def watch(self, prefix: str, after: int) -> AsyncGenerator[PostgresWatch]:
        session = self._session
        reply = await self._read_log(after, _NO_RANGES)
        if self._is_closed:
            raise StoreClosed(session.uid)
        watch, directory = PostgresWatch(self, prefix, after, reply.number()), directory_of(session.id, prefix)
        self._watches[watch] = None
        self._directories[directory] += 1
        self._first_watch.set()
        self._poll_until = max(self._poll_until, self._last_window)  # It may concern this watch.
        self.wake()
        try:
            yield watch
        finally:
            self._end([watch], "the watch is closed")
            self._directories[directory] -= 1
            if not self._directories[directory]:
                del self._directories[directory]

    @property
    def is_polling(self) -> bool:
        """Whether the log will be read within `MAX_BUSY_INTERVAL` without a call of `wake`."""
        return self._listener.is_listening and trio.current_time() < self._poll_until

    def wake(self) -> None:
        self._wanted.set()

    def on_own_commit(self, revision: int, directories: Collection[bytes], written: Collection[bytes]) -> None:
        """Like `on_commit`. Deletions, such as a consumer's acknowledgments, wait for a poll that is due anyway."""
        self.on_commit(revision, written if self.is_polling else directories)

    def on_commit(self, revision: float, directories: Collection[bytes]) -> None:
        """Read the log if a commit may concern a watch."""
        is_watched = ANY_KEY in directories or not self._directories.keys().isdisjoint(directories)
        if KEEP_POLLING in directories:
            self._last_window = trio.current_time() + POLL_WINDOW
            if is_watched:
                if not self.is_polling:
                    self.wake()
                self._poll_until = self._last_window
        elif is_watched and revision > self._cursor:
            self.wake()

    def on_status(self, status: Status | None) -> None:
        """Handle the periodic check of the store, which backs up the hints. It is None if the check failed."""
        # A network fault that fails the check usually affects every connection.
        if self._on_notification in self._listener.subscribers and (status is None or self._lacks_hint(status)):
            self._listener.report_missing_hint()
        now = time.monotonic()
        for watch in self._watches:
            if status is None or (watch.position, watch.epoch) != (status.head, status.epoch):
                self.wake()
            else:
                watch.checked_at = now

    def _lacks_hint(self, status: Status) -> bool:
        """Record a check, and return whether it has found a commit that neither a hint nor a polling window covers."""
        (epoch, revision, checked_at), hinted = self._checked, self._hinted
        self._checked, self._hinted = (status.epoch, status.head, trio.current_time()), (hinted[1], 0)
        return status.epoch == epoch and status.head > max(revision, *hinted) and self._last_window < checked_at

    async def listen(self) -> None:
        """Receive hints from the first watch on, if the connections allow it. Runs until cancelled."""
        await self._first_watch.wait()
        listen = self._session.url.listen
        if self._session.pool.is_direct if listen is None else listen:
            self._listener.subscribers.append(self._on_notification)
            try:
                await self._listener.run()
            finally:
                self._listener.subscribers.remove(self._on_notification)

    async def run(self) -> None:
        """Serve the watches until cancelled."""
        try:
            while True:
                read_at, before = trio.current_time(), self._cursor
                self._wanted = trio.Event()  # Replace it before reading, so that a hint during the read is not lost.
                active = [watch for watch in self._watches if not watch.is_full]
                behind = [watch for watch in active if watch.position < self._cursor]
                if current := [watch for watch in active if watch.position >= self._cursor]:
                    self._cursor = await self._advance(current) or self._cursor
                if behind:
                    await self._advance(behind)
                with trio.move_on_at(read_at + self._poll_interval(read_at, self._cursor - before)):
                    await self._wanted.wait()
                if trio.current_time() < read_at + MIN_INTERVAL:
                    await trio.sleep_until(read_at + MIN_INTERVAL)
        finally:
            self._is_closed = True
            self._end([*self._watches], "the store is closed")

    def _poll_interval(self, now: float, revisions: int) -> float:
        if not self._watches:
            return inf
        if self._listener.is_listening:
            interval = min(max(revisions * INTERVAL_PER_REVISION, MIN_BUSY_INTERVAL), MAX_BUSY_INTERVAL)
            return interval if now < self._poll_until else inf
        return min(max((now - self._changed_at) / 10, MIN_INTERVAL), MAX_INTERVAL)

    def _on_notification(self, payload: bytes) -> None:
        revision, directories = decode_hint(payload)
        if self._hinted[1] < revision < inf:
            self._hinted = self._hinted[0], revision
        self.on_commit(revision, directories)

    async def _read_log(self, after: int, ranges: bytes) -> Reply:
        try:
            return await self._session.read_at("watch", after, _routines.CHANGES, bigint(after), ranges)
        except Compacted as error:
            raise Compacted(error.store, after + 1, error.oldest) from None

    async def _advance(self, watches: Sequence[PostgresWatch]) -> int:
        """Deliver the next changes to some watches, and return the revision that they have reached, or 0."""
        by_prefix: dict[str, list[PostgresWatch]] = {}
        for watch in watches:
            by_prefix.setdefault(watch.prefix, []).append(watch)
        after, began, doubt = min(watch.position for watch in watches), time.monotonic(), self._session.doubt
        try:
            reply = await self._read_log(after, self._encode_ranges(frozenset(by_prefix)))
            epoch, reached, count = reply.number(), reply.number(), reply.number()
            if count:  # A write becomes visible just before its client learns that the standby has not confirmed it.
                await self._wait_for_own_write(reached)
                if self._session.doubt is not doubt:
                    await self._read_log(reached, _NO_RANGES)  # It succeeds only if the changes are durable.
        except Compacted as error:
            for watch in watches:
                if watch.position + 1 < error.oldest:
                    watch.end(Compacted(error.store, watch.position + 1, error.oldest))
                    self._watches.pop(watch, None)
            self.wake()
            return 0
        except LeasesError as error:
            self._end(watches, str(error))
            return 0
        if restarted := [watch for watch in watches if watch.epoch != epoch]:
            self._end(restarted, "the server has restarted or failed over")
            self._listener.reconnect()
        # One lookup per prefix length finds the watches of a key without visiting the others.
        lengths = sorted({len(prefix) for prefix in by_prefix})
        size = 0
        for _ in range(count):
            item = reply.item()
            change, size = (
                Changed(item) if item.version else Removed(item.key, item.mod_revision),
                size + len(item.value),
            )
            for length in lengths:
                if length <= len(item.key):
                    for watch in by_prefix.get(item.key[:length], ()):
                        if watch.error is None:
                            watch.add(change, len(item.value))
        for watch in watches:
            watch.position, watch.checked_at = max(watch.position, reached), began
        if count:
            self._changed_at = trio.current_time()
        if count >= _routines.BATCH_CHANGES or size >= _routines.BATCH_BYTES:
            self.wake()
        return reached

    def _encode_ranges(self, prefixes: frozenset[str]) -> bytes:
        if prefixes != self._ranges[0]:
            bounds: list[bytes] = []
            for start, stop in sorted(map(prefix_range, prefixes)):
                if not bounds or start >= bounds[-1]:  # otherwise it lies within the previous range
                    bounds += start, stop
            self._ranges = prefixes, bytea_array(bounds)
        return self._ranges[1]

    def _end(self, watches: Sequence[PostgresWatch], problem: str) -> None:
        for watch in watches:
            watch.end(WatchLost(self._session.uid, watch.prefix, problem))
            self._watches.pop(watch, None)
