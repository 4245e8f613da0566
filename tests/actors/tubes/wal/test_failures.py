"""Committed changes survive a failure at any point of any file operation."""

import errno
from itertools import count
from typing import Literal

import pytest
import trio

from actors.testing import FailingFiles, PowerCut
from actors.tubes import LogFailed
from actors.tubes._datadir._fence import Fence, FencedFiles
from actors.tubes._errors import DirectoryLost
from actors.tubes._wal._settings import LogSettings
from tests._scale import scaled
from tests.lifecycle._metadata import run_inline

from ._logs import DIRECTORY, LogHarness, open_at, playing
from ._small_disk import SmallDisk
from .test_power_cut import recover, work

SETTINGS = {"always": LogSettings("always", 4096), "direct": LogSettings(0.5, 4096, may_block=True)}


async def play_until_failure(
    cut: PowerCut, layer: FailingFiles, settings: LogSettings, plays: list[LogHarness]
) -> bool:
    """Run a workload and return whether the log failed."""
    cause: BaseException | None = None
    try:
        async with playing(layer, settings, cut=cut) as harness:
            plays.append(harness)
            with trio.move_on_after(60):  # a failed log never commits again
                await work(harness, 40)
    except* LogFailed as failed:
        group: BaseException = failed
        while isinstance(group, BaseExceptionGroup):
            group = group.exceptions[0]
        cause = group.__cause__
        assert isinstance(cause, OSError)
    return cause is not None


@pytest.mark.row("tubes:H13")
@pytest.mark.parametrize("when", ["before", "torn", "after"])
@pytest.mark.parametrize("code", [errno.EIO, errno.ENOSPC])
@pytest.mark.parametrize("policy", SETTINGS)
async def test_committed_changes_survive_any_io_failure(
    policy: str, code: int, when: Literal["before", "torn", "after"], autojump_clock: trio.abc.Clock
) -> None:
    failed = failed_directly = 0
    stride = scaled(3, 1)
    for number in count(1 + code % stride, stride):  # the two error codes start at different operations
        cut = PowerCut()
        layer = FailingFiles(cut.layer(), number, errno=code, when=when)
        plays: list[LogHarness] = []
        failed += await play_until_failure(cut, layer, SETTINGS[policy], plays)
        if len(layer.calls) < number:
            break
        cut.kill()
        found = recover(cut.layer())
        if not plays:  # it could not even be opened
            assert not found
            continue
        recorder = plays[0].recorder
        failed_directly += plays[0].direct_writes.count(False)
        assert found in recorder.history[max(recorder.promised, plays[0].log.durable) :]
        # The next owner serves the recovered jobs, so they must now survive a power loss.
        recorder.promise(max(place for place, jobs in enumerate(recorder.history) if jobs == found))
        cut.check(recover, recorder.rule, limit=scaled(8, 40), seed=number)
    assert number > 40
    assert failed > 20 // stride
    assert (failed_directly > 10 // stride) == (policy == "direct")


@pytest.mark.row("tubes:H13")
async def test_failed_log_commits_nothing_more(autojump_clock: trio.abc.Clock) -> None:
    layer = FailingFiles(PowerCut().layer(), 3, errno=errno.EIO, only={"write"}, times=None)
    log, saved = open_at(layer, LogSettings("never", 4096))
    harness = LogHarness(log, saved)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(play_on, harness)
        with pytest.raises(LogFailed) as caught:
            await log.run(run_inline, harness.jobs)
        nursery.cancel_scope.cancel()
    assert "/data" in str(caught.value)
    assert isinstance(caught.value.__cause__, OSError)
    assert log.durable == 1 < log.position
    assert not await log.wait_for_space(100_000)
    with pytest.raises(LogFailed):
        await log.close()
    await log.close()
    await log.abort()


async def test_failed_direct_write_commits_nothing_more(autojump_clock: trio.abc.Clock) -> None:
    """The disk works again at once, but a later record would follow a gap."""
    layer = FailingFiles(PowerCut().layer(), 3, errno=errno.EIO, only={"write"})
    with pytest.RaisesGroup(LogFailed):
        async with playing(layer, SETTINGS["direct"]) as harness:
            await harness.put(b"good")
            await trio.sleep(1)
            await harness.put(b"bad")
            await harness.put(b"after")
            await trio.sleep(1)
    assert harness.direct_writes == [False]
    assert (harness.log.durable, harness.log.position) == (1, 3)


async def test_direct_write_that_outlasts_the_claim_is_not_committed(autojump_clock: trio.abc.Clock) -> None:
    fence, disk = Fence(1), SmallDisk(PowerCut().layer(), DIRECTORY, 100_000)
    fence.open_for(1000)
    with pytest.RaisesGroup(pytest.RaisesExc(LogFailed, check=lambda error: type(error.__cause__) is DirectoryLost)):
        async with playing(FencedFiles(disk.layer(), fence), SETTINGS["direct"]) as harness:
            await harness.put(b"good")
            await trio.sleep(1)
            disk.grow = lambda *_: fence.open_for(0)  # called during each write
            await harness.put(b"late")
            await trio.sleep(1)
    assert (harness.direct_writes, harness.log.durable) == ([False], 1)


async def play_on(harness: LogHarness) -> None:
    """Write one job successfully and fail on the next."""
    await harness.put(b"good")
    await harness.settled()
    await harness.put(b"bad")
    await trio.sleep_forever()
