"""Takes jobs over into a new data directory: those of an export, or of a real beanstalkd."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

import attrs
import trio

from actors.tubes._datadir._directory import open_directory, slot_path
from actors.tubes._errors import DirectoryFailed, ImportRefused, ImportStopped, LogFailed
from actors.tubes._jobs._saved_job import restored
from actors.tubes._jobs._tube import Tube
from actors.tubes._wal._open import open_log
from actors.tubes._wal._settings import LogLabel, LogSettings

from ._binlog import read_beanstalkd
from ._export import decode_export

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping
    from pathlib import Path
    from typing import TypeVar, TypeVarTuple

    from actors.tubes._datadir._topology import Topology
    from actors.tubes._errors import TubesError
    from actors.tubes._jobs._job import Job
    from actors.tubes._jobs._saved_job import SavedJob
    from actors.tubes._wal._log import SlotLog
    from lifecycle import FileLayer

    from ._binlog import Damage

    T = TypeVar("T")
    Ts = TypeVarTuple("Ts")


GRACE: Final = 10.0
"""Seconds for closing the files of a log that has failed."""


@attrs.frozen
class Source:
    """What is to be imported."""

    jobs: Mapping[int, SavedJob]
    """By id. Times are seconds since 1970."""
    following: int
    """The first id that was never given."""
    damage: tuple[Damage, ...] = ()
    """What could not be read."""


def read_source(files: FileLayer, path: Path) -> Source:
    """Read an export, or the directory of a beanstalkd that has ended. Writes nothing. Blocking.

    Raises `ImportRefused`, and `DirectoryFailed` for an OSError.
    """
    try:
        status = files.status(files.resolve(path))
        if status is None:
            raise ImportRefused(path, "there is no such file or directory")
        if status.kind == "directory":
            found = read_beanstalkd(files, path)
            return Source(found.jobs, found.highest + 1, tuple(found.damage))
        with files.open(path) as file:
            return Source(*decode_export(path, file.read(file.status().size, 0)))
    except OSError as error:
        raise DirectoryFailed(path) from error


def import_jobs(files: FileLayer, path: Path, source: Source, slots: int | None = None) -> Topology:
    """Make an empty directory a data directory with these jobs, which keep their ids. Blocking, and not in Trio.

    When it returns, all is on the disk. If it ends before, no server starts with the directory, and it has to be
    emptied before another attempt. Raises what `open_directory` raises, `LogFailed`, and `ImportStopped` for a full
    disk.
    """

    def fill(topology: Topology) -> int:
        places: list[list[SavedJob]] = [[] for _ in range(topology.slots)]
        for number in sorted(source.jobs):
            job = source.jobs[number]
            places[topology.slot_of(job.tube)].append(job)
        for slot, jobs in enumerate(places):
            if jobs:
                trio.run(_write_log, files, slot_path(path, slot), LogLabel(topology.fingerprint, slot), jobs)
        return source.following

    with open_directory(files, path, slots, fill=fill) as directory:
        return directory.topology


async def _write_log(files: FileLayer, directory: Path, label: LogLabel, saved: list[SavedJob]) -> None:
    """Write a new log. Its clock is that of the wall, so all times stay as they are."""
    log, _ = open_log(files, directory, label, LogSettings("never"), now=0.0, wall=0.0)
    jobs: dict[int, Job] = {}
    failure: TubesError | None = None
    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(partial(log.run, _at_once, jobs))
            failure = await _put_all(log, saved, jobs)
            await log.close()
    except* LogFailed as group:
        failure = _first(group)
    finally:
        with trio.move_on_after(GRACE, shield=True):
            await log.give_up()
    if failure is not None:
        raise failure


async def _put_all(log: SlotLog, saved: list[SavedJob], jobs: dict[int, Job]) -> TubesError | None:
    tubes: dict[bytes, Tube] = {}
    for one in saved:
        if not await log.make_room(len(one.tube) + len(one.body)):
            return ImportStopped(one.id)
        job = jobs[one.id] = restored(one, tubes.setdefault(one.tube, Tube(one.tube, 0)))
        log.put(job)
        if job.state == "ready" and (job.reserves or job.timeouts or job.releases or job.buries or job.kicks):
            log.change(job)  # a new job has no counters
    return None


def _first(group: BaseExceptionGroup[LogFailed]) -> LogFailed:
    one = group.exceptions[0]
    return one if isinstance(one, LogFailed) else _first(one)


async def _at_once(fn: Callable[[*Ts], T], /, *args: *Ts) -> T:
    """Nobody else is there who would wait."""
    await trio.lowlevel.checkpoint()
    return fn(*args)
