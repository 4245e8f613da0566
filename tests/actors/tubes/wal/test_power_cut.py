"""Power loss at every point under each fsync policy, plus injected bugs that these checks must detect."""

from random import Random

import pytest
import trio

from actors.testing import PowerCut, PowerCutFailed
from actors.tubes._wal._log import SlotLog
from actors.tubes._wal._settings import LogSettings
from lifecycle import FileLayer
from tests._scale import scaled
from tests.lifecycle._layers import without

from ._logs import Kept, LogHarness, all_kept, open_at, playing

SETTINGS = {
    "always": LogSettings("always", 4096),
    "seconds": LogSettings(0.5, 4096),
    "never": LogSettings("never", 4096),
    "direct": LogSettings(0.5, 4096, may_block=True),
}


def recover(layer: FileLayer) -> frozenset[Kept]:
    """Return the jobs that a restarted owner recovers."""
    log, saved = open_at(layer, SETTINGS["always"])
    log._close_files()
    return all_kept(saved)


async def work(harness: LogHarness, steps: int, seed: int = 0) -> None:
    """Change a few jobs at random, so that segments are created and deleted."""
    dice = Random(seed)
    store, guest = harness.store, harness.guest
    for _ in range(steps):
        held = list(guest.reserved)
        match dice.randrange(7):
            case 0 | 1:
                await harness.offer(dice.randbytes(dice.randrange(300)), tube=dice.choice((b"a", b"b")))
            case 2:
                await harness.offer(b"later", delay=dice.randrange(10_000, 20_000))
            case 3 if held:
                store.release(guest, held[0], dice.randrange(9), dice.choice((0, 10_000)))
            case 4 if held:
                store.bury(guest, held[0], 5)
            case 5 if len(store.jobs) > 5:
                store.delete(guest, dice.choice(list(store.jobs)))
            case _:
                store.reserve(guest)
        if dice.random() < 0.5:
            await harness.settled()


async def run(
    cut: PowerCut, policy: str, layer: FileLayer | None = None, steps: int = 120, *, close: bool = True
) -> LogHarness:
    settings = SETTINGS[policy]
    async with playing(cut.layer() if layer is None else layer, settings, cut=cut) as harness:
        if isinstance(settings.sync, str):
            await work(harness, steps)
        else:
            for number in range(6):
                await work(harness, steps // 6, number)
                await harness.settled()
                noted = harness.log.position
                await trio.sleep(0.6)  # the fsync must happen without further writes
                harness.recorder.promise(noted)
    assert (len(harness.direct_writes) > steps // 4) == settings.may_block
    return harness


@pytest.mark.row("tubes:H13")
@pytest.mark.parametrize("policy", SETTINGS)
async def test_power_loss_respects_the_fsync_policy(policy: str, autojump_clock: trio.abc.Clock) -> None:
    cut = PowerCut()
    harness = await run(cut, policy)
    assert recover(cut.layer()) == harness.recorder.history[-1]
    assert harness.log.stats.oldest > 1  # segments were deleted
    report = cut.check(recover, harness.recorder.rule, limit=scaled(75, 1200), again=1)
    assert report.states > scaled(50, 800)


@pytest.mark.row("tubes:H13")
async def test_writes_survive_a_process_crash_without_fsync(autojump_clock: trio.abc.Clock) -> None:
    for policy in SETTINGS:
        cut = PowerCut()
        async with playing(cut.layer(), SETTINGS[policy]) as harness:
            await work(harness, 150)
            await harness.settled()
            expected = harness.recorder.history[-1]
            cut.kill()
            assert recover(cut.layer()) == expected
            assert bool(harness.direct_writes) == SETTINGS[policy].may_block
            await harness.log.abort()


# Injected bugs.


async def found_out(cut: PowerCut, harness: LogHarness) -> None:
    assert recover(cut.layer()) == harness.recorder.history[-1]  # without a power cut all is well
    with pytest.raises(PowerCutFailed):
        cut.check(recover, harness.recorder.rule, limit=2000)


@pytest.mark.parametrize("policy", SETTINGS)
@pytest.mark.parametrize("forgotten", ["sync", "sync_directory"])
async def test_missing_fsync_is_detected(policy: str, forgotten: str, autojump_clock: trio.abc.Clock) -> None:
    cut = PowerCut()
    await found_out(cut, await run(cut, policy, without(cut.layer(), forgotten)))


async def test_acknowledgment_before_fsync_is_detected(autojump_clock: trio.abc.Clock) -> None:
    cut = PowerCut()
    async with playing(cut.layer(), SETTINGS["never"], cut=cut) as harness:
        harness.log.on_commit = lambda: harness.recorder.promise(harness.log.durable)
        await work(harness, 60)
    await found_out(cut, harness)


async def test_missing_periodic_fsync_is_detected(
    monkeypatch: pytest.MonkeyPatch, autojump_clock: trio.abc.Clock
) -> None:
    async def do_nothing(*args: object) -> None:
        pass

    monkeypatch.setattr(SlotLog, "_sync_periodically", do_nothing)
    cut = PowerCut()
    await found_out(cut, await run(cut, "seconds"))


@pytest.mark.parametrize("policy", ["seconds", "never"])
async def test_premature_segment_deletion_is_detected(
    policy: str, monkeypatch: pytest.MonkeyPatch, autojump_clock: trio.abc.Clock
) -> None:
    """The bug deletes segments before their relocated jobs are fsynced."""
    make_durable = SlotLog._make_durable

    async def later(log: SlotLog, wanted: int) -> bool:
        return bool(log._segments.obsolete and not log._is_closing) or await make_durable(log, wanted)

    monkeypatch.setattr(SlotLog, "_make_durable", later)
    cut = PowerCut()
    async with playing(cut.layer(), SETTINGS[policy], cut=cut) as harness:
        for number in range(12):
            await harness.put(b"precious", delay=10_000)
            await harness.settled()
            await trio.sleep(0.6)
            harness.recorder.promise(harness.log.position)  # by a sync that has nothing to do with the removal
            await work(harness, 40, number)
    await found_out(cut, harness)
