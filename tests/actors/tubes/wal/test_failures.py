"""Committed changes survive a failure at any point of any file operation."""

from __future__ import annotations

import errno
from itertools import count
from typing import Literal

import pytest
import trio

from actors.testing import FailingFiles, PowerCut
from actors.tubes import LogFailed
from actors.tubes._wal._settings import LogSettings
from tests._scale import scaled
from tests.lifecycle._metadata import run_inline

from ._logs import LogHarness, open_at, playing
from .test_power_cut import recover, work

SETTINGS = LogSettings("always", 4096)


async def play_until_failure(cut: PowerCut, layer: FailingFiles, plays: list[LogHarness]) -> bool:
    """Run a workload and return whether the log failed."""
    cause: BaseException | None = None
    try:
        async with playing(layer, SETTINGS, cut=cut) as harness:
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
async def test_committed_changes_survive_any_io_failure(
    code: int, when: Literal["before", "torn", "after"], autojump_clock: trio.abc.Clock
) -> None:
    failed = 0
    stride = scaled(3, 1)
    for number in count(1 + code % stride, stride):  # the two error codes start at different operations
        cut = PowerCut()
        layer = FailingFiles(cut.layer(), number, errno=code, when=when)
        plays: list[LogHarness] = []
        failed += await play_until_failure(cut, layer, plays)
        if len(layer.calls) < number:
            break
        cut.kill()
        found = recover(cut.layer())
        if not plays:  # it could not even be opened
            assert not found
            continue
        recorder = plays[0].recorder
        assert found in recorder.history[recorder.promised :]
        # The next owner serves the recovered jobs, so they must now survive a power loss.
        recorder.promise(max(place for place, jobs in enumerate(recorder.history) if jobs == found))
        cut.check(recover, recorder.rule, limit=scaled(8, 40), seed=number)
    assert number > 40
    assert failed > 20 // stride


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


async def play_on(harness: LogHarness) -> None:
    """Write one job successfully and fail on the next."""
    await harness.put(b"good")
    await harness.settled()
    await harness.put(b"bad")
    await trio.sleep_forever()
