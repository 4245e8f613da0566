"""Without a `retention`, a channel keeps its messages and dead letters, and expires once it was left empty."""

import json
from contextlib import suppress
from math import inf

import pytest
import trio

from actors.mq import DeliveryEnded, NoMessage, open_channels
from leases import MemoryStore, StoreLimits

from .._clients import all_payload_modes, consume, is_empty, keys_of, main_payload_modes, numbers, own_lease

LARGE = b"x" * 5000
YEAR = 365 * 86_400


async def rewrite(store, key, **fields):
    item = await store.get(key)
    await store.put(key, json.dumps(json.loads(item.value) | fields).encode(), lease=item.lease)


async def open_older_producer(shared, process):
    """Return a producer whose channel has the record and the short leases that release 0.10.0 gave it."""
    producer = await process.kv.open_producer("jobs", retention=90)
    await rewrite(shared.store, keys_of(producer).meta, retention=None)
    return producer


async def test_open_channels_requires_a_store():
    with pytest.raises(TypeError, match="control"):
        open_channels()


@all_payload_modes
@pytest.mark.parametrize("ending", ["stop", "kill"])
async def test_messages_and_dead_letters_outlast_the_members(shared, a, ending, caplog):
    producer, consumer = await a.kv.open_producer("jobs", max_deliveries=1), await a.kv.open_consumer("jobs")
    await producer.put(LARGE + b"dead")
    await (await consumer.get()).nack()
    await consumer.flush()
    assert ["is now a dead letter" in text for text in caplog.messages] == [True]
    caplog.clear()
    await producer.put_many([LARGE, b"small"])
    await getattr(a, ending)()
    assert ending == "kill" or not caplog.records
    await trio.sleep(YEAR)
    async with (await shared.process("b")).kv.consumer("jobs") as consumer:
        assert await consume(consumer, 2) == [LARGE, b"small"]
    await trio.sleep(1000)
    async with (await shared.process("c")).kv.consumer("jobs", dead_letters=True) as reader:
        assert await consume(reader, 1) == [LARGE + b"dead"]
    await trio.sleep(91)
    assert await shared.keys() == ["ids/channels/default"]


@all_payload_modes
async def test_empty_channel_lasts_one_ttl_and_then_keeps_new_messages(a, b, caplog):
    async with a.kv.producer(capacity=2) as producer, a.kv.consumer(producer.channel) as consumer:
        await producer.put_many([LARGE, b"small"])
        await consume(consumer, 2)
    await trio.sleep(89)
    async with b.kv.producer(producer.channel) as later:
        await later.put_many([b"1", LARGE])
    await trio.sleep(1000)
    channel = await a.kv.channel(producer.channel)
    assert (channel.messages, channel.settings.capacity, channel.settings.retention) == (2, 2, None)
    assert await a.kv.purge(producer.channel) == 2
    await trio.sleep(91)
    assert await a.kv.channels() == ()
    assert not caplog.records


@pytest.mark.parametrize("options", [{}, {"dead_letters": True}, {"keep_shared_leases": False}])
async def test_empty_channel_stays_while_any_member_is_open(a, b, options):
    async with a.kv.consumer("jobs", **options) as consumer:
        member = consumer.member
        await (await b.kv.open_producer("jobs")).aclose()
        await trio.sleep(200)
        assert (consumer.member, (await b.kv.channel("jobs")).id) == (member, consumer.channel)
    await trio.sleep(91)
    assert await b.kv.channels() == ()


async def test_closing_client_lets_its_empty_channels_expire(shared, a):
    members = [await open_("jobs") for open_ in (a.kv.open_producer, a.kv.open_consumer) for _ in range(3)]
    await a.stop()
    await trio.sleep(91)
    assert all(member.is_closed for member in members)
    assert await shared.keys() == ["ids/channels/default"]


@pytest.mark.parametrize(("retention", "channels"), [(10, [0, 0]), (1000, [1, 0]), (inf, [1, 1])])
async def test_joining_with_a_retention_extends_only_the_life_of_the_empty_channel(a, b, retention, channels):
    async with a.kv.producer("jobs") as producer, a.kv.consumer("jobs") as consumer:
        await producer.put_many(numbers(2))
        message = await consumer.get()
        await (await b.kv.open_producer("jobs", retention=retention)).aclose()
        await trio.sleep(1)
        await message.ack()
    await trio.sleep(5000)
    assert await b.kv.purge("jobs") == 1
    for seconds, count in zip((999, 2), channels, strict=True):
        await trio.sleep(seconds)
        assert len(await b.kv.channels()) == count
    if retention == inf:
        await b.kv.delete("jobs")


@pytest.mark.parametrize(
    ("settings", "is_kept"), [({"ttl": 30}, True), ({"ttl": 300}, True), ({"retention": 90}, False)]
)
async def test_only_a_configured_retention_replaces_the_default(a, settings, is_kept):
    async with a.kv.producer("jobs") as producer:
        await producer.put(LARGE)
    await a.kv.configure("jobs", **settings)
    await trio.sleep(1000)
    assert [channel.messages for channel in await a.kv.channels()] == ([1] if is_kept else [])


