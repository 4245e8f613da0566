"""Conformance rows that depend on transactions, leases, watches or quotas, on real etcd and Redis."""

from contextlib import asynccontextmanager
from functools import partial

import pytest
import trio

from actors.mq import (
    MPSC,
    ChannelBroken,
    ChannelClosed,
    ChannelDiffers,
    ChannelError,
    ChannelNotFound,
    ConsumerPresent,
    DeliveryEnded,
    open_channels,
)
from actors.mq._channel._keys import name_key
from actors.testing import eventually
from leases import NO_LEASE, OutcomeUnknown, StoreUnavailable, WatchLost, open_store
from tests.leases.payload._redis import RedisServer

from .. import _clients
from .._clients import is_empty, keys_of, numbers, own_lease, payloads_of
from ._child import LIMITS, TTL

TIMEOUT = 40
LARGE = bytes(10_000)
consume = partial(_clients.consume, within=TIMEOUT)
take = partial(_clients.take, within=TIMEOUT)
until = partial(eventually, within=TIMEOUT, poll=0.05)


def rows(names):
    def mark(test):
        for name in names.split():
            test = pytest.mark.row(f"channels:{name}")(test)
        return test

    return mark


class Intercepted:
    """An etcd client whose next commits, or whose watches, a test can disturb."""

    def __init__(self, store):
        self.store = store
        self.hooks = []
        self.is_watch_broken = False
        self.is_down = False

    def __getattr__(self, name):
        if self.is_down and name in ("transact", "delete", "revoke"):
            return unavailable
        return getattr(self.store, name)

    async def commit(self, compares, actions, *rest, **options):
        call = partial(self.store.commit, compares, actions, *rest, **options)
        if self.is_down:
            await unavailable()
        if self.hooks and any(getattr(action, "key", "").startswith("channels/") for action in actions):
            return await self.hooks.pop(0)(call)
        return await call()

    @asynccontextmanager
    async def watch(self, prefix, *, after):
        async with self.store.watch(prefix, after=after) as stream:
            yield BreakableWatch(self, stream)


class BreakableWatch:
    def __init__(self, store, stream):
        self._store, self._stream = store, stream

    async def receive(self):
        batch = await self._stream.receive()
        if self._store.is_watch_broken:
            await until(lambda: not self._store.is_watch_broken)
            raise WatchLost("etcd", "", "injected")
        return batch


async def unavailable(*args, **options):
    raise StoreUnavailable("etcd", "commit", "injected")


async def lose_reply(call):
    await call()
    raise OutcomeUnknown("etcd", "commit", "injected")


async def lose_request(call):
    raise OutcomeUnknown("etcd", "commit", "injected")


@pytest.fixture
async def a(site):
    """A client whose `stores.control` is `Intercepted`."""
    async with (
        open_store(site.etcd.url(site.name), limits=LIMITS) as store,
        open_channels(Intercepted(store), payload=site.redis.url) as kv,
    ):
        yield kv


@pytest.fixture
async def b(site):
    """A second client with its own connections."""
    async with site.open_client() as kv:
        yield kv


async def concurrently(calls, *args, **options):
    results = []

    async def run(call):
        results.append(await call(*args, **options))

    async with trio.open_nursery() as nursery:
        for call in calls:
            nursery.start_soon(run, call)
    return results


async def until_channel(kv, condition):
    async def check():
        channel = await kv.channel("jobs")
        assert condition(channel), channel
        return True

    await until(check)


async def until_owned(kv, consumers):
    members = {consumer.member for consumer in consumers}
    await until_channel(kv, lambda channel: {sub.owner for sub in channel.subs} == members)


async def blocks(call, *args):
    with trio.move_on_after(0.3) as scope:
        await call(*args)
    return scope.cancelled_caught


# -- creating and joining


@rows("A1 A2 A6 A51 A52")
async def test_creation_is_atomic_and_every_key_is_leased(site, a, b):
    async with a.producer(None) as producer:
        stored = await site.stored("channels/")
        assert len({item.create_revision for item in stored.values()}) == 1
        assert stored.pop(keys_of(producer).producer(producer.member)).lease == own_lease(producer)
        (shared,) = {item.lease for item in stored.values()}
        assert shared not in (NO_LEASE, own_lease(producer))
        async with b.consumer(producer.channel) as consumer:
            await producer.put(LARGE)
            assert await consume(consumer, 1) == [LARGE]


