"""Reading beanstalkd binlogs, including jobs that beanstalkd itself would lose."""

import struct
import time
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given, strategies as st

from actors.testing import PowerCut
from actors.tubes import TubeClient
from actors.tubes._errors import TubesError
from actors.tubes._job_store._saved_job import SavedJob, in_order
from actors.tubes._offline._binlog import read_beanstalkd
from lifecycle import LocalFiles
from tests.actors.tubes._oracle import Beanstalkd

FILES = LocalFiles()


def summary(job: SavedJob) -> tuple[Any, ...]:
    return (job.id, job.tube, job.priority, job.delay, job.ttr, job.body, job.state)


def everything(path: Path) -> dict[str, bytes]:
    return {one.name: one.read_bytes() for one in path.iterdir()}


async def fill(client: TubeClient) -> None:
    await client.use("emails")
    await client.watch("emails")
    await client.put(b"ready\r\n\0", priority=5, ttr=10)  # 1
    await client.put(b"x" * 65535, priority=2**32 - 1, ttr=2**32 - 1)  # 2
    await client.put(b"", delay=1000)  # 3
    for number in (4, 5):
        await client.put(b"b%d" % number, priority=1)
    await client.reserve()
    await client.reserve()
    await client.bury(5, priority=7)
    await client.bury(4, priority=8)
    await client.put(b"gone", priority=0)  # 6
    await client.delete(6)
    await client.put(b"back", priority=0)  # 7
    await client.reserve()
    await client.release(7, priority=9, delay=500)
    await client.use("other")
    await client.put(b"held", priority=0)  # 8
    await client.reserve_job(8)


async def test_all_jobs_of_a_real_binlog_are_read(tmp_path: Path) -> None:
    before = time.time()
    with Beanstalkd("-b", str(tmp_path), "-f0") as server:
        async with TubeClient(await server.connect()) as client:
            await fill(client)
        after = time.time()
    with Beanstalkd("-b", str(tmp_path), "-f0") as server:  # it begins another file
        async with TubeClient(await server.connect()) as client:
            assert await client.put(b"later") == 2  # beanstalkd's recovery stopped at the maximum-size job
    files = everything(tmp_path)
    found = read_beanstalkd(FILES, tmp_path)
    assert [summary(found.jobs[number]) for number in sorted(found.jobs)] == [
        (1, b"emails", 5, 0, 10, b"ready\r\n\0", "ready"),
        (2, b"default", 1024, 0, 60, b"later", "ready"),
        (3, b"emails", 1024, 1000, 60, b"", "delayed"),
        (4, b"emails", 8, 0, 60, b"b4", "buried"),
        (5, b"emails", 7, 0, 60, b"b5", "buried"),
        (7, b"emails", 9, 500, 60, b"back", "delayed"),
        (8, b"other", 0, 0, 60, b"held", "ready"),
        (9, b"emails", 2**32 - 1, 0, 2**32 - 1, b"x" * 65535, "ready"),
    ]
    assert (found.next_id, found.damage) == (10, [])
    assert [job.id for job in in_order(found.jobs.values()) if job.state == "buried"] == [5, 4]
    assert before - 1 < found.jobs[1].created < after + 1
    assert before + 499 < found.jobs[7].due < after + 501
    assert (found.jobs[7].reserves, found.jobs[7].releases) == (1, 1)
    assert everything(tmp_path) == files


async def test_jobs_that_the_server_has_moved_to_newer_files_are_found_once(tmp_path: Path) -> None:
    with Beanstalkd("-b", str(tmp_path), "-F", "-s", "32768") as server:
        async with TubeClient(await server.connect()) as client:
            await client.put(b"old", priority=7)
            kept = [await client.put(b"k%d" % number) for number in range(10)]
            await client.watch("default")
            await client.reserve()
            await client.bury(1, priority=3)
            for _ in range(600):
                await client.delete(await client.put(b"x" * 1000))
            last = await client.put(b"last")
            stats = await client.stats()
            assert int(stats["binlog-records-migrated"]) > 0
            assert int(stats["binlog-oldest-index"]) > 1
    found = read_beanstalkd(FILES, tmp_path)
    assert found.damage == []
    assert sorted(found.jobs) == [1, *kept, last]
    assert summary(found.jobs[1]) == (1, b"default", 3, 0, 60, b"old", "buried")


