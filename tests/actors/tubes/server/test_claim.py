"""Failover and fencing of a data directory on shared storage."""

import os
import signal
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
import trio

from actors.testing import eventually, open_test_system
from actors.tubes import TubeClient, TubeDisconnected, TubeJob, TubeSettings, TubeSettingsInvalid, claim_slots
from actors.tubes._datadir._claim import _hold
from actors.tubes._datadir._fence import Fence
from leases import ClaimLost, MemoryClient, MemoryStore, open_leases
from tests.leases._etcd import EtcdServer

from ._programs import LONGEST, children_of, running
from ._servers import Served, outcome, serving


@asynccontextmanager
async def machine(store: MemoryClient, directory: Path, slots: int) -> AsyncIterator[Served]:
    """Run a server on a simulated machine once it holds the claim."""
    settings = TubeSettings(slots=slots, directory=directory)
    async with (
        open_leases(store) as leases,
        claim_slots(leases, settings, ttl=1) as claimed,
        open_test_system(unhealthy=True) as system,
        serving(system, slots, directory=directory, fence=claimed.fence) as served,
    ):
        yield served


async def test_failover_preserves_acknowledged_jobs(
    tmp_path: Path, slots: int, caplog: pytest.LogCaptureFixture
) -> None:
    async with MemoryStore() as store, trio.open_nursery() as nursery:
        first, ended = store.client("first"), trio.Event()
        clients: list[TubeClient] = []

        async def serve_first() -> None:
            with pytest.raises(ClaimLost):
                async with machine(first, tmp_path, slots) as served:
                    clients.append(await served.connect())
                    await trio.sleep_forever()
            ended.set()

        nursery.start_soon(serve_first)
        await eventually(lambda: clients, within=LONGEST)
        (client,) = clients
        jobs = [await client.put(b"%d" % number) for number in range(10)]
        assert (await client.reserve(0)).id == jobs[0]
        with trio.move_on_after(0.3):
            async with machine(store.client("hasty"), tmp_path, slots):
                pytest.fail("there are two")
        assert f"claimed by process {os.getpid()} on " in caplog.text
        first.partition()
        async with machine(store.client("second"), tmp_path, slots) as served:
            assert ended.is_set()
            assert await outcome(client.put(b"late")) is TubeDisconnected
            other = await served.connect()
            assert [(await other.reserve(0)).id for _ in jobs] == jobs
            assert await other.put(b"") > jobs[-1]


@pytest.mark.parametrize("cut_off_after", [0.0, 0.3, 7.45])
async def test_a_fence_is_closed_before_the_next_one_opens(
    cut_off_after: float, tmp_path: Path, autojump_clock: trio.abc.Clock
) -> None:
    async with MemoryStore() as store, trio.open_nursery() as nursery:
        first, seen, ends = store.client("first"), list[Fence](), list[float]()

        async def hold_first() -> None:
            with pytest.raises(ClaimLost):
                async with open_leases(first) as leases, _hold(leases, "tubes/x", tmp_path, 1) as fence:
                    seen.append(fence)
                    await trio.sleep_forever()
            ends.append(trio.current_time())

        nursery.start_soon(hold_first)
        await trio.sleep(0.1 + cut_off_after)
        assert seen[0].is_open()
        first.partition()
        async with open_leases(store.client("second")) as leases, _hold(leases, "tubes/x", tmp_path, 1) as fence:
            assert (seen[0].is_open(), fence.is_open()) == (False, True)
            assert seen[0].token < fence.token
            assert ends[0] < trio.current_time()
        assert not fence.is_open()


async def test_writes_after_claim_expiry_do_not_reach_the_log(tmp_path: Path, slots: int) -> None:
    """Simulate a server that was suspended between its fence check and a write, and resumes after failover."""
    old, new, newest = (Fence(token) for token in (5, 7, 9))
    for fence in (old, new, newest):
        fence.open_for(1000)
    settings: dict[str, Any] = {"directory": tmp_path, "sync": "always"}
    async with open_test_system() as one, open_test_system() as two:
        async with serving(one, slots, fence=old, **settings) as before:
            client, other = await before.connect(), await before.connect()
            kept = await client.put(b"kept")
            old.open_for(0)
            assert await outcome(other.reserve(0)) is TubeDisconnected
            async with serving(two, slots, fence=new, **settings) as after:
                worker = await after.connect()
                assert await worker.reserve(0) == TubeJob(kept, b"kept")
                old.open_for(1000)
                for number in range(20):
                    await client.put(b"lost")
                    last = await worker.put(b"%d" % number)
                await client.delete(kept)
        async with serving(two, slots, fence=newest, **settings) as served:
            worker = await served.connect()
            assert [(await worker.reserve(0)).body for _ in range(21)] == [b"kept", *(b"%d" % n for n in range(20))]
            assert await worker.put(b"") == last + 1


async def test_claim_requires_a_directory() -> None:
    async with open_leases("embedded:") as leases:
        with pytest.raises(TubeSettingsInvalid):
            async with claim_slots(leases, TubeSettings(directory=None)):
                pass


async def test_etcd_failover_fences_a_suspended_server(tmp_path: Path, etcd_default: EtcdServer) -> None:
    """The first server is killed. The second, a multiprocess one, is suspended beyond its lease."""
    claimed = ("-b", tmp_path, "-f0", "--slots", 2, "--claim-in", etcd_default.url("tubes"), "--claim-ttl", 5)
    async with running(*claimed) as first, await first.connect() as client:
        jobs = [await client.put(b"%d" % number) for number in range(20)]
        async with running(*claimed, "--processes") as second:
            with pytest.raises(OSError):
                await TubeClient.connect(second.address)
            await first.end(signal.SIGKILL)
            async with await second.connect() as client, await second.connect() as worker:
                await client.delete(jobs.pop(0))
                jobs.append(await client.put(b"more"))
                assert (await worker.reserve(0)).id == jobs[0]
                async with running(*claimed) as third:
                    pids = [second.process.pid, *children_of(second.process.pid).values()]
                    for pid in pids:
                        os.kill(pid, signal.SIGSTOP)
                    await client._stream.send_all(b"put 0 0 60 4\r\nlate\r\n")
                    await worker._stream.send_all(b"delete %d\r\nreserve\r\n" % jobs[0])
                    async with await third.connect() as last:
                        assert [(await last.reserve(0)).id for _ in jobs] == jobs
                        for pid in pids:
                            os.kill(pid, signal.SIGCONT)
                        for late in (client, worker):
                            with trio.fail_after(LONGEST):
                                assert await outcome(late._stream.receive_some()) in (b"", trio.BrokenResourceError)
                        status, errors = await second.ended()
                        assert (status, "was lost" in errors) == (1, True), errors
                        assert await last.put(b"") > jobs[-1]
                        for job in jobs:
                            await last.delete(job)
                        assert (await last.stats())["current-jobs-ready"] == 1
                    assert (await third.end())[0] == 0
