"""Looks through a data directory that no server has at the moment, damaged or not. Writes nothing. Blocking."""

from __future__ import annotations

from typing import TYPE_CHECKING, final

import attrs

from actors.tubes._datadir._directory import IDS, SLOTS, claim_to_read, look, read_topology, slot_path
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
    """What is in the log of a slot."""

    slot: int
    problem: str | None
    """Why no server starts with this log."""
    jobs: dict[int, SavedJob]
    """By id: what a server would have, or, if there is a problem, all that can be read. Times are seconds since
    1970."""
    files: int
    records: int
    damage: list[Damage]
    """Where something cannot be read. Without a problem, it was never finished, and will be cut off."""
    lost: list[int]
    """Ids of jobs that were not deleted and cannot be read. There may be more, of which nothing is left; and jobs that
    were deleted may be there again."""
    highest: int
    """The highest id that was found."""


@final
@attrs.frozen
class DirectoryReport:
    """What is in a data directory."""

    path: Path
    problem: str | None
    """Why no server starts with it: the first reason."""
    topology: Topology | None
    """None if it cannot be read."""
    following: int
    """The first id that was never given, as far as can be seen."""
    slots: list[SlotReport]


def survey(files: FileLayer, path: Path) -> DirectoryReport:
    """Look through a data directory. Takes about twice the memory that a server with it takes.

    Raises `DirectoryRefused` if it is none, `DirectoryOfBeanstalkd`, `DirectoryTaken` if a server has it, and
    `DirectoryFailed` if it cannot be read.
    """
    problem: str | None = None
    topology: Topology | None = None
    try:
        if look(files, path) is None:
            raise DirectoryRefused(path, "it is empty")
        topology = read_topology(files, path)
    except (DirectoryRefused, DirectoryOfBeanstalkd, DirectoryFailed):
        raise
    except TubesError as error:
        problem = str(error)
    with claim_to_read(files, path):
        if topology is None:
            topology = _try_topology(files, path)
        slots = [_survey_slot(files, path, slot, topology) for slot in _slots(files, path)]
        following = _following(files, path, topology, slots)
    if problem is None:
        problem = next((slot.problem for slot in slots if slot.problem is not None), None)
    return DirectoryReport(path, problem, topology, following, slots)


def _try_topology(files: FileLayer, path: Path) -> Topology | None:
    try:
        return read_topology(files, path)
    except (TubesError, OSError):
        return None


def _slots(files: FileLayer, path: Path) -> list[int]:
    """The slots that have a directory."""
    status = files.status(path / SLOTS)
    names = files.names(path / SLOTS) if status is not None and status.kind == "directory" else ()
    found: list[int] = []
    for name in names:
        status = files.status(path / SLOTS / name)
        if name.isdecimal() and name == str(int(name)) and status is not None and status.kind == "directory":
            found.append(int(name))
    return sorted(found)


def _survey_slot(files: FileLayer, path: Path, slot: int, topology: Topology | None) -> SlotReport:
    place = slot_path(path, slot)
    found = salvage(files, place)
    jobs, problem = found.replay.jobs, None
    if topology is not None:
        replay = Replay(lambda name: topology.slot_of(name) == slot, 0.0)
        try:
            read_log(LogDirectory(files, place, LogLabel(topology.fingerprint, slot)), replay).close()
            jobs = replay.jobs
        except TubesError as error:
            problem = str(error)
    lost = sorted(found.lost) if found.damage and problem is not None else []
    return SlotReport(slot, problem, jobs, found.files, found.records, found.damage, lost, found.replay.highest)


def _following(files: FileLayer, path: Path, topology: Topology | None, slots: list[SlotReport]) -> int:
    highest = max((slot.highest for slot in slots), default=0)
    mark = FIRST_ID
    if topology is not None:
        try:
            mark = read_ids(files, path / IDS, topology)
        except (TubesError, OSError):
            pass  # `look` has said it
    return max(mark, highest + 1)
