"""Data directory initialization, validation and locking."""

import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from actors.testing import CutState, FailingFiles, PowerCut, PowerCutFailed
from actors.tubes import DirectoryFailed, DirectoryOfBeanstalkd, DirectoryRefused, TubesError
from actors.tubes._datadir import _directory, _topology
from actors.tubes._datadir._directory import (
    DataDirectory,
    check_can_open,
    inspect_directory,
    lock_slot,
    open_directory,
    slot_path,
)
from actors.tubes._datadir._topology import Topology, new_topology
from actors.tubes._datadir._topology_file import encode_topology
from lifecycle import FileLayer, LocalFiles
from tests._scale import scaled
from tools.conformance import ROOT

FILES = LocalFiles()
DATA = Path("/data")


@pytest.fixture
def full(tmp_path: Path) -> Path:
    """A data directory with two slots, and a log in one of them."""
    path = tmp_path / "full"
    path.mkdir()
    open_directory(FILES, path, 2).close()
    (path / "slots" / "1" / "log.1").write_bytes(b"jobs")
    return path


def everything(path: Path) -> dict[str, object]:
    """Return a byte-exact snapshot of a directory."""
    found: dict[str, object] = {}
    for place in path.rglob("*"):
        status = place.lstat()
        found[str(place.relative_to(path))] = status.st_mode, status.st_mtime_ns, place.is_file() and place.read_bytes()
    return found


def refused(path: Path, error: type[TubesError], wanted: int | None = None) -> Any:
    before = everything(path)
    with pytest.raises(error) as caught:
        open_directory(FILES, path, wanted)
    assert everything(path) == before
    return caught.value


# -- initialization


@pytest.mark.row("tubes:C7")
def test_stored_topology_is_kept_whatever_its_map(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "lost+found").mkdir()
    wanted = Topology("0" * 32, 2, (0, 0, 0, 1, 1, 1, 0, 0))
    with monkeypatch.context() as patch:
        patch.setattr(_directory, "new_topology", lambda slots: wanted)
        first = open_directory(FILES, tmp_path, 2)
    with first:
        assert first.topology == wanted
        assert slot_path(first.path, 1) == tmp_path / "slots" / "1"
        assert first.ids.end == 1
    before = (tmp_path / "topology.json").stat()
    for again in (None, 2):
        with open_directory(FILES, tmp_path, again) as second:
            assert second.topology == wanted
    after = (tmp_path / "topology.json").stat()
    assert (after.st_mtime_ns, after.st_ino) == (before.st_mtime_ns, before.st_ino)  # it was never written again


@pytest.mark.row("tubes:C7")
def test_two_directories_are_two_clusters(tmp_path: Path) -> None:
    found = set()
    for name in ("one", "other"):
        (tmp_path / name).mkdir()
        with open_directory(FILES, tmp_path / name) as directory:
            found.add(directory.topology.cluster)
            assert directory.topology.slots == 1
    assert len(found) == 2


def test_directory_can_be_a_symlink(full: Path, tmp_path: Path) -> None:
    (tmp_path / "link").symlink_to(full)
    check_can_open(FILES, tmp_path / "link", 2)
    with open_directory(FILES, tmp_path / "link", 2) as directory:
        assert directory.path == full


# -- refusals


@pytest.mark.row("tubes:C5")
@pytest.mark.row("tubes:C6")
@pytest.mark.row("tubes:A8")
def test_stored_jobs_are_not_served_by_another_topology(full: Path) -> None:
    error = refused(full, TubesError, 3)
    assert str(error).startswith(f"{str(full / 'topology.json')!r} has slots 2 (expected 3);")


def without_topology(path: Path) -> None:
    (path / "topology.json").unlink()


def cut_topology(path: Path) -> None:
    os.truncate(path / "topology.json", 4000)


def flipped_bit(path: Path) -> None:
    data = bytearray((path / "topology.json").read_bytes())
    data[200] ^= 1
    (path / "topology.json").write_bytes(data)


