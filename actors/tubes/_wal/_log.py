"""The log writer of one slot: group commit, the fsync policy and shutdown.

The owner records changes synchronously, which advances `position`. Writing them advances `durable`. The owner holds
each reply until `durable` has reached the position that the log had when the command ran.

Invariants:
    - One commit group is written at a time, in order, so the committed changes are a prefix of the recorded ones.
    - `durable` advances only after the write has returned. Under the policy "always", that includes the fsync.
    - An I/O error ends `run`, and nothing more is committed. The log must be reopened, which runs recovery.
    - A blocking call is never abandoned, and a file is not closed while a thread may still use it.
    - A compacted segment is deleted only after the group with its `FLOOR` record is fsynced, under every policy.

Design: A group is whatever was recorded while the previous one was being written. A single client therefore waits for
one write, and groups grow with the load, which lets clients share fsyncs. With an fsync interval, a second task fsyncs
while the writer continues, and a slow fsync does not hold up the replies. Compaction runs in the writer's loop in
bounded steps. It reads the store's live jobs in the owner's thread, so it needs neither a lock nor a snapshot.

The writer is a task that passes each group to a thread. That costs several times as much as a small write, which only
copies into the page cache. So with `LogSettings.may_block`, such a group is written *directly*, in the Trio thread. If
the writer is parked, `end_batch` does that without waking it, so the replies need no switch between tasks. For direct
writes that turn out to be slow, see `_stalls`.

Rejected:
    - Direct writes in every process. A slow disk would stall an application's other actors, which may hold leases.
    - One fsync per command. It limits a slot to the disk's fsync rate, however many clients there are.
    - A timer that collects a group. It delays every command of a single client, and needs tuning for each disk.
    - Retrying a failed fsync. The kernel may have dropped the dirty data, and a second fsync then reports success for
      records that are not on disk. Recovery rewrites them instead; see `_open`.
    - Abandoning a write on cancellation. The thread could then write into a file that a restarted owner has reopened.
"""

from collections.abc import Callable, Mapping
from functools import partial
from math import inf
from typing import Final, final

import attrs
import trio

from actors.tubes._errors import LogFailed
from lifecycle import LifecycleError
lazy from actors.tubes._job_store._job import Job
lazy from lifecycle import RunBlocking

from ._blocking import run_to_completion
from ._buffer import WalBuffer
from ._files import LogDirectory, LogFile, sync_file, write_chunks
from ._segments import Compactor, SegmentManager
from ._stalls import DiskStalls
lazy from ._replay import RecoveredLog
lazy from ._settings import LogSettings

MAX_DIRECT_WRITE: Final = 64 * 1024
"""The size in bytes of the largest group that is written in the Trio thread."""


@attrs.frozen
class LogStats:
    """Log statistics for `stats`."""

    oldest: int
    """The number of the oldest segment, or 0 if there is none."""
    current: int
    written: int
    """Records written since the log was opened."""
    moved: int
    """The subset of `written` that compaction produced."""


