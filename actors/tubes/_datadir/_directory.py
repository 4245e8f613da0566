"""The directory in which a tube server keeps its data:

    topology.json      which owner slot has which tube; written first, and once
    slots/0/, ...      one directory for each owner slot: its log, and `label`, which says whose it is
    ids                up to where job ids may have been given; written last

Blocking: run all of this in a lane.
"""

from __future__ import annotations

import re
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final, final

from actors.tubes._errors import (
    DirectoryDamaged,
    DirectoryFailed,
    DirectoryOfBeanstalkd,
    DirectoryRefused,
    DirectoryTaken,
    TopologyDiffers,
    TopologyMissing,
)
from lifecycle import DirectoryInUse, LifecycleError, ensure_directory, lock_directory, persist, sweep_temporaries
from lifecycle._files._sweep import LOCK_NAME, read_holder

from ._fence import FencedFiles
from ._file_header import check_label, label_of
from ._ids_file import FIRST_ID, IdsFile, create_ids, read_ids
from ._topology import Topology, difference, new_topology
from ._topology_file import LARGEST, decode_topology, encode_topology

if TYPE_CHECKING:
    from collections.abc import Callable, Generator
    from pathlib import Path
    from types import TracebackType
    from typing import Self

    from lifecycle import DirectoryLock, FileLayer

TOPOLOGY: Final = "topology.json"
SLOTS: Final = "slots"
IDS: Final = "ids"
LABEL: Final = "label"

_OF_BEANSTALKD: Final = re.compile(r"binlog\.[0-9]+")


@final
class DataDirectory:
    """A data directory that this server has for itself, until `close`, the end of a `with` block, or of the process."""

    def __init__(self, files: FileLayer, path: Path, topology: Topology, lock: DirectoryLock, ids: IdsFile) -> None:
        self.files: FileLayer = files
        self.path: Path = path
        self.topology: Topology = topology
        self.ids: IdsFile = ids
        """For `Numbers`."""
        self._lock = lock

    def __repr__(self) -> str:
        return f"<DataDirectory {str(self.path)!r}, {self.topology.slots} slots>"

    def slot(self, number: int) -> Path:
        """The directory of an owner slot."""
        return slot_path(self.path, number)

    def claim(self, slot: int) -> DirectoryLock:
        """Become the one owner of a slot, until `release` or the end of the process. Raises `DirectoryTaken`."""
        return claim_slot(self.files, self.path, slot)

    def close(self) -> None:
        """Let others have it. Close `Numbers` before, and release the slots. Harmless when done already."""
        self.ids.release()
        self._lock.release()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()


def open_directory(
    files: FileLayer,
    path: Path,
    wanted: int | Topology | None = None,
    *,
    fill: Callable[[Topology], int] | None = None,
) -> DataDirectory:
    """Take a data directory into use; one that is empty is made ready, so that a power cut leaves nothing half done.

    `wanted` is the number of owner slots, or a whole topology, whose cluster does not matter; None takes what there is,
    or one slot. The directory must exist. With `fill` it must be empty: that is called when the slots have their
    directories, writes their logs, and returns the first id that is free; if it fails, the directory is refused from
    then on, and has to be emptied. Whatever is raised, what is stored was not changed: `DirectoryRefused`,
    `DirectoryOfBeanstalkd`, `DirectoryDamaged`, `TopologyMissing`, `TopologyDamaged`, `TopologyTooNew`,
    `TopologyDiffers`, `DirectoryTaken`, `DirectoryFailed`.
    """
    with _failures(path):
        path = files.resolve(path)
        _look_for(files, path, wanted, fill)  # before anything is written, even a lock
        lock = _lock(files, path, None)
        try:
            topology = _look_for(files, path, wanted, fill)
            sweep_temporaries(files, path)  # what was renamed last is durable from here on
            if topology is None:
                topology = wanted if isinstance(wanted, Topology) else new_topology(wanted or 1)
                persist(files, path / TOPOLOGY, encode_topology(topology))
            if files.status(path / IDS) is None:
                _make_slots(files, path, topology)
                create_ids(files, path / IDS, topology, FIRST_ID if fill is None else fill(topology))
            elif isinstance(files, FencedFiles):  # who had it before may still write to the old file
                create_ids(files, path / IDS, topology, read_ids(files, path / IDS, topology))
            return DataDirectory(files, path, topology, lock, IdsFile(files, path / IDS, topology))
        except BaseException:
            lock.release()
            raise


def slot_path(directory: Path, number: int) -> Path:
    """Where the data of an owner slot are."""
    return directory / SLOTS / str(number)


def claim_slot(files: FileLayer, directory: Path, slot: int) -> DirectoryLock:
    """See `DataDirectory.claim`; for processes that only own slots."""
    place = slot_path(directory, slot)
    with _failures(place):
        lock = _lock(files, place, slot)
        try:
            sweep_temporaries(files, place)
        except BaseException:
            lock.release()
            raise
        return lock


@contextmanager
def claim_to_read(files: FileLayer, path: Path) -> Generator[None]:
    """Keep servers out of a data directory while it is read, and write nothing. Raises `DirectoryTaken`."""
    with _failures(path):
        if files.status(path / LOCK_NAME) is None:
            yield  # a copy without it
            return
        with files.open(path / LOCK_NAME) as lock:
            if not lock.lock():
                raise DirectoryTaken(path, None, read_holder(lock)[0])
            yield