def other_count(path: Path) -> None:
    text = (path / "topology.json").read_text()
    (path / "topology.json").write_text(text.replace('"partitions": 4096', '"partitions": 1024'))


def other_hash(path: Path) -> None:
    text = (path / "topology.json").read_text()
    (path / "topology.json").write_text(text.replace("xxh3_64", "xxh64"))


def new_over_old(path: Path) -> None:
    """Replace the topology with a valid one from another server."""
    (path / "topology.json").write_bytes(encode_topology(new_topology(2)))


def edited_map(path: Path) -> None:
    """Reassign a partition and recompute the fingerprint."""
    text = (path / "topology.json").read_text()
    cluster = text.partition('"cluster": "')[2][:32]
    (path / "topology.json").write_bytes(encode_topology(Topology(cluster, 2, (1, *new_topology(2).map[1:]))))


def swapped_slots(path: Path) -> None:
    slots = path / "slots"
    (slots / "0").rename(slots / "x")
    (slots / "1").rename(slots / "0")
    (slots / "x").rename(slots / "1")


def slot_from_elsewhere(path: Path) -> None:
    other = path.parent / "staging"
    other.mkdir()
    open_directory(FILES, other, 2).close()
    shutil.rmtree(path / "slots" / "1")
    shutil.copytree(other / "slots" / "1", path / "slots" / "1")


def ids_from_elsewhere(path: Path) -> None:
    other = path.parent / "staging"
    other.mkdir()
    open_directory(FILES, other, 2).close()
    shutil.copy(other / "ids", path / "ids")


def without_slot(path: Path) -> None:
    shutil.rmtree(path / "slots" / "0")


def without_slots(path: Path) -> None:
    shutil.rmtree(path / "slots")


def without_label(path: Path) -> None:
    (path / "slots" / "0" / "label").unlink()


def slot_too_many(path: Path) -> None:
    shutil.copytree(path / "slots" / "1", path / "slots" / "2")


def slot_with_another_name(path: Path) -> None:
    shutil.copytree(path / "slots" / "1", path / "slots" / "01")


def without_ids(path: Path) -> None:
    (path / "ids").unlink()


def damaged_ids(path: Path) -> None:
    (path / "ids").write_bytes(b"")


def file_for_slot(path: Path) -> None:
    shutil.rmtree(path / "slots" / "0")
    (path / "slots" / "0").write_bytes(b"")


def file_for_slots(path: Path) -> None:
    shutil.rmtree(path / "slots")
    (path / "slots").write_bytes(b"")


def directory_for_ids(path: Path) -> None:
    (path / "ids").unlink()
    (path / "ids").mkdir()


def directory_for_topology(path: Path) -> None:
    (path / "topology.json").unlink()
    (path / "topology.json").mkdir()


@pytest.mark.row("tubes:C6")
@pytest.mark.row("tubes:A8")
@pytest.mark.row("tubes:T7")
@pytest.mark.parametrize(
    ("harm", "text", "place"),
    [
        (without_topology, " is missing although ", "topology.json"),
        (cut_topology, " is corrupt: ", "topology.json"),
        (flipped_bit, " is corrupt: ", "topology.json"),
        (other_count, " is corrupt: ", "topology.json"),
        (other_hash, "); nothing was changed", "topology.json"),
        (new_over_old, "); nothing was changed", "slots/0/label"),
        (edited_map, "); nothing was changed", "slots/0/label"),
        (swapped_slots, "); nothing was changed", "slots/0/label"),
        (slot_from_elsewhere, "); nothing was changed", "slots/1/label"),
        (ids_from_elsewhere, "); nothing was changed", "ids"),
        (without_slot, "is missing, along", "slots/0"),
        (without_slots, "is missing.", "slots"),
        (without_label, "is missing.", "slots/0/label"),
        (slot_too_many, "is not a valid slot", "slots/2"),
        (slot_with_another_name, "is not a valid slot", "slots/01"),
        (without_ids, "is missing", "ids"),
        (damaged_ids, "is corrupt (", "ids"),
        (file_for_slot, "is not a directory", "slots/0"),
        (file_for_slots, "is not a directory", "slots"),
        (directory_for_ids, "is not a regular file", "ids"),
        (directory_for_topology, "is not a regular file", "topology.json"),
    ],
)
def test_corrupt_directory_is_refused_and_unchanged(
    full: Path, harm: Callable[[Path], None], text: str, place: str
) -> None:
    copy = full.parent / "copy"
    shutil.copytree(full, copy)
    harm(full)
    found = refused(full, TubesError, 2)
    assert str(found).startswith(repr(str(full / place)))
    assert text in str(found)
    # Restoring the files makes the directory usable again.
    shutil.rmtree(full)
    copy.rename(full)
    with open_directory(FILES, full, 2) as directory:
        assert (slot_path(directory.path, 1) / "log.1").read_bytes() == b"jobs"


