"""Log format 1 stays readable and is written byte for byte the same."""

import shutil
from pathlib import Path

import pytest
import trio

from actors.tubes._job_store._saved_job import SavedJob
from actors.tubes._wal._records import LOG_FORMAT
from actors.tubes._wal._settings import LogSettings
from lifecycle import LocalFiles

from ._logs import open_at, playing

FORMAT = Path(__file__).resolve().parents[3] / "formats" / "tubes-log-1"

JOBS = [
    SavedJob(1, b"a", 2**32 - 1, 0, 1, bytes(range(256)) * 8, 0.0, file=1),
    SavedJob(3, b"a", 7, 3600, 60, b"", 2.0, "delayed", 3605.0, reserves=1, releases=1, file=1),
    SavedJob(4, b"a", 5, 0, 60, b"moved on\r\n", 2.0, file=1),
    SavedJob(40, b"-_$()/;.+", 0, 2**32 - 1, 60, b"far off", 5.0, "delayed", 5.0 + 2**32 - 1, file=2),
    SavedJob(6, b"a", 9, 0, 60, b"buried first", 2.0, "buried", 1.0, reserves=1, buries=1, file=1),
    SavedJob(5, b"a", 8, 0, 60, b"buried", 2.0, "buried", 2.0, reserves=1, buries=1, file=1),
]


async def write(directory: Path) -> None:
    """Write every record kind, across two segments."""
    async with playing(LocalFiles(), LogSettings("always", 4096), directory) as harness:
        store, guest, log = harness.store, harness.guest, harness.log
        store.put(store.get_or_create(b"a"), 2**32 - 1, 0, 1, bytes(range(256)) * 8)
        await harness.settled()
        await trio.sleep(2)
        store.advance(trio.current_time())
        for body in (b"deleted", b"", b"moved on\r\n", b"buried", b"buried first"):
            await harness.put(body, priority=5)
        store.delete(guest, 2)
        await harness.settled()
        await trio.sleep(3)
        store.advance(trio.current_time())
        for number in (6, 5, 3):
            store.reserve_job(guest, number)
        store.bury(guest, 6, 9)
        store.bury(guest, 5, 8)
        store.release(guest, 3, 7, 3600)
        await harness.settled()
        for _ in range(33):
            await harness.put(b"gone")
            store.delete(guest, log.highest)
            await harness.settled()
        await harness.put(b"far off", tube=b"-_$()/;.+", delay=2**32 - 1)


async def test_a_log_of_format_1_is_read(tmp_path: Path) -> None:
    place = tmp_path / "log"
    shutil.copytree(FORMAT, place)
    log, saved = open_at(LocalFiles(), LogSettings(), place)
    log._close_files()
    assert saved == JOBS
    assert log.highest == 40
    assert LOG_FORMAT == 1


async def test_written_bytes_match_format_1(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, autojump_clock: trio.abc.Clock
) -> None:
    salts = iter(range(0x0123456789ABCDEF, 2**64, 2**60))
    monkeypatch.setattr("random.SystemRandom.getrandbits", lambda self, bits: next(salts))
    await write(tmp_path)
    files = LocalFiles()
    assert files.names(tmp_path) == files.names(FORMAT)
    for name in files.names(FORMAT):
        with files.open(tmp_path / name) as new, files.open(FORMAT / name) as old:
            assert new.read(10_000, 0) == old.read(10_000, 0)