@final
class SlotLog(WalBuffer):
    """The on-disk `Journal` of one slot. Create it with `open_log`.

    `run` writes all pending records as one group. A change is committed, to the degree that the fsync policy
    guarantees, once `durable` reaches the value that `position` had after the change.
    """

    __slots__ = (
        "_directory",
        "_ended",
        "_failure",
        "_groups",
        "_has_begun",
        "_is_closing",
        "_is_over",
        "_may_write_directly",
        "_run_blocking",
        "_scope",
        "_segments",
        "_stalls",
        "_sync",
        "_sync_lock",
        "_sync_wakeup",
        "_synced",
        "_syncing",
        "_unsynced",
        "_writer_wakeup",
        "_written",
        "durable",
        "on_blocked",
        "on_commit",
    )

    def __init__(self, log_dir: LogDirectory, settings: LogSettings, found: RecoveredLog, offset: float) -> None:
        super().__init__(found.replay, found.used, found.ahead, offset)
        self.durable: int = 0
        """The position up to which changes are committed under the fsync policy."""
        self.on_commit: Callable[[], object] = lambda: None
        """Called in the Trio thread after each commit."""
        self.on_blocked: Callable[[float], object] = lambda seconds: None
        """Called after each direct write, with the seconds for which it blocked the event loop."""
        self._directory = log_dir.path
        self._sync = settings.sync
        self._may_write_directly = settings.may_block and settings.sync != "always"
        self._stalls = DiskStalls()
        self._segments = SegmentManager(self, log_dir, settings.file_size, found.last.number if found.last else 0)
        self._run_blocking: RunBlocking | None = None
        self._scope = trio.CancelScope()
        self._failure: LogFailed | None = None
        self._has_begun = self._is_closing = self._is_over = False
        self._ended = trio.Event()
        self._writer_wakeup = trio.lowlevel.ParkingLot()
        # Commit groups are numbered from 1.
        self._groups = 0
        self._written: tuple[int, LogFile, int] | None = None
        """The number, segment and end offset of the last written group."""
        self._synced = 0
        self._syncing: LogFile | None = None
        self._sync_lock = trio.Lock()
        self._unsynced = inf
        """The time of the oldest write that is not fsynced, or infinity."""
        self._sync_wakeup = trio.lowlevel.ParkingLot()

    def __repr__(self) -> str:
        return f"<SlotLog {str(self._directory)!r}, {self.position - self.durable} changes to be written>"

    @property
    def stats(self) -> LogStats:
        """The current log statistics."""
        obsolete = self._segments.obsolete
        oldest = obsolete[0][1].number if obsolete else self.used[0].number if self.used else 0
        current = self.used[-1].number if self.used else 0
        return LogStats(oldest, current, self.position + self.moved, self.moved)

    @property
    def has_failed(self) -> bool:
        """Whether `run` has raised `LogFailed`, or is about to."""
        return self._failure is not None

    def report_stalls_to(self, stalls: DiskStalls) -> None:
        """Record slow direct writes in `stalls`, and write in a thread whenever it requires that."""
        self._stalls = stalls
        self.on_blocked = partial(stalls.add, self._directory)

    async def wait_for_space(self, size: int) -> bool:
        """Wait until `admits(size)` is true, or return False if the disk is full or the log has stopped.

        Record the change before the next checkpoint, because the space is not held for the caller. Not a checkpoint if
        space is already available.
        """
        return await self._segments.wait_for_space(size)

    # -- lifecycle

    async def run(self, run_blocking: RunBlocking, jobs: Mapping[int, Job]) -> None:
        """Write records until closed or cancelled. `jobs` is the store's live mapping, which compaction reads.

        Cancellation waits for running I/O, so that the files are safe to reopen afterward. After `LogFailed`, this
        object is unusable and the log must be reopened.
        """
        if self._is_over:
            return
        self._run_blocking = run_blocking
        self._segments.compactor = Compactor(self, jobs)
        self._has_begun = True
        try:
            async with trio.open_nursery() as nursery:
                self._scope = nursery.cancel_scope
                nursery.start_soon(self._segments.run, self._call, self._make_durable)
                if isinstance(self._sync, (int, float)):
                    nursery.start_soon(self._sync_periodically, self._sync)
                await self._write_groups()
                nursery.cancel_scope.cancel()
        except* LogFailed:
            pass  # the first failure is raised below, without a group
        finally:
            self._segments.end()
            self._ended.set()
        if self._failure is not None:
            raise self._failure

    async def close(self) -> None:
        """Write and fsync all pending records, regardless of the policy, and close the files.

        No changes may be recorded afterward. Makes a few blocking calls even if `run` has exited, but does nothing
        after `abort`. Raises `LogFailed`.
        """
        if self._is_over:
            return
        self._is_closing = True
        try:
            if self._has_begun or self.has_pending:  # pending records imply that `run` is about to start
                self.wake()
                await self._ended.wait()
                if self._failure is not None:
                    raise self._failure
                while self.has_pending:
                    await self._write(sync=True)
                await self._make_durable(self._groups)
                mark = self.final_mark()
                if mark is not None and self._groups:
                    # Without this mark, recovery would take damage in the last group for a torn write.
                    await self._call(write_chunks, [mark], True)
        finally:
            self._close_files()

    async def abort(self) -> None:
        """Close the files without writing pending records, as after an owner crash. Waits for running I/O."""
        if self._has_begun:
            self._scope.cancel()
            with trio.CancelScope(shield=True):
                await self._ended.wait()
        self._close_files()

    def _close_files(self) -> None:
        self._is_over = True
        self._segments.end()
        for one in (*self.used, *self.ahead):
            one.file.close()

    async def _call[*Ts, T](self, fn: Callable[[*Ts], T], /, *args: *Ts) -> T:
        assert self._run_blocking is not None
        try:
            return await run_to_completion(self._run_blocking, partial(fn, *args))
        except (OSError, LifecycleError) as error:
            raise self._fail(error) from error

    def _fail(self, error: Exception) -> LogFailed:
        """Mark the log as failed, and return its first failure."""
        if self._failure is None:
            self._failure = LogFailed(self._directory)
            self._failure.__cause__ = error
        return self._failure

    # -- writing

    def wake(self) -> None:
        """Wake the writer."""
        self.is_idle = False
        self._writer_wakeup.unpark_all()

    def begin_batch(self) -> None:
        """Keep new records from waking the writer. Call `end_batch` before the next checkpoint."""
        self.is_idle = False

    def end_batch(self) -> None:
        """Commit the pending records directly if possible, and otherwise leave them to the writer."""
        if not self._writer_wakeup:  # The writer is busy and will find the records, or it has stopped.
            return
        if not self.has_pending:
            self.is_idle = True
        elif self._can_write_directly():
            self.is_idle = True
            self._write_directly()
        else:
            self.wake()

    async def _write_groups(self) -> None:
        segments = self._segments
        while self._failure is None:
            if segments.compactor.is_wanted(segments.is_full):
                free = segments.compactor.step()
                if free is not None:
                    # The records that make this segment obsolete are pending, so they are in the next group.
                    segments.obsolete.append((self._groups + 1, free))
            if self.has_pending and self._can_write_directly():
                # Busy clients record more during each trip to a thread, so the writer would otherwise never park again.
                self._write_directly()
            elif self.has_pending:
                await self._write(sync=self._sync == "always")
                if self._sync == "always" and self.has_pending:
                    # Let the frontend send the replies and read those clients' next commands first. Otherwise clients
                    # split into two alternating groups, which doubles the fsyncs. It takes two checkpoints, because
                    # Trio runs the tasks of one pass in any order.
                    await trio.lowlevel.checkpoint()
                    await trio.lowlevel.checkpoint()
            elif self._is_closing:
                return
            else:
                self.is_idle = True
                await self._writer_wakeup.park()

    def _can_write_directly(self) -> bool:
        segments = self._segments
        return (
            self._may_write_directly
            # The first test spares a fast disk the call.
            and (self._stalls.threaded_until is None or self._stalls.end_threaded_period_if_due())
            and self.is_small_append(MAX_DIRECT_WRITE)
            # Only the writer compacts, and the trips to a thread let other tasks run between its steps.
            and not segments.compactor.is_wanted(segments.is_full)
        )

    def _write_directly(self) -> None:
        """Write and commit the pending group in this thread. After an I/O error, the writer ends `run`."""
        (chunk,) = self.take()
        self._groups += 1
        began = trio.current_time()
        try:
            chunk.log.file.write(b"".join(chunk.parts), chunk.start)
        except OSError as error:
            self._fail(error)
            self.wake()
        else:
            self._commit(self.position, chunk.log, chunk.log.used, began, is_synced=False)
        self.on_blocked(trio.current_time() - began)

    async def _write(self, *, sync: bool) -> None:
        """Write the pending group in a worker thread, and commit it."""
        # Capture the group's bounds before the write, because the owner records more changes while it runs.
        position = self.position
        chunks = self.take()
        self._groups += 1
        last = chunks[-1].log
        end = last.used
        began = trio.current_time()
        await self._call(write_chunks, chunks, sync)
        for chunk in chunks:
            if chunk.is_end:
                self._finish(chunk.log)
        self._commit(position, last, end, began, is_synced=sync)

    def _commit(self, position: int, last: LogFile, end: int, began: float, *, is_synced: bool) -> None:
        """Commit the newest group, whose write started at the time `began` and reached offset `end` of `last`."""
        self._written = (self._groups, last, end)
        if is_synced:
            last.synced = end
            self._synced = self._groups
        elif self._unsynced == inf:
            # The interval counts from the start of the oldest such write, so a slow write does not extend it.
            self._unsynced = began
            self._sync_wakeup.unpark_all()
        self.durable = position
        self.on_commit()
        self._segments.check()

    def _finish(self, log: LogFile) -> None:
        """Close a sealed segment. If an fsync is in flight on it, that call closes it instead."""
        log.synced = log.used
        log.is_done = True
        if log is not self._syncing:
            log.file.close()

    async def _sync_periodically(self, seconds: float) -> None:
        while True:
            while self._unsynced == inf:
                await self._sync_wakeup.park()
            await trio.sleep_until(self._unsynced + seconds)
            self._unsynced = inf  # before the fsync, so that a write during it starts a new interval
            await self._make_durable(self._groups)

    async def _make_durable(self, wanted: int) -> bool:
        """Fsync through group `wanted`. If it is not written yet, fsync the earlier groups and return False."""
        # The periodic task and `SegmentManager` both call this, and `_syncing` tracks only one file.
        async with self._sync_lock:
            if self._written is not None and min(wanted, self._written[0]) > self._synced:
                group, log, end = self._written
                self._syncing = log
                try:
                    await self._call(sync_file, log)
                finally:
                    self._syncing = None
                    if log.is_done:
                        log.file.close()
                log.synced = max(log.synced, end)
                self._synced = max(self._synced, group)
        return self._synced >= wanted