async def test_default_fits_a_store_with_a_low_maximum_ttl(virtual_time):
    async with open_channels(MemoryStore(limits=StoreLimits(max_ttl=1000))) as client:
        async with client.producer("jobs") as producer:
            await producer.put(b"1")
        await trio.sleep(999)
        assert await client.purge("jobs") == 1


@pytest.mark.parametrize("shared", ["fetched"], indirect=True)
@pytest.mark.parametrize("seed", range(6))
async def test_members_that_come_and_go_lose_no_message(shared, seed):
    """Slow calls let joins and puts arrive at each step of the migrations to short leases and back."""
    put, got = [], []

    async def visit(name):
        process = await shared.process(f"{name}-{seed}")
        for operation in ("get", "range", "transact", "commit"):
            process.store.faults.rate(operation, "slow", 0.5, delay=(0.0, 0.1))
        for number in range(8):
            await trio.sleep((number * 7 + seed * 3 + name * 5) % 11 / 5)
            if name:
                async with process.kv.consumer("jobs") as consumer:
                    with trio.move_on_after(0.3):
                        async for message in consumer:
                            await message.ack()
                            got.append(message.payload)
            else:
                async with process.kv.producer("jobs") as producer:
                    await producer.put(number)
                    put.append(number)

    async with trio.open_nursery() as nursery:
        for name in range(3):
            nursery.start_soon(visit, name)
    await trio.sleep(1000)
    async with (await shared.process("last")).kv.consumer("jobs") as consumer:
        got += await consume(consumer, len(put) - len(got))
    assert sorted(got) == put
    await trio.sleep(91)
    assert await shared.keys() == ["ids/channels/default"]


# -- lost leases


async def test_consumer_that_was_given_up_after_a_lost_lease_holds_nothing(a, b):
    async with b.kv.producer("jobs", kind="mpsc") as producer, a.kv.consumer("jobs") as given_up:
        await producer.put_many(numbers(5))
        message = await given_up.get()
        a.store.partition(lasting=200)
        await trio.sleep(150)
        with pytest.raises(DeliveryEnded):
            await message.ack()
        await trio.sleep(150)
        async with a.kv.consumer("jobs") as replacement:
            assert sorted(await consume(replacement, 5)) == numbers(5)


@pytest.mark.parametrize("reading", ["waits", "returns", "polls"])
async def test_members_rejoin_after_an_outage(shared, a, reading):
    async with a.kv.producer("jobs") as producer, a.kv.consumer("jobs") as consumer:
        await producer.put(LARGE, delay=10)
        shared.store.restart(down=500)
        await trio.sleep(0 if reading == "waits" else 1000)
        if reading == "polls":
            with suppress(NoMessage):
                consumer.get_nowait().put_back()
            await trio.sleep(1)
            assert len((await a.kv.channel("jobs")).consumers) == 1
        assert await consume(consumer, 1, within=1000) == [LARGE]
        await shared.store.revoke(own_lease(producer))
        await trio.sleep(1)
        await producer.put(b"later")
        assert await consume(consumer, 1) == [b"later"]


# -- channels that were stored without a retention


@main_payload_modes
@pytest.mark.parametrize("ending", ["stop", "kill"])
async def test_older_channel_keeps_its_messages_from_the_first_join(shared, a, b, ending):
    """After a kill, the record of the older member is still there. No later member leaves in an orderly way."""
    older = await open_older_producer(shared, a)
    await older.put_many([LARGE, b"small"])
    await getattr(a, ending)()
    producer = await b.kv.open_producer("jobs")
    await producer.put(b"new")
    await b.kill()
    await trio.sleep(YEAR)
    async with (await shared.process("c")).kv.consumer("jobs") as consumer:
        assert sorted(await consume(consumer, 3)) == [b"new", b"small", LARGE]
        assert await is_empty(consumer)


async def test_members_on_short_leases_rejoin_after_a_join_has_migrated_their_channel(shared, a, b):
    async with await open_older_producer(shared, a) as older:
        await older.put(LARGE)
        await (await b.kv.open_producer("jobs")).aclose()
        await older.put(b"later")
    await trio.sleep(YEAR)
    async with b.kv.consumer("jobs") as consumer:
        assert await consume(consumer, 2) == [LARGE, b"later"]
        assert await is_empty(consumer)


async def test_unused_channel_keeps_its_default_if_it_was_stored_without_any_retention(shared, a):
    async with a.kv.producer("jobs") as producer:
        pass
    await rewrite(shared.store, keys_of(producer).meta, retention=None, empty_retention=None)
    async with a.kv.producer("jobs") as producer:
        await producer.put(b"1")
    await trio.sleep(1000)
    assert await a.kv.purge("jobs") == 1


async def test_stated_retention_keeps_an_older_channel_temporary(shared, a, b):
    async with await open_older_producer(shared, a) as older:
        await older.put(b"1")
    await (await b.kv.open_producer("jobs", retention=90)).aclose()
    await (await b.kv.open_producer("jobs")).aclose()
    await trio.sleep(91)
    assert await b.kv.channels() == ()
