"""An export survives a power loss, because the operator may delete the data directory next."""

from actors.cli import main
from actors.tubes._datadir._directory import open_directory
from lifecycle import LocalFiles
from tests._fsyncs import record_fsyncs


def test_job_export_is_fsynced(tmp_path, monkeypatch):
    directory, file = tmp_path / "data", tmp_path / "jobs"
    directory.mkdir()
    open_directory(LocalFiles(), directory, 1).close()
    durable = record_fsyncs(monkeypatch)
    assert main(["tubes", "export", str(directory), str(file)]) == 0
    assert durable(file) == file.read_bytes()