@rows("A3 A5 A10 A93 A112")
async def test_refused_joins_and_inspection_change_nothing(site, a, b):
    await b.stores.control.put(name_key("default", "invalid"), b"abc", lease=NO_LEASE)
    async with a.consumer("jobs", kind=MPSC):
        before = await site.stored()
        for error, target, options in (
            (ChannelNotFound, 999, {}),
            (ChannelDiffers, "jobs", {"ttl": 77}),
            (ConsumerPresent, "jobs", {}),
            (ChannelBroken, "invalid", {}),
        ):
            with pytest.raises(error):
                await b.open_consumer(target, **options)
        assert len((await b.channel("jobs")).consumers) == 1
        assert await site.stored() == before


@rows("A4 A52")
async def test_join_that_races_a_deletion_leaves_no_member(site, a, b):
    async def delete_first(call):
        await b.delete("jobs")
        return await call()

    async with b.producer("jobs") as producer:
        a.stores.control.hooks.append(delete_first)
        with pytest.raises(ChannelNotFound):
            await a.open_consumer(producer.channel)
        assert await site.stored("channels/") == {}


@rows("A59 A61 A63 A88 A89 A90 A91")
async def test_concurrent_opens_create_one_channel(site, a, b):
    await b.stores.control.put(name_key("default", "jobs"), b"999", lease=NO_LEASE)  # a stale name
    producers = await concurrently([a.open_producer, b.open_producer] * 4, "jobs")
    (channel,) = await a.channels()
    assert {producer.channel for producer in producers} == {channel.id}
    assert (len(channel.producers), len(channel.subs)) == (8, 1)
    before = await site.stored()
    assert all(key.startswith(f"{keys_of(producers[0]).root}/") for key in before if key.startswith("channels/"))
    async with b.producer("jobs") as late:
        written = [key for key, item in (await site.stored()).items() if before.get(key) != item]
        assert written == [keys_of(late).producer(late.member)]


@rows("A94")
async def test_similar_names_are_separate_channels(a):
    names = ["x", "x_lock", "x/y", "x%2Fy", "größe"]
    producers = [await a.open_producer(name) for name in names]
    assert len({producer.channel for producer in producers}) == len(names)
    assert [channel.name for channel in await a.channels()] == names


@rows("A53 A92 B5")
async def test_channel_outlives_its_creator(a, b):
    async with a.producer("jobs", ttl=5) as creator:
        await creator.put(LARGE)
        idle = await b.open_producer("jobs")
    await trio.sleep(6)
    async with idle, a.consumer("jobs") as consumer:
        assert await consume(consumer, 1) == [LARGE]


# -- putting


@rows("A14 A15 A16 A60")
async def test_failed_and_ambiguous_commits_put_each_message_once(a, b):
    hooks = a.stores.control.hooks
    hooks.append(lose_reply)
    async with a.producer("jobs") as producer, b.consumer("jobs") as consumer:
        sent = [number + padding for number in numbers(3) for padding in (b"", LARGE)]
        for payload, hook in zip(sent, [unavailable, lose_reply, lose_request] * 2, strict=True):
            hooks.append(hook)
            await producer.put(payload)
            assert not hooks
        assert await consume(consumer, len(sent)) == sent
        assert await is_empty(consumer, 0.2)


@rows("A13 A39 A49")
async def test_payload_is_stored_before_the_commit_and_deleted_after_the_ack(site, a, b):
    seen = []

    async def inspect(call):
        seen.append((len(await site.payloads()), await is_empty(consumer, 0.2)))
        return await call()

    async def is_deleted():
        return not await site.payloads()

    async with a.producer("jobs") as producer, b.consumer("jobs") as consumer:
        a.stores.control.hooks.append(inspect)
        await producer.put(LARGE)
        assert seen == [(1, True)]
        assert await consume(consumer, 1) == [LARGE]
        await until(is_deleted)


