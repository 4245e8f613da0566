"""A reply leaves only after its own fsync, and only while the server holds its claim."""

import os
import socket
import threading

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from actors.testing import eventually, open_test_system
from actors.tubes import TubeClient, TubeDisconnected
from actors.tubes._datadir._fence import Fence

from ._programs import LONGEST
from ._servers import outcome, serving


async def test_reply_is_not_released_by_the_fsync_of_an_earlier_put(tmp_path, monkeypatch):
    sync, permits, syncs = os.fdatasync, threading.Semaphore(0), []

    def sync_when_permitted(descriptor):
        if "/log." in os.readlink(f"/proc/self/fd/{descriptor}"):
            syncs.append(descriptor)
            assert permits.acquire(timeout=LONGEST)
        sync(descriptor)

    async with open_test_system() as system, serving(system, directory=tmp_path, sync="always") as served:
        one, two = await served.connect(), await served.connect()
        assert (await one.put(b"warm up"), await two.put(b"warm up")) == (1, 2)
        monkeypatch.setattr(os, "fdatasync", sync_when_permitted)
        answered = []

        async def put(client, body):
            await client.put(body)
            answered.append(body)

        async with trio.open_nursery() as nursery:
            try:
                nursery.start_soon(put, one, b"first")
                await eventually(lambda: len(syncs) == 1, within=LONGEST)
                nursery.start_soon(put, two, b"second")
                await eventually(lambda: 4 in served.jobs(), within=LONGEST)
                permits.release()
                await eventually(lambda: len(syncs) == 2, within=LONGEST)
                await wait_all_tasks_blocked()
                assert answered == [b"first"]
            finally:
                permits.release(10)


@pytest.fixture
def listener():
    with socket.create_server(("127.0.0.1", 0)) as made:
        yield made


@pytest.mark.parametrize("transport", ["stream", "socket"])
async def test_server_that_lost_its_claim_sends_no_reply_and_stops_cleanly(tmp_path, listener, transport):
    fence = Fence(1)
    fence.open_for(1000)
    address = listener.getsockname()
    # A periodic fsync of the put could come after the loss of the claim, and would rightly fail.
    async with (
        open_test_system() as system,
        serving(system, directory=tmp_path, sync="always", fence=fence, listeners=(listener,)) as served,
        await served.connect() if transport == "stream" else TubeClient(await trio.open_tcp_stream(*address)) as client,
    ):
        job = await client.put(b"job")
        fence.open_for(0)
        assert await outcome(client.peek(job)) is TubeDisconnected
