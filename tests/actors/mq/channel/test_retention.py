"""Retention, channel expiry, and the administrative operations."""

from math import inf, nan

import pytest
import trio

from actors.mq import (
    ChannelBroken,
    ChannelClosed,
    ChannelNotFound,
    ConsumerPresent,
    DeliveryEnded,
    SettingRefused,
    open_channels,
)
from leases import LeasesError, MemoryPayloads

from .._clients import all_payload_modes, consume, is_empty, numbers, take

LARGE = b"x" * 5000


@pytest.mark.parametrize(("retention", "lifetime"), [(10, 90), (1000, 1000)])
async def test_channel_lasts_its_full_lifetime_after_the_last_close(a, retention, lifetime):
    async with a.kv.producer("jobs", retention=retention) as producer:
        await producer.put_many([LARGE, b"small"])
        await trio.sleep(25)
    await trio.sleep(lifetime - 1)
    async with a.kv.consumer("jobs") as consumer:
        assert await consume(consumer, 2) == [LARGE, b"small"]
    await trio.sleep(lifetime + 1)
    assert await a.kv.channels() == ()


@pytest.mark.parametrize("retention", [0, -1, nan, -inf, True, b"1"])
async def test_invalid_retention_is_refused(a, retention):
    with pytest.raises(SettingRefused, match="retention"):
        await a.kv.open_producer("jobs", retention=retention)


async def test_ttl_detects_a_dead_consumer_despite_infinite_retention(a, b):
    dead = await b.kv.open_consumer("jobs", kind="mpsc", retention=inf)
    await b.kill()
    await trio.sleep(91)
    async with a.kv.consumer("jobs") as consumer:
        assert consumer.channel == dead.channel
        assert (await a.kv.channel("jobs")).settings.retention == inf
    await a.kv.delete("jobs")


@all_payload_modes
async def test_raising_retention_keeps_messages_and_members(a, b):
    async with a.kv.producer("jobs", retention=90) as producer, a.kv.consumer("jobs") as consumer:
        await producer.put_many([b"0", LARGE, b"2"])
        async with b.kv.producer("jobs", retention=1000), b.kv.producer("jobs", retention=500):
            await producer.put(b"3")
            assert await consume(consumer, 1) == [b"0"]
    await trio.sleep(999)
    async with b.kv.consumer("jobs") as consumer:
        assert await consume(consumer, 3) == [LARGE, b"2", b"3"]


@pytest.mark.parametrize(
    ("call", "after"), [("transact", 0), ("grant", 0), ("commit", 0), ("commit", 1), ("revoke", 0)]
)
async def test_next_member_completes_an_interrupted_migration(a, b, call, after):
    async with a.kv.producer("jobs", retention=90) as producer:
        await producer.put_many([LARGE, b"small"])
    for _ in range(after):
        b.store.faults.next(call, "slow")
    b.store.faults.next(call, "lost_reply")
    with pytest.raises(LeasesError):
        await b.kv.open_producer("jobs", retention=1000)
    await (await a.kv.open_producer("jobs")).aclose()
    await trio.sleep(999)
    async with a.kv.consumer("jobs") as consumer:
        assert await consume(consumer, 2) == [LARGE, b"small"]


async def test_unnamed_channels_are_distinct_and_open_by_id(a, b):
    async with a.kv.producer() as first, a.kv.producer() as second, b.kv.consumer(first.channel) as consumer:
        await second.put(b"other")
        await first.put(b"mine")
        assert await consume(consumer, 1) == [b"mine"]
        assert [channel.name for channel in await a.kv.channels()] == [None, None]


async def test_payload_store_is_identified_by_its_content(shared, a, monkeypatch):
    async with a.kv.producer("jobs") as producer:
        await producer.put(LARGE)
    async with open_channels(shared.store, payload=MemoryPayloads()) as stranger:
        with pytest.raises(ChannelBroken):
            await stranger.open_consumer("jobs")
    monkeypatch.setattr(shared.memory, "_uid", "another address")
    async with a.kv.consumer("jobs") as consumer:
        assert await consume(consumer, 1) == [LARGE]


async def test_delete_removes_everything_and_closes_members(shared, a, b):
    async with a.kv.producer("jobs", retention=inf) as producer, a.kv.consumer("jobs") as consumer:
        await producer.put(LARGE)
        await b.kv.delete("jobs")
        for call in (consumer.get, lambda: producer.put(LARGE)):
            with trio.fail_after(5), pytest.raises(ChannelClosed, match="deleted"):
                await call()
    assert await shared.keys() == ["ids/channels/default"]
    assert await shared.payload_names(producer) == []
    for operation in (b.kv.delete, b.kv.purge, b.kv.redrive):
        with pytest.raises(ChannelNotFound):
            await operation("jobs")


@pytest.mark.parametrize("kind", ["mpsc", "mpmc"])
async def test_purge_frees_capacity_and_keeps_members(shared, a, b, kind):
    async with a.kv.producer("jobs", kind=kind, capacity=10) as producer, a.kv.consumer("jobs") as consumer:
        await producer.put_many([LARGE] * 9)
        await producer.put(b"later", delay=60)
        await consume(consumer, 2)
        await consumer.flush()
        (held,) = await take(consumer, 1)
        assert await b.kv.purge("jobs") == 8
        assert await shared.payload_names(producer) == []
        with pytest.raises(DeliveryEnded):
            await held.ack()
        with trio.fail_after(5):
            await producer.put_many(numbers(10))
        assert await consume(consumer, 10) == numbers(10)
        assert await is_empty(consumer, 100)


async def test_redrive_respects_capacity_and_keeps_payloads(shared, a, b):
    async with a.kv.consumer("jobs", capacity=2, max_deliveries=1) as consumer:
        async with a.kv.producer("jobs") as producer:
            for number in range(3):
                await producer.put(LARGE, headers={"n": number})
                await (await consumer.get()).nack()
        await consumer.flush()
        async with b.kv.consumer("jobs", dead_letters=True):
            with pytest.raises(ConsumerPresent):
                await b.kv.redrive("jobs")
        assert await b.kv.redrive("jobs") == 2
        await trio.sleep(100)  # maintenance deletes the unreferenced payloads of the departed producer
        messages = await take(consumer, 2)
        assert [(one.payload, one.headers["n"], one.deliveries) for one in messages] == [(LARGE, 0, 1), (LARGE, 1, 1)]
        assert await b.kv.purge("jobs", dead_letters=True) == 1
        assert len(await shared.payload_names(consumer)) == 2