@rows("A17")
async def test_put_waits_while_redis_is_full(site):
    with RedisServer() as redis:
        async with open_channels(site.etcd.url(site.name), payload=redis.url) as kv, kv.producer("jobs") as producer:
            redis.ask("CONFIG", "SET", "maxmemory", "1")
            async with trio.open_nursery() as nursery:
                nursery.start_soon(producer.put, LARGE)
                await until(lambda: b"OOM" in redis.ask("INFO", "errorstats"))
                assert producer.snapshot().put == 0
                redis.ask("CONFIG", "SET", "maxmemory", "0")
            async with kv.consumer("jobs") as consumer:
                assert await consume(consumer, 1) == [LARGE]


@rows("A18 A19 A45 A46 A48")
async def test_capacity_is_exact_under_contention(a, b):
    async def fill(producer):
        with pytest.raises(ChannelClosed):
            await producer.put_many(numbers(20))

    producers = await concurrently([a.open_producer, b.open_producer] * 4, "jobs", capacity=10)
    async with trio.open_nursery() as nursery, b.consumer("jobs") as consumer:
        for producer in producers:
            nursery.start_soon(fill, producer)
        for total in (10, 11):
            await consume(consumer, total - 10)
            await until(lambda total=total: sum(producer.snapshot().put for producer in producers) == total)
            assert await blocks(producers[0].put, b"extra")
            assert (await a.channel("jobs")).messages == 10
        await concurrently(producer.aclose for producer in producers)


@rows("A47")
@pytest.mark.parametrize(
    "limit", [{"capacity": 4}, {"capacity": 2, "scope": "sub-channel"}, {"capacity_bytes": 45_000}]
)
async def test_capacity_by_scope_and_bytes(a, b, limit):
    consumers = await concurrently([b.open_consumer] * 2, "jobs", **limit)
    await until_owned(b, consumers)
    async with a.producer("jobs") as producer:
        with trio.fail_after(TIMEOUT):
            await producer.put_many([LARGE] * 4)
        assert await blocks(producer.put, LARGE)


# -- consuming


@rows("A20 A21 A43")
async def test_consumer_that_joins_during_puts_sees_each_producer_in_order(a, b):
    async def produce(producer):
        for first in range(0, 100, 10):
            await producer.put_many(numbers(10, first))

    producers = await concurrently([a.open_producer, b.open_producer] * 2, "jobs")
    async with trio.open_nursery() as nursery:
        for producer in producers:
            nursery.start_soon(produce, producer)
        async with b.consumer("jobs", window=500) as consumer:
            messages = await take(consumer, 400)
            assert await is_empty(consumer, 0.2)
    for producer in producers:
        assert payloads_of(message for message in messages if message.producer == producer.member) == numbers(100)


@rows("A7 A8 A22")
async def test_weights_apply_after_the_producers_have_left(a, b):
    for weight in (1, 3):
        async with a.producer("jobs", weight=weight) as producer:
            await producer.put_many([b"%d" % weight] * 100)
    async with b.consumer("jobs") as consumer:
        assert (await consume(consumer, 100)).count(b"3") == pytest.approx(75, abs=2)


@rows("A23 A44")
async def test_consumer_resynchronizes_after_a_compaction(a, b):
    async with a.consumer("jobs") as consumer:
        await until_owned(b, [consumer])
        a.stores.control.is_watch_broken = True
        async with b.producer("jobs") as producer:
            for payload in numbers(5):
                await producer.put(payload)
        await b.stores.control.compact((await b.stores.control.status()).revision)
        a.stores.control.is_watch_broken = False
        assert await consume(consumer, 5) == numbers(5)


@rows("A26 A29 A40 A65 B4")
@pytest.mark.parametrize("kind", ["mpsc", "mpmc"])
async def test_next_consumer_gets_exactly_the_unacknowledged_messages(a, b, kind):
    sent = [number + LARGE for number in numbers(10)]
    async with a.producer("jobs", kind=kind) as producer, a.consumer("jobs") as first:
        await producer.put_many(sent)
        for message in (await take(first, 5))[1:]:
            await message.ack()
    channel = await b.channel("jobs")
    assert (channel.producers, channel.consumers, channel.subs[0].owner, channel.messages) == ((), (), None, 6)
    async with b.consumer("jobs") as second:
        assert await consume(second, 6) == [sent[0], *sent[5:]]


