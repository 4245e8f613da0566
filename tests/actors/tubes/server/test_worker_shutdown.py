"""A `TubeWorker` whose server is an actor of the same system, at a shutdown."""

import pytest
import trio
from trio.testing import memory_stream_pair

from actors import Child, Request, one_for_one, open_system
from actors.tubes import Connect, TubeClient, TubeServer, TubeSettings, TubeWorker


async def spawned(system, server, worker):
    await system.spawn(worker)


async def spawned_with_needs(system, server, worker):
    await system.spawn(worker, needs=[server.child("server", TubeServer)])


async def supervised_with_needs(system, server, worker):
    await system.supervise(one_for_one(), Child(worker), needs=[server.child("server", TubeServer)])


async def after_the_server(system, server, worker):
    await server.start(Child(worker))


@pytest.fixture
def shut_down(monkeypatch):
    async def run(start, *, seconds=3, ttr=60, within=30):
        """Shut down during a job. Return whether the server has deleted it, and the shutdown is healthy."""
        deleted, delete = [], TubeClient.delete

        async def handle(job):
            await trio.sleep(seconds)

        async def connect(_):
            ours, theirs = memory_stream_pair()
            await server.child("server", TubeServer).ask(Connect(theirs))
            return TubeClient(ours)

        async def record(client, number):
            await delete(client, number)
            deleted.append(number)

        with monkeypatch.context() as patch:
            patch.setattr(TubeClient, "connect", connect)
            patch.setattr(TubeClient, "delete", record)
            async with open_system(shutdown_within=within) as system:
                server = await system.supervise(
                    one_for_one(), Child(TubeServer, TubeSettings(directory=None), name="server")
                )
                job = await (await connect(None)).put(b"", ttr=ttr)
                await start(system, server, TubeWorker("127.0.0.1:1", "default", handle))
                await trio.sleep(0.1)
        return deleted == [job] and system.report.is_healthy()

    return run


@pytest.mark.parametrize("start", [spawned, spawned_with_needs, supervised_with_needs, after_the_server])
@pytest.mark.parametrize("ttr", [3, 60])
async def test_server_stays_open_for_the_job_of_a_worker(autojump_clock, shut_down, caplog, start, ttr):
    assert await shut_down(start, ttr=ttr)
    assert not caplog.messages


async def test_remedy_is_also_logged_if_a_touch_notices_the_disconnection(autojump_clock, shut_down, caplog):
    assert not await shut_down(spawned, seconds=27, ttr=3)
    assert "lost its reservation" in caplog.text
    assert "raise shutdown_within" in caplog.text


async def test_remedy_for_a_job_that_outlasts_the_cutoff_works(autojump_clock, shut_down, caplog):
    assert not await shut_down(spawned_with_needs, seconds=25)
    assert "keep it open for the whole job: raise shutdown_within" in caplog.text
    caplog.clear()
    assert await shut_down(spawned_with_needs, seconds=25, within=60)
    assert not caplog.messages


async def test_job_that_an_actor_refuses_in_a_shutdown_is_not_buried(autojump_clock, monkeypatch, caplog):
    class Step(Request[None]):
        pass

    async def idle(inbox):
        async for _ in inbox:
            pass

    async def handle(job):
        await trio.sleep(25)
        await recipient.ask(Step())

    async def connect(_):
        ours, theirs = memory_stream_pair()
        await server.ask(Connect(theirs))
        return TubeClient(ours)

    monkeypatch.setattr(TubeClient, "connect", connect)
    async with open_system(name="server") as outer:
        server = await outer.spawn(TubeServer, TubeSettings(directory=None))
        client = await connect(None)
        job = await client.put(b"")
        async with open_system() as system:
            recipient = await system.spawn(idle)
            await system.spawn(TubeWorker("127.0.0.1:1", "default", handle, max_deliveries=1))
            await trio.sleep(0.1)
        assert (await client.stats_job(job))["state"] == "ready"
    assert "so the job returns to its queue. Cause: ActorStopped" in caplog.text


async def test_disconnection_outside_a_shutdown_gets_no_remedy(actor_system, monkeypatch, caplog):
    async def refuse(_):
        raise ConnectionRefusedError

    monkeypatch.setattr(TubeClient, "connect", refuse)
    worker = await actor_system.spawn(TubeWorker("127.0.0.1:1", "default", trio.sleep))
    await trio.sleep(1)
    await worker.stop()
    (message,) = caplog.messages
    assert message.endswith("ConnectionRefusedError(). Reconnecting.")
