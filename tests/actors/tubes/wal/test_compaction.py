"""Compaction keeps the log's size proportional to its live jobs."""

from pathlib import Path

import pytest
import trio

from actors.testing import PowerCut
from actors.tubes._datadir._ids import IdSequences
from actors.tubes._job_store._saved_job import save
from actors.tubes._job_store._store import TubeStore
from actors.tubes._job_store._tube import ClientState
from actors.tubes._wal._records import JOB_SIZE
from actors.tubes._wal._settings import LogSettings
from lifecycle import LocalFiles
from tests._scale import scaled
from tests.lifecycle._metadata import run_inline

from ._logs import DIRECTORY, all_kept, open_at, playing
from ._small_disk import SmallDisk


@pytest.mark.row("tubes:H13")
async def test_a_loop_of_releases_does_not_fill_the_disk(autojump_clock: trio.abc.Clock) -> None:
    """Reserve and release 1,000 jobs with a delay, many times each."""
    turns = scaled(30, 200)
    settings = LogSettings(0.05, 65_536)
    disk = SmallDisk(PowerCut().layer(), DIRECTORY, 1 << 30)
    most = 0
    log, _ = open_at(disk.layer(), settings)
    store, guest = TubeStore(IdSequences(), log), ClientState("worker")
    store.watch(guest, b"a")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(log.run, run_inline, store.jobs)
        for _ in range(1000):
            assert await log.wait_for_space(101)
            store.put(store.get_or_create(b"a"), 5, 0, 60, b"x" * 100)
        for turn in range(turns):
            store.advance(2.0 * turn)
            while (job := store.reserve(guest)) is not None:
                assert await log.wait_for_space(0)
                assert store.release(guest, job.id, 5, 1)
            await trio.sleep(0.1)
            most = max(most, disk.used)
        await log.close()
    live = 1000 * (JOB_SIZE + 101)
    assert log.position == 1000 * (turns + 1)
    assert most < 4 * live + 2 * settings.file_size
    assert log.stats.moved < 1000 * turns
    log, saved = open_at(disk.layer(), settings)
    log._close_files()
    assert all_kept(saved) == all_kept(map(save, store.jobs.values()))


@pytest.mark.row("tubes:H13")
async def test_one_old_job_does_not_keep_all_files(tmp_path: Path) -> None:
    settings = LogSettings("never", 65_536)
    async with playing(LocalFiles(), settings, tmp_path) as harness:
        old = await harness.put(b"old")
        store, guest = harness.store, harness.guest
        assert store.reserve(guest) is old
        store.bury(guest, old.id, 3)
        for _ in range(2000):
            job = await harness.put(b"y" * 1000)
            store.delete(guest, job.id)
            await harness.settled()
        assert old.file > 20
        assert harness.log.stats.oldest > 20
        assert 1 <= harness.log.stats.moved < 100
    assert len(LocalFiles().names(tmp_path)) <= 3
    log, saved = open_at(LocalFiles(), settings, tmp_path)
    log._close_files()
    assert all_kept(saved) == harness.recorder.history[-1]
    assert [(job.state, job.file) for job in saved] == [("buried", old.file)]
    assert log.highest == 2001  # IDs of compacted jobs are not reused


@pytest.mark.row("tubes:H13")
async def test_burial_order_survives_compaction_and_restart(autojump_clock: trio.abc.Clock) -> None:
    layer = PowerCut().layer()
    settings = LogSettings("always", 4096)
    order: list[int] = []
    for life in range(6):
        async with playing(layer, settings) as harness:
            store, guest = harness.store, harness.guest
            store.watch(guest, b"b")
            store.get_or_create(b"b").is_permanent = True
            assert list(store.get_or_create(b"b").buried) == order
            for _ in range(4):
                await harness.put(b"b%d" % life, tube=b"b")
            for job in sorted(
                (store.reserve(guest) for _ in range(4)), key=lambda job: job.id if job else 0, reverse=True
            ):
                assert job is not None
                store.bury(guest, job.id, 0)
                order.append(job.id)
            for number in order[1:6:2]:  # remove some from the middle
                store.delete(guest, number)
                order.remove(number)
            for _ in range(60):  # everything else is moved
                other = await harness.put(b"filling " * 10, tube=b"c")
                store.delete(guest, other.id)
                await harness.settled()
            assert harness.log.stats.moved
