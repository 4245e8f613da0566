"""`LocalFiles` makes the system calls that the power cut tests assume."""

import errno
import fcntl
import os

import pytest

from lifecycle import LocalFiles, persist
from tests._fsyncs import record_fsyncs

F_FULLFSYNC = 51


def test_persist_fsyncs_the_real_file_and_its_directory(tmp_path, monkeypatch):
    durable = record_fsyncs(monkeypatch)
    persist(LocalFiles(), tmp_path / "file", b"content")
    assert durable(tmp_path / "file") == b"content"


def test_data_only_sync_reaches_the_real_file(tmp_path, monkeypatch):
    durable, files = record_fsyncs(monkeypatch), LocalFiles()
    with files.create(tmp_path / "log") as file:
        files.sync_directory(tmp_path)
        file.append(b"record")
        assert durable(tmp_path / "log") is None
        file.sync(data_only=True)
    assert durable(tmp_path / "log") == b"record"


@pytest.mark.parametrize("is_supported", [True, False])
def test_macos_uses_fullfsync_or_falls_back_to_fsync(tmp_path, monkeypatch, is_supported):
    durable, commands = record_fsyncs(monkeypatch), []

    def full_sync(descriptor, command):
        commands.append(command)
        if not is_supported:
            raise OSError(errno.ENOTSUP, os.strerror(errno.ENOTSUP))
        os.fsync(descriptor)

    monkeypatch.setattr("lifecycle._files._layer._FULL_SYNC", F_FULLFSYNC)
    monkeypatch.setattr(fcntl, "fcntl", full_sync)
    persist(LocalFiles(), tmp_path / "file", b"content")
    assert (durable(tmp_path / "file"), set(commands)) == (b"content", {F_FULLFSYNC})
