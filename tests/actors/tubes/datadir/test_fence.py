"""A server that has lost its claim changes no file, and reports no write as successful."""

import os
import time

import pytest

from actors.tubes._datadir._fence import Fence, FencedFiles
from actors.tubes._errors import DirectoryLost
from lifecycle import LocalFiles

CALLS = {
    "create": lambda files, file, path: files.create(path / "new").close(),
    "rename": lambda files, file, path: files.rename(path / "log", path / "new"),
    "remove": lambda files, file, path: files.remove(path / "log"),
    "make_directory": lambda files, file, path: files.make_directory(path / "new"),
    "remove_directory": lambda files, file, path: files.remove_directory(path / "slot"),
    "write": lambda files, file, path: file.write(b"late", 0),
    "append": lambda files, file, path: file.append(b"late"),
    "truncate": lambda files, file, path: file.truncate(0),
    "preallocate": lambda files, file, path: file.preallocate(100),
    "set_mode": lambda files, file, path: file.set_mode(0o400),
    "set_owner": lambda files, file, path: file.set_owner(os.getuid(), os.getgid()),
    "sync": lambda files, file, path: file.sync(),
    "sync_directory": lambda files, file, path: files.sync_directory(path),
}


@pytest.fixture
def files(tmp_path):
    (tmp_path / "log").write_bytes(b"jobs")
    (tmp_path / "slot").mkdir()
    fence = Fence(1)
    fence.open_for(1000)
    return FencedFiles(LocalFiles(), fence)


def snapshot(directory):
    return {path.name: (path.stat().st_mode, path.is_file() and path.read_bytes()) for path in directory.iterdir()}


@pytest.mark.parametrize("call", CALLS)
def test_server_past_its_claim_deadline_changes_no_file(files, tmp_path, monkeypatch, call):
    before, resumed_at = snapshot(tmp_path), time.clock_gettime_ns(time.CLOCK_BOOTTIME) + 1001 * 10**9
    with files.open(tmp_path / "log", write=True) as file:
        monkeypatch.setattr(time, "clock_gettime_ns", lambda clock: resumed_at)
        with pytest.raises(DirectoryLost):
            CALLS[call](files, file, tmp_path)
    assert snapshot(tmp_path) == before


@pytest.mark.parametrize(("call", "system_call"), [("write", "pwrite"), ("sync", "fsync"), ("sync_directory", "fsync")])
def test_write_that_outlasts_the_claim_fails(files, tmp_path, monkeypatch, call, system_call):
    """The next server may have read the log already, so the write must not be acknowledged."""
    original = getattr(os, system_call)

    def stall(*args):
        files.fence.open_for(0)
        return original(*args)

    monkeypatch.setattr(os, system_call, stall)
    with files.open(tmp_path / "log", write=True) as file, pytest.raises(DirectoryLost):
        CALLS[call](files, file, tmp_path)
