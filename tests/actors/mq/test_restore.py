"""Open producers, consumers and workers go on after the store is restored from a backup."""

import math
import shutil
from concurrent.futures import ThreadPoolExecutor

import pytest
import trio

from actors import Child, one_for_one
from actors.mq import ChannelClosed, ChannelWorker, open_channels
from actors.mq._channel._membership import ChannelMembership
from actors.testing import open_test_system
from leases import NO_LEASE, open_store
from tests.leases._etcd import EtcdServer
from tests.leases._restore import AFTERMATHS, MemoryBackup

from ._clients import consume, numbers, take

aftermaths = pytest.mark.parametrize("aftermath", AFTERMATHS)


async def drain(consumer):
    """Acknowledge messages until none has arrived for a while, and return their payloads."""
    found = []
    while True:
        with trio.move_on_after(10) as waited:
            message = await consumer.get()
        if waited.cancelled_caught:
            return found
        found.append(message.payload)
        await message.ack()


async def assert_capacity(producer, capacity):
    before = producer.snapshot().put
    with trio.move_on_after(10):
        await producer.put_many(numbers(capacity + 1))
    assert producer.snapshot().put - before == capacity


@aftermaths
@pytest.mark.parametrize("lost", [3, 8], ids=["not-full", "full"])
async def test_put_finishes_and_capacity_is_exact(shared, a, aftermath, lost):
    async with a.kv.producer("jobs", retention=600, capacity=10) as producer:
        await producer.put_many([b"kept"] * 2)
        backup = MemoryBackup(shared.store)
        for _ in range(lost):
            await producer.put(b"lost")
        backup.restore(aftermath)
        await assert_capacity(producer, 8)
        async with a.kv.consumer("jobs") as consumer:
            assert await drain(consumer) == [b"kept"] * 2 + numbers(8)


@aftermaths
async def test_waiting_put_finishes(shared, a, aftermath):
    async with a.kv.producer("jobs", retention=600, capacity=3) as producer:
        await producer.put(b"kept")
        backup = MemoryBackup(shared.store)
        await producer.put_many([b"lost"] * 2)
        with trio.fail_after(10):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(producer.put, b"waits")
                await trio.sleep(1)
                backup.restore(aftermath)
        assert (await a.kv.channel("jobs")).messages == 2


@aftermaths
@pytest.mark.parametrize("kind", ["mpmc", "mpsc"])
@pytest.mark.parametrize("progress", ["none", "delivered", "acknowledged"])
async def test_consumer_skips_nothing_that_was_put_while_it_was_disconnected(shared, a, b, aftermath, kind, progress):
    async with (
        a.kv.producer("jobs", kind=kind, retention=600, capacity=20) as producer,
        b.kv.consumer("jobs") as consumer,
    ):
        await producer.put(b"first")
        await consume(consumer, 1)
        await trio.sleep(1)
        backup = MemoryBackup(shared.store)
        for payload in numbers(6):
            await producer.put(payload)
        if progress != "none":
            await (take if progress == "delivered" else consume)(consumer, 6)
        await trio.sleep(1)
        b.store.partition()
        backup.restore("behind")
        with trio.fail_after(10):
            await producer.put(b"after")
        backup.advance(aftermath)
        b.store.heal()
        await trio.sleep(3)
        assert await drain(consumer) == [b"after"]
        await producer.put(b"last")
        assert await drain(consumer) == [b"last"]
        channel = await a.kv.channel("jobs")
        assert [channel.messages, *(sub.messages for sub in channel.subs)] == [0, 0]
        await assert_capacity(producer, 20)


async def test_producer_whose_numbers_are_ahead_of_the_store_loses_nothing(shared, a, b):
    """Another producer has moved the capacity counter past its old revision, so nothing looks restored."""
    async with a.kv.producer("jobs", retention=600, capacity=20) as one, b.kv.producer("jobs") as two:
        await one.put(b"kept")
        backup = MemoryBackup(shared.store)
        await one.put_many([b"lost"] * 5)
        backup.restore("ahead")
        await two.put(b"other")
        await one.put_many(numbers(3))
        async with b.kv.consumer("jobs") as consumer:
            assert sorted(await drain(consumer)) == [*numbers(3), b"kept", b"other"]
        await assert_capacity(one, 20)


