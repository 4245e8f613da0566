"""Copying channels between stores, on the virtual clock. `tests/actors/cli/test_copy.py` uses real servers."""

import math
import tracemalloc
from contextlib import AsyncExitStack, suppress

import pytest
import trio

from actors.mq import ChannelNotFound, Outgoing, channels, open_channels
from actors.mq._copy._run import copy_channels, open_stores
from actors.mq._copy._source import CopyFailed, Stores
from leases import NO_LEASE, IdAllocator, StoreLimits, StoreUnavailable, open_payloads, open_store
from tests._scale import sample

WRITES = ("put", "create", "delete", "delete_prefix", "commit", "grant", "revoke", "keep_alive", "compact")


@pytest.fixture
async def source():
    async with open_store("embedded:") as store:
        yield store


@pytest.fixture
async def target():
    async with open_store("embedded:") as store:
        yield store


class Intercepted:
    """A store that calls `before(name, arguments)` ahead of each asynchronous method."""

    def __init__(self, store, before):
        self._store, self._before = store, before

    def __getattr__(self, name):
        found = getattr(self._store, name)

        async def call(*arguments, **options):
            await self._before(name, arguments)
            return await found(*arguments, **options)

        return call if callable(found) else found


async def only_reads(name, arguments):
    assert name not in WRITES
    assert name != "transact" or {type(action).__name__ for action in arguments[1]} == {"Get"}


async def nothing(name, arguments):
    pass


async def copy(source, target, cluster=None, channel=None, *, before=nothing):
    """Copy, and check that the source is only read. `before` intercepts the calls to the target."""

    class Opening(AsyncExitStack):
        async def __aenter__(self):
            payloads = await self.enter_async_context(open_payloads(target))
            return Stores(Intercepted(target, before), Intercepted(payloads, before))

    async with open_stores(source, None) as stores:
        guarded = Stores(Intercepted(stores.control, only_reads), Intercepted(stores.payloads, only_reads))
        return (await copy_channels(guarded, Opening(), cluster, channel, lambda _: None))[0]


async def fill(store, name="jobs", payloads=(b"a", b"b" * 5000), cluster="default", **settings):
    async with open_channels(store, cluster=cluster) as kv:
        async with kv.producer(name, **{"retention": math.inf} | settings) as producer:
            await producer.put_many(payloads)
        return producer.channel


async def drain(store, name="jobs", cluster="default", within=5):
    found = []
    async with open_channels(store, cluster=cluster) as kv, kv.consumer(name) as consumer:
        with trio.move_on_after(within):
            async for message in consumer:
                found.append(message)
                await message.ack()
    return found


async def payloads_of(store, name="jobs", cluster="default"):
    return [message.payload for message in await drain(store, name, cluster)]


async def test_copy_keeps_delivery_state_and_settings(source, target, autojump_clock):
    async with open_channels(source) as kv:
        async with kv.producer("jobs", retention=86_400, capacity=8, max_deliveries=3) as producer:
            await producer.put_many([b"acked" * 1000, b"failed", b"acked", b"backoff", b"plain"])
            async with kv.consumer("jobs") as consumer:
                first, second, third, fourth = [await consumer.get() for _ in range(4)]
                await first.ack()
                await third.ack()
                await fourth.nack(delay=200)
                await second.nack()
            await producer.put_many(
                [Outgoing(b"late", delay=100), Outgoing(b"expired", ttl=1), Outgoing(b"urgent", priority=3)]
            )
        await kv.configure("jobs", max_dead_letters=7)
    await trio.sleep(2)
    await copy(source, target)
    (old,), (new,) = await channels(source), await channels(target)
    assert (new.id, new.settings, new.messages, new.size) == (old.id, old.settings, 6, old.size)
    async with open_channels(target) as kv, kv.producer("jobs", capacity=8) as producer:
        await producer.put_many([Outgoing(b"new", delay=250)] * 2)
        with trio.move_on_after(1) as waiting:
            await producer.put(b"over capacity")
        assert waiting.cancelled_caught
    found = await drain(target, within=300)
    assert [one.payload for one in found] == [b"urgent", b"failed", b"plain", b"late", b"backoff", b"new", b"new"]
    assert (found[1].id, found[1].deliveries) == (second.id, 2)