def test_beanstalkd_directory_is_refused(tmp_path: Path, full: Path) -> None:
    old = tmp_path / "old"
    old.mkdir()
    for path in (old, full):
        (path / "binlog.12").write_bytes(b"\7\0\0\0")
        error = refused(path, DirectoryOfBeanstalkd)
        assert error.file == path / "binlog.12"
        assert f"`tenure tubes import {path} -b NEW`" in str(error)


def test_invalid_directory_path_is_refused(tmp_path: Path) -> None:
    assert "create it first" in refused(tmp_path / "new", DirectoryRefused).problem
    (tmp_path / "file").write_bytes(b"")
    assert refused(tmp_path / "file", DirectoryRefused).problem == "it is not a directory"
    assert "it contains 'file'" in refused(tmp_path, DirectoryRefused).problem


def test_read_error_includes_its_cause(tmp_path: Path) -> None:
    with pytest.raises(DirectoryFailed) as caught:
        open_directory(FailingFiles(at=1, only={"names"}), tmp_path)
    assert isinstance(caught.value.__cause__, OSError)
    assert str(tmp_path) in str(caught.value)


# -- locking

HOLDER = """
import sys, time
from pathlib import Path
from actors.tubes._datadir._directory import lock_slot, open_directory
from lifecycle import LocalFiles
path = Path(sys.argv[1])
held = open_directory(LocalFiles(), path) if sys.argv[2] == "all" else lock_slot(LocalFiles(), path, int(sys.argv[2]))
print("held", flush=True)
time.sleep(600)
"""


@pytest.mark.row("tubes:S2")
@pytest.mark.parametrize("what", ["all", "1"])
def test_locks_are_released_when_their_process_is_killed(full: Path, what: str) -> None:
    def take() -> object:
        return open_directory(FILES, full) if what == "all" else lock_slot(FILES, full, 1)

    with subprocess.Popen([sys.executable, "-c", HOLDER, str(full), what], cwd=ROOT, stdout=subprocess.PIPE) as holder:
        try:
            assert holder.stdout is not None
            assert holder.stdout.readline() == b"held\n"
            with pytest.raises(TubesError, match="is in use by") as caught:
                take()
            assert f"in use by process {holder.pid}." in str(caught.value)
            assert str(caught.value).startswith("Data directory " if what == "all" else "Slot 1 ")
            lock_slot(FILES, full, 0).release()  # another slot is free
        finally:
            holder.send_signal(signal.SIGKILL)
    taken: Any = take()
    taken.close() if what == "all" else taken.release()


@pytest.mark.row("tubes:S2")
def test_slot_lock_is_exclusive_within_a_process(full: Path) -> None:
    with open_directory(FILES, full) as directory:
        with lock_slot(FILES, directory.path, 0):
            with pytest.raises(TubesError, match="Slot 0"):
                lock_slot(FILES, directory.path, 0)
            lock_slot(FILES, directory.path, 1).release()
        lock_slot(FILES, directory.path, 0).release()
        with pytest.raises(TubesError, match="Data directory"):
            open_directory(FILES, full)
    open_directory(FILES, full).close()


