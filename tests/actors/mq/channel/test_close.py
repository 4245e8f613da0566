"""Closing an endpoint is idempotent and prompt, even if the store is down."""

import gc
import logging
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
import trio

from actors.mq import ChannelClosed, Consumer, Producer, open_channels
from tests._subprocess import collect
from tests.leases._recording import StoreLog

from .._clients import Process, SharedStores, all_payload_modes, consume, keys_of, numbers, own_lease, take

ROOT = Path(__file__).parents[4]

roles = pytest.mark.parametrize("role", ["producer", "consumer"])


async def open_(process: Process, role: str) -> Producer | Consumer:
    return await (process.kv.open_producer("frames") if role == "producer" else process.kv.open_consumer("frames"))


@roles
@pytest.mark.row("channels:A96")
async def test_concurrent_endpoint_closes_run_once(shared: SharedStores, role: str) -> None:
    log = StoreLog(shared.store)
    async with open_channels(log.store(shared.store.client("a"), "a"), payload=shared.payloads) as kv:
        endpoint = await (
            kv.open_producer("frames", retention=90) if role == "producer" else kv.open_consumer("frames", retention=90)
        )
        async with trio.open_nursery() as nursery:
            for _ in range(10):
                nursery.start_soon(endpoint.aclose)
        assert endpoint.is_closed
        assert log.calls.count(("a", "revoke")) == 1
        calls = len(log.calls)
        await endpoint.aclose()
        assert len(log.calls) == calls
        assert len(kv.children) == 0
        with pytest.raises(trio.Cancelled):
            with trio.CancelScope() as scope:
                scope.cancel()
                await endpoint.aclose()
                raise AssertionError("no checkpoint")
            raise trio.Cancelled._create(source="explicit")


@pytest.mark.parametrize("shared", ["fetched"], indirect=True)
@pytest.mark.row("channels:A97")
@pytest.mark.row("channels:A19")
@pytest.mark.parametrize("where", ["payload store", "full payload store", "coordination store"])
async def test_blocked_put_does_not_block_close(shared: SharedStores, a: Process, where: str) -> None:
    producer = await a.kv.open_producer("frames")
    if where == "payload store":
        shared.faulty.hang("put")
    elif where == "full payload store":
        shared.memory._max_bytes = 1000
    else:
        a.store.faults.next("commit", "slow", delay=1e6)
    ended: list[float] = []

    async def put() -> None:
        with pytest.raises(ChannelClosed):
            await producer.put(b"x" * 5000)
        ended.append(trio.current_time())

    async with trio.open_nursery() as nursery:
        nursery.start_soon(put)
        await trio.sleep(20)
        start = trio.current_time()
        await producer.aclose()
        assert trio.current_time() - start <= 1.1
    assert ended == [pytest.approx(start, abs=1.1)]


@pytest.mark.parametrize("shared", ["fetched"], indirect=True)
@pytest.mark.row("channels:A97")
async def test_blocked_get_does_not_block_close(shared: SharedStores, a: Process, b: Process) -> None:
    frames = await a.kv.open_consumer("frames")
    async with b.kv.producer("frames") as producer:
        await producer.put_many(numbers(3))
        shared.faulty.hang("get")
        async with trio.open_nursery() as nursery:

            async def get() -> None:
                with pytest.raises(ChannelClosed):
                    await frames.get()

            nursery.start_soon(get)
            await trio.sleep(20)
            start = trio.current_time()
            await frames.aclose()
        assert trio.current_time() - start <= 0.1
        async with b.kv.consumer("frames") as frames:
            assert await consume(frames, 3) == numbers(3)


@pytest.mark.actor_system(unread_failures=ZeroDivisionError)
@roles
@pytest.mark.row("channels:A98")
async def test_failed_close_can_be_retried(shared: SharedStores, a: Process, role: str) -> None:
    endpoint = await open_(a, role)
    a.store.faults.next("revoke", "error", error=ZeroDivisionError("a mistake in a store"), times=2)
    with pytest.raises(ZeroDivisionError):
        await endpoint.aclose()
    assert not endpoint.is_closed
    assert "open" in repr(endpoint)
    assert len(a.kv.children) == 1
    await endpoint.aclose()
    assert endpoint.is_closed
    assert len(a.kv.children) == 0
    assert own_lease(endpoint) not in shared.store.state().leases


