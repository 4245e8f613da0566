"""Salvage, export and import of corrupt logs. Inspection never modifies the source."""

import random
import shutil
from io import BufferedReader, BytesIO
from pathlib import Path
from typing import Any

import pytest

from actors.testing import FailingFiles
from actors.tubes import DirectoryOfBeanstalkd, DirectoryRefused, TubesError
from actors.tubes._datadir._directory import open_directory
from actors.tubes._errors import ImportStopped
from actors.tubes._job_store._saved_job import SavedJob
from actors.tubes._offline._binlog import Source
from actors.tubes._offline._check import check_directory, salvage
from actors.tubes._offline._export import decode_export, encode_export
from actors.tubes._offline._import import import_jobs, read_source
from actors.tubes._wal._records import DELETE, DELETE_SIZE, HEADER_SIZE, pack_delete
from actors.tubes._wal._settings import LogSettings
from lifecycle import LocalFiles
from tests._scale import scaled
from tests.actors.tubes.datadir.test_directory import everything
from tests.actors.tubes.wal._logs import playing

FILES = LocalFiles()


def make_jobs(number: int) -> dict[int, SavedJob]:
    dice = random.Random(number)
    jobs: dict[int, SavedJob] = {}
    for job in range(1, number + 1):
        state = dice.choice(("ready", "ready", "delayed", "buried"))
        jobs[job] = SavedJob(
            job,
            b"tube-%d" % dice.randrange(20),
            dice.randrange(2**32),
            dice.randrange(100),
            dice.randrange(1, 99),
            dice.randbytes(dice.randrange(300)),
            1.7e9 + job,
            state,
            {"ready": 0.0, "delayed": 1.8e9 + job, "buried": float(number - job)}[state],
            *(dice.randrange(3) for _ in range(5)),
        )
    return jobs


def without_file(jobs: dict[int, SavedJob]) -> dict[int, tuple[Any, ...]]:
    """Clear segment numbers, which comparisons ignore."""
    return {
        number: (
            job.id,
            job.tube,
            job.priority,
            job.delay,
            job.ttr,
            job.body,
            job.created,
            job.state,
            job.due,
            job.reserves,
            job.timeouts,
            job.releases,
            job.buries,
            job.kicks,
        )
        for number, job in jobs.items()
    }


def found_in(path: Path) -> dict[int, SavedJob]:
    return {number: job for slot in check_directory(FILES, path).slots for number, job in slot.jobs.items()}


@pytest.fixture
def imported(tmp_path: Path) -> Path:
    path = tmp_path / "data"
    path.mkdir()
    import_jobs(FILES, path, Source(make_jobs(300), 1234), 2)
    return path


def test_import_preserves_jobs_and_the_id_sequence(imported: Path) -> None:
    before = everything(imported)
    found = check_directory(FILES, imported)
    assert without_file(found_in(imported)) == without_file(make_jobs(300))
    assert (found.problem, found.next_id) == (None, 1234)
    assert all(slot.damage == slot.lost == [] for slot in found.slots)
    assert everything(imported) == before
    with open_directory(FILES, imported, 2) as directory:
        assert directory.ids.end == 1234
        for slot in found.slots:
            assert {directory.topology.slot_of(job.tube) for job in slot.jobs.values()} == {slot.slot}


def test_export_round_trip(imported: Path, tmp_path: Path) -> None:
    jobs = found_in(imported)
    (tmp_path / "jobs").write_bytes(b"".join(encode_export(jobs.values(), 99)))
    source = read_source(tmp_path / "jobs")
    assert without_file(dict(source.jobs)) == without_file(jobs)
    assert source.next_id == 301
    (tmp_path / "other").mkdir()
    import_jobs(FILES, tmp_path / "other", source, 7)
    assert without_file(found_in(tmp_path / "other")) == without_file(jobs)


HEAD = b'{"tubes":1,"jobs":1,"next":5}\n'
JOB = b'{"id":4,"tube":"a","priority":1,"delay":0,"ttr":1,"created":1.5,"body":"aGk="}'


