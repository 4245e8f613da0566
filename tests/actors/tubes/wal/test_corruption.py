"""A corrupt log is refused unchanged, with its file and offset. A torn final write is discarded."""

import logging
import re
from collections.abc import Callable
from pathlib import Path
from random import Random
from typing import Any

import pytest

from actors.tubes import LogDamaged, LogFailed, TubesError
from actors.tubes._job_store._saved_job import SavedJob
from actors.tubes._wal._records import END_SIZE, FLOOR_SIZE, HEADER_SIZE, LogHeader, read_header
from actors.tubes._wal._settings import LogLabel, LogSettings
from lifecycle import LocalFiles
from tests._scale import sample

from ._logs import LABEL, LogHarness, all_kept, open_at, playing

SETTINGS = LogSettings("always", 4096)
FILES = LocalFiles()


def content(directory: Path) -> dict[str, tuple[bytes, int]]:
    return {path.name: (path.read_bytes(), path.stat().st_mtime_ns) for path in directory.iterdir()}


def found(directory: Path, **options: Any) -> list[SavedJob]:
    log, saved = open_at(FILES, SETTINGS, directory, **options)
    log._close_files()
    return saved


async def write(directory: Path, jobs: int = 75, *, close: bool = True) -> LogHarness:
    """Write a log with several segments. If not closed, it looks like the log of a killed process."""
    async with playing(FILES, SETTINGS, directory) as harness:
        for number in range(jobs):
            await harness.put(b"%d " % number * 40)
            await harness.settled()
        if not close:
            await harness.log.abort()
    return harness


def log_files(directory: Path) -> list[Path]:
    return sorted(directory.glob("log.*"), key=lambda path: int(path.suffix[1:]))


def refused(directory: Path, error: type[Exception], **options: Any) -> Any:
    before = content(directory)
    with pytest.raises(error) as caught:
        found(directory, **options)
    assert content(directory) == before
    return caught.value


@pytest.mark.row("tubes:H13")
@pytest.mark.parametrize("close", [True, False])
async def test_every_corrupted_log_byte_is_detected(tmp_path: Path, close: bool) -> None:
    harness = await write(tmp_path, close=close)
    dice = Random(1)
    used = {log.number: log.used for log in harness.log.used}
    last = harness.log.used[-1]
    for path in log_files(tmp_path):
        number = int(path.suffix[1:])
        good = path.read_bytes()
        # The last write may be torn, because no later MARK record shows that it was fsynced.
        end = used.get(number, 0) - (250 if number == last.number and not close else 0)
        places = [*range(0, min(end, HEADER_SIZE + 30), 3), *(dice.randrange(end) for _ in range(50 if end > 0 else 0))]
        for place in sample(places, 20):
            bad = bytearray(good)
            bad[place] ^= 1 << dice.randrange(8)
            path.write_bytes(bad)
            error = refused(tmp_path, LogDamaged)
            assert error.file == path
            assert error.offset <= place
        path.write_bytes(good)
    assert all_kept(found(tmp_path)) == harness.recorder.history[-1]


@pytest.mark.row("tubes:H13")
async def test_zeroed_records_are_reported_as_corruption(tmp_path: Path) -> None:
    await write(tmp_path, close=False)
    path = log_files(tmp_path)[0]
    data = path.read_bytes()
    path.write_bytes(data[:2048] + bytes(512) + data[2560:])
    assert 0 < refused(tmp_path, LogDamaged).offset < 2560
    path.write_bytes(data[:2048])
    assert refused(tmp_path, LogDamaged).offset <= 2048


