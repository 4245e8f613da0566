"""A put to an embedded store is visible as soon as it returns, and takes no virtual time."""

from collections.abc import AsyncIterator
from contextlib import suppress

import pytest
import trio

from actors.mq import ChannelClosed, NoMessage, open_channels
from leases import MemoryStore

from .._clients import keys_of, numbers

pytestmark = pytest.mark.usefixtures("virtual_time")


@pytest.fixture
async def store(virtual_time: None) -> AsyncIterator[MemoryStore]:
    async with MemoryStore() as made:
        yield made


async def test_concurrent_puts_share_a_transaction(store: MemoryStore) -> None:
    async with open_channels(store) as kv, kv.producer("frames") as one, kv.producer("frames") as two:
        before = store.state().revision
        async with trio.open_nursery() as nursery:
            for producer in [one, two] * 5:
                nursery.start_soon(producer.put, b"x")
        assert store.state().revision == before + 1


async def test_contending_puts_take_no_virtual_time(shared):
    async def put(producer):
        for payload in [*numbers(20), bytes(5000)]:
            await producer.put(payload)

    producers = [await (await shared.process(name)).kv.open_producer("frames") for name in "abcd"]
    began = trio.current_time()
    async with trio.open_nursery() as nursery:
        for producer in producers:
            nursery.start_soon(put, producer)
    assert trio.current_time() == began


async def test_put_in_a_cancelled_scope_stores_nothing(a):
    async with a.kv.producer("frames") as producer:
        for count in range(1, 20):
            await producer.put(b"kept")
            with trio.CancelScope() as scope:
                scope.cancel()
                await producer.put(b"cancelled")
            assert (await a.kv.channel("frames")).messages == count


async def test_reads_see_a_put_as_soon_as_it_returns(store: MemoryStore) -> None:
    async with (
        open_channels(store, instance="a") as a,
        open_channels(store, instance="b") as b,
        a.producer("frames") as producer,
        b.consumer("frames") as frames,
    ):
        await trio.sleep(1)  # until it owns a sub-channel
        for number in range(600):
            await producer.put(b"%d" % number)
            assert producer.snapshot().put == number + 1
            message = frames.get_nowait()
            assert message.payload == b"%d" % number
            await message.ack()
        await frames.flush()
        await producer.put(b"last")
        assert (await b.channel("frames")).messages == 1
        assert frames.get_nowait().payload == b"last"
        with pytest.raises(NoMessage):
            frames.get_nowait()


async def test_puts_survive_producer_failure(store: MemoryStore) -> None:
    async with open_channels(store, instance="reader") as kv, kv.consumer("frames") as frames:
        producer = await kv.open_producer("frames")
        await producer.put(b"closed")
        await producer.aclose()
        client = store.client("other")
        with trio.CancelScope() as scope:
            async with open_channels(client, instance="other") as other, other.producer("frames") as last:
                await last.put(b"cut off")
                client.partition()
                scope.cancel()
        with trio.fail_after(30):
            assert {(await frames.get()).payload for _ in range(2)} == {b"closed", b"cut off"}


async def test_producers_of_one_client_share_the_capacity(store: MemoryStore) -> None:
    async with (
        open_channels(store) as kv,
        kv.producer("frames", capacity=10) as one,
        kv.producer("frames") as two,
        trio.open_nursery() as nursery,
    ):
        for producer in (one, two):
            nursery.start_soon(producer.put_many, [b"x"] * 8)
        await trio.sleep(1)
        assert one.snapshot().put + two.snapshot().put == 10
        nursery.cancel_scope.cancel()


async def is_accepted(producer):
    with trio.move_on_after(1), suppress(ChannelClosed):
        await producer.put(b"job")
        return True
    return False


@pytest.mark.parametrize("deleted", ["producer", "sub-channel"])
async def test_embedded_put_is_not_accepted_right_after_a_deletion(shared, a, deleted):
    async with a.kv.producer("jobs") as producer:
        assert await is_accepted(producer)
        await trio.sleep(1)
        keys = keys_of(producer)
        key = keys.producer(producer.member) if deleted == "producer" else keys.sub("1")
        a.store.lose_watches()  # The member list lags until they reconnect.
        await shared.store.delete(key)
        assert not await is_accepted(producer)


async def test_embedded_put_is_not_accepted_after_another_client_took_a_large_capacity(a, b):
    async with a.kv.producer("jobs", capacity=8200) as producer, b.kv.producer("jobs") as other:
        assert await is_accepted(producer)
        await other.put_many([b""] * 8199)
        assert not await is_accepted(producer)


async def test_put_is_visible_at_once_after_a_long_idle_time(store):
    """`get_nowait` would miss a put that is stored during an audit of the log."""
    async with (
        open_channels(store) as kv,
        kv.producer("frames", ttl=3000) as producer,
        kv.consumer("frames") as frames,
    ):
        for passes in [*range(6)] * 5:
            await trio.sleep(700)
            for payload in numbers(2):
                await producer.put(payload)
                await frames.get_nowait().ack()
                await trio.sleep(0.005)  # ends just as the acknowledgment is written
                for _ in range(passes):
                    await trio.lowlevel.checkpoint()
