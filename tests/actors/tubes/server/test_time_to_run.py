"""The time to run starts when the worker gets the job, however long the server took to deliver it."""

import time
from collections import deque

import pytest
import trio

from actors.testing import eventually
from actors.tubes import GetAddresses, TubeClient, TubeServer, TubeSettings, TubeTimedOut
from actors.tubes._frontend._connection import StreamConnection
from actors.tubes._wal._log import SlotLog

from ._servers import outcome, serving, waiting


async def test_a_slow_start_does_not_shorten_the_time_to_run(served, monkeypatch):
    monkeypatch.setattr(StreamConnection, "waited", lambda _: 100.0)
    first, second = await served.connect(), await served.connect()
    job = await second.put(b"", ttr=10)
    await first.reserve()
    assert await outcome(second.reserve(9)) is TubeTimedOut
    assert (await second.reserve(2)).id == job


@pytest.mark.actor_system(real_clock=True)
async def test_a_slow_disk_does_not_shorten_the_time_to_run(actor_system, tmp_path, monkeypatch):
    write = SlotLog._write

    async def slow_write(self, *, sync):
        await trio.sleep(1.3)
        # The time to run starts inside `write`, when it commits, so a reading afterward would be too late.
        stalls_ended.append(trio.current_time())
        await write(self, sync=sync)

    stalls_ended = []
    monkeypatch.setattr(SlotLog, "_write", slow_write)
    async with serving(actor_system, directory=tmp_path) as served:
        producer, first, second = [await served.connect() for _ in range(3)]
        async with waiting(first.reserve()) as one, waiting(second.reserve()) as two:
            await producer.put(b"", ttr=1)
        assert one.result.id == two.result.id == 1
        assert trio.current_time() - stalls_ended[0] >= 1


@pytest.mark.actor_system(real_clock=True)
async def test_connecting_during_startup_does_not_shorten_a_later_delay(actor_system, tmp_path):
    arrivals = deque([time.monotonic() - 1000])
    server = await actor_system.spawn(
        lambda: TubeServer(TubeSettings(directory=None), listen=[(f"unix:{tmp_path}/s", 0)], arrivals=arrivals)
    )
    async with await TubeClient.connect(*await server.ask(GetAddresses())) as client:
        await eventually(lambda: not arrivals)
        assert (await client.stats_job(await client.put(b"", delay=500)))["state"] == "delayed"