@aftermaths
async def test_messages_whose_acknowledgments_were_lost_are_delivered_again(shared, a, aftermath):
    async with a.kv.producer("jobs", retention=600, capacity=3) as producer, a.kv.consumer("jobs") as consumer:
        await producer.put_many(numbers(3))
        await trio.sleep(1)
        backup = MemoryBackup(shared.store)
        await consume(consumer, 3)
        await consumer.flush()
        backup.restore(aftermath)
        assert await drain(consumer) == numbers(3)
        await assert_capacity(producer, 3)


async def test_producer_does_not_rejoin_another_channel_that_reuses_its_id(shared, a, b):
    backup = MemoryBackup(shared.store)
    async with a.kv.producer("jobs", retention=600) as producer:
        await trio.sleep(1)
        a.store.partition()
        backup.restore("ahead")
        async with b.kv.producer("mails", retention=600) as other:
            assert other.channel == producer.channel
            a.store.heal()
            with pytest.raises(ChannelClosed), trio.fail_after(60):
                await producer.put(b"job")


async def test_channel_whose_creation_was_undone_is_created_again_with_its_settings(shared, a, b, monkeypatch):
    async def was_undone(membership):  # Of the real stores, only PostgreSQL can show that.
        return True

    monkeypatch.setattr(ChannelMembership, "was_undone", was_undone)
    backup = MemoryBackup(shared.store)
    async with b.kv.producer("jobs", retention=600, capacity=3):
        producer = await a.kv.open_producer("jobs")
    async with producer:
        backup.restore("compacted")
        await trio.sleep(10)
        await assert_capacity(producer, 3)


async def work_through_restore(store, back_up, restore):
    done, events = [], {name: trio.Event() for name in ("kept", "lost 4", "after", "last")}

    async def handle(message):
        done.append(message.payload)
        events.get(message.payload, trio.Event()).set()

    async with (
        open_test_system() as system,
        open_channels(store, system=system) as kv,
        kv.producer("jobs", retention=math.inf) as producer,
    ):
        with trio.fail_after(60):
            await system.supervise(one_for_one(), Child(ChannelWorker(kv, "jobs", handle)))
            await producer.put("kept")
            await events["kept"].wait()
            await back_up()
            for number in range(5):
                await producer.put(f"lost {number}")
            await events["lost 4"].wait()
            await restore()
            await events["after"].wait()
            await producer.put("last")
            await events["last"].wait()
    assert done.count("last") == 1


async def put_from_another_client(store):
    async with open_channels(store) as kv, kv.producer("jobs") as producer:
        await producer.put("after")


@aftermaths
async def test_worker_goes_on(shared, aftermath):
    client, backups = shared.store.client("worker"), []

    async def back_up():
        backups.append(MemoryBackup(shared.store))

    async def restore():
        client.partition()
        backups[0].restore("behind")
        await put_from_another_client(shared.store.client("other"))
        backups[0].advance(aftermath)
        client.heal()

    await work_through_restore(client, back_up, restore)
    async with open_channels(shared.store.client("admin")) as kv:
        await kv.delete("jobs")


@pytest.mark.system
async def test_worker_goes_on_after_etcd_has_passed_its_old_revision(tmp_path):
    async def put_and_advance():
        await put_from_another_client(server.url())
        async with open_store(server.url()) as store:
            for _ in range(60):
                await store.put("unrelated", b"", lease=NO_LEASE)

    async def back_up():
        await server.terminate()
        shutil.copytree(server.data, tmp_path / "backup")
        server.start()

    async def restore():
        # The event loop is blocked throughout, so the worker's client reconnects only afterward.
        server.kill()
        shutil.rmtree(server.data)
        shutil.copytree(tmp_path / "backup", server.data)
        server.start()
        with ThreadPoolExecutor() as pool:
            pool.submit(trio.run, put_and_advance).result()

    with EtcdServer() as server:
        await work_through_restore(server.url(), back_up, restore)
