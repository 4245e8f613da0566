"""`SendBuffer`: ordering, distribution over sub-channels, and capacity."""

from collections import Counter
from random import Random
from typing import Any

import attrs
import pytest
from hypothesis import given, strategies as st
from msgspec.structs import replace

from actors.mq._channel._capacity import CapacityReservation, CapacityTracker
from actors.mq._channel._keys import ChannelKeys
from actors.mq._channel._limits import MESSAGE_OVERHEAD, TransactionLimits
from actors.mq._channel._members import SubChannel
from actors.mq._channel._records import Batch, DeliveryOptions, Meta, PayloadRef, Total, encode_packed, read
from actors.mq._producer._send_buffer import MAX_MESSAGES, MAX_TARGETS, PendingMessage, SendBuffer, WriteBatch
from leases import KeyValue, Put, StoreLimits
from leases.memory import Retention
from leases.memory._engine import Engine

KEYS = ChannelKeys("channels/main/7")
LEASE = 9


PLAIN = Meta(
    kind="mpmc",
    name=None,
    ttl=90,
    capacity=None,
    capacity_bytes=None,
    scope="channel",
    max_deliveries=10,
    shared_lease=LEASE,
    payload_lease=2,
    payload_store="memory",
)


@attrs.define
class Subs:
    """The part of the member list that a send buffer reads."""

    subs: dict[str, SubChannel]
    owners: dict[str, str]
    unready: frozenset[str] = frozenset()

    def is_ready(self, consumer):
        return consumer not in self.unready


class Channel:
    """A store with one channel, its sub-channels and its producers."""

    def __init__(self, subs: int = 1, *, read: str = "", **settings: Any) -> None:
        self.engine = Engine("memory", random=Random(1), retention=Retention(), quota=1 << 30)
        self.engine.grant(90, LEASE, 0.0)
        self.meta = replace(PLAIN, **settings)
        self.roster = Subs({}, {sub: f"consumer {sub}" for sub in read})
        for number in range(1, subs + 1):
            revision = self.engine.transact("put", [], [Put(KEYS.sub(str(number)), b"{}", lease=LEASE)], []).revision
            self.roster.subs[str(number)] = SubChannel(str(number), revision, is_open=True)

    def producer(self, member: str = "p") -> Producer:
        return Producer(self, member)

    def items(self, prefix: str) -> list[KeyValue]:
        return list(self.engine.page(prefix, limit=10_000, after="", keys_only=False, revision=0).items)

    def batches(self, member: str = "") -> list[tuple[str, int, Batch]]:
        """Return each batch's sub-channel, number and contents, in put order."""
        found: list[tuple[str, int, Batch]] = []
        for item in sorted(self.items(KEYS.log("")[:-1]), key=lambda item: item.create_revision):
            sub, producer, first = item.key.removeprefix(f"{KEYS.root}/log/").split("/")
            if not member or producer == member:
                found.append((sub, int(first, 16), read(Batch, "memory", item)))
        return found

    def free(self, sub: str, count: int, size: int) -> None:
        """Set the total capacity that consumers have freed."""
        put = Put(KEYS.freed(sub), encode_packed(Total(count=count, size=size)), lease=LEASE)
        self.engine.transact("put", [], [put], [])


class Producer:
    """A send buffer with a minimal sender."""

    def __init__(self, channel: Channel, member: str) -> None:
        self.channel = channel
        self.room = CapacityTracker("memory", KEYS, channel.meta, TransactionLimits(), Random(member))
        roster: Any = channel.roster
        self.buffer = SendBuffer(KEYS, channel.meta.shared_lease, roster, self.room, member, weight=1)
        record = Put(KEYS.producer(member), b"{}", lease=LEASE)
        self.buffer.revision = channel.engine.transact("put", [], [record], []).revision
        self.buffer.update_targets()

    def want(self, *bodies: bytes | PayloadRef, options: DeliveryOptions | None = None) -> list[PendingMessage]:
        parcels = [PendingMessage(body, options) for body in bodies]
        self.buffer.waiting.extend(parcels)
        return parcels

    def learn(self) -> None:
        self.room.learn(self.channel.items(KEYS.room))

    def plan(self, now=0.0):
        """Plan a transaction that holds this producer's write alone."""
        self.reservation = CapacityReservation(self.room)
        write_batch = self.buffer.plan(now, self.reservation)
        if write_batch is not None:
            compares, actions = self.reservation.plan()
            write_batch.compares += compares
            write_batch.actions += actions
        return write_batch

    def commit(self, write_batch: WriteBatch) -> bool:
        """Commit a write and return whether it was applied. After a conflict, update the cached state."""
        result = self.channel.engine.transact("put", write_batch.compares, write_batch.actions, [])
        if result.succeeded:
            self.buffer.put(write_batch)
            self.reservation.done(result.revision)
        else:
            self.buffer.requeue(write_batch)
            self.learn()
        return result.succeeded

    def put_all(self) -> list[WriteBatch]:
        """Write all messages that fit."""
        done: list[WriteBatch] = []
        while (write_batch := self.plan(5.0)) is not None:
            if self.commit(write_batch):
                done.append(write_batch)
        return done


