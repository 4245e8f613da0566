"""Channel snapshots match a reference model and have no side effects."""

from collections.abc import Awaitable, Callable
from math import log2
from typing import Any

import attrs
import pytest
import trio
import trio.testing
from hypothesis import example, given, settings, strategies as st

from actors.mq import (
    MPSC,
    ChannelClient,
    ChannelNotFound,
    ChannelSettings,
    ChannelSnapshot,
    Consumer,
    Message,
    Outgoing,
    Producer,
    channels,
    open_channels,
)
from actors.mq._channel._keys import PAGE_SIZE, ChannelKeys
from actors.mq._channel._records import FORMAT, Batch, Offsets, PayloadRef, encode_packed
from actors.mq._consumer._maintenance import IDLE_FOR
from actors.mq._payload._codec import pack
from actors.mq._stats._inspector import LogRange, read_log
from actors.mq._stats._revision_reader import RevisionReader
from leases import NO_LEASE, MemoryPayloads, MemoryStore
from tests._scale import scaled
from tests.leases._recording import StoreLog

READS = {"get", "range", "count"}
STATED = 11.0  # seconds until a consumer has stored its in-flight count


def in_virtual_time(main: Callable[[], Awaitable[None]]) -> None:
    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))


def size_of(payload: bytes) -> int:
    """Return the bytes that a message counts toward the capacity."""
    return pack(payload, None).size


# -- reference model


class Traffic:
    """Random traffic on one channel, with a reference model of each message's state."""

    def __init__(self, *clients: ChannelClient) -> None:
        self.clients = clients
        self.producers: list[Producer] = []
        self.consumers: list[Consumer] = []
        self.waiting: dict[bytes, tuple[str, float]] = {}  # producer and put time
        self.done: list[str] = []  # the producer of each acknowledged message
        self.in_hand: list[tuple[Consumer, Message]] = []

    async def step(self, what: str, one: int, count: int) -> None:
        client = self.clients[one % len(self.clients)]
        if what == "join":
            self.producers.append(await client.open_producer("orders", max_deliveries=10_000))
        elif what == "come" and len(self.consumers) < 3:
            self.consumers.append(await client.open_consumer("orders"))
        elif what == "leave" and self.consumers:
            consumer = self.consumers.pop(one % len(self.consumers))
            await consumer.aclose()
            self.in_hand = [(owner, message) for owner, message in self.in_hand if owner is not consumer]
        elif what == "put" and self.producers:
            await self.put(self.producers[one % len(self.producers)], count)
        elif what == "get" and self.consumers:
            consumer = self.consumers[one % len(self.consumers)]
            with trio.move_on_after(1):
                for _ in range(count):
                    self.in_hand.append((consumer, await consumer.get()))
        elif what in ("ack", "nack"):
            for _ in range(min(count, len(self.in_hand))):
                await self.settle(what, self.in_hand.pop(one % len(self.in_hand))[1])
        # Rebalancing takes a few seconds and redelivers the messages in flight.
        await trio.sleep(6)
        self.in_hand = [(owner, message) for owner, message in self.in_hand if message.is_in_flight]

    async def put(self, producer: Producer, count: int) -> None:
        number = len(self.waiting) + len(self.done)
        payloads = [b"%d:" % n + bytes(n % 50) for n in range(number, number + count)]
        self.waiting |= dict.fromkeys(payloads, (producer.member, trio.current_time()))
        await producer.put_many(payloads)

    async def settle(self, how: str, message: Message) -> None:
        if how == "nack":
            await message.nack()
            return
        await message.ack()
        assert isinstance(message.payload, bytes)
        self.done.append(self.waiting.pop(message.payload)[0])

    def check(self, seen: ChannelSnapshot) -> None:
        """Assert that the snapshot matches the model."""
        now = trio.current_time()
        sizes = sum(map(size_of, self.waiting))
        assert (seen.messages, seen.size, seen.in_hand) == (len(self.waiting), sizes, len(self.in_hand))
        assert sum(sub.messages for sub in seen.subs) == len(self.waiting)
        assert sum(sub.size for sub in seen.subs) == sizes
        oldest = max((now - at for _, at in self.waiting.values()), default=None)
        # Each client read the system clock when it was created, and a step takes 6 s.
        assert seen.oldest == (None if oldest is None else pytest.approx(oldest, abs=4))
        rows = [row for sub in seen.subs for row in sub.offsets]
        for producer in {row.producer for row in rows} | {one.member for one in self.producers}:
            undone = sum(member == producer for member, _ in self.waiting.values())
            mine = [row for row in rows if row.producer == producer]
            assert sum(row.done for row in mine) >= self.done.count(producer)  # a move counts too
            assert sum(row.put - row.done for row in mine) == undone
        assert [one.member for one in seen.producers] == [one.member for one in self.producers]
        assert [one.member for one in seen.consumers] == [one.member for one in self.consumers]
        assert {sub.owner for sub in seen.subs} - {None} == {one.member for one in self.consumers}


