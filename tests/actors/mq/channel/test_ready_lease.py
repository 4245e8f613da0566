"""On a server store, new messages avoid a silent consumer after 5 s, and nothing else changes until its `ttl`."""

import pytest
import trio

from actors.mq import open_channels
from leases import MemoryStore, StoreLimits
from tests.leases._recording import StoreLog

from .._clients import Remote, consume, is_empty, keys_of, numbers, take

on_server = pytest.mark.parametrize("shared", ["inline beside fetched"], indirect=True)

DETECTED = 5.1


async def owners(process):
    return {sub.name: sub.owner for sub in (await process.kv.channel("jobs")).subs}


async def ready_keys(shared, endpoint):
    return await shared.keys(keys_of(endpoint).ready(""))


@on_server
@pytest.mark.parametrize("joins", ["before", "after"])
async def test_new_messages_avoid_a_killed_consumer(shared, a, b, joins):
    async with b.kv.producer("jobs") as early:
        await a.kv.open_consumer("jobs")
        survivor = await b.kv.open_consumer("jobs") if joins == "before" else None
        await trio.sleep(20)
        await a.kill()
        await trio.sleep(DETECTED)
        survivor = survivor or await b.kv.open_consumer("jobs")
        await trio.sleep(0.01)
        await early.put_many(numbers(10))
        assert await consume(survivor, 10) == numbers(10)
        async with (await shared.process("script")).kv.producer("jobs") as late:
            await late.put_many(numbers(10))
        assert await consume(survivor, 10) == numbers(10)


@on_server
async def test_silent_consumer_keeps_its_messages_and_becomes_ready_again(shared, a, b):
    silent, other = await a.kv.open_consumer("jobs"), await b.kv.open_consumer("jobs")
    async with b.kv.producer("jobs") as producer:
        await trio.sleep(1)
        await producer.put_many(numbers(2))
        (held,), _ = await take(silent, 1), await consume(other, 1)
        before = await owners(b)
        a.store.partition()
        await trio.sleep(30)
        await producer.put_many(numbers(4))
        assert await consume(other, 4) == numbers(4)
        a.store.heal()
        await trio.sleep(10)
        await held.ack()
        await silent.flush()
        assert await owners(b) == before
        await producer.put_many(numbers(4))
        assert sorted([*await consume(silent, 2), *await consume(other, 2)]) == numbers(4)
        assert await is_empty(other)


@on_server
async def test_backlog_is_not_moved_to_a_killed_consumer_that_asked_for_it(shared, a, b):
    idle, busy = await a.kv.open_consumer("jobs"), await b.kv.open_consumer("jobs")
    assert await is_empty(idle)
    assert await shared.keys(keys_of(idle).idle(""))
    await a.kill()
    await trio.sleep(DETECTED)
    async with b.kv.producer("jobs") as producer:
        await producer.put_many(numbers(100))
    await trio.sleep(5)
    assert await consume(busy, 100) == numbers(100)


@on_server
async def test_free_sub_channels_are_not_left_for_a_killed_consumer(shared, a, b):
    await a.kv.open_consumer("jobs")
    survivor, leaving = await b.kv.open_consumer("jobs"), await b.kv.open_consumer("jobs")
    await trio.sleep(1)
    await a.kill()
    await trio.sleep(DETECTED)
    async with b.kv.producer("jobs") as producer:
        await producer.put_many(numbers(10))
    await leaving.aclose()
    assert sorted(await consume(survivor, 10)) == numbers(10)


@on_server
@pytest.mark.parametrize("outage", ["partition", "restart"])
async def test_outage_moves_and_repeats_nothing(shared, a, b, outage):
    consumers = [await process.kv.open_consumer("jobs") for process in (a, b, b, b)]
    await consumers.pop().aclose()  # leaves uneven shares
    await trio.sleep(1)
    async with a.kv.producer("jobs") as producer:
        await producer.put_many(numbers(3))
    held = [message for consumer in consumers for message in await take(consumer, 1)]
    claims = (await shared.store.range(keys_of(producer).owner(""))).items
    if outage == "restart":
        shared.store.restart(down=10)
    else:
        a.store.partition(lasting=7)
        b.store.partition(lasting=12)
    await trio.sleep(20)
    assert (await shared.store.range(keys_of(producer).owner(""))).items == claims
    assert len(await ready_keys(shared, producer)) == 3
    for message, consumer in zip(held, consumers, strict=True):
        await message.ack()
        await consumer.flush()
    assert (await a.kv.channel("jobs")).messages == 0


@on_server
async def test_only_consumer_gets_messages_in_order_while_its_readiness_changes(shared, a, b):
    consumer = await a.kv.open_consumer("jobs")
    await (await b.kv.open_consumer("jobs")).aclose()  # leaves a second sub-channel
    await trio.sleep(1)
    async with b.kv.producer("jobs") as producer:
        for number, payload in enumerate(numbers(40)):
            if number == 5:
                a.store.partition(lasting=10)
            await producer.put(payload)
            await trio.sleep(0.5)
    assert await consume(consumer, 40) == numbers(40)


@on_server
async def test_ready_keys_share_one_lease_and_outlast_the_first_consumer(shared):
    log = StoreLog(shared.store)
    async with open_channels(log.store(shared.store.client("a"), "a"), payload=shared.payloads) as kv:
        first, *others = [await kv.open_consumer(f"jobs {number}") for number in range(10)]
        await first.aclose()
        await trio.sleep(1)
        assert await ready_keys(shared, first) == []
        calls, writes = len(log.calls), len(log.writes)
        await trio.sleep(20)
        assert len(log.writes) == writes
        assert log.calls[calls:].count(("a", "keep_alive")) <= 13
        (lease,) = {(await shared.store.get(keys_of(one).ready(one.member))).lease for one in others}
        for consumer in others:
            await consumer.aclose()
        await trio.sleep(DETECTED)
        assert lease not in shared.store.state().leases
        later = await kv.open_consumer("jobs 0")
        assert len(await ready_keys(shared, later)) == 1


@on_server
async def test_consumer_is_ready_again_after_its_key_or_lease_is_removed(shared, a):
    consumer = await a.kv.open_consumer("jobs")
    (key,) = await ready_keys(shared, consumer)
    await shared.store.delete(key)
    await trio.sleep(1)
    await shared.store.revoke((await shared.store.get(key)).lease)
    await trio.sleep(1)
    assert await ready_keys(shared, consumer) == [key]


async def test_ready_lease_respects_the_minimum_ttl(virtual_time):
    store = MemoryStore(limits=StoreLimits(min_ttl=10))
    async with open_channels(Remote(store)) as kv, kv.consumer("jobs") as consumer:
        item = await store.get(keys_of(consumer).ready(consumer.member))
        assert (await store.time_to_live(item.lease)).ttl == 10


async def test_embedded_store_has_no_ready_keys(virtual_time):
    store = MemoryStore()
    async with open_channels(store) as kv, kv.consumer("jobs") as consumer:
        assert await store.count(keys_of(consumer).ready("")) == 0
