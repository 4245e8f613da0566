"""On a full disk, puts are refused, accepted jobs are kept, and deletes always succeed."""

from pathlib import Path
from random import Random

import pytest
import trio

from actors.testing import PowerCut
from actors.tubes._wal._settings import LogSettings
from tests._scale import scaled

from ._logs import DIRECTORY, LogHarness, all_kept, open_at, playing
from ._small_disk import SmallDisk

FILE_SIZE = 8192


@pytest.fixture(params=["direct", "always"])
def settings(request: pytest.FixtureRequest) -> LogSettings:
    return (
        LogSettings("always", FILE_SIZE) if request.param == "always" else LogSettings(0.05, FILE_SIZE, may_block=True)
    )


async def fill(harness: LogHarness, size: int) -> int:
    """Put jobs until one is refused, and return the number accepted."""
    number = 0
    while await harness.log.wait_for_space(size + 1) or harness.log.admits(size + 1):
        job = harness.store.put(harness.store.get_or_create(b"a"), 5, 0, 60, b"x" * size)
        assert job is not None
        number += 1
        if number % 7 == 0:
            await trio.lowlevel.checkpoint()
    assert harness.store.put(harness.store.get_or_create(b"a"), 5, 0, 60, b"x" * size) is None
    return number


def check(disk: SmallDisk, harness: LogHarness) -> None:
    log, saved = open_at(disk.layer(), LogSettings(file_size=FILE_SIZE))
    assert all_kept(saved) == harness.recorder.history[-1]
    log._close_files()


@pytest.mark.row("tubes:H13")
@pytest.mark.parametrize("size", scaled([100, 7000, 30_000], [0, 100, 1000, 3000, 7000, 30_000]))
async def test_a_full_disk(size: int, settings: LogSettings, autojump_clock: trio.abc.Clock) -> None:
    disk = SmallDisk(PowerCut().layer(), DIRECTORY, 200_000)
    async with playing(disk.layer(), settings) as harness:
        first = await fill(harness, size)
        assert first * (size + 300) > 50_000  # most of the disk was usable
        assert disk.refusals
        await harness.settled()
        harness.direct_writes.clear()
        # Each reserved job can still be changed once.
        for job in [harness.store.reserve(harness.guest) for _ in range(first)]:
            assert job is not None
            assert harness.store.bury(harness.guest, job.id, 7)
        await harness.settled()
        # And each can be deleted.
        for number in list(harness.jobs):
            assert harness.store.delete(harness.guest, number)
            await harness.settled()
        assert bool(harness.direct_writes) == settings.may_block
        await trio.sleep(2)
        assert disk.used <= 3 * max(FILE_SIZE, size + 1000)
        again = await fill(harness, size)
        assert abs(again - first) <= max(3, first // 10)
    check(disk, harness)


@pytest.mark.row("tubes:H13")
async def test_change_is_refused_without_log_space(settings: LogSettings, autojump_clock: trio.abc.Clock) -> None:
    disk = SmallDisk(PowerCut().layer(), DIRECTORY, 60_000)
    async with playing(disk.layer(), settings) as harness:
        store, guest = harness.store, harness.guest
        await fill(harness, 100)
        done, number = 0, 0
        while True:  # far more changes than there is room for
            job = store.reserve(guest)
            assert job is not None
            number = job.id
            if store.bury(guest, number, 1) is None:
                break
            assert store.kick_job(number) is not False
            done += 1
            if done % 5 == 0:
                await harness.settled()
            assert done < 10_000
        assert number in guest.reserved  # the reservation is kept
        assert store.release(guest, number, 1, 5) is None
        assert store.touch(guest, number)
        assert store.delete(guest, number)
    check(disk, harness)


@pytest.mark.row("tubes:H13")
@pytest.mark.parametrize("seed", range(scaled(1, 2, soak=6)))
async def test_random_work_on_a_small_disk(seed: int, settings: LogSettings, autojump_clock: trio.abc.Clock) -> None:
    dice = Random(seed)
    disk = SmallDisk(PowerCut().layer(), DIRECTORY, 80_000)
    refused = accepted = 0
    for _ in range(scaled(2, 4)):
        async with playing(disk.layer(), settings) as harness:
            store, guest = harness.store, harness.guest
            for _ in range(3000):
                held = next(iter(guest.reserved), None)
                choice = dice.random()
                if choice < 0.5:
                    size = dice.choice((10, 100, 1500))
                    await harness.log.wait_for_space(size + 1)
                    job = store.put(store.get_or_create(b"a"), 1, 0, 60, bytes(size))
                    refused += job is None
                    accepted += job is not None
                elif choice < 0.7:
                    store.reserve(guest)
                elif choice < 0.8 and held:
                    store.release(guest, held, dice.randrange(9), 0)
                elif choice < 0.9 and held:
                    store.bury(guest, held, 1)
                elif store.jobs:
                    store.delete(guest, dice.choice(list(store.jobs)))
                if dice.random() < 0.2:
                    await harness.settled()
        check(disk, harness)
        assert bool(harness.direct_writes) == settings.may_block
    assert refused > 100
    assert accepted > 500


async def test_deleting_jobs_frees_space_immediately(settings: LogSettings, autojump_clock: trio.abc.Clock) -> None:
    """The segments also contain live jobs, which compaction must relocate first."""
    disk = SmallDisk(PowerCut().layer(), DIRECTORY, 200_000)
    async with playing(disk.layer(), settings) as harness:
        first = await fill(harness, 500)
        for number in list(harness.jobs)[::2]:
            harness.store.delete(harness.guest, number)
        await harness.settled()
        again = await fill(harness, 500)
        assert again > first // 4
        assert harness.log.stats.moved
    check(disk, harness)


async def test_log_opens_on_a_full_disk_and_waits_for_space(
    tmp_path: Path, settings: LogSettings, autojump_clock: trio.abc.Clock
) -> None:
    disk = SmallDisk(PowerCut().layer(), DIRECTORY, 100)
    async with playing(disk.layer(), settings) as harness:
        assert not await harness.log.wait_for_space(10)
        assert not harness.log.admits(10)
        disk.capacity = 100_000
        await trio.sleep(1.5)
        await harness.put(b"now")
    check(disk, harness)