# -- routing


@pytest.mark.row("channels:A62")
@pytest.mark.parametrize("at_once", [1, 7, 300])
def test_round_robin_over_owned_sub_channels(at_once: int) -> None:
    channel = Channel(5, read="124")
    producer = channel.producer()
    for first in range(0, 300, at_once):
        producer.want(*(b"%d" % number for number in range(first, min(300, first + at_once))))
        producer.put_all()
    counts: Counter[str] = Counter()
    for sub, _, batch in channel.batches():
        counts[sub] += len(batch.bodies)
    assert counts == {"1": 100, "2": 100, "4": 100}


@pytest.mark.parametrize(("unready", "expected"), [("", "123"), ("2", "13"), ("13", "2"), ("123", "123")])
def test_routing_prefers_ready_owners(unready, expected):
    channel = Channel(4, read="123")
    producer = channel.producer()
    channel.roster.unready = frozenset(f"consumer {sub}" for sub in unready)
    producer.buffer.update_targets()
    producer.want(*[b"x"] * 12)
    producer.put_all()
    assert {sub for sub, _, _ in channel.batches()} == set(expected)


def test_without_consumers_one_sub_channel_keeps_the_order() -> None:
    channel = Channel(2)
    channel.producer().want(b"x")
    producer = channel.producer()
    producer.want(b"a", b"b")
    producer.put_all()
    assert {sub for sub, _, _ in channel.batches()} == {"1"}


def test_closing_or_stale_sub_channel_is_skipped() -> None:
    channel = Channel(3)
    subs = channel.roster.subs
    subs["1"] = attrs.evolve(subs["1"], is_open=False)
    producer = channel.producer()
    producer.buffer.avoid("2", subs["2"].revision)
    producer.want(*[b"x"] * 4)
    producer.put_all()
    assert {sub for sub, _, _ in channel.batches()} == {"3"}
    producer.buffer.avoid("3", subs["3"].revision)
    assert not producer.buffer.has_target
    assert producer.plan() is None
    touched = channel.engine.transact("put", [], [Put(KEYS.sub("2"), b"{ }", lease=LEASE)], []).revision
    subs["2"] = attrs.evolve(subs["2"], revision=touched)
    producer.buffer.update_targets()
    producer.want(b"x")
    assert len(producer.put_all()) == 1


# -- transactions


