"""Import of an export file or a beanstalkd binlog into a new data directory."""

from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

import trio

from actors.tubes._datadir._directory import open_directory, slot_path
from actors.tubes._errors import DirectoryFailed, ImportStopped, LogFailed, TubesError, import_refused
from actors.tubes._job_store._saved_job import SavedJob, restored
from actors.tubes._job_store._tube import Tube
from actors.tubes._wal._open import open_log
from actors.tubes._wal._settings import LogLabel, LogSettings
from lifecycle import FileLayer, LocalFiles, leaves
from lifecycle._files._persist import ensure_directory
lazy from actors.tubes._datadir._topology import Topology
lazy from actors.tubes._job_store._job import Job
lazy from actors.tubes._wal._log import SlotLog

from ._binlog import Source, read_beanstalkd
from ._export import decode_export

CLOSE_TIMEOUT: Final = 10.0
"""Timeout in seconds for closing a failed log."""


def read_source(path: Path) -> Source:
    """Read an export file or the directory of a stopped beanstalkd. Blocking and read-only.

    Raises `TubesError`, or `DirectoryFailed` on an I/O error.
    """
    files = LocalFiles()
    try:
        status = files.status(files.resolve(path))
        if status is None:
            raise import_refused(path, "no such file or directory")
        if status.kind == "directory":
            return read_beanstalkd(files, path)
        if status.kind != "file":
            raise import_refused(path, "it is not a regular file or a directory")
        with path.open("rb") as file:
            return Source(*decode_export(path, file))
    except OSError as error:
        raise DirectoryFailed(path) from error


def import_jobs(files: FileLayer, path: Path, source: Source, slots: int | None = None) -> Topology:
    """Initialize an empty directory with the jobs of `source`, keeping their IDs. Blocking; call it outside Trio.

    A missing directory is created, with its parents. On return, all jobs are durable. After an interruption, servers
    refuse the directory, and it must be emptied before a retry. Raises the errors of `open_directory`, `LogFailed`, and
    `ImportStopped` if the disk is full.
    """

    def fill(topology: Topology) -> int:
        places: list[list[SavedJob]] = [[] for _ in range(topology.slots)]
        for number in sorted(source.jobs):
            job = source.jobs[number]
            places[topology.slot_of(job.tube)].append(job)
        for slot, jobs in enumerate(places):
            if jobs:
                trio.run(_write_log, files, slot_path(path, slot), LogLabel(topology.fingerprint, slot), jobs)
        return source.next_id

    try:
        if files.status(path) is None:  # `open_directory` explains what is wrong with anything that exists
            ensure_directory(files, path)
    except OSError as error:
        raise DirectoryFailed(path) from error
    with open_directory(files, path, slots, fill=fill) as directory:
        return directory.topology


async def _write_log(files: FileLayer, directory: Path, label: LogLabel, saved: list[SavedJob]) -> None:
    """Write a new log. Its clock offset is 0, so Unix timestamps are stored unchanged."""
    log, _ = open_log(files, directory, label, LogSettings("never"), now=0.0, wall=0.0)
    jobs: dict[int, Job] = {}
    failure: BaseException | None = None
    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(partial(log.run, _run_inline, jobs))
            failure = await _put_all(log, saved, jobs)
            await log.close()
    except* LogFailed as group:
        failure = leaves(group)[0]
    finally:
        with trio.move_on_after(CLOSE_TIMEOUT, shield=True):
            await log.abort()
    if failure is not None:
        raise failure


async def _put_all(log: SlotLog, saved: list[SavedJob], jobs: dict[int, Job]) -> TubesError | None:
    tubes: dict[bytes, Tube] = {}
    for one in saved:
        if not await log.wait_for_space(len(one.tube) + len(one.body)):
            return ImportStopped(one.id)
        job = jobs[one.id] = restored(one, tubes.setdefault(one.tube, Tube(one.tube, 0)))
        log.put(job)
        if job.state == "ready" and (job.reserves or job.timeouts or job.releases or job.buries or job.kicks):
            log.change(job)  # the record of a new ready job omits the counters
    return None


async def _run_inline[*Ts, T](fn: Callable[[*Ts], T], /, *args: *Ts) -> T:
    """Run a blocking call inline: an import has no clients to delay."""
    await trio.lowlevel.checkpoint()
    return fn(*args)
