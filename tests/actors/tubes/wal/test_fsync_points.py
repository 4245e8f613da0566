"""Short histories in which one particular fsync of the log decides what a power loss leaves."""

import pytest
import trio

from actors.testing import PowerCut, run_virtual
from actors.tubes import LogDamaged
from actors.tubes._datadir._fence import Fence, FencedFiles
from actors.tubes._wal._settings import LogSettings
from tests.lifecycle._layers import without

from ._logs import all_kept, open_at, playing

ALWAYS, NEVER = LogSettings("always", 4096), LogSettings("never", 4096)


@pytest.fixture(autouse=True)
def virtual_time(request):
    request.node.add_marker(pytest.mark.trio(run=run_virtual), append=False)


def recover(layer):
    log, saved = open_at(layer, NEVER)
    log._close_files()
    return all_kept(saved)


def states_after_an_acknowledgment(cut):
    states = [state for state in cut.states(limit=150) if state.acknowledged]
    assert states
    return states


async def leave_two_obsolete_segments(harness):
    """The second segment records the deletion of a job in the first, so the first must not outlive it."""
    jobs = []
    for number in range(6):
        jobs.append(await harness.put(b"%d" % number * 1500))
        if number == 2:
            harness.store.delete(harness.guest, jobs.pop(0).id)
        await harness.settled()
    for job in jobs[:-1]:
        harness.store.delete(harness.guest, job.id)
    await harness.settled()
    await trio.sleep(1)


@pytest.mark.parametrize("settings", [ALWAYS, NEVER], ids=["always", "never"])
async def test_power_loss_while_segments_are_sealed_and_deleted(settings):
    cut = PowerCut(block=2048)
    async with playing(cut.layer(), settings, cut=cut) as harness:
        await leave_two_obsolete_segments(harness)
        assert harness.log.stats.oldest > 2
    cut.check(recover, harness.recorder.rule, limit=200)


async def test_power_loss_keeps_the_jobs_that_compaction_relocates():
    cut = PowerCut(block=2048)
    async with playing(cut.layer(), NEVER) as harness:
        await harness.put(b"old")
    (old,) = recover(cut.layer())
    cut.acknowledge("old")
    async with playing(cut.layer(), NEVER) as harness:
        while not harness.log.stats.moved:
            harness.store.delete(harness.guest, (await harness.put(bytes(1500))).id)
            await harness.settled()
        await trio.sleep(1)
        assert harness.log.stats.oldest > 1
    assert all(old in recover(state.layer()) for state in states_after_an_acknowledgment(cut))


@pytest.mark.parametrize("left", ["new segment", "job", "obsolete segments"])
async def test_recovery_makes_durable_what_a_killed_server_left(left):
    cut = PowerCut(block=128 if left == "new segment" else 2048)
    skipped = ["remove"] if left == "obsolete segments" else ["sync", "sync_directory"]
    async with playing(without(cut.layer(), *skipped), NEVER) as harness:
        if left == "job":
            await harness.put(b"job")
        elif left == "obsolete segments":
            await leave_two_obsolete_segments(harness)
    if left == "obsolete segments":
        cut.acknowledge(0)
    async with playing(cut.layer(), ALWAYS, cut=cut) as harness:
        cut.acknowledge(0)  # Clients can now see the recovered jobs.
        await harness.put(b"next" * 50)
    for state in states_after_an_acknowledgment(cut):
        assert harness.recorder.rule(state, recover(state.layer())), state


async def test_power_loss_after_a_failover_loses_nothing():
    cut, fence = PowerCut(), Fence(1)
    fence.open_for(1000)
    async with playing(cut.layer(), ALWAYS) as harness:
        await harness.put(b"before")
    cut.acknowledge(0)
    async with playing(FencedFiles(cut.layer(), fence), ALWAYS, cut=cut) as harness:
        await harness.put(b"after")
    for state in states_after_an_acknowledgment(cut):
        assert harness.recorder.rule(state, recover(state.layer())), state


async def test_damage_after_a_clean_stop_and_a_power_loss_is_not_taken_for_a_torn_write():
    cut = PowerCut()
    async with playing(cut.layer(), NEVER, cut=cut) as harness:
        await harness.put(b"precious")
    for state in states_after_an_acknowledgment(cut):
        layer = state.layer()
        ((path, offset),) = [(path, data.find(b"precious")) for path, data in state.files.items() if b"prec" in data]
        with layer.open(path, write=True) as file:
            file.write(b"X", offset)
        with pytest.raises(LogDamaged):
            recover(layer)
