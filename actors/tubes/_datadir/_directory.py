"""Open, initialize and validate a data directory. All functions block, so run them in a thread pool.

topology.json      the mapping of tubes to slots; written first, and only once
slots/0/, ...      one directory per slot, with its log and a `label` file that identifies it
ids                the high-water mark of job IDs; written last, so it also marks initialization as complete
"""

import re
from collections.abc import Callable, Generator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import Final, final

import attrs

from actors.tubes._errors import (
    DirectoryFailed,
    DirectoryOfBeanstalkd,
    DirectoryRefused,
    TubesError,
    directory_damaged,
    directory_taken,
    topology_differs,
)
from lifecycle import (
    DirectoryInUse,
    DirectoryLock,
    FileLayer,
    LifecycleError,
    lock_directory,
    persist,
    sweep_temporaries,
)
from lifecycle._files._persist import ensure_directory
from lifecycle._files._sweep import LOCK_NAME, read_holder

from ._fence import FencedFiles
from ._file_header import check_label, label_of
from ._ids_file import FIRST_ID, IdsFile, create_ids, read_ids
from ._topology import Topology, new_topology
from ._topology_file import MAX_TOPOLOGY_SIZE, decode_topology, encode_topology

TOPOLOGY: Final = "topology.json"
SLOTS: Final = "slots"
IDS: Final = "ids"
LABEL: Final = "label"

_BINLOG_NAME: Final = re.compile(r"binlog\.[0-9]+")


@final
@attrs.frozen(eq=False)
class DataDirectory(AbstractContextManager["DataDirectory"]):
    """An open data directory, locked until `close`, the end of a `with` block, or process exit."""

    files: FileLayer
    path: Path
    topology: Topology
    _lock: DirectoryLock
    ids: IdsFile
    """The persistent state of `IdSequences`."""

    def close(self) -> None:
        """Unlock the directory. Close `IdSequences` and release the slots first. Idempotent."""
        self.ids.release()
        self._lock.release()

    def __exit__(self, *_: object) -> None:
        self.close()


def open_directory(
    files: FileLayer, path: Path, wanted: int | None = None, *, fill: Callable[[Topology], int] | None = None
) -> DataDirectory:
    """Lock and open an existing directory. An empty one is initialized in a way that tolerates power loss.

    `wanted` is the expected slot count. None accepts the stored topology, or creates one slot.

    `fill` requires an empty directory. It is called once the slot directories exist, writes their logs, and returns the
    first unused job ID. If it fails, the directory is unusable until it is emptied.

    Raises `DirectoryRefused`, `DirectoryOfBeanstalkd`, `DirectoryFailed`, or `TubesError` if the directory is in use,
    is corrupt or has another topology, without changing stored data.
    """
    with _wrap_io_errors(path):
        path = files.resolve(path)
        _inspect_for_open(files, path, wanted, fill)  # validate before writing even a lock file
        lock = _lock(files, path, None)
        try:
            topology = _inspect_for_open(files, path, wanted, fill)
            sweep_temporaries(files, path)  # also makes the last rename durable
            if topology is None:
                topology = new_topology(wanted or 1)
                persist(files, path / TOPOLOGY, encode_topology(topology))
            if files.status(path / IDS) is None:
                _make_slots(files, path, topology)
                create_ids(files, path / IDS, topology, FIRST_ID if fill is None else fill(topology))
            elif isinstance(files, FencedFiles):  # replace the file: the previous server may still write to it
                create_ids(files, path / IDS, topology, read_ids(files, path / IDS, topology))
            return DataDirectory(files, path, topology, lock, IdsFile(files, path / IDS, topology))
        except BaseException:
            lock.release()
            raise


def slot_path(directory: Path, number: int) -> Path:
    """Return the directory of a slot."""
    return directory / SLOTS / str(number)


def lock_slot(files: FileLayer, directory: Path, slot: int) -> DirectoryLock:
    """Lock a slot until the lock is released or the process exits. Raises `TubesError` if it is locked."""
    slot_dir = slot_path(directory, slot)
    with _wrap_io_errors(slot_dir):
        lock = _lock(files, slot_dir, slot)
        try:
            sweep_temporaries(files, slot_dir)
        except BaseException:
            lock.release()
            raise
        return lock


@contextmanager
def lock_for_reading(files: FileLayer, path: Path) -> Generator[None]:
    """Lock a data directory for an offline read, without writing to it. Raises `TubesError` if it is in use."""
    with _wrap_io_errors(path):
        if files.status(path / LOCK_NAME) is None:
            yield  # a backup copy may have no lock file
            return
        with files.open(path / LOCK_NAME) as lock:
            if not lock.lock():
                raise directory_taken(path, None, read_holder(lock)[0])
            yield


