"""Inspection of an offline, possibly corrupt data directory. Blocking and read-only."""

from __future__ import annotations

from typing import TYPE_CHECKING, final

import attrs

from actors.tubes._datadir._directory import IDS, SLOTS, inspect_directory, lock_for_reading, read_topology, slot_path
from actors.tubes._datadir._ids_file import FIRST_ID, read_ids
from actors.tubes._errors import DirectoryFailed, DirectoryOfBeanstalkd, DirectoryRefused, TubesError
from actors.tubes._wal._files import LogDirectory
from actors.tubes._wal._replay import Replay, read_log
from actors.tubes._wal._settings import LogLabel

from ._salvage import salvage

if TYPE_CHECKING:
    from pathlib import Path

    from actors.tubes._datadir._topology import Topology
    from actors.tubes._jobs._saved_job import SavedJob
    from lifecycle import FileLayer

    from ._binlog import Damage


@final
@attrs.frozen
class SlotReport:
    """The contents and condition of one slot's log."""

    slot: int
    problem: str | None
    """The error that prevents a server from opening this log, or None."""
    jobs: dict[int, SavedJob]
    """Jobs by ID, with Unix timestamps: those a server would load or, if there is a `problem`, all readable ones."""
    files: int
    records: int
    damage: list[Damage]
    """Unreadable regions. Without a `problem`, these are torn writes that the server will truncate."""
    lost: list[int]
    """IDs of live jobs known to be unreadable. Others may be lost without a trace, and deleted jobs may reappear."""
    highest: int
    """The highest id that was found."""


@final
@attrs.frozen
class DirectoryReport:
    """The contents and condition of a data directory."""

    path: Path
    problem: str | None
    """The first error that prevents a server from starting, or None."""
    topology: Topology | None
    """None if it cannot be read."""
    next_id: int
    """The first unused job ID, according to the readable data."""
    slots: list[SlotReport]


def check_directory(files: FileLayer, path: Path) -> DirectoryReport:
    """Check a data directory and read its jobs. Needs about twice as much memory as serving it.

    Raises `DirectoryRefused` if the path is not a data directory, `DirectoryOfBeanstalkd`, `DirectoryTaken` if a server
    is using it, and `DirectoryFailed` on an I/O error.
    """
    problem: str | None = None
    topology: Topology | None = None
    try:
        if inspect_directory(files, path) is None:
            raise DirectoryRefused(path, "it is empty")
        topology = read_topology(files, path)
    except (DirectoryRefused, DirectoryOfBeanstalkd, DirectoryFailed):
        raise
    except TubesError as error:
        problem = str(error)
    with lock_for_reading(files, path):
        if topology is None:
            topology = _try_topology(files, path)
        slots = [_check_slot(files, path, slot, topology) for slot in _slots(files, path)]
        next_id = _next_id(files, path, topology, slots)
    if problem is None:
        problem = next((slot.problem for slot in slots if slot.problem is not None), None)
    return DirectoryReport(path, problem, topology, next_id, slots)


def _try_topology(files: FileLayer, path: Path) -> Topology | None:
    try:
        return read_topology(files, path)
    except (TubesError, OSError):
        return None


def _slots(files: FileLayer, path: Path) -> list[int]:
    """Return the numbers of the slots that have a directory."""
    status = files.status(path / SLOTS)
    names = files.names(path / SLOTS) if status is not None and status.kind == "directory" else ()
    found: list[int] = []
    for name in names:
        status = files.status(path / SLOTS / name)
        if name.isdecimal() and name == str(int(name)) and status is not None and status.kind == "directory":
            found.append(int(name))
    return sorted(found)


def _check_slot(files: FileLayer, path: Path, slot: int, topology: Topology | None) -> SlotReport:
    slot_dir = slot_path(path, slot)
    found = salvage(files, slot_dir)
    jobs, problem = found.replay.jobs, None
    if topology is not None:
        replay = Replay(lambda name: topology.slot_of(name) == slot, 0.0)
        try:
            read_log(LogDirectory(files, slot_dir, LogLabel(topology.fingerprint, slot)), replay).close()
            jobs = replay.jobs
        except TubesError as error:
            problem = str(error)
    lost = sorted(found.lost) if found.damage and problem is not None else []
    return SlotReport(slot, problem, jobs, found.files, found.records, found.damage, lost, found.replay.highest)


def _next_id(files: FileLayer, path: Path, topology: Topology | None, slots: list[SlotReport]) -> int:
    highest = max((slot.highest for slot in slots), default=0)
    mark = FIRST_ID
    if topology is not None:
        try:
            mark = read_ids(files, path / IDS, topology)
        except (TubesError, OSError):
            pass  # already reported by `inspect_directory`
    return max(mark, highest + 1)