def look(files: FileLayer, path: Path, wanted: int | Topology | None = None) -> Topology | None:
    """Read and check a data directory, and write nothing. None if it is empty. Raises what `open_directory` does."""
    with _failures(path):
        found = files.status(path)
        if found is None:
            raise DirectoryRefused(path, "there is no such directory; make it first")
        if found.kind != "directory":
            raise DirectoryRefused(path, "it is no directory")
        names = _names(files, path)
        for name in names:
            if _OF_BEANSTALKD.fullmatch(name):
                raise DirectoryOfBeanstalkd(path / name)
        if TOPOLOGY not in names:
            for name in (SLOTS, IDS):
                if name in names:
                    raise TopologyMissing(path / TOPOLOGY, path / name)
            if names:
                raise DirectoryRefused(path, f"it has {names[0]!r} in it; take an empty directory")
            return None
        topology = read_topology(files, path)
        _compare(path / TOPOLOGY, topology, wanted)
        _check_slots(files, path, topology, is_ready=IDS in names)
        if IDS in names:
            _check_file(files, path / IDS)
            read_ids(files, path / IDS, topology)
        return topology


def _look_for(
    files: FileLayer, path: Path, wanted: int | Topology | None, fill: Callable[[Topology], int] | None
) -> Topology | None:
    topology = look(files, path, wanted)
    if topology is not None and fill is not None:
        raise DirectoryRefused(path, "it is a data directory already; take an empty one")
    return topology


def try_directory(files: FileLayer, path: Path, wanted: int | Topology | None = None) -> None:
    """Raise what `open_directory` would raise now, also if another server has the directory. It is not made ready."""
    with _failures(path):
        if look(files, path, wanted) is not None:
            _lock(files, files.resolve(path), None).release()


def read_topology(files: FileLayer, directory: Path) -> Topology:
    """The topology of a data directory. Raises `TopologyDamaged`, `TopologyTooNew`, `TopologyDiffers`, OSError."""
    file = directory / TOPOLOGY
    return decode_topology(file, _read(files, file, LARGEST + 1))


def _compare(file: Path, found: Topology, wanted: int | Topology | None) -> None:
    if isinstance(wanted, int):
        if wanted != found.slots:
            raise TopologyDiffers(file, "slots", found.slots, wanted)
    elif wanted is not None:
        differs = difference(found, wanted)
        if differs is not None:
            raise TopologyDiffers(file, *differs)


def _check_slots(files: FileLayer, path: Path, topology: Topology, *, is_ready: bool) -> None:
    """Whether each slot has its directory, and each directory its slot. Before the directory is ready, some may be
    missing, and none has data."""
    slots = path / SLOTS
    status = files.status(slots)
    if status is None and not is_ready:
        return
    if status is None or status.kind != "directory":
        raise DirectoryDamaged(slots, "is missing" if status is None else "is no directory")
    for name in _names(files, slots):
        if name.isdecimal() and not (int(name) < topology.slots and name == str(int(name))):
            raise DirectoryDamaged(slots / name, f"is there, and the topology has the slots 0 to {topology.slots - 1}")
    for slot in range(topology.slots):
        place = slots / str(slot)
        status = files.status(place)
        if status is not None and status.kind != "directory":
            raise DirectoryDamaged(place, "is no directory")
        if is_ready:
            if status is None:
                raise DirectoryDamaged(place, "is missing, and with it the jobs of its slot")
            if files.status(place / LABEL) is None:
                raise DirectoryDamaged(place / LABEL, "is missing")
        elif status is not None:
            for name in _names(files, place):
                if name != LABEL:
                    problem = f"is missing, and {str(place / name)!r} is there, as after an import that did not end"
                    raise DirectoryDamaged(path / IDS, problem)
        if status is not None and files.status(place / LABEL) is not None:
            check_label(place / LABEL, _read(files, place / LABEL, 4096), topology, slot)


def _make_slots(files: FileLayer, path: Path, topology: Topology) -> None:
    for slot in range(topology.slots):
        place = slot_path(path, slot)
        ensure_directory(files, place)
        persist(files, place / LABEL, label_of(topology, slot))
    files.sync_directory(path / SLOTS)  # those that a process before has made, and not synced


def _names(files: FileLayer, directory: Path) -> list[str]:
    """What is in a directory, without hidden things, and without what a file system has at its root."""
    return [name for name in files.names(directory) if not name.startswith(".") and name != "lost+found"]


def _check_file(files: FileLayer, file: Path) -> None:
    found = files.status(files.resolve(file))
    if found is not None and found.kind != "file":
        raise DirectoryDamaged(file, "is no file")


def _read(files: FileLayer, file: Path, most: int) -> bytes:
    _check_file(files, file)
    with files.open(file) as opened:
        return opened.read(most, 0)


def _lock(files: FileLayer, path: Path, slot: int | None) -> DirectoryLock:
    try:
        return lock_directory(files, path, token=files.fence.token if isinstance(files, FencedFiles) else 0)
    except DirectoryInUse as error:
        raise DirectoryTaken(path, slot, error.holder) from None


@contextmanager
def _failures(path: Path) -> Generator[None]:
    try:
        yield
    except (OSError, LifecycleError) as error:
        raise DirectoryFailed(path) from error