# -- power loss and full disk


def start(files: FileLayer) -> bytes:
    """Simulate a server that starts and writes to its log."""
    with open_directory(files, DATA, 2) as directory:
        fill(files, directory)
        return directory.topology.fingerprint


def start_small(files: FileLayer) -> bytes:
    """Like `start`, with few partitions for speed."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(_topology, "PARTITIONS", 8)
        return start(files)


def keeps_its_cluster(state: CutState, found: object) -> bool:
    """Check that the cluster ID can change only before the directory is first used."""
    return not state.acknowledged or found in state.acknowledged


def fill(files: FileLayer, directory: DataDirectory) -> None:
    for slot in (0, 1):
        path = slot_path(directory.path, slot) / "log.1"
        if files.status(path) is None:
            with files.create(path) as log:
                log.write(b"jobs", 0)
                log.sync()
            files.sync_directory(path.parent)


@pytest.mark.row("tubes:C6")
def test_initialization_tolerates_power_loss() -> None:
    cut = PowerCut(block=4096)
    cut.acknowledge(start_small(cut.layer()))
    report = cut.check(start_small, keeps_its_cluster)
    assert report.exhaustive
    assert report.states > 100


@pytest.mark.row("tubes:C6")
def test_initialization_tolerates_repeated_power_loss(monkeypatch: pytest.MonkeyPatch) -> None:
    wanted = Topology("0" * 32, 2, (0, 1) * 4)
    monkeypatch.setattr(_directory, "new_topology", lambda slots: wanted)
    cut = PowerCut(block=4096)
    start(cut.layer())
    cut.check(
        start,
        lambda state, found: found == wanted.fingerprint,
        limit=scaled(30, 120),
        again=4,
    )


@pytest.mark.row("tubes:C6")
def test_reopening_makes_an_interrupted_initialization_durable() -> None:
    class Killed(Exception):
        pass

    def die(_: object) -> None:
        raise Killed

    for number in range(1, 100, scaled(6, 2)):
        cut = PowerCut(block=4096)
        try:
            start_small(FailingFiles(cut.layer(), number, times=None, action=die))
        except Killed:
            cut.kill()
        else:
            break
        cut.acknowledge(start_small(cut.layer()))
        cut.check(start_small, keeps_its_cluster, limit=10)
    assert number > 20


@pytest.mark.row("tubes:C6")
@pytest.mark.parametrize("mistake", ["sync", "sync_directory"])
def test_missing_fsync_in_initialization_is_detected(mistake: str) -> None:
    cut = PowerCut()
    layer = cut.layer()

    class Lazy:
        def __getattr__(self, name: str) -> Any:
            return (lambda path: None) if name == mistake else getattr(layer, name)

        def create(self, path: Path, mode: int = 0o666) -> Any:
            file = layer.create(path, mode)
            if mistake == "sync":
                file.sync = lambda data_only=False: None  # type: ignore[method-assign]
            return file

    cut.acknowledge(start_small(Lazy()))  # type: ignore[arg-type]
    with pytest.raises(PowerCutFailed):
        cut.check(start_small, keeps_its_cluster)


@pytest.mark.parametrize("when", ["before", "torn", "after"])
def test_failed_initialization_can_be_retried(tmp_path: Path, when: Any) -> None:
    stride = scaled(3, 1)
    for number in count(1 + len(when) % stride, stride):  # each kind of failure starts at a different operation
        path = tmp_path / f"{when}-{number}"
        path.mkdir()
        failing = FailingFiles(at=number, when=when)
        try:
            open_directory(failing, path, 2).close()
        except TubesError:
            pass
        if len(failing.calls) < number:
            break
        with open_directory(FILES, path, 2) as directory:
            assert directory.topology.slots == 2
        assert inspect_directory(FILES, path) is not None
    assert number > 20