async def test_dead_letters_keep_their_order_and_fate(source, target, autojump_clock):
    async with open_channels(source) as kv, kv.producer("jobs", retention=math.inf, max_deliveries=1) as producer:
        for number in range(8):  # Each consumer writes under its own random id.
            await producer.put(b"%d" % number * 5000)
            async with kv.consumer("jobs") as consumer:
                await (await consumer.get()).nack(error=ValueError(number))
        old = await kv.dead_letters("jobs")
    await copy(source, target)
    async with open_channels(target) as kv:
        new = await kv.dead_letters("jobs")
        assert [(one.id, one.payload, one.fate) for one in new] == [(one.id, one.payload, one.fate) for one in old]
        assert await kv.redrive("jobs") == 8
    assert sorted(await payloads_of(target)) == [one.payload for one in old]


async def test_a_move_in_the_target_does_not_overwrite_a_copied_one(source, target, autojump_clock):
    async def postpone(store, count):
        """Nack with a delay. Beyond 256 such messages, they move to batches that are named after a revision."""
        async with open_channels(store) as kv, kv.consumer("jobs") as consumer:
            for _ in range(count):
                await (await consumer.get()).nack(delay=100)

    async def moves(store):
        keys = [item.key for item in (await store.range("channels/")).items]
        return {key.split("/")[6] for key in keys if "/moved-" in key}

    await fill(source, payloads=[b"%03d" % number for number in range(260)])
    await postpone(source, 258)
    await copy(source, target)
    assert await moves(source)
    assert not any(name.rpartition("-")[2].isdigit() for name in await moves(target))
    await postpone(target, 2)
    found = await drain(target, within=200)
    assert sorted(one.payload for one in found) == [b"%03d" % number for number in range(260)]


async def test_all_clusters_and_counters_are_copied(source, target, autojump_clock):
    unnamed = await fill(source, None)
    await fill(source, cluster="eu/1")
    for store, name, count in (source, "orders", 70), (source, "users", 1), (target, "users", 500):
        await IdAllocator(store, name, lease=NO_LEASE, block=1).take(count)
    await copy(source, target)
    assert await payloads_of(target, unnamed) == await payloads_of(target, cluster="eu/1") == [b"a", b"b" * 5000]
    assert await fill(target, "new") == unnamed + 1
    assert [await IdAllocator(target, name, lease=NO_LEASE).next() for name in ("orders", "users")] == [71, 501]


async def test_a_named_channel_whose_id_is_taken_gets_another(source, target, autojump_clock):
    await fill(source)
    await fill(source, "second", [b"2"])
    await fill(target, "other", [b"other"])
    assert [one.id for one in await copy(source, target)] == [3, 2]
    assert [(one.id, one.existed) for one in await copy(source, target)] == [(3, True), (2, True)]
    assert await payloads_of(target, "other") == [b"other"]
    assert await payloads_of(target) == [b"a", b"b" * 5000]


@pytest.mark.parametrize("case", ["name", "id", "itself", "outdated copy"])
async def test_a_channel_in_the_target_is_never_replaced(source, target, case, autojump_clock):
    await fill(source, None if case == "id" else "jobs")
    if case == "outdated copy":
        await copy(source, target)
        await fill(source)
    elif case == "itself":
        target = source
    else:
        await fill(target)
    revision = (await target.status()).revision
    with pytest.raises(CopyFailed, match="the source itself" if case == "itself" else "already has channel"):
        await copy(source, target)
    assert (await target.status()).revision == revision


async def test_a_running_application_is_refused(source, target, autojump_clock):
    async with open_channels(source) as kv, kv.producer("jobs"):
        with pytest.raises(CopyFailed, match="'jobs' is in use"):
            await copy(source, target)
    assert not await target.count("")


async def test_leftover_members_are_not_copied(source, target, autojump_clock):
    await fill(source, retention=90)
    lease = (await source.grant(90)).id
    for key in f"consumers/{lease:016x}", "owners/1":
        await source.put(f"channels/default/1/roster/{key}", b"x", lease=lease)
    await copy(source, target)
    assert await payloads_of(target) == [b"a", b"b" * 5000]