@roles
@pytest.mark.row("channels:A99")
async def test_close_during_outage_warns_once_and_lets_the_lease_expire(
    shared: SharedStores, a: Process, b: Process, role: str, caplog: pytest.LogCaptureFixture
) -> None:
    async with b.kv.producer("frames"):
        endpoint = await open_(a, role)
        record = (keys_of(endpoint).producer if role == "producer" else keys_of(endpoint).consumer)(endpoint.member)
        a.store.partition(patience=30)
        start = trio.current_time()
        with caplog.at_level(logging.WARNING, logger="tenure.mq"):
            await endpoint.aclose()
        assert endpoint.is_closed
        assert trio.current_time() - start <= 3.1
        (warning,) = (entry for entry in caplog.records if entry.name == "tenure.mq")
        assert record in warning.getMessage()
        assert await shared.store.get(record) is not None
        await trio.sleep(91)
        assert await shared.store.get(record) is None
        a.store.heal()


@all_payload_modes
@pytest.mark.row("channels:A100")
async def test_garbage_collected_handle_lets_its_lease_expire(shared: SharedStores, b: Process) -> None:
    log = StoreLog(shared.store)
    store = log.store(shared.store.client("a"), "a")
    async with open_channels(store, payload=shared.payloads, inline=shared.inline) as kv, b.kv.producer("frames"):
        producer, frames = await kv.open_producer("frames"), await kv.open_consumer("frames")
        await producer.put_many(numbers(3))
        held = await take(frames, 1)
        channel, records = keys_of(frames), {producer.member, frames.member}
        deletes = len(log.deleted())
        del producer, frames, held
        gc.collect()
        await trio.sleep(1)
        assert len(kv.children) == 0
        left = await shared.keys(channel.roster)
        assert {key.rpartition("/")[2] for key in left} >= records
        await trio.sleep(91)
        left = await shared.keys(channel.roster)
        assert {key.rpartition("/")[2] for key in left} & records == set()
        assert len(log.deleted()) == deletes + 1  # its ready key, so that new messages avoid it
        assert ("a", "revoke") not in log.calls
        async with b.kv.consumer("frames") as frames:
            assert await consume(frames, 3) == numbers(3)


# -- Ctrl-C

PROGRAM = """
import trio
import trio.testing
from actors.mq import open_channels
from leases import MemoryStore
from tests.leases._recording import StoreLog

log = []

async def tell():
    await trio.testing.wait_all_tasks_blocked(0.1)
    print("waits", flush=True)

async def main():
    store = MemoryStore()
    log.append(StoreLog(store))
    async with open_channels(log[0].store(store, "kv")) as kv, kv.consumer("frames", retention=90) as frames:
        trio.lowlevel.spawn_system_task(tell)
        await frames.get()

try:
    trio.run(main)
finally:
    print("ended", log[0].calls.count(("kv", "revoke")), flush=True)
"""


def restore_sigint() -> None:
    """Restore SIGINT handling, which a shell disables for background jobs."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)


@pytest.mark.row("channels:A106")
def test_sigint_stops_a_program_blocked_in_get() -> None:
    with subprocess.Popen(
        [sys.executable, "-c", PROGRAM],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        cwd=ROOT,
        env={**os.environ, "PYTHONPATH": str(ROOT)},
        preexec_fn=restore_sigint,
    ) as program:
        assert program.stdout is not None
        try:
            assert program.stdout.readline() == "waits\n"
            program.send_signal(signal.SIGINT)
            _, out, errors = collect(program, timeout=30)
        finally:
            program.kill()
    assert out == "ended 1\n", errors
    assert errors.endswith("KeyboardInterrupt\n")
    assert program.returncode == -signal.SIGINT  # exit status 130 in a shell