def inspect_directory(files: FileLayer, path: Path, wanted: int | None = None) -> Topology | None:
    """Validate a data directory and return its topology, or None if it is empty.

    Read-only. Raises the same errors as `open_directory`.
    """
    with _wrap_io_errors(path):
        found = files.status(path)
        if found is None:
            raise DirectoryRefused(path, "the directory does not exist; check the path, or create it first")
        if found.kind != "directory":
            raise DirectoryRefused(path, "it is not a directory")
        names = _names(files, path)
        for name in names:
            if _BINLOG_NAME.fullmatch(name):
                raise DirectoryOfBeanstalkd(path / name)
        if TOPOLOGY not in names:
            for name in (SLOTS, IDS):
                if name in names:
                    raise TubesError(
                        f"{str(path / TOPOLOGY)!r} is missing although {str(path / name)!r} exists, so stored jobs "
                        "cannot be mapped to slots. Restore it from a backup. Nothing was changed."
                    )
            if names:
                raise DirectoryRefused(path, f"it contains {names[0]!r}; use an empty directory")
            return None
        topology = read_topology(files, path)
        if wanted is not None and wanted != topology.slots:
            raise topology_differs(path / TOPOLOGY, "slots", topology.slots, wanted)
        _check_slots(files, path, topology, is_ready=IDS in names)
        if IDS in names:
            _check_file(files, path / IDS)
            read_ids(files, path / IDS, topology)
        return topology


def _inspect_for_open(
    files: FileLayer, path: Path, wanted: int | None, fill: Callable[[Topology], int] | None
) -> Topology | None:
    topology = inspect_directory(files, path, wanted)
    if topology is not None and fill is not None:
        raise DirectoryRefused(path, "it is already a data directory; use an empty directory")
    return topology


def check_can_open(files: FileLayer, path: Path, wanted: int | None = None) -> None:
    """Check that `open_directory` would succeed, including its lock, without initializing the directory."""
    with _wrap_io_errors(path):
        path = files.resolve(path)
        if inspect_directory(files, path, wanted) is not None:
            _lock(files, path, None).release()


def read_topology(files: FileLayer, directory: Path) -> Topology:
    """Read `topology.json`. Raises `OSError`, or `TubesError` if it is invalid or does not match."""
    file = directory / TOPOLOGY
    return decode_topology(file, _read(files, file, MAX_TOPOLOGY_SIZE + 1))


def _check_slots(files: FileLayer, path: Path, topology: Topology, *, is_ready: bool) -> None:
    """Check that the slot directories match the topology.

    Until initialization is complete, some may be missing, and none may contain data.
    """
    slots = path / SLOTS
    status = files.status(slots)
    if status is None and not is_ready:
        return
    if status is None or status.kind != "directory":
        raise directory_damaged(slots, "is missing" if status is None else "is not a directory")
    for name in _names(files, slots):
        if name.isdecimal() and not (int(name) < topology.slots and name == str(int(name))):
            raise directory_damaged(slots / name, f"is not a valid slot (expected 0 to {topology.slots - 1})")
    for slot in range(topology.slots):
        slot_dir = slots / str(slot)
        status = files.status(slot_dir)
        if status is not None and status.kind != "directory":
            raise directory_damaged(slot_dir, "is not a directory")
        if is_ready:
            if status is None:
                raise directory_damaged(slot_dir, "is missing, along with that slot's jobs")
            if files.status(slot_dir / LABEL) is None:
                raise directory_damaged(slot_dir / LABEL, "is missing")
        elif status is not None:
            for name in _names(files, slot_dir):
                if name != LABEL:
                    problem = (
                        f"is missing although {str(slot_dir / name)!r} exists, possibly after an interrupted import"
                    )
                    raise directory_damaged(path / IDS, problem)
        if status is not None and files.status(slot_dir / LABEL) is not None:
            check_label(slot_dir / LABEL, _read(files, slot_dir / LABEL, 4096), topology, slot)


def _make_slots(files: FileLayer, path: Path, topology: Topology) -> None:
    for slot in range(topology.slots):
        slot_dir = slot_path(path, slot)
        ensure_directory(files, slot_dir)
        persist(files, slot_dir / LABEL, label_of(topology, slot))
    files.sync_directory(path / SLOTS)  # an earlier process may have created them without an fsync


def _names(files: FileLayer, directory: Path) -> list[str]:
    """List a directory, except for hidden entries and `lost+found`."""
    return [name for name in files.names(directory) if not name.startswith(".") and name != "lost+found"]


def _check_file(files: FileLayer, file: Path) -> None:
    found = files.status(files.resolve(file))
    if found is not None and found.kind != "file":
        raise directory_damaged(file, "is not a regular file")


def _read(files: FileLayer, file: Path, limit: int) -> bytes:
    _check_file(files, file)
    with files.open(file) as opened:
        return opened.read(limit, 0)


def _lock(files: FileLayer, path: Path, slot: int | None) -> DirectoryLock:
    try:
        return lock_directory(files, path, token=files.fence.token if isinstance(files, FencedFiles) else 0)
    except DirectoryInUse as error:
        raise directory_taken(path, slot, error.holder) from None


@contextmanager
def _wrap_io_errors(path: Path) -> Generator[None]:
    try:
        yield
    except (OSError, LifecycleError) as error:
        raise DirectoryFailed(path) from error