@pytest.mark.parametrize(
    ("data", "problem"),
    [
        (b"", "line 1 is not a valid export header"),
        (b"jobs\n", "line 1 is not a valid export header"),
        (HEAD.replace(b'tubes":1', b'tubes":2'), "the export has format 2, but this version reads up to 1"),
        (HEAD, "found 0 jobs, but the header declares 1"),
        (HEAD + JOB[:-1], "line 2 is not a valid job"),
        (HEAD + JOB.replace(b'"id":4', b'"id":0'), "line 2 is not a valid job"),
        (HEAD + JOB.replace(b'"a"', b'"-a"'), "line 2 has invalid tube name '-a'"),
        (HEAD + JOB.replace(b'"a"', '"ä"'.encode()), "line 2 has invalid tube name 'ä'"),
        (HEAD + JOB.replace(b"aGk=", b"a?"), "line 2 is not a valid job"),
        (HEAD + JOB.replace(b'"ttr":1', b'"ttr":0'), "line 2 is not a valid job"),
        (HEAD + JOB + b"\n\n" + JOB, "line 4 has duplicate job ID 4"),
        (HEAD + JOB.replace(b'"id":4', b'"id":%d' % (2**64 - 1)), "out-of-range job ID"),
    ],
)
def test_invalid_export_is_refused(data: bytes, problem: str) -> None:
    with pytest.raises(TubesError, match="Cannot import") as caught:
        decode_export(Path("jobs"), BufferedReader(BytesIO(data)))
    assert problem in str(caught.value)
    assert decode_export(Path("jobs"), BufferedReader(BytesIO(HEAD + JOB)))[0][4].body == b"hi"


def test_import_requires_an_empty_directory(imported: Path, tmp_path: Path) -> None:
    before = everything(imported)
    (other := tmp_path / "other").mkdir()
    (other / "notes.txt").touch()
    for path in (imported, other):
        with pytest.raises(DirectoryRefused):
            import_jobs(FILES, path, Source({}, 1))
    assert everything(imported) == before


def test_partially_imported_directory_is_refused(tmp_path: Path) -> None:
    number = 0
    refused = 0
    while True:
        number += 4
        path = tmp_path / str(number)
        path.mkdir()
        failing = FailingFiles(at=number, times=None)
        try:
            import_jobs(failing, path, Source(make_jobs(20), 21), 2)
        except TubesError:
            pass
        else:
            break
        try:
            with open_directory(FILES, path, 2) as directory:
                is_whole = directory.ids.end == 21
            assert len(found_in(path)) == (20 if is_whole else 0)
        except TubesError as error:
            refused += 1
            assert "possibly after an interrupted import" in str(error)
    assert refused > 2


def test_a_full_disk_stops_an_import_with_the_first_job_that_is_left_out(tmp_path: Path) -> None:
    small = FailingFiles(at=3, times=None, only={"preallocate"})
    body = bytes(2**20)
    jobs = {number: SavedJob(number, b"a", 0, 0, 1, body, 0.0) for number in range(1, 40)}
    with pytest.raises(ImportStopped) as caught:
        import_jobs(small, tmp_path, Source(jobs, 41))
    assert 1 < caught.value.job < 40


# -- damage


def damaged(path: Path, changes: dict[int, int], *, cut: int | None = None) -> None:
    """Change bytes of a file."""
    data = bytearray(path.read_bytes())
    for place, value in changes.items():
        data[place] ^= value
    path.write_bytes(data[:cut])


@pytest.mark.row("tubes:C6")
@pytest.mark.system
def test_a_changed_byte_stops_the_server_and_costs_at_most_one_job(imported: Path) -> None:
    before = check_directory(FILES, imported).slots[0].jobs
    log = imported / "slots" / "0" / "log.1"
    good = log.read_bytes()
    used = len(good.rstrip(b"\0"))
    stopped = 0
    places = scaled(3, 25)
    for place in random.Random(2).sample(range(used), places):
        damaged(log, {place: 0x55})
        found = check_directory(FILES, imported)
        slot = found.slots[0]
        assert len(before.keys() - slot.jobs.keys()) <= 1
        assert slot.jobs.keys() <= before.keys()
        assert all(slot.jobs[number].body == before[number].body for number in slot.jobs)
        (damage,) = slot.damage
        assert damage.file == log
        assert damage.offset <= place < damage.offset + 500
        stopped += found.problem is not None
        log.write_bytes(good)
    assert stopped > 0.8 * places  # corruption of the last write looks like a torn write
    assert check_directory(FILES, imported).problem is None