STEPS = st.tuples(
    st.sampled_from(["join", "come", "leave", "put", "put", "put", "get", "get", "ack", "ack", "nack"]),
    st.integers(0, 5),
    st.integers(1, 40),
)


@pytest.mark.row("channels:A112")
@settings(max_examples=scaled(12, 60))
@given(steps=st.lists(STEPS, max_size=25))
@example(steps=[("put", 0, 1), ("put", 0, 1), ("get", 0, 2), ("nack", 0, 1), ("ack", 0, 1)])  # out-of-order ack
def test_snapshot_matches_a_reference_model(steps: list[tuple[str, int, int]]) -> None:
    async def main() -> None:
        store, payloads = MemoryStore(), MemoryPayloads()
        async with (
            open_channels(store, payload=payloads, instance="a") as one,
            open_channels(store, payload=payloads, instance="b") as two,
        ):
            traffic = Traffic(one, two)
            for step in [("join", 0, 1), ("come", 0, 1), *steps]:
                await traffic.step(*step)
            await trio.sleep(STATED)
            traffic.check(await two.channel("orders"))

    in_virtual_time(main)


# -- no side effects


@pytest.mark.row("channels:A112")
async def test_inspection_is_read_only(autojump_clock: trio.testing.MockClock) -> None:
    store, payloads = MemoryStore(), MemoryPayloads()
    log = StoreLog(store)
    async with (
        open_channels(log.store(store.client("a"), "a"), payload=payloads) as kv,
        kv.producer("one") as one,
        kv.producer("two", kind=MPSC),
        kv.consumer("one") as reader,
    ):
        await one.put_many([b"x"] * 50)
        message = await reader.get()
        await reader.flush()
        before, calls = store.state(), len(log.calls)
        seen = await kv.channels()
        assert [channel.name for channel in seen] == ["one", "two"]
        assert await kv.channel("one") == seen[0]
        assert await channels(log.store(store.client("b"), "b"), payload=payloads)
        assert {call for _, call in log.calls[calls:]} <= READS
        assert store.state() == before
        assert message.is_in_flight


# -- snapshot contents


