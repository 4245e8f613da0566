"""Whatever call fails, and however far it gets: what was promised is found by the next owner, and stays."""

from __future__ import annotations

import errno
from typing import Literal

import pytest
import trio

from actors.testing import FailingFiles, PowerCut
from actors.tubes import LogFailed
from actors.tubes._wal._settings import LogSettings

from ._logs import Play, at_once, open_at, playing
from .test_power_cut import recover, work

SETTINGS = LogSettings("always", 4096)


async def play_until_failure(cut: PowerCut, layer: FailingFiles, plays: list[Play]) -> bool:
    """Work; true if the log has failed."""
    cause: BaseException | None = None
    try:
        async with playing(layer, SETTINGS, cut=cut) as play:
            plays.append(play)
            with trio.move_on_after(60):  # nobody is told anything more when the log has failed
                await work(play, 40)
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
async def test_a_call_that_fails(
    code: int, when: Literal["before", "torn", "after"], autojump_clock: trio.abc.Clock
) -> None:
    failed = number = 0
    while True:
        number += 1
        cut = PowerCut()
        layer = FailingFiles(cut.layer(), number, errno=code, when=when)
        plays: list[Play] = []
        failed += await play_until_failure(cut, layer, plays)
        if len(layer.calls) < number:
            break
        cut.kill()
        found = recover(cut.layer())
        if not plays:  # it could not even be opened
            assert not found
            continue
        witness = plays[0].witness
        assert found in witness.history[witness.promised :]
        # The next owner acts on what it has found: a power cut must not take it back any more.
        witness.promise(max(place for place, jobs in enumerate(witness.history) if jobs == found))
        cut.check(recover, witness.rule, limit=40, seed=number)
    assert number > 40
    assert failed > 20


@pytest.mark.row("tubes:H13")
async def test_a_log_that_has_failed_promises_nothing_more(autojump_clock: trio.abc.Clock) -> None:
    layer = FailingFiles(PowerCut().layer(), 3, errno=errno.EIO, only={"write"}, times=None)
    log, saved = open_at(layer, LogSettings("never", 4096))
    play = Play(log, saved)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(play_on, play)
        with pytest.raises(LogFailed) as caught:
            await log.run(at_once, play.jobs)
        nursery.cancel_scope.cancel()
    assert "/data" in str(caught.value)
    assert isinstance(caught.value.__cause__, OSError)
    assert log.durable == 1 < log.position
    assert not await log.make_room(100_000)
    with pytest.raises(LogFailed):
        await log.close()
    await log.close()
    await log.give_up()


async def play_on(play: Play) -> None:
    """One job is written, the next one is not."""
    await play.put(b"good")
    await play.settled()
    await play.put(b"bad")
    await trio.sleep_forever()
