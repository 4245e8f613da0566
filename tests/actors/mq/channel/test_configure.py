"""A worker's own settings, and changes of the stored ones."""

from contextlib import asynccontextmanager
from math import inf

import pytest
import trio

from actors import Backoff, Child, RestartLimitExceeded, one_for_one
from actors.mq import ChannelClosed, ChannelDiffers, ChannelNotFound, ChannelWorker, PayloadTooLarge, SettingRefused
from actors.testing import open_test_system
from leases import LeasesError

from .._clients import consume, is_empty, keys_of, numbers, take

LARGE = b"x" * 5000


@asynccontextmanager
async def worker(process, **settings):
    """Run a worker whose handler fails for `b"bad"`, and yield the payloads that it was called with."""
    calls = []

    async def handle(message):
        calls.append(message.payload)
        if message.payload == b"bad":
            raise ValueError("bad job")

    async with open_test_system() as system:
        body = ChannelWorker(process.kv, "jobs", handle, backoff=Backoff(0.01), **settings)
        await system.supervise(one_for_one(), Child(body))
        await trio.sleep(1)
        yield calls


async def stored(process):
    return (await process.kv.channel("jobs")).settings


async def member_ttl(shared, member):
    return (await shared.store.time_to_live(int(member, 16))).ttl


# -- workers


@pytest.mark.actor_system(unread_failures=ValueError)
async def test_worker_keeps_its_own_settings_through_a_rejoin_and_a_change(shared, a, b):
    async with a.kv.producer("jobs", retention=500) as producer:
        before = await stored(a)
        async with worker(b, max_deliveries=2, ttl=20, max_dead_letters=1) as calls:
            (first,) = (await a.kv.channel("jobs")).consumers
            await shared.store.revoke(int(first.member, 16))
            await trio.sleep(5)
            assert await stored(a) == before
            await a.kv.configure("jobs", max_deliveries=5, ttl=60)
            await producer.put_many([b"bad", b"bad"])
            await trio.sleep(10)
            channel = await a.kv.channel("jobs")
            assert (len(calls), channel.dead_letters.messages, channel.dead_letters.dropped) == (4, 1, 1)
            assert await member_ttl(shared, channel.consumers[0].member) == 20


@pytest.mark.parametrize(("channel_ttl", "worker_ttl"), [(10, 120), (90, 5)])
async def test_worker_ttl_does_not_affect_the_channel_leases(shared, a, channel_ttl, worker_ttl):
    producer = await a.kv.open_producer("jobs", ttl=channel_ttl, retention=channel_ttl)
    async with worker(a, ttl=worker_ttl) as calls:
        await producer.put(LARGE, delay=150)
        await producer.aclose()
        await trio.sleep(160)
        assert calls == [LARGE]
        lease = producer._engine.membership.meta.payload_lease
        await shared.memory.revoke(lease)
        await trio.sleep(40)
        assert (await shared.memory.time_to_live(lease)).ttl == channel_ttl


async def test_worker_logs_a_differing_capacity_and_continues(a, b, caplog):
    async with a.kv.producer("jobs", capacity=5) as producer, worker(b, capacity=9) as calls:
        await producer.put(b"job")
        await trio.sleep(1)
        assert (calls, (await stored(a)).capacity) == ([b"job"], 5)
    assert "client.configure(channel, capacity=9)" in caplog.text


@pytest.mark.parametrize("settings", [{"kind": "mpsc"}, {"scope": "sub-channel"}])
async def test_kind_and_scope_cannot_differ(a, settings):
    async with a.kv.producer("jobs"):
        with pytest.raises(ChannelDiffers, match="cannot change"):
            await a.kv.configure("jobs", capacity=1, **settings)
        with pytest.raises(RestartLimitExceeded) as caught:
            async with worker(a, **settings):
                await trio.sleep(1000)
        assert caught.group_contains(ChannelDiffers)
        assert (await stored(a)).capacity == 65_536


async def test_first_stated_capacity_applies_if_a_worker_created_the_channel(a, b):
    async with worker(a, max_deliveries=3), a.kv.producer("jobs", retention=500) as early:
        async with trio.open_nursery() as nursery:
            for process in (a, b, b):
                nursery.start_soon(lambda kv=process.kv: kv.open_producer("jobs", capacity=2))
        with pytest.raises(ChannelDiffers, match="--set capacity=3"):
            await b.kv.open_producer("jobs", capacity=3)
        with pytest.raises(ChannelDiffers, match="--set max_deliveries=4"):
            await b.kv.open_consumer("jobs", max_deliveries=4)
        await early.put(b"1", delay=100)
        await early.put(b"2", delay=100)
        with pytest.raises(trio.TooSlowError), trio.fail_after(5):
            await early.put(b"3")


async def test_capacity_that_the_creating_worker_stated_is_binding(a):
    async with worker(a, capacity=5):
        with pytest.raises(ChannelDiffers):
            await a.kv.open_producer("jobs", capacity=6)


# -- configure