async def test_snapshot_shows_settings_and_members(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with (
        open_channels(store, instance="host-1") as kv,
        kv.producer("frames", weight=3, capacity=77, ttl=60) as producer,
        kv.consumer("frames") as consumer,
    ):
        await trio.sleep(30)
        (seen,) = await kv.channels()
        assert (seen.id, seen.name, seen.revision) == (producer.channel, "frames", store.state().revision)
        given = ChannelSettings(ttl=60, capacity=77, kind="mpmc", scope="channel", max_deliveries=10)
        assert seen.settings == attrs.evolve(given, dead_letter_policy="drop_oldest")
        assert seen.age == pytest.approx(30, abs=1)
        assert [(one.member, one.instance, one.weight) for one in seen.producers] == [(producer.member, "host-1", 3)]
        assert [(one.member, one.instance) for one in seen.consumers] == [(consumer.member, "host-1")]
        assert (seen.oldest, seen.damaged, seen.payloads) == (None, (), None)
        assert await kv.channel(seen.id) == seen


async def test_dead_letters_are_counted_separately(autojump_clock: trio.testing.MockClock) -> None:
    async with (
        open_channels("embedded:") as kv,
        kv.producer("jobs", max_deliveries=1) as jobs,
        kv.consumer("jobs") as reader,
    ):
        await jobs.put_many([b"bad", b"worse", b"good"])
        for _ in range(2):
            await (await reader.get()).nack()
        await reader.flush()
        await trio.sleep(5)
        seen = await kv.channel("jobs")
        assert (seen.messages, seen.dead_letters.messages, seen.dead_letters.owner) == (1, 2, None)
        assert seen.dead_letters.oldest == pytest.approx(5, abs=1)
        async with kv.consumer("jobs", dead_letters=True) as dead:
            await (await dead.get()).ack()
            await dead.flush()
            seen = await kv.channel("jobs")
            assert (seen.messages, seen.dead_letters.messages, seen.dead_letters.owner) == (1, 1, dead.member)


async def test_payload_usage_is_reported_on_request(autojump_clock: trio.testing.MockClock) -> None:
    store, payloads = MemoryStore(), MemoryPayloads()
    async with open_channels(store, payload=payloads) as kv, kv.producer("films") as films:
        await films.put_many([bytes(10_000)] * 3)
        (seen,) = await channels(store, "films", payload=payloads)
        assert seen.payloads is not None
        assert (seen.payloads.count, seen.payloads.bytes) == (3, seen.size)
        (seen,) = await channels(store, films.channel, payload=MemoryPayloads())  # the wrong payload store
        assert seen.payloads is None


async def test_channels_are_listed_by_id_within_a_cluster(
    autojump_clock: trio.testing.MockClock,
) -> None:
    store, payloads = MemoryStore(), MemoryPayloads()
    async with (
        open_channels(store, payload=payloads) as kv,
        open_channels(store, payload=payloads, cluster="default/2") as other,
    ):
        for number in range(12):
            await kv.open_producer(f"channel {number}")
        await other.open_producer("elsewhere")
        assert [channel.id for channel in await kv.channels()] == list(range(1, 13))
        assert [channel.name for channel in await other.channels()] == ["elsewhere"]
        for missing in ("elsewhere", 13):
            with pytest.raises(ChannelNotFound):
                await kv.channel(missing)


async def test_corrupt_records_are_listed_without_hiding_others(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with open_channels(store) as kv, kv.producer("a") as a, kv.producer("a") as a2, kv.producer("b") as b:
        await a.put_many([b"1", b"2"])
        await a2.put(b"3")
        await b.put(b"4")
        keys, other = ChannelKeys.of("default", a.channel), ChannelKeys.of("default", b.channel)
        damaged = {
            keys.batch("1", a2.member, 0): b"?",
            keys.log("1", a.member) + "x": b"?",
            keys.offsets("1", "nobody"): encode_packed(Offsets(format=FORMAT + 1)),
            keys.consumer("nobody"): b"{}",
            keys.freed("7"): b"",
        }
        for key, value in damaged.items():
            await store.put(key, value, lease=NO_LEASE)
        await store.put(other.meta, b"{}", lease=NO_LEASE)
        first, second = await kv.channels()
        assert {record.key for record in first.damaged} == damaged.keys()
        assert all(record.problem for record in first.damaged)
        assert (first.messages, len(first.producers), first.consumers) == (3, 2, ())
        assert (second.name, second.settings, second.messages) == (None, None, 1)
        assert [record.key for record in second.damaged] == [other.meta]


async def test_snapshot_is_consistent_at_one_revision(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with open_channels(store) as kv, kv.producer("a") as a:
        await a.put(b"1")
        client = store.client("survey")
        client.faults.next("get", "slow", delay=1.0)
        found: list[ChannelSnapshot] = []

        async def look() -> None:
            found.extend(await channels(client))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(look)
            await trio.sleep(0.5)  # only the member list has been read
            await a.put(b"2")
        assert [(channel.messages, channel.subs[0].messages) for channel in found] == [(1, 1)]


async def test_snapshot_retries_after_compaction(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with open_channels(store) as kv, kv.producer("a") as a:
        client = store.client("survey")
        client.faults.next("get", "slow", delay=1.0)
        found: list[ChannelSnapshot] = []

        async def look() -> None:
            found.extend(await channels(client))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(look)
            await trio.sleep(0.5)  # only the member list has been read
            await a.put(b"later")
            await store.compact(store.state().revision)
        assert [channel.messages for channel in found] == [1]


# -- read cost


async def batches(store: MemoryStore, prefix: str, producer: str, sizes: list[int], at: float) -> list[int]:
    """Store batches with the given counts of 3-byte messages, and return their numbers."""
    numbers, number = list[int](), 0
    for size in sizes:
        batch = Batch(
            FORMAT, at + number, 1, [b"abc"] * (size - 1) + [PayloadRef("large", 1000)], None, None, 3 * number
        )
        await store.put(f"{prefix}{producer}/{number:016x}", encode_packed(batch), lease=NO_LEASE)
        numbers.append(number)
        number += size
    return numbers


@given(
    logs=st.lists(st.lists(st.tuples(st.integers(1, 200), st.booleans()), min_size=1, max_size=80), max_size=4),
)
def test_log_range_handles_gaps(logs: list[list[tuple[int, bool]]]) -> None:
    async def main() -> None:
        store, expected = MemoryStore(), dict[str, LogRange]()
        for place, log in enumerate(logs):
            producer, sizes = f"{place:04x}", [size for size, _ in log]
            numbers = await batches(store, "log/", producer, sizes, at=5.0)
            left = [n for n, (_, is_done) in zip(numbers, log, strict=True) if not is_done]
            for number in set(numbers) - set(left):
                await store.delete(f"log/{producer}/{number:016x}")
            if left:
                first, last = left[0], left[-1]
                length = sizes[numbers.index(last)]
                size = 3 * (last + length - 1) + 1000
                expected[producer] = LogRange(first, 3 * first, 5.0 + first, last + length, size)
        await store.put("log0", b"", lease=NO_LEASE)  # an adjacent key outside the prefix
        assert await read_log(RevisionReader(store), "log/") == expected

    in_virtual_time(main)


@pytest.mark.parametrize("size", [1, 37])
async def test_large_backlog_is_counted_without_a_scan(autojump_clock: trio.testing.MockClock, size: int) -> None:
    store = MemoryStore()
    log = StoreLog(store)
    many = 5000
    await batches(store, "log/", "a", [size] * many, at=0.0)
    found = await read_log(RevisionReader(log.store(store, "survey")), "log/")
    assert found["a"].put == size * many
    assert len(log.calls) <= 2 * log2(size * many) + 5
    assert size > 1 or len(log.calls) <= 5


async def test_prefix_reads_are_paginated(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    log = StoreLog(store)
    keys = [f"offsets/{number:05}" for number in range(2 * PAGE_SIZE + 1)]
    for key in keys:
        await store.put(key, b"", lease=NO_LEASE)
    items = await RevisionReader(log.store(store, "survey")).items("offsets/")
    assert [item.key for item in items] == keys
    assert len(log.calls) == 3


# -- local snapshots


async def test_producer_snapshot_counts_stored_and_waiting_messages(autojump_clock: trio.testing.MockClock) -> None:
    async with open_channels("embedded:") as kv, kv.consumer("small", capacity=5) as reader:
        producer = await kv.open_producer("small")
        async with trio.open_nursery() as nursery:
            await producer.put_many([b"123"] * 5)
            for _ in range(3):
                nursery.start_soon(producer.put, b"more")
            await trio.sleep(1)
            seen = producer.snapshot()
            assert (seen.channel, seen.name, seen.closed) == (producer.channel, "small", None)
            assert (seen.put, seen.size, seen.waiting) == (5, 5 * size_of(b"123"), 3)
            for _ in range(3):
                await (await reader.get()).ack()
        await producer.aclose()
        assert (producer.snapshot().put, producer.snapshot().waiting) == (8, 0)
        assert producer.snapshot().closed == "it was closed"


async def test_consumer_snapshot_counts_outcomes(autojump_clock: trio.testing.MockClock) -> None:
    async with open_channels("embedded:") as kv, kv.producer("jobs", max_deliveries=2) as jobs:
        consumer = await kv.open_consumer("jobs")
        await jobs.put_many([Outgoing(b"old", ttl=1), *[Outgoing(b"%d" % n) for n in range(9)]])
        await trio.sleep(5)
        held = [await consumer.get() for _ in range(5)]
        for message in held[:3]:
            await message.ack()
        for _ in range(2):  # until it is a dead letter
            await (held[3] if held[3].is_in_flight else await consumer.get()).nack()
        seen = consumer.snapshot()
        assert (seen.got, seen.acked, seen.failed, seen.expired, seen.dead, seen.in_hand) == (6, 3, 2, 1, 1, 1)
        (feed,) = seen.feeds
        assert (feed.sub, feed.messages, feed.in_hand) == ("1", 5, 1)
        assert feed.size == 5 * size_of(b"0")
        assert feed.oldest == pytest.approx(5, abs=1)
        await consumer.aclose()
        after = consumer.snapshot()
        assert (after.got, after.acked, after.dead, after.closed) == (6, 3, 1, "it was closed")


async def test_takeover_counts_only_unfinished_messages(autojump_clock: trio.testing.MockClock) -> None:
    async with open_channels("embedded:") as kv, kv.producer("jobs") as jobs:
        await jobs.put_many([b"1", b"2", b"3"])
        for left in (2, 1):
            async with kv.consumer("jobs") as consumer:
                await (await consumer.get()).ack()
                (feed,) = consumer.snapshot().feeds
                assert (feed.messages, feed.size) == (left, left * size_of(b"1"))


async def test_counters_survive_sub_channel_removal(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with open_channels("embedded:") as kv, kv.producer("jobs") as jobs, kv.consumer("jobs") as first:
        async with kv.consumer("jobs"):
            await trio.sleep(5)  # there are two sub-channels now
        await trio.sleep(5)  # the first consumer owns both
        await jobs.put_many([b"x"] * 10)
        for _ in range(10):
            await (await first.get()).ack()
        assert [feed.messages for feed in first.snapshot().feeds] == [0, 0]
        await trio.sleep(3 * IDLE_FOR)  # the surplus one is removed
        assert len(first.snapshot().feeds) == 1
        assert first.snapshot().acked == 10


async def test_consumer_snapshot_lists_unreadable_sub_channels(autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with open_channels(store) as kv, kv.producer("jobs") as jobs:
        key = ChannelKeys.of("default", jobs.channel).offsets("1", "nobody")
        await store.put(key, b"?", lease=NO_LEASE)
        async with kv.consumer("jobs") as consumer:
            await trio.sleep(1)
            set_aside: Any = consumer.snapshot().set_aside
            assert list(set_aside) == ["1"]
            assert key in set_aside["1"]