@pytest.mark.parametrize(
    ("change", "problem"),
    [("put", "'jobs' changed"), ("join", "is in use"), ("create", "source changed"), ("expire", "expired")],
)
async def test_a_change_during_the_copy_publishes_nothing(source, target, change, problem, autojump_clock):
    await fill(source, "first")
    await fill(source, retention=90)
    async with AsyncExitStack() as stack:
        kv, pending = await stack.enter_async_context(open_channels(source)), [change]

        async def before(name, arguments):
            if name == "put" and pending and pending.pop():
                if change == "expire":
                    await trio.sleep(100)
                elif change == "join":
                    await stack.enter_async_context(kv.producer("jobs"))
                else:
                    await fill(source, "jobs" if change == "put" else "new", retention=None)

        with pytest.raises(CopyFailed, match=problem):
            await copy(source, target, before=before)
    assert not await target.count("channels/")


async def test_a_copy_that_differs_is_not_published(source, target, autojump_clock):
    await fill(source)

    async def evict(name, arguments):
        if name == "get" and len(arguments) == 2:
            await target.payloads.delete(*arguments)

    with pytest.raises(CopyFailed, match=r"0 payloads .* but the source has .* 1 payloads"):
        await copy(source, target, before=evict)
    assert not await target.count("channels/")


@pytest.mark.parametrize("step", sample(range(1, 24), 4))
async def test_an_interrupted_copy_shows_only_whole_channels_and_can_be_repeated(source, target, step, autojump_clock):
    for name in "jobs", "mails":
        await fill(source, name)
    granted, writes = [], 0

    async def die(name, arguments):
        nonlocal writes
        writes += name in (*WRITES, "transact")
        if writes >= step:  # Like a killed process, it cannot clean up.
            raise StoreUnavailable("target", name, "killed")
        if name == "put":
            granted.append(arguments[0])

    with suppress(StoreUnavailable):
        await copy(source, target, before=die)
    assert all(one.messages == 2 and one.name for one in await channels(target))
    copies = await copy(source, target)
    for lease in {*granted} - {one.meta.payload_lease for one in copies}:
        assert any(one.existed for one in copies) or not await target.payloads.names(lease)
    assert [one.id for one in await channels(target)] == [1, 2]
    assert await payloads_of(target) == await payloads_of(target, "mails") == [b"a", b"b" * 5000]


async def test_a_slow_copy_outlasts_the_lifetime_of_its_leases(source, target, autojump_clock):
    await fill(source, retention=90)
    lease = (await source.get("names/default/jobs")).lease

    async def crawl(name, arguments):
        if name in ("put", "transact"):
            meta = (await source.get("channels/default/1/meta")).value
            await source.keep_alive([lease])
            await source.payloads.keep_alive([int(meta.split(b'"payload_lease":')[1].split(b",")[0])])
            await trio.sleep(60)

    await copy(source, target, before=crawl)
    assert await payloads_of(target) == [b"a", b"b" * 5000]


async def test_the_limits_of_the_target_apply(source, autojump_clock):
    async with open_channels(source) as kv, kv.producer("jobs", ttl=2, retention=60) as producer:
        for _ in range(13):
            await producer.put(b"a")
    async with open_store("embedded:", limits=StoreLimits(min_ttl=5, max_operations=12)) as target:
        await copy(source, target)
        assert (await channels(target))[0].settings.ttl == 5
        assert await payloads_of(target) == [b"a"] * 13


@pytest.mark.system
def test_memory_does_not_grow_with_the_backlog(tmp_path):
    async def main():
        source, target = f"sqlite:{tmp_path}/a.db", f"sqlite:{tmp_path}/b.db"
        await fill(source, payloads=[bytes(1_000_000)] * 80 + [bytes(4000)] * 10_000)
        tracemalloc.start()
        try:
            async with open_stores(source, None) as stores:
                await copy_channels(stores, open_stores(target, None), None, None, print)
            assert tracemalloc.get_traced_memory()[1] < 50_000_000
        finally:
            tracemalloc.stop()
        assert (await channels(target))[0].messages == 10_080

    trio.run(main)


async def test_listing_channels_creates_no_store(tmp_path):
    url = f"sqlite:{tmp_path}/typo.db"
    assert await channels(url) == await channels("embedded:", payload=url) == ()
    with pytest.raises(ChannelNotFound):
        await channels(url, "jobs")
    assert not list(tmp_path.iterdir())
