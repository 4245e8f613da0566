"""A store with a log under it, and a witness who knows what must be found in the log at each moment."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import trio

from actors.testing import CutState, PowerCut
from actors.tubes._datadir._ids import IdSequences
from actors.tubes._jobs._job import Job
from actors.tubes._jobs._saved_job import SavedJob, save
from actors.tubes._jobs._store import TubeStore
from actors.tubes._jobs._tube import ClientState
from actors.tubes._wal._log import SlotLog
from actors.tubes._wal._open import open_log
from actors.tubes._wal._settings import LogLabel, LogSettings
from lifecycle import FileLayer, RunBlocking

DIRECTORY = Path("/data")
LABEL = LogLabel(b"topology" * 4, 3)
WALL = 1_750_000_000.0
"""Seconds since 1970 when the owner's clock shows 0."""

Kept = tuple[Any, ...]
"""What must be found again of a job."""


async def run_inline(fn: Callable[..., Any], *args: Any) -> Any:
    """Runs blocking work in place, so that a test knows the order of everything."""
    await trio.lowlevel.checkpoint()
    return fn(*args)


def kept(job: SavedJob) -> Kept:
    """How often a job was reserved, and by whom not finished, need not be written down each time."""
    due = round(job.due, 3) if job.state != "ready" else 0.0
    return (
        job.id, job.tube, job.priority, job.delay, job.ttr, job.body, round(job.created, 3), job.state, due,
        job.releases, job.buries, job.kicks,
    )  # fmt: skip


def all_kept(jobs: Iterable[SavedJob]) -> frozenset[Kept]:
    return frozenset(kept(job) for job in jobs)


def open_at(
    files: FileLayer, settings: LogSettings, directory: Path = DIRECTORY, *, now: float = 0.0, **options: Any
) -> tuple[SlotLog, list[SavedJob]]:
    """The log, by the clock of the tests."""
    return open_log(files, directory, LABEL, settings, now=now, wall=WALL + now, **options)


class RecordingJournal:
    """Passes everything on to the log, and remembers what it must hold after each change."""

    def __init__(self, log: SlotLog, jobs: Iterable[SavedJob], cut: PowerCut | None = None) -> None:
        self.log = log
        self.cut = cut
        self.jobs: dict[int, Kept] = {job.id: kept(job) for job in jobs}
        self.history: list[frozenset[Kept]] = [frozenset(self.jobs.values())]
        """What the jobs were after so many changes."""
        self.promised = 0
        """So many changes must be found again."""

    def admits(self, size: int) -> bool:
        return self.log.admits(size)

    def put(self, job: Job) -> None:
        self.log.put(job)
        self._note(job.id, kept(save(job)))

    def change(self, job: Job) -> None:
        self.log.change(job)
        self._note(job.id, kept(save(job)))

    def delete(self, job: Job) -> None:
        self.log.delete(job)
        self._note(job.id, None)

    def _note(self, number: int, job: Kept | None) -> None:
        if job is None:
            del self.jobs[number]
        else:
            self.jobs[number] = job
        self.history.append(frozenset(self.jobs.values()))
        assert self.log.position == len(self.history) - 1
        if self.cut is not None:
            self.cut.begin(len(self.history) - 1)

    def promise(self, position: int) -> None:
        """From now on, so many changes outlive a power cut."""
        if position > self.promised:
            self.promised = position
            if self.cut is not None:
                self.cut.acknowledge(position)

    def rule(self, state: CutState, found: frozenset[Kept]) -> bool:
        """All that was promised, perhaps more, and never a change without those before it."""
        least = state.acknowledged[-1] if state.acknowledged else 0
        last = state.begun[-1] if state.begun else 0
        assert isinstance(least, int)
        assert isinstance(last, int)
        return found in self.history[least : last + 1]


class LogHarness:
    """A store and its log."""

    def __init__(self, log: SlotLog, saved: list[SavedJob], cut: PowerCut | None = None) -> None:
        self.log = log
        self.recorder = RecordingJournal(log, saved, cut)
        numbers = IdSequences()
        for _ in range(log.highest):
            numbers.job()
        self.store = TubeStore(numbers, self.recorder, now=trio.current_time())
        self.store.restore(saved)
        self.guest = ClientState("worker")
        for name in (b"a", b"b"):
            self.store.watch(self.guest, name)

    @property
    def jobs(self) -> Mapping[int, Job]:
        return self.store.jobs

    async def offer(self, body: bytes, *, tube: bytes = b"a", priority: int = 0, delay: int = 0) -> Job | None:
        """Put a job as an owner does: when room is made for it. None if there is none."""
        await self.log.wait_for_space(len(body) + len(tube))
        return self.store.put(self.store.get_or_create(tube), priority, delay, 60, body)

    async def put(self, body: bytes, *, tube: bytes = b"a", priority: int = 0, delay: int = 0) -> Job:
        """The same, where there must be room."""
        job = await self.offer(body, tube=tube, priority=priority, delay=delay)
        assert job is not None
        return job

    async def settled(self) -> None:
        """Wait until all that was noted may be told."""
        position = self.log.position
        for _ in range(10_000):
            if self.log.durable >= position:
                return
            await trio.lowlevel.checkpoint()
        raise AssertionError(f"{self.log} is stuck")


@asynccontextmanager
async def playing(
    files: FileLayer,
    settings: LogSettings,
    directory: Path = DIRECTORY,
    *,
    cut: PowerCut | None = None,
    run_blocking: RunBlocking = run_inline,
) -> AsyncIterator[LogHarness]:
    """A log that runs, closed at the end."""
    log, saved = open_at(files, settings, directory, now=trio.current_time())
    harness = LogHarness(log, saved, cut)
    if settings.sync == "always":
        log.on_commit = lambda: harness.recorder.promise(log.durable)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(log.run, run_blocking, harness.jobs)
        yield harness
        await log.close()
        harness.recorder.promise(log.position)
