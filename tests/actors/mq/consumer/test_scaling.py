"""Work sharing between consumers, and backlogs that are larger than a consumer's memory."""

import gc
import tracemalloc
from collections import Counter

import pytest
import trio

from actors.mq import Outgoing, open_channels
from leases import MemoryStore, StoreLimits
from tests._scale import scaled

from .._clients import all_payload_modes, consume, is_empty, keys_of, main_payload_modes, numbers, take

embedded_and_remote = pytest.mark.parametrize("shared", ["inline", "inline beside fetched"], indirect=True)


@main_payload_modes
@pytest.mark.parametrize("scope", ["channel", "sub-channel"])
async def test_four_consumers_share_a_waiting_backlog(a, scope):
    done = []

    async def work():
        async with a.kv.consumer("jobs") as consumer:
            async for message in consumer:
                await trio.sleep(1)
                await message.ack()
                done.append(message.payload)

    async with a.kv.producer("jobs", scope=scope) as producer:
        await producer.put_many(numbers(200))
    async with trio.open_nursery() as nursery:
        for _ in range(4):
            nursery.start_soon(work)
        await trio.sleep(53)
        assert Counter(done) == Counter(numbers(200))
        assert (await a.kv.channel("jobs")).messages == 0
        nursery.cancel_scope.cancel()


async def test_moved_message_keeps_its_identity_and_history(a, b):
    async with a.kv.producer("jobs") as producer, a.kv.consumer("jobs") as stuck:
        await producer.put(b"job")
        first = await stuck.get()
        await first.nack()
        async with b.kv.consumer("jobs") as idle:
            (second,) = await take(idle, 1)
    assert (second.id, second.producer, second.put_at, second.deliveries) == (
        first.id,
        producer.member,
        first.put_at,
        2,
    )


@all_payload_modes
async def test_ack_reopens_a_full_window(a):
    async def handle(message):
        await trio.sleep(1)
        await message.ack()

    async with a.kv.producer("jobs") as producer, a.kv.consumer("jobs", window=4) as consumer:
        await producer.put_many(numbers(20))
        with trio.fail_after(5.5):
            async with trio.open_nursery() as nursery:
                for _ in range(20):
                    nursery.start_soon(handle, await consumer.get())
        assert consumer.snapshot().acked == 20


@embedded_and_remote
async def test_paging_keeps_order_priorities_and_delays(a):
    async with a.kv.producer("jobs") as producer:
        await producer.put_many(Outgoing(b"late", delay=100 + n % 7) for n in range(3000))
        for first in range(0, 3000, 50):
            await producer.put_many(numbers(50, first))
        await producer.put(b"urgent", priority=1)
        async with a.kv.consumer("jobs") as consumer:
            assert await consume(consumer, 3001) == [b"urgent", *numbers(3000)]
            assert await is_empty(consumer, 90)
            assert await consume(consumer, 3000, within=20) == [b"late"] * 3000
        assert (await a.kv.channel("jobs")).messages == 0


async def test_get_nowait_sees_a_whole_embedded_backlog(a):
    async with a.kv.producer("jobs") as producer, a.kv.consumer("jobs") as consumer:
        await producer.put_many(numbers(5000))
        await trio.sleep(1)
        for payload in numbers(5000):
            message = consumer.get_nowait()
            assert message.payload == payload
            await message.ack()


@embedded_and_remote
async def test_consumer_memory_does_not_grow_with_the_backlog(a):
    async def memory_with(count):
        async with a.kv.producer(capacity=count) as producer:
            for _ in range(count // 100):
                await producer.put_many([b"x" * 1000] * 100)
            tracemalloc.start()
            try:
                async with a.kv.consumer(producer.channel) as consumer:
                    await consumer.get()
                    await trio.sleep(1)
                    gc.collect()
                    return tracemalloc.get_traced_memory()[0]
            finally:
                tracemalloc.stop()

    more = scaled(20_000, 90_000)
    assert await memory_with(10_000 + more) - await memory_with(10_000) < 250_000 * more / 90_000


@pytest.mark.parametrize("count", [1, 3000])
async def test_nack_delay_survives_a_restart(shared, a, count):
    async with a.kv.producer("jobs") as producer:
        await producer.put_many(numbers(count))
        async with a.kv.consumer("jobs") as consumer:
            for _ in range(count):
                await (await consumer.get()).nack(delay=100)
        offsets = (await shared.store.range(f"channels/default/{producer.channel}/offsets/")).items
        assert max(len(item.value) for item in offsets) < 10_000
        async with a.kv.consumer("jobs", window=count) as consumer:
            assert await is_empty(consumer, 99)
            assert {(one.payload, one.deliveries) for one in await take(consumer, count)} == {
                (one, 2) for one in numbers(count)
            }


@pytest.mark.parametrize("options", [{"delay": 1000}, {"priority": -1}])
async def test_acks_are_written_when_every_batch_keeps_one_message(virtual_time, options):
    """A list of all 12,000 acknowledged numbers would exceed the store's value limit."""
    store = MemoryStore(limits=StoreLimits(max_value=16_384))
    async with open_channels(store) as kv, kv.producer("jobs") as producer:
        for first in range(0, 12_000, 100):
            await producer.put_many([Outgoing(b"late %d" % first, **options), *numbers(100, first)])
        for first in (0, 6000):
            async with kv.consumer("jobs") as consumer:
                assert await consume(consumer, 6000) == numbers(6000, first)
                with trio.fail_after(5):
                    await consumer.flush()
        channel = await kv.channel("jobs")
        assert (channel.messages, channel.damaged) == (120, ())
        async with kv.consumer("jobs") as consumer:
            assert await consume(consumer, 120, within=2000) == [b"late %d" % n for n in range(0, 12_000, 100)]
            assert await is_empty(consumer)
        keys = keys_of(producer)
        assert (await store.count(keys.logs), await store.count(keys.offsets("1"))) == (0, 1)


async def test_corrupt_record_of_a_move_target_does_not_block_acks(shared, a, b):
    async with a.kv.producer("jobs", scope="sub-channel") as producer, a.kv.consumer("jobs") as busy:
        await producer.put_many(numbers(4))
        message, keys = await busy.get(), keys_of(producer)
        await shared.store.put(keys.taken("2"), b"corrupt", lease=(await shared.store.get(keys.meta)).lease)
        async with b.kv.consumer("jobs") as idle:
            assert await is_empty(idle, 3)
        await message.ack()
        with trio.fail_after(5):
            await busy.flush()
        assert sorted(await consume(busy, 3)) == numbers(3, 1)
