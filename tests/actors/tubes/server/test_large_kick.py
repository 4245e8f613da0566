"""A kick of many jobs runs in steps between the commands of other clients."""

import pytest
import trio

from actors import open_system
from actors.tubes import TubesError
from actors.tubes._job_store import _executor, _large_kick
from tests.actors.tubes.job_store._harness import MemoryJournal, StoreHarness

from ._servers import outcome, serving
from .test_crashes import crash_owner

JOBS = 300


@pytest.fixture(autouse=True)
def short_steps(monkeypatch):
    for module in (_executor, _large_kick):
        monkeypatch.setattr(module, "KICK_STEP", 2)


async def with_delayed_jobs(served):
    client = await served.connect()
    for _ in range(JOBS):
        await client.put(b"", delay=3600)
    return client


async def until_first_step(served):
    while "ready" not in served.jobs().values():  # noqa: ASYNC110 (polls once per step)
        await trio.lowlevel.checkpoint()


async def test_other_clients_are_served_during_a_kick(served):
    client, other = await with_delayed_jobs(served), await served.connect()

    async def kick():
        assert await client.kick(JOBS - 1) == JOBS - 1

    async with trio.open_nursery() as nursery:
        nursery.start_soon(kick)
        assert (await other.reserve()).id == 1
        assert (await other.stats_tube("default"))["current-jobs-delayed"] > 1
    stats = await other.stats()
    assert (stats["current-jobs-delayed"], stats["cmd-kick"]) == (1, 1)
    served.check()


async def test_pipelined_commands_keep_their_order(served):
    await with_delayed_jobs(served)
    ours, theirs = trio.testing.memory_stream_pair()
    await served.connect(ours, theirs)
    await ours.send_all(b"delete 1\r\nkick 9\r\nkick 999\r\npeek-delayed\r\nquit\r\n")
    replies = b"".join([data async for data in ours])
    assert replies == b"DELETED\r\nKICKED 9\r\nKICKED %d\r\nNOT_FOUND\r\n" % (JOBS - 10)


async def test_owner_crash_fails_the_kick_and_loses_no_job(served):
    client = await with_delayed_jobs(served)

    async def crash():
        await until_first_step(served)
        await crash_owner(served, served.state.slot_of(b"default"))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(crash)
        assert issubclass(await outcome(client.kick(JOBS)), TubesError)
    assert (len(served.jobs()), set(served.jobs().values())) == (JOBS, {"ready", "delayed"})
    served.check()


@pytest.mark.parametrize("stops_early", [False, True])
async def test_kicked_jobs_are_ready_after_a_restart(tmp_path, stops_early):
    settings = {"directory": tmp_path, "sync": "never"}
    async with open_system() as system:
        async with trio.open_nursery() as nursery, serving(system, **settings) as served:
            client = await with_delayed_jobs(served)
            if stops_early:
                nursery.start_soon(outcome, client.kick(JOBS))
                await until_first_step(served)
            else:
                assert await client.kick(JOBS) == JOBS
        async with serving(system, **settings) as restarted:
            assert restarted.jobs() == served.jobs()
    assert system.report.is_healthy()


@pytest.mark.parametrize(
    ("event", "reply"), [("bury", b"KICKED 5\r\n"), ("delete", b"KICKED 4\r\n"), ("full", b"KICKED 2\r\n")]
)
def test_kick_is_limited_to_the_jobs_buried_at_its_start(event, reply):
    harness = StoreHarness(MemoryJournal())
    harness.arrive("worker")
    tube = harness.store.tubes[b"default"]

    def bury(number):
        harness.say("worker", b"reserve-job %d" % number)
        harness.say("worker", b"bury %d 0" % number)

    for _ in range(6):
        harness.say("worker", b"put 0 60 9", b"")
    for number in range(1, 6):
        bury(number)
    kick = _large_kick.LargeKick(harness.store, tube, 100)
    kick.step()
    if event == "bury":
        bury(1)
    elif event == "delete":
        harness.say("worker", b"delete 5")
    else:
        harness.journal.is_full = True
        refused = _large_kick.LargeKick(harness.store, tube, 100)
        refused.step()
        assert refused.reply() == b"OUT_OF_MEMORY\r\n"
    while kick.remaining:
        kick.step()
    assert (kick.reply(), tube.delays) == (reply, 1)
    harness.check()