async def test_torn_binlog_tail_loses_one_job_and_the_next_file_is_read(tmp_path: Path) -> None:
    with Beanstalkd("-b", str(tmp_path), "-f0") as server:
        async with TubeClient(await server.connect()) as client:
            for body in (b"one", b"two", b"three"):
                await client.put(body)
    first = tmp_path / "binlog.1"
    data = first.read_bytes()
    end = data.index(b"three\r\n") + 2
    first.write_bytes(data[:end])
    with Beanstalkd("-b", str(tmp_path), "-f0") as server:
        async with TubeClient(await server.connect()) as client:
            await client.put(b"four")
    found = read_beanstalkd(FILES, tmp_path)
    assert sorted(job.body for job in found.jobs.values()) == [b"four", b"one", b"two"]
    (damage,) = found.damage
    assert (damage.file, damage.problem) == (first, "truncated job body")
    assert 0 < damage.offset < end


# -- synthetic binlogs


def record(
    number: int, body: bytes | None = b"x", *, name: bytes = b"default", state: int = 1, buries: int = 0
) -> bytes:
    size = 2 + len(body or b"")
    job = struct.pack("<QI4xqqi4xqqIIIIIB3x", number, 5, 0, 10**9, size, 10**18, 0, 0, 0, 0, buries, 0, state)
    if body is None:
        return struct.pack("<i", 0) + job
    return struct.pack("<i", len(name)) + name + job + body + b"\r\n"


def write(path: Path, number: int, *records: bytes, version: int = 7) -> None:
    (path / f"binlog.{number}").write_bytes(struct.pack("<i", version) + b"".join(records) + bytes(500))


@pytest.mark.parametrize(
    ("bad", "problem"),
    [
        (struct.pack("<i", 201) + bytes(100), "invalid tube name length 201"),
        (struct.pack("<i", -5) + bytes(100), "invalid tube name length -5"),
        (record(0), "invalid job ID 0 or state 1"),
        (record(3, state=9), "invalid job ID 3 or state 9"),
        (record(3, name=b"a b"), "invalid tube name b'a b'"),
        (record(3, b"long" * 500)[:1000], "truncated job body"),
        (record(3)[:-1] + b"\t", "job body does not end with CRLF"),
    ],
)
def test_invalid_records_are_reported_and_the_rest_is_read(tmp_path: Path, bad: bytes, problem: str) -> None:
    write(tmp_path, 4, record(1), bad, record(2))
    write(tmp_path, 6, record(5))
    found = read_beanstalkd(FILES, tmp_path)
    assert sorted(found.jobs) == [1, 5]
    assert [(one.file.name, one.offset, one.problem) for one in found.damage] == [
        ("binlog.4", 4 + len(record(1)), problem),
        ("binlog.5", 0, "the file is missing"),
    ]


def test_rewritten_job_keeps_its_burial_order(tmp_path: Path) -> None:
    write(tmp_path, 1, record(1), record(2), record(1, None, state=3, buries=1), record(2, None, state=3, buries=1))
    write(tmp_path, 2, record(1, state=3, buries=1), record(3, None, state=4))
    found = read_beanstalkd(FILES, tmp_path)
    assert [job.id for job in in_order(found.jobs.values())] == [1, 2]
    assert found.next_id == 4


def test_another_format_is_refused(tmp_path: Path) -> None:
    write(tmp_path, 1, record(1))
    write(tmp_path, 2, record(2), version=5)
    with pytest.raises(TubesError, match="format 5; expected 7"):
        read_beanstalkd(FILES, tmp_path)
    (tmp_path / "binlog.2").write_bytes(b"")  # killed while it was made
    assert list(read_beanstalkd(FILES, tmp_path).jobs) == [1]
    with pytest.raises(TubesError, match=r"no beanstalkd binlog\.N"):
        read_beanstalkd(FILES, tmp_path.parent)


WHOLE = struct.pack("<i", 7) + record(1) + record(2, b"y" * 50) + record(1, None, state=0) + record(3)


@given(st.integers(0, len(WHOLE)), st.lists(st.tuples(st.integers(4, len(WHOLE) - 1), st.integers(0, 255)), max_size=3))
def test_corrupt_binlog_does_not_raise(size: int, changes: list[tuple[int, int]]) -> None:

    data = bytearray(WHOLE)
    for place, value in changes:
        data[place] = value
    layer = PowerCut().layer()
    with layer.create(Path("/data/binlog.1")) as file:
        file.write(bytes(data[:size]), 0)
    if size >= 4 or not changes:
        found = read_beanstalkd(layer, Path("/data"))
        if not changes:
            assert sorted(found.jobs) in ([], [1], [1, 2], [2], [2, 3])
