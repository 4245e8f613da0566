"""A harness for log tests, which tracks what recovery must find after each change."""

from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import trio

from actors.testing import CutState, PowerCut
from actors.tubes._datadir._ids import IdSequences
from actors.tubes._job_store._job import Job
from actors.tubes._job_store._saved_job import SavedJob, save
from actors.tubes._job_store._store import TubeStore
from actors.tubes._job_store._tube import ClientState
from actors.tubes._wal._log import SlotLog
from actors.tubes._wal._open import open_log
from actors.tubes._wal._settings import LogLabel, LogSettings
from lifecycle import FileLayer, RunBlocking
from tests.lifecycle._metadata import run_inline

DIRECTORY = Path("/data")
LABEL = LogLabel(b"topology" * 4, 3)
WALL = 1_750_000_000.0
"""The Unix time at which the owner's clock is 0."""

Kept = tuple[Any, ...]
"""The job fields that recovery must preserve."""


def kept(job: SavedJob) -> Kept:
    """Return a job's persistent fields. Reserve and timeout counts are not logged individually."""
    due = round(job.due, 3) if job.state != "ready" else 0.0
    return (
        job.id,
        job.tube,
        job.priority,
        job.delay,
        job.ttr,
        job.body,
        round(job.created, 3),
        job.state,
        due,
        job.releases,
        job.buries,
        job.kicks,
    )


def all_kept(jobs: Iterable[SavedJob]) -> frozenset[Kept]:
    return frozenset(kept(job) for job in jobs)


def open_at(
    files: FileLayer, settings: LogSettings, directory: Path = DIRECTORY, *, now: float = 0.0, **options: Any
) -> tuple[SlotLog, list[SavedJob]]:
    """Open the log with the test clock."""
    return open_log(files, directory, LABEL, settings, now=now, wall=WALL + now, **options)


class RecordingJournal:
    """A journal that forwards to the log and records the expected jobs after each change."""

    def __init__(self, log: SlotLog, jobs: Iterable[SavedJob], cut: PowerCut | None = None) -> None:
        self.log = log
        self.cut = cut
        self.jobs: dict[int, Kept] = {job.id: kept(job) for job in jobs}
        self.history: list[frozenset[Kept]] = [frozenset(self.jobs.values())]
        """The expected jobs, indexed by the number of changes."""
        self.promised = 0
        """The number of changes that recovery must find."""
        self.batches = False
        """Whether each change is a batch of its own, which the log may write directly."""

    def admits(self, size: int) -> bool:
        return self.log.admits(size)

    def put(self, job: Job) -> None:
        self._record(self.log.put, job, kept(save(job)))

    def change(self, job: Job) -> None:
        self._record(self.log.change, job, kept(save(job)))

    def delete(self, job: Job) -> None:
        self._record(self.log.delete, job, None)

    def _record(self, record: Callable[[Job], None], job: Job, expected: Kept | None) -> None:
        if self.batches:
            self.log.begin_batch()
        record(job)
        self._note(job.id, expected)
        if self.batches:
            self.log.end_batch()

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
        """Require the given number of changes to survive a power loss from now on."""
        if position > self.promised:
            self.promised = position
            if self.cut is not None:
                self.cut.acknowledge(position)

    def rule(self, state: CutState, found: frozenset[Kept]) -> bool:
        """Check that recovery yields a prefix of the changes that includes all durable ones."""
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
        self.direct_writes: list[bool] = []
        """Whether each write in the Trio thread succeeded."""
        log.on_blocked = lambda seconds: self.direct_writes.append(not log.has_failed)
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
        """Wait for space and put a job, as an owner does. Return None if the disk is full."""
        await self.log.wait_for_space(len(body) + len(tube))
        return self.store.put(self.store.get_or_create(tube), priority, delay, 60, body)

    async def put(self, body: bytes, *, tube: bytes = b"a", priority: int = 0, delay: int = 0) -> Job:
        """Like `offer`, but require success."""
        job = await self.offer(body, tube=tube, priority=priority, delay=delay)
        assert job is not None
        return job

    async def settled(self) -> None:
        """Wait until all changes are committed."""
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
    """Run a log for the block."""
    log, saved = open_at(files, settings, directory, now=trio.current_time())
    harness = LogHarness(log, saved, cut)
    harness.recorder.batches = settings.may_block
    if settings.sync == "always":
        log.on_commit = lambda: harness.recorder.promise(log.durable)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(log.run, run_blocking, harness.jobs)
        yield harness
        await log.close()
        harness.recorder.promise(log.position)