def test_transactions_fit_store_limits() -> None:
    channel = Channel(100, capacity=10_000, scope="sub-channel")
    producer = channel.producer()
    producer.want(
        *[b"x"] * (2 * MAX_MESSAGES + 100),
        *[bytes(TransactionLimits().size // 3 - MESSAGE_OVERHEAD)] * 7,
        bytes(TransactionLimits().size + 1),
        b"x",
    )
    write_batches = producer.put_all()
    assert len(write_batches) == 3 + 3 + 1  # split by count, split by size, one oversized message
    limit = StoreLimits().max_operations
    for write_batch in write_batches:
        assert len(write_batch.counts) <= MAX_TARGETS
        assert len(write_batch.compares) <= limit
        assert len(write_batch.actions) <= limit
        assert (
            sum(parcel.size for parcel in write_batch.pending) <= TransactionLimits().size
            or len(write_batch.pending) == 1
        )
    assert len(write_batches[0].pending) == MAX_MESSAGES
    assert len({sub for sub, _, _ in channel.batches()}) >= 3 * MAX_TARGETS, "each has others"


def test_unapplied_messages_return_to_the_front() -> None:
    producer = Channel(2).producer()
    first = producer.want(b"a", b"b", b"c")
    write_batch = producer.plan()
    assert write_batch is not None
    assert [parcel.state for parcel in first] == ["sent"] * 3
    assert not first[0].is_unsent
    last = producer.want(b"d")
    producer.buffer.requeue(write_batch)
    assert list(producer.buffer.waiting) == [*first, *last]
    assert all(parcel.is_unsent for parcel in first)
    producer.put_all()
    assert {parcel.state for parcel in first + last} == {"put"}


def test_removed_producer_is_fenced() -> None:
    channel = Channel()
    producer = channel.producer()
    producer.want(b"x")
    write_batch = producer.plan()
    assert write_batch is not None
    channel.engine.transact("put", [], [Put(KEYS.producer("p"), b"{ }", lease=LEASE)], [])
    assert not producer.commit(write_batch)
    assert channel.batches() == []


def test_evidence_key_exists_only_if_the_write_was_applied() -> None:
    channel = Channel(3)
    producer = channel.producer()
    for _ in range(5):
        producer.want(b"x", b"y")
        write_batch = producer.plan()
        assert write_batch is not None
        batch, offsets, first = producer.buffer.evidence(write_batch)
        sub = offsets.removeprefix(f"{KEYS.root}/offsets/").partition("/")[0]
        assert batch == KEYS.batch(sub, "p", first)
        assert channel.engine.get(batch) is None
        assert producer.commit(write_batch)
        assert channel.engine.get(batch) is not None


def test_batch_records_options_and_preceding_bytes() -> None:
    channel = Channel()
    producer = channel.producer()
    producer.want(b"abc")
    producer.put_all()
    producer.want(b"x", PayloadRef("p/1", 70))
    producer.want(b"y", options=DeliveryOptions(priority=3))
    producer.buffer.weight = 4
    producer.put_all()
    (_, zero, _), (_, one, batch) = channel.batches()
    assert (zero, one) == (0, 1)
    assert batch == Batch(1, 5.0, 4, [b"x", PayloadRef("p/1", 70), b"y"], {2: DeliveryOptions(priority=3)}, None, 3)


# -- capacity


@pytest.mark.parametrize("scope", ["channel", "sub-channel"])
def test_full_sub_channel_does_not_block_others(scope: str) -> None:
    """This applies only with `scope="sub-channel"`."""
    channel = Channel(40, capacity=2, scope=scope)
    producer = channel.producer()
    producer.want(*[b"x"] * 200)
    producer.put_all()
    assert len(producer.buffer.waiting) == (200 - 80 if scope == "sub-channel" else 198)
    channel.free("40", 1, 1)
    producer.learn()
    producer.put_all()
    assert channel.batches()[-1][0] == "40" or scope == "channel"
    assert len(producer.buffer.waiting) == (200 - 81 if scope == "sub-channel" else 197)


STEPS = st.tuples(
    st.sampled_from(["want", "want", "plan", "plan", "plan", "commit", "commit", "free", "learn", "lost"]),
    st.integers(0, 2),
    st.integers(1, 5),
)


@given(
    st.lists(STEPS, max_size=60),
    st.integers(1, 3),
    st.none() | st.integers(1, 8),
    st.none() | st.integers(5, 20),
    st.sampled_from(["channel", "sub-channel"]),
)
def test_producers_respect_capacity_and_order(
    steps: list[tuple[str, int, int]], subs: int, capacity: int | None, capacity_bytes: int | None, scope: str
) -> None:
    channel = Channel(subs, capacity=capacity, capacity_bytes=capacity_bytes, scope=scope)
    producers = [channel.producer(name) for name in "abc"]
    planned: dict[int, WriteBatch] = {}
    done: dict[str, tuple[int, int]] = {}
    wanted = Counter[int]()

    def check() -> None:
        held: dict[str, tuple[int, int]] = {}
        for sub, _, batch in channel.batches():
            count, size = held.get(sub, (0, 0))
            held[sub] = count + len(batch.bodies), size + sum(map(len, batch.bodies))  # type: ignore[arg-type]
        open_now = {
            sub: (count - done.get(sub, (0, 0))[0], size - done.get(sub, (0, 0))[1])
            for sub, (count, size) in held.items()
        }
        groups = [[one] for one in open_now.values()] if scope == "sub-channel" else [list(open_now.values())]
        for group in groups:
            assert capacity is None or sum(count for count, _ in group) <= capacity
            assert capacity_bytes is None or sum(size for _, size in group) <= capacity_bytes

    def commit(which: int) -> None:
        producers[which].commit(planned.pop(which))
        check()

    for what, which, count in steps:
        producer = producers[which]
        if what == "want":
            producer.want(*(b"%d" % (wanted[which] + place) + b"." * place for place in range(count)))
            wanted[which] += count
        elif what == "plan" and which not in planned:
            write_batch = producer.plan()
            if write_batch is not None:
                planned[which] = write_batch
        elif what == "commit" and which in planned:
            commit(which)
        elif what == "free":
            for sub, _, batch in channel.batches():
                finished = done.get(sub, (0, 0))
                held_now = [body for one, _, each in channel.batches() if one == sub for body in each.bodies]
                more = held_now[finished[0] : finished[0] + count]
                done[sub] = finished[0] + len(more), finished[1] + sum(map(len, more))  # type: ignore[arg-type]
                channel.free(sub, *done[sub])
                assert batch.bodies
                break
        elif what == "learn":
            producer.learn()
        elif what == "lost" and which not in planned:
            producer.room.forget()
    for which in list(planned):
        commit(which)
    for which, name in enumerate("abc"):
        producer = producers[which]
        producer.learn()
        producer.put_all()
        check()
        if capacity is None and capacity_bytes is None:
            assert not producer.buffer.waiting
        numbers: dict[str, list[int]] = {}
        for sub, first, batch in channel.batches(name):
            mine = numbers.setdefault(sub, [])
            assert first == len(mine), "there are no holes"
            mine += [int(bytes(body).rstrip(b".")) for body in batch.bodies]  # type: ignore[arg-type]
        for mine in numbers.values():
            assert mine == sorted(mine)
        total = sorted(number for mine in numbers.values() for number in mine)
        assert total == list(range(wanted[which] - len(producer.buffer.waiting)))