async def test_running_members_adopt_limits_without_rejoining(a, b):
    async with a.kv.producer("jobs", capacity=1, capacity_bytes=100) as producer, a.kv.consumer("jobs") as consumer:
        members = producer.member, consumer.member
        await producer.put(b"held")
        (held,) = await take(consumer, 1)
        with pytest.raises(PayloadTooLarge):
            await producer.put(LARGE)
        with trio.fail_after(5):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(producer.put, b"waiting")
                await trio.sleep(1)
                await b.kv.configure("jobs", capacity=3, capacity_bytes=None, max_deliveries=1, ttl=None)
            await producer.put(LARGE)
        await held.nack()
        assert await consume(consumer, 2) == [b"waiting", LARGE]
        await consumer.flush()
        assert (await a.kv.channel("jobs")).dead_letters.messages == 1
        assert (producer.member, consumer.member) == members


@pytest.mark.parametrize(("retention", "ttl"), [(500, 10), (500, 200), (None, 10)])
async def test_running_members_adopt_ttl_without_redelivery(shared, a, b, caplog, retention, ttl):
    async with a.kv.producer("jobs", retention=retention) as producer, a.kv.consumer("jobs") as consumer:
        await producer.put(b"held")
        (held,) = await take(consumer, 1)
        await b.kv.configure("jobs", ttl=ttl)
        async with a.kv.producer("jobs", ttl=ttl) as later:
            await later.put(LARGE)
        await trio.sleep(100)
        await held.ack()
        assert await consume(consumer, 1) == [LARGE]
        assert await is_empty(consumer, 5)
        assert [await member_ttl(shared, one.member) for one in (producer, consumer)] == [ttl, ttl]
        assert (await stored(a)).retention == retention
    assert "not written" not in caplog.text


async def test_idle_consumer_replaces_its_member_although_the_first_join_fails(a, b):
    async with a.kv.consumer("jobs") as consumer:
        old = consumer.member
        a.store.faults.next("grant", "error")
        await b.kv.configure("jobs", ttl=60)
        await trio.sleep(20)
        assert [one.member for one in (await b.kv.channel("jobs")).consumers] == [consumer.member] != [old]


async def test_consumer_that_has_rejoined_can_still_be_evicted(shared, a, b):
    async with a.kv.consumer("jobs") as consumer:
        await b.kv.configure("jobs", ttl=60)
        await trio.sleep(20)
        assert await shared.store.delete(keys_of(consumer).consumer(consumer.member))
        with pytest.raises(ChannelClosed, match="member record is gone"), trio.fail_after(20):
            await consumer.get()


@pytest.mark.parametrize(
    ("before", "change", "lifetime"),
    [
        ({"retention": inf}, {"retention": 200}, 200),
        ({}, {"retention": 200}, 200),
        ({}, {"ttl": 200}, 200),
        ({}, {"ttl": 20, "retention": 1}, 20),
    ],
)
async def test_changed_lifetime_keeps_members_and_messages_and_then_applies(shared, a, b, before, change, lifetime):
    async with a.kv.producer("jobs", **before) as producer:
        await producer.put(LARGE)
        await b.kv.configure("jobs", **change)
        await producer.put(b"after")
    await trio.sleep(lifetime - 1)
    async with a.kv.consumer("jobs") as consumer:
        assert await consume(consumer, 2) == [LARGE, b"after"]
    await trio.sleep(lifetime + 1)
    assert await shared.keys() == ["ids/channels/default"]


@pytest.mark.parametrize("pause", [50, 150])
async def test_interrupted_shortening_leaves_the_whole_channel_or_none(a, b, pause):
    async with a.kv.producer("jobs", retention=inf) as producer:
        await producer.put_many([LARGE, b"small"])
    for fault in ("slow", "slow", "lost_reply"):  # the join, the new record and the rebinding of the keys
        b.store.faults.next("commit", fault)
    with pytest.raises(LeasesError):
        await b.kv.configure("jobs", retention=100)
    await trio.sleep(pause)
    async with a.kv.consumer("jobs") as consumer:
        if pause < 100:
            assert await consume(consumer, 2) == [LARGE, b"small"]
        else:
            assert consumer.channel != producer.channel


async def test_invalid_change_is_refused(a):
    with pytest.raises(ChannelNotFound):
        await a.kv.configure("jobs", capacity=1)
    async with a.kv.producer("jobs"):
        before = await stored(a)
        for settings in ({"capacity": 0}, {"capacty": 1}, {"ttl": 10**18}):
            with pytest.raises(SettingRefused):
                await a.kv.configure("jobs", **settings)
        assert await stored(a) == before


async def test_corrupt_announcement_is_logged_and_ignored(shared, a, caplog):
    async with a.kv.producer("jobs") as producer, a.kv.consumer("jobs") as consumer:
        await shared.store.put(keys_of(producer).settings, b"?", lease=producer._engine.membership.meta.shared_lease)
        await producer.put_many(numbers(2))
        assert await consume(consumer, 2) == numbers(2)
    assert "changed settings" in caplog.text
