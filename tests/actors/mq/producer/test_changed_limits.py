"""Capacity limits that change while producers run are exact, and wake waiting puts."""

import pytest
import trio

from actors.mq import PayloadTooLarge

from .._clients import consume, keys_of, numbers


async def fill(producers, payload=b"x", most=200):
    """Put from all producers at once until the channel is full, and return how many messages were accepted."""
    before = sum(producer.snapshot().put for producer in producers)
    with trio.move_on_after(3):
        async with trio.open_nursery() as nursery:
            for producer in producers:
                for _ in range(most // 4):
                    nursery.start_soon(producer.put, payload)
                nursery.start_soon(producer.put_many, [payload] * most)
    return sum(producer.snapshot().put for producer in producers) - before


async def producers_with_blocks(shared):
    """Return producers of several clients that have reserved more blocks than one transaction can release."""

    async def put(producer):
        for _ in range(12):
            await producer.put(bytes(100))

    producers = [await (await shared.process(name)).kv.open_producer("jobs") for name in "pqrs"]
    while len(await shared.keys(keys_of(producers[0]).spare(""))) < 70:
        async with trio.open_nursery() as nursery:
            for producer in producers:
                nursery.start_soon(put, producer)
        await trio.sleep(1)
    return producers


@pytest.mark.parametrize("scope", ["channel", "sub-channel"])
async def test_raising_the_capacity_wakes_waiting_puts(a, b, scope):
    async with a.kv.producer("jobs", capacity=2, scope=scope) as producer, trio.open_nursery() as nursery:
        nursery.start_soon(producer.put_many, numbers(9))
        await trio.sleep(1)
        await b.kv.configure("jobs", capacity=7)
        await trio.sleep(0.01)
        assert producer.snapshot().put == 7
        nursery.cancel_scope.cancel()


async def test_lower_capacity_holds_before_the_member_list_shows_it(a, b):
    async with a.kv.producer("jobs", capacity=100) as early:
        await early.put(b"x")
        a.store.faults.next("watch", "slow", delay=4)
        a.store.lose_watches()
        await b.kv.configure("jobs", capacity=5)
        assert await fill([early]) == 4
        async with a.kv.producer("jobs") as late:
            assert await fill([early, late]) == 0


async def test_higher_capacity_holds_for_producers_that_learn_it_at_different_times(a, b):
    async with a.kv.producer("jobs", capacity=2) as early:
        a.store.faults.next("watch", "slow", delay=2)
        a.store.lose_watches()
        await b.kv.configure("jobs", capacity=9)
        async with a.kv.producer("jobs") as late:
            assert await fill([early, late]) == 9


async def test_lower_capacity_counts_reserved_blocks(shared, a):
    producers = await producers_with_blocks(shared)
    stored = (await a.kv.channel("jobs")).messages
    await a.kv.configure("jobs", capacity=stored + 30)
    assert await fill(producers) == 30
    await a.kv.configure("jobs", capacity=10)
    async with a.kv.consumer("jobs") as consumer:
        await consume(consumer, stored + 30 - 11)
        assert await fill(producers) == 0
        await consume(consumer, 4)
        assert await fill(producers) == 3


async def test_new_byte_limit_counts_messages_that_were_put_through_blocks(shared, a):
    producers = await producers_with_blocks(shared)
    channel = await a.kv.channel("jobs")
    await a.kv.configure("jobs", capacity_bytes=channel.size + 20 * channel.size // channel.messages)
    assert await fill(producers, bytes(100)) == 20


@pytest.mark.parametrize("limit", [2000, None])
async def test_raising_or_removing_the_byte_limit_wakes_waiting_puts(a, b, limit):
    async with a.kv.producer("jobs", capacity_bytes=1000) as producer, trio.open_nursery() as nursery:
        nursery.start_soon(producer.put_many, [bytes(600)] * 3)
        await trio.sleep(1)
        await b.kv.configure("jobs", capacity_bytes=limit)
        await trio.sleep(0.01)
        assert producer.snapshot().put == 3


async def test_waiting_message_over_a_lowered_byte_limit_is_refused(a, b):
    async def put_large():
        with pytest.raises(PayloadTooLarge):
            await producer.put_many([bytes(5000), b"behind it"])

    async with a.kv.producer("jobs", capacity=1) as producer, b.kv.consumer("jobs") as consumer:
        await producer.put(b"first")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(put_large)
            await trio.sleep(1)
            nursery.start_soon(producer.put, b"small")
            await b.kv.configure("jobs", capacity_bytes=1000)
            assert await consume(consumer, 2) == [b"first", b"small"]
