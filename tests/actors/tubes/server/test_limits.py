"""Limits on memory, reserves and file descriptors, and running without Linux-only calls."""

import errno
import gc
import select
import socket
from contextlib import ExitStack

import pytest
import trio

from actors import StartFailed
from actors.testing import eventually
from actors.tubes import (
    GetAddresses,
    TubeClient,
    TubeRefused,
    TubesError,
    TubeServer,
    TubeSettings,
    TubeSettingsInvalid,
)
from actors.tubes._frontend._session import Session
from lifecycle import LocalFiles

from ._programs import running
from ._servers import outcome, serving
from .test_crashes import crash_owner, home_of

real_clock = pytest.mark.actor_system(real_clock=True)


async def test_max_memory_refuses_puts_until_jobs_are_deleted(actor_system, slots, caplog):
    async with serving(actor_system, slots, max_memory=3000) as served:
        client = await served.connect()
        for tube in served.apart(3):
            await client.use(tube)
            await client.put(bytes(600))
        with pytest.raises(TubeRefused, match="OUT_OF_MEMORY"):
            await client.put(b"")
        await crash_owner(served, home_of(served, tube))
        assert await outcome(client.put(b"")) is TubeRefused
        await client.delete(1)
        assert await client.put(bytes(600)) == 4
    assert caplog.text.count("(max_memory)") == 1


@pytest.mark.parametrize("failure", ["release", "timeout", "disconnect"])
async def test_max_reserves_buries_a_poison_job(actor_system, failure, caplog):
    async with serving(actor_system, max_reserves=2) as served:
        admin = await served.connect()
        job = await admin.put(b"", ttr=5)
        for expected in ("ready", "buried", "ready", "buried"):
            worker = await served.connect()
            await worker.reserve(0)
            if failure == "release":
                await worker.release(job)
            elif failure == "disconnect":
                await worker.aclose()
            await trio.sleep(6 if failure == "timeout" else 1)
            assert (await admin.stats_job(job))["state"] == expected
            served.check()
            await admin.kick(1)
    assert caplog.text.count("Buried job 1") == 2


@real_clock
async def test_a_restart_keeps_poison_jobs_buried_and_loads_jobs_over_max_memory(actor_system, tmp_path):
    async with serving(actor_system, directory=tmp_path, max_reserves=1) as served:
        client = await served.connect()
        await client.put(bytes(1000))
        await client.release((await client.reserve()).id)
    async with serving(actor_system, directory=tmp_path, max_memory=500) as served:
        client = await served.connect()
        assert (await client.peek_buried()).body == bytes(1000)
        assert await outcome(client.put(b"")) is TubeRefused


@pytest.mark.parametrize("name", ["max_memory", "max_reserves", "verbosity"])
def test_invalid_limits_are_refused(name):
    with pytest.raises(TubeSettingsInvalid, match=name):
        TubeSettings(directory=None, **{name: -1})


@real_clock
async def test_start_errors_are_public_and_explain_how_to_change_the_slot_count(actor_system, tmp_path):
    async with serving(actor_system, directory=tmp_path):
        with pytest.raises(StartFailed) as failed:
            await actor_system.spawn(TubeServer, TubeSettings(directory=tmp_path))
        assert isinstance(failed.value.cause, TubesError)
        assert "is in use by" in str(failed.value.cause)
    with pytest.raises(StartFailed) as failed:
        await actor_system.spawn(TubeServer, TubeSettings(2, tmp_path))
    assert isinstance(failed.value.cause, TubesError)
    assert "tubes import jobs.jsonl -b NEW --slots 2" in str(failed.value.cause)


@pytest.mark.system
async def test_idle_clients_and_a_large_backlog_leave_descriptors_for_the_log(tmp_path):
    async with running("-b", tmp_path, "-s", 65536, max_files=80) as program, await program.connect() as producer:
        with ExitStack() as idle:
            for _ in range(100):
                idle.enter_context(socket.create_connection(tuple(program.address.split(":"))))
            replies = await producer.exchange(40_000 * b"put 0 0 60 1\r\nx\r\n", 40_000)
            assert replies[-1] == b"INSERTED 40000\r\n"
            queued = await program.connect()
        async with queued:
            assert (await queued.reserve()).id == 1
        status, log = await program.end()
    assert (status, log.count("\n")) == (0, 1), log
    assert "Connection limit" in log
    async with running("-b", tmp_path, "-s", 65536, max_files=50) as program, await program.connect() as client:
        await client.exchange(20 * (b"put 0 0 60 60000\r\n%b\r\n" % bytes(60_000)), 20)
        assert (await client.stats())["current-jobs-ready"] == 40_020


@pytest.mark.parametrize("code", [errno.EMFILE, errno.EINVAL])
async def test_failing_accepts_never_disconnect_clients(actor_system, code, caplog):
    class Failing(socket.socket):
        def accept(self):
            raise OSError(code, "injected")

    with Failing() as listener:
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        with socket.create_connection(listener.getsockname()):
            async with serving(actor_system, listeners=(listener,)) as served:
                client = await served.connect()
                await trio.sleep(150)
                assert await client.put(b"") == 1
    assert caplog.text.count("Cannot accept") == 3


@real_clock
async def test_the_log_recovers_when_the_application_uses_up_all_descriptors(actor_system, tmp_path, monkeypatch):
    def exhausted(*_):
        raise OSError(errno.EMFILE, "injected")

    async def put():
        return await outcome(client.put(bytes(20_000))) is not TubeRefused

    async with serving(actor_system, directory=tmp_path, file_size=65536) as served:
        client = await served.connect()
        with monkeypatch.context() as patch:
            patch.setattr(LocalFiles, "create", exhausted)
            assert not all([await put() for _ in range(10)])
        await eventually(put, within=30)
        assert served.starts == [0]


@real_clock
async def test_disconnects_are_detected_without_epoll(actor_system, monkeypatch):
    async def waiting(count):
        return (await client.stats())["current-waiting"] == count

    monkeypatch.delattr(select, "epoll", raising=False)
    monkeypatch.delattr(socket, "TCP_INFO", raising=False)
    async with serving(actor_system, listen=(("127.0.0.1", 0),)) as served:
        (address,) = await served.ref.ask(GetAddresses())
        async with await TubeClient.connect(address) as client:
            async with await TubeClient.connect(address) as gone:
                await gone.exchange(b"reserve\r\n", 0)
                await eventually(lambda: waiting(1), within=30)
            await eventually(lambda: waiting(0), within=30)
            assert (await client.stats_job(await client.put(b"")))["reserves"] == 0


async def test_closed_connections_are_not_retained(served):
    client = await served.connect()
    await client.put(b"", ttr=3600)
    for _ in range(30):
        async with await served.connect() as worker:
            await worker.reserve()
    await trio.sleep(1)
    gc.collect()
    assert sum(type(found) is Session and found._server is served.state for found in gc.get_objects()) == 1


async def test_a_connection_watches_a_limited_number_of_tubes(served, caplog):
    client = await served.connect()
    await client.exchange(b"".join(b"watch t%d\r\n" % number for number in range(9998)), 9998)
    assert [await client.watch("last"), await client.watch("last")] == [10_000, 10_000]
    for _ in range(2):
        with pytest.raises(TubeRefused, match="at most 10000 tubes"):
            await client.watch("more")
    (warning,) = caplog.messages
    assert "at most 10000 tubes" in warning
    assert "more" not in await client.list_tubes()
    await client.ignore("last")
    assert await client.watch("more") == 10_000