@rows("A30 A31")
async def test_delivery_count_survives_a_restart_and_ends_in_a_dead_letter(a, b):
    async with a.producer("jobs", max_deliveries=2) as producer:
        await producer.put_many([LARGE, b"next"])
    for delivery, kv in enumerate((a, b), 1):
        async with kv.consumer("jobs") as consumer:
            (message,) = await take(consumer, 1)
            assert (message.payload, message.deliveries) == (LARGE, delivery)
            await message.nack()
    async with a.consumer("jobs") as consumer, b.consumer("jobs", dead_letters=True) as reader:
        assert await consume(consumer, 1) == [b"next"]
        assert await consume(reader, 1) == [LARGE]


@rows("A32 A70 A120")
async def test_lost_payloads_dead_letter_only_their_own_messages(site, a, b):
    async with a.producer("jobs") as producer:
        await producer.put_many([LARGE, b"inline"])
        (lease,) = (await site.traces()).payloads
        await b.stores.payloads.revoke(lease)
        await producer.put(LARGE + b"later")
        async with b.consumer("jobs") as consumer:
            assert await consume(consumer, 2) == [b"inline", LARGE + b"later"]
            await until_channel(a, lambda channel: (channel.messages, channel.dead_letters.messages) == (0, 1))


@rows("A119")
async def test_backlog_larger_than_one_response_is_read_in_pages(site):
    sent = [number.ljust(4000) for number in numbers(1500)]
    async with open_channels(site.etcd.url(site.name)) as kv, kv.producer("jobs") as producer:
        await producer.put_many(sent)
        async with kv.consumer("jobs") as consumer:
            assert await consume(consumer, len(sent)) == sent


# -- membership


@rows("A54 A57 A58 A62 A64 A68")
async def test_consumers_claim_one_sub_channel_each_and_take_over_on_close(a, b):
    consumers = await concurrently([a.open_consumer, b.open_consumer] * 2, "jobs")
    await until_owned(a, consumers)
    async with a.producer("jobs") as producer:
        for payload in numbers(20):
            await producer.put(payload)
        assert [sub.messages for sub in (await a.channel("jobs")).subs] == [5] * 4
        await concurrently(consumer.aclose for consumer in consumers[1:])
        await producer.put_many(numbers(20, 20))
        assert sorted(await consume(consumers[0], 40), key=int) == numbers(40)


@rows("A41 A42 A69 B6")
async def test_revoked_members_are_fenced_and_rejoin(a, b):
    async with a.producer("jobs", retention=600) as producer, a.consumer("jobs") as consumer:
        await producer.put_many(numbers(2))
        first, second = await take(consumer, 2)
        members = {producer.member, consumer.member}

        async def revoke_first(call):
            for handle in (producer, consumer):
                await b.stores.control.revoke(own_lease(handle))
            return await call()

        await consumer.flush()
        a.stores.control.hooks.append(revoke_first)
        await first.ack()
        with pytest.raises(ChannelError):
            await consumer.flush()
        await until(lambda: members.isdisjoint({producer.member, consumer.member}))
        with pytest.raises(DeliveryEnded):
            await second.ack()
        await producer.put(b"2")
        assert await consume(consumer, 3) == numbers(3)


@rows("A66 A99 B12")
async def test_claim_that_close_cannot_delete_expires_with_its_lease(a, b, caplog):
    async with b.producer("jobs", ttl=TTL, retention=600) as producer:
        await producer.put(b"one")
        async with a.consumer("jobs") as first:
            await take(first, 1)
            a.stores.control.is_down = True
        assert "injected" in caplog.text
        async with b.consumer("jobs") as second:
            assert await consume(second, 1) == [b"one"]
            assert [member.member for member in (await b.channel("jobs")).consumers] == [second.member]
        a.stores.control.is_down = False