@pytest.mark.row("tubes:H13")
async def test_torn_write_is_discarded_and_logged(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    harness = await write(tmp_path, close=False)
    last = harness.log.used[-1]
    path = tmp_path / f"log.{last.number}"
    good = path.read_bytes()
    group = len(harness.recorder.history)
    for cut in range(1, 180, 7):  # truncate part or all of the last record
        torn = good[: last.used - cut] + bytes(len(good) - last.used + cut)
        if torn == good:  # The record depends on the clock, and happens to end with a zero byte.
            continue
        path.write_bytes(torn)
        caplog.clear()
        saved = found(tmp_path)
        lost = harness.recorder.history[group - 2]
        assert all_kept(saved) == lost
        assert path.read_bytes() != torn
        assert caplog.record_tuples[0][:2] == ("tenure.tubes", logging.WARNING)
        assert path.name in caplog.text
        caplog.clear()
        assert all_kept(found(tmp_path)) == lost
        assert not caplog.records  # the warning is not repeated
    # The log accepts new records afterward.
    async with playing(FILES, SETTINGS, tmp_path) as after:
        await after.put(b"new")
    assert all_kept(found(tmp_path)) == after.recorder.history[-1]


@pytest.mark.row("tubes:H13")
async def test_a_missing_file_is_noticed(tmp_path: Path) -> None:
    harness = await write(tmp_path)
    files = log_files(tmp_path)
    used = [tmp_path / f"log.{log.number}" for log in harness.log.used]
    assert len(used) > 4
    for path in used:
        data = path.read_bytes()
        path.unlink()
        error = refused(tmp_path, TubesError)
        problem = "is corrupt at byte" if path == files[-1] else "is missing."
        assert f"{str(path)!r} {problem}" in str(error)
        path.write_bytes(data)
    assert all_kept(found(tmp_path)) == harness.recorder.history[-1]


@pytest.mark.row("tubes:T7")
async def test_foreign_segment_is_refused(tmp_path: Path) -> None:
    await write(tmp_path, 5)

    def header(change: Callable[[LogHeader], bytes]) -> None:
        path = log_files(tmp_path)[0]
        data = path.read_bytes()
        old = read_header(data)
        assert isinstance(old, LogHeader)
        path.write_bytes(change(old) + data[HEADER_SIZE:])

    header(lambda old: LogHeader(LogLabel(b"other" * 5, 3), old.number, old.seed).pack())
    error = refused(tmp_path, TubesError)
    assert f"has the topology {(b'other' * 5).hex()} at byte 0 (expected {LABEL.fingerprint.hex()})" in str(error)
    header(lambda old: LogHeader(LogLabel(LABEL.fingerprint, 4), old.number, old.seed).pack())
    error = refused(tmp_path, TubesError)
    assert "has slot 4 at byte 0 (expected 3)" in str(error)
    header(lambda old: LogHeader(LABEL, 7, old.seed).pack())
    error = refused(tmp_path, TubesError)
    assert "has file number 7 at byte 0 (expected 1)" in str(error)


async def test_newer_format_error_reports_both_versions(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as newer:
        newer.setattr("actors.tubes._wal._records.LOG_FORMAT", 2)
        await write(tmp_path, 5)
    error = refused(tmp_path, TubesError)
    assert "has format 2, but this version reads up to 1." in str(error)
    assert "format 2" in str(error)
    assert "up to 1" in str(error)


@pytest.mark.row("tubes:T7")
async def test_a_job_whose_tube_belongs_elsewhere_is_refused(tmp_path: Path) -> None:
    async with playing(FILES, SETTINGS, tmp_path) as harness:
        await harness.put(b"here")
        await harness.put(b"there", tube=b"moved")
    assert len(found(tmp_path, owns=lambda name: name in (b"a", b"moved"))) == 2
    error = refused(tmp_path, TubesError, owns=lambda name: name == b"a")
    assert "tube moved at byte" in str(error)
    assert "slot 3" in str(error)
    assert int(re.findall(r"at byte (\d+)", str(error))[0]) > HEADER_SIZE + FLOOR_SIZE


async def test_an_unknown_kind_of_record_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("actors.tubes._wal._buffer.DELETE", 99)
    async with playing(FILES, SETTINGS, tmp_path) as harness:
        job = await harness.put(b"here")
        harness.store.delete(harness.guest, job.id)
        await harness.settled()
        await harness.log.abort()
    assert "99" in refused(tmp_path, LogDamaged).problem


@pytest.mark.row("tubes:H13")
@pytest.mark.parametrize("data", [b"", bytes(10), bytes(4096), b"tubeslog", b"tubeslog\1\0\0\0" + bytes(4000)])
async def test_partially_created_segment_is_ignored(tmp_path: Path, data: bytes) -> None:
    """The process is killed while creating either the first or a later segment."""
    (tmp_path / "log.1").write_bytes(data)
    async with playing(FILES, SETTINGS, tmp_path) as harness:
        await harness.put(b"first")
    (tmp_path / f"log.{int(log_files(tmp_path)[-1].suffix[1:]) + 1}").write_bytes(data)
    assert [job.body for job in found(tmp_path)] == [b"first"]
    assert [job.body for job in found(tmp_path)] == [b"first"]


async def test_other_files_are_left_alone(tmp_path: Path) -> None:
    (tmp_path / "log.01").write_bytes(b"a")
    (tmp_path / "log.txt").write_bytes(b"b")
    await write(tmp_path, 30)
    assert (tmp_path / "log.01").read_bytes() == b"a"
    assert (tmp_path / "log.txt").read_bytes() == b"b"


async def test_missing_directory_is_an_io_error(tmp_path: Path) -> None:
    with pytest.raises(LogFailed) as caught:
        found(tmp_path / "nowhere")
    assert isinstance(caught.value.__cause__, FileNotFoundError)


async def test_job_body_cannot_forge_a_record(tmp_path: Path) -> None:
    """A client puts a copy of the log into a job; then the record of that job is torn."""
    await write(tmp_path, 3, close=False)
    copy = (tmp_path / "log.1").read_bytes()[HEADER_SIZE:900]
    async with playing(FILES, SETTINGS, tmp_path) as harness:
        await harness.put(copy)
        await harness.settled()
        used = harness.log.used[-1].used
        await harness.log.abort()
    path = tmp_path / "log.1"
    data = bytearray(path.read_bytes())
    data[used - END_SIZE - len(copy) - 60] ^= 1
    path.write_bytes(data)
    assert all_kept(found(tmp_path)) == harness.recorder.history[-2]
