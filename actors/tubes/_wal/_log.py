"""The log of an owner slot: writes what its store notes, as durable as is wanted, and keeps the files few."""

from __future__ import annotations

from functools import partial
from math import inf
from typing import TYPE_CHECKING, TypeVar, TypeVarTuple, final

import attrs
import trio

from actors.tubes._errors import LogFailed
from lifecycle import LifecycleError

from ._blocking import run_to_its_end
from ._buffer import WalBuffer
from ._compaction import Compactor
from ._files import sync_file, write_chunks
from ._segments import SegmentManager
from ._settings import LEAST_FILE

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from actors.tubes._jobs._job import Job
    from lifecycle import RunBlocking

    from ._files import LogDirectory, LogFile
    from ._replay import FoundLog
    from ._settings import LogSettings

T = TypeVar("T")
Ts = TypeVarTuple("Ts")


@attrs.frozen
class LogFigures:
    """What `stats` tells of a log."""

    oldest: int
    """Number of the oldest file; 0 if there is none."""
    current: int
    written: int
    """Records since it was opened."""
    moved: int
    """How many of them were written to make an old file superfluous."""
    file_size: int


@final
class SlotLog(WalBuffer):
    """The journal of a store, on the disk. `open_log` opens one.

    What is noted is written by `run`, all that has come meanwhile at once. When `durable` has reached the `position`
    that something had, that is as safe as the settings promise.
    """

    __slots__ = (
        "_bell", "_directory", "_ended", "_failure", "_file_size", "_groups", "_has_begun", "_is_closing", "_is_over",
        "_run_blocking", "_scope", "_sync", "_sync_lock", "_synced", "_syncing", "_unsynced",
        "_unsynced_bell", "_upkeep", "_written", "durable", "tell",
    )  # fmt: skip

    def __init__(self, place: LogDirectory, settings: LogSettings, found: FoundLog, offset: float) -> None:
        super().__init__(found.replay, found.used, found.ahead, offset)
        self.durable: int = 0
        """Up to this position, what was noted is as safe as the settings promise."""
        self.tell: Callable[[], object] = lambda: None
        """Called in Trio's thread whenever `durable` has grown."""
        self._directory = place.path
        self._sync = settings.sync
        self._file_size = max(settings.file_size, LEAST_FILE)
        self._upkeep = SegmentManager(self, place, self._file_size, found.last.number if found.last else 0)
        self._run_blocking: RunBlocking | None = None
        self._scope = trio.CancelScope()
        self._failure: LogFailed | None = None
        self._has_begun = self._is_closing = self._is_over = False
        self._ended = trio.Event()
        self._bell = trio.lowlevel.ParkingLot()
        # Groups of records, by number.
        self._groups = 0
        self._written: tuple[int, LogFile, int] | None = None
        """The last group, its file, and where it ends."""
        self._synced = 0
        self._syncing: LogFile | None = None
        self._sync_lock = trio.Lock()
        self._unsynced = inf
        """Since when something is written and not on the disk."""
        self._unsynced_bell = trio.lowlevel.ParkingLot()

    def __repr__(self) -> str:
        return f"<SlotLog {str(self._directory)!r}, {self.position - self.durable} changes to be written>"

    @property
    def figures(self) -> LogFigures:
        """What `stats` tells. Sync."""
        doomed = self._upkeep.doomed
        oldest = doomed[0][1].number if doomed else self.used[0].number if self.used else 0
        current = self.used[-1].number if self.used else 0
        return LogFigures(oldest, current, self.position + self.moved, self.moved, self._file_size)

    @property
    def has_failed(self) -> bool:
        """Whether `run` has raised `LogFailed`, or is about to."""
        return self._failure is not None

    async def make_room(self, size: int) -> bool:
        """Wait until `admits(size)` is true, and say whether it is: false when the disk is full. Then note at once: the
        room is for whoever comes first. No checkpoint if there is room."""
        return await self._upkeep.make_room(size)

    # ---------------------------------------------------------------- its life

    async def run(self, run_blocking: RunBlocking, jobs: Mapping[int, Job]) -> None:
        """Write, until `close` or cancelled. `jobs` are those of the store, always as they are now.

        A call that has begun is waited for, also when cancelled: nobody else may use the files before. Raises
        `LogFailed`; the log cannot be used after that, and another one must be opened.
        """
        if self._is_over:
            return
        self._run_blocking = run_blocking
        self._upkeep.mover = Compactor(self, jobs)
        self._has_begun = True
        try:
            async with trio.open_nursery() as nursery:
                self._scope = nursery.cancel_scope
                nursery.start_soon(self._upkeep.run, self._call, self._make_durable)
                if isinstance(self._sync, (int, float)):
                    nursery.start_soon(self._sync_in_time, self._sync)
                await self._write_groups()
                nursery.cancel_scope.cancel()
        except* LogFailed:
            pass  # the first one is kept
        finally:
            self._upkeep.end()
            self._ended.set()
        if self._failure is not None:
            raise self._failure

    async def close(self) -> None:
        """Write all that was noted, make it durable under every policy, and close the files. Nothing may be noted any
        more. Raises `LogFailed`. Makes a few blocking calls, whether `run` has ended or not; none after `give_up`."""
        if self._is_over:
            return
        self._is_closing = True
        try:
            if self._has_begun or self.has_notes:  # then `run` will begin
                self.wake()
                await self._ended.wait()
                if self._failure is not None:
                    raise self._failure
                while self.has_notes:
                    await self._write(sync=True)
                await self._make_durable(self._groups)
                mark = self.final_mark()
                if mark is not None and self._groups:
                    await self._call(write_chunks, [mark], True)
        finally:
            self._close_files()

    async def give_up(self) -> None:
        """Close the files and write nothing more, after a crash of who used the log. Waits for a call that runs."""
        if self._has_begun:
            self._scope.cancel()
            with trio.CancelScope(shield=True):
                await self._ended.wait()
        self._close_files()

    def _close_files(self) -> None:
        self._is_over = True
        self._upkeep.end()
        for one in (*self.used, *self.ahead):
            one.file.close()

    async def _call(self, fn: Callable[[*Ts], T], /, *args: *Ts) -> T:
        assert self._run_blocking is not None
        try:
            return await run_to_its_end(self._run_blocking, partial(fn, *args))
        except (OSError, LifecycleError) as error:
            if self._failure is None:
                self._failure = LogFailed(self._directory)
                self._failure.__cause__ = error
            raise self._failure from error

    # ---------------------------------------------------------------- writing

    def wake(self) -> None:
        """Let what is noted be written."""
        self.is_idle = False
        self._bell.unpark_all()

    async def _write_groups(self) -> None:
        upkeep = self._upkeep
        while True:
            if upkeep.mover.is_wanted(upkeep.is_full):
                free = upkeep.mover.step()
                if free is not None:
                    upkeep.doomed.append((self._groups + 1, free))
            if self.has_notes:
                await self._write(sync=self._sync == "always")
            elif self._is_closing:
                return
            else:
                self.is_idle = True
                await self._bell.park()

    async def _write(self, *, sync: bool) -> None:
        position = self.position
        chunks = self.take()
        self._groups = group = self._groups + 1
        last = chunks[-1].log
        end = last.used
        began = trio.current_time()
        await self._call(write_chunks, chunks, sync)
        for chunk in chunks:
            if chunk.is_end:
                self._finish(chunk.log)
        self._written = (group, last, end)
        if sync:
            last.synced = end
            self._synced = group
        elif self._unsynced == inf:
            self._unsynced = began
            self._unsynced_bell.unpark_all()
        self.durable = position
        self.tell()
        self._upkeep.look()

    def _finish(self, log: LogFile) -> None:
        """Nothing more will be written to a file."""
        log.synced = log.used
        log.is_done = True
        if log is not self._syncing:
            log.file.close()

    async def _sync_in_time(self, seconds: float) -> None:
        while True:
            while self._unsynced == inf:
                await self._unsynced_bell.park()
            await trio.sleep_until(self._unsynced + seconds)
            self._unsynced = inf
            await self._make_durable(self._groups)

    async def _make_durable(self, wanted: int) -> bool:
        """Return when a group is on the disk, or, if it is not written yet, when the ones before it are: then false."""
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