def test_the_salt_is_found_without_the_header(imported: Path) -> None:
    before = check_directory(FILES, imported)
    log = imported / "slots" / "1" / "log.1"
    damaged(log, dict.fromkeys(range(HEADER_SIZE), 0xFF))
    found = check_directory(FILES, imported)
    assert found.slots[1].jobs == before.slots[1].jobs
    assert found.slots[1].damage[0].problem == "corrupt file header"
    assert found.problem is not None
    assert str(log) in found.problem


def test_jobs_can_be_read_without_any_other_file(imported: Path) -> None:
    jobs = found_in(imported)
    for name in ("topology.json", "ids"):
        (imported / name).unlink()
        (imported / "slots" / "0" / "label").unlink(missing_ok=True)
        found = check_directory(FILES, imported)
        assert found.problem is not None
        assert found.next_id == 301
        assert without_file(found_in(imported)) == without_file(jobs)


def test_torn_write_is_not_corruption(imported: Path) -> None:
    log = imported / "slots" / "0" / "log.1"
    used = len(log.read_bytes().rstrip(b"\0"))
    damaged(log, {used + 20: 7, used + 30: 9})
    found = check_directory(FILES, imported)
    assert found.problem is None
    assert [one.file for one in found.slots[0].damage] == [log]
    assert found.slots[0].lost == []


async def test_lost_jobs_are_named_and_deleted_ones_may_return(tmp_path: Path) -> None:
    async with playing(FILES, LogSettings("always"), tmp_path) as play:
        for number in range(1, 7):
            await play.put(b"body-%d" % number)
            await play.settled()
        for number in (2, 3):
            play.store.reserve_job(play.guest, number)
            play.store.bury(play.guest, number, 5)
            await play.settled()
        for number in (4, 5):
            play.store.delete(play.guest, number)
            await play.settled()
    log = tmp_path / "log.1"
    whole = salvage(FILES, tmp_path)
    assert (sorted(whole.replay.jobs), whole.damage, whole.lost) == ([1, 2, 3, 6], [], set())
    data = log.read_bytes()
    deletion = data.index(pack_delete(DELETE_SIZE, DELETE, 5))
    damaged(log, {data.index(b"body-2"): 1, data.index(b"body-4"): 1, deletion + 1: 1})
    found = salvage(FILES, tmp_path)
    assert sorted(found.replay.jobs) == [1, 3, 5, 6]
    assert found.lost == {2}
    assert len(found.damage) == 3


async def test_a_missing_file_is_named(tmp_path: Path) -> None:
    async with playing(FILES, LogSettings("always", file_size=4096), tmp_path) as play:
        for _ in range(40):
            await play.put(bytes(range(200)))
            await play.settled()
    (tmp_path / "log.2").unlink()
    found = salvage(FILES, tmp_path)
    assert [one.file.name for one in found.damage] == ["log.2"]
    assert 10 < len(found.replay.jobs) < 40


def test_check_requires_an_offline_data_directory(imported: Path, tmp_path: Path) -> None:
    with open_directory(FILES, imported), pytest.raises(TubesError, match="is in use by"):
        check_directory(FILES, imported)
    shutil.copytree(imported, tmp_path / "copy", ignore=shutil.ignore_patterns(".tenure-lock"))
    with open_directory(FILES, imported):
        assert check_directory(FILES, tmp_path / "copy").problem is None
    (tmp_path / "empty").mkdir()
    with pytest.raises(DirectoryRefused):
        check_directory(FILES, tmp_path / "empty")
    (tmp_path / "empty" / "binlog.1").write_bytes(b"")
    with pytest.raises(DirectoryOfBeanstalkd):
        check_directory(FILES, tmp_path / "empty")
