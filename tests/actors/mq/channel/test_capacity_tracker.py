"""`CapacityTracker`: freed counters may be stale, but reservations are exact."""

import random
from math import inf
from random import Random
from typing import Any

import pytest
import trio
import trio.testing
from msgspec.structs import replace

from actors.mq import open_channels
from actors.mq._channel._capacity import CapacityReservation, CapacityTracker
from actors.mq._channel._keys import DEAD, ChannelKeys
from actors.mq._channel._limits import TransactionLimits
from actors.mq._channel._records import Meta, Total, encode_packed, read
from leases import Changed, Compare, Get, KeyValue, MemoryStore, Put, Removed
from leases.memory import Retention
from leases.memory._engine import Engine
from tests._scale import scaled

KEYS = ChannelKeys.of("main", 7)
PLAIN = Meta(
    kind="mpmc",
    name=None,
    ttl=90,
    capacity=None,
    capacity_bytes=None,
    scope="channel",
    max_deliveries=10,
    shared_lease=9,
    payload_lease=2,
    payload_store="memory",
)


def tracker_of(**settings: Any) -> CapacityTracker:
    return CapacityTracker("memory", KEYS, replace(PLAIN, **settings), TransactionLimits(), Random())


def total(key: str, count: int, size: int, revision: int = 5) -> KeyValue:
    return KeyValue(key, encode_packed(Total(count=count, size=size)), 3, revision, 2, 9)


def test_unlimited_channel_has_infinite_capacity() -> None:
    room = tracker_of()
    assert not room.is_limited
    assert room.left("1") == (inf, inf)


def test_channel_scope_shares_capacity() -> None:
    room = tracker_of(capacity=10, capacity_bytes=100)
    assert room.left("1") == (10, 100)
    room.learn([total(KEYS.taken("all"), 8, 90), total(KEYS.freed("1"), 2, 20), total(KEYS.freed("2"), 3, 30)])
    assert room.left("1") == room.left("2") == (7, 60)


def test_dead_letters_do_not_affect_capacity() -> None:
    room = tracker_of(capacity=10)
    room.learn([total(KEYS.taken("all"), 8, 0), total(KEYS.freed(DEAD), 5, 0)])
    assert room.left("1")[0] == 2


def test_sub_channel_scope_has_separate_capacities() -> None:
    room = tracker_of(capacity=10, scope="sub-channel")
    room.learn([total(KEYS.taken("1"), 12, 90), total(KEYS.freed("1"), 2, 20), total(KEYS.freed("2"), 0, 0)])
    assert [room.left(sub)[0] for sub in "123"] == [0, 10, 10]


def test_reservation_uses_compare_and_swap() -> None:
    room = tracker_of(capacity=10)
    taking = CapacityReservation(room)
    taking.add("1", 1, 5)
    taking.add("2", 1, 15)
    assert taking.left("1")[0] == 8
    assert taking.plan() == (
        [Compare.unmodified(KEYS.taken("all"), 0)],
        [Put(KEYS.taken("all"), encode_packed(Total(count=2, size=20)), lease=9)],
    )
    taking.done(77)
    assert room.left("1")[0] == 8
    assert room.take("all", 1, 1) == [(KEYS.taken("all"), 77, Total(count=3, size=21))]
    room.forget()
    assert room.take("all", 1, 1)[0].revision == 0


def test_stale_counter_update_is_ignored() -> None:
    room = tracker_of(capacity=10)
    room.learn([total(KEYS.taken("all"), 8, 0, revision=7)])
    room.learn([total(KEYS.taken("all"), 3, 0, revision=6)])
    room.follow([Removed(KEYS.taken("all"), 5)])
    room.replace_all([], 6)
    assert room.left("1")[0] == 2
    room.follow([Changed(total(KEYS.freed("1"), 1, 0, revision=8)), Removed(KEYS.taken("all"), 8)])
    assert room.left("1")[0] == 11


def test_own_block_counts_before_the_blocks_of_other_clients_are_emptied() -> None:
    room = tracker_of(capacity=5000)
    room.enable_blocks()
    taken, own = writes = room.take("all", 1, 0)
    room.committed(writes, 5)
    assert own.total is not None
    other = KEYS.spare("1" if own.key == KEYS.spare("0") else "0")
    room.learn([total(taken.key, 4999, 0, revision=6), total(other, 10, 0, revision=6)])
    assert [write.key for write in room.take("all", own.total.count + 1, 0)] == [taken.key, own.key]
    assert [write.key for write in room.take("all", own.total.count + 2, 0)] == [taken.key, own.key, other]


class Client:
    """A client that reserves capacity, and updates its view only on conflicts and occasional reads."""

    def __init__(self, store: Engine, **settings: Any) -> None:
        self.store = store
        self.room = tracker_of(**settings)

    def look(self) -> None:
        page = self.store.page(KEYS.room, limit=1000, after="", keys_only=False, revision=0)
        self.room.replace_all(page.items, page.revision)

    def put(self, count: int, size: int) -> bool:
        """Reserve capacity and return whether there was enough."""
        while True:
            taking = CapacityReservation(self.room)
            if taking.left("1")[0] < count or taking.left("1")[1] < size:
                return False
            taking.add("1", count, size)
            compares, actions = taking.plan()
            assert len(compares) == len({compare.key for compare in compares}) <= 120
            reads = [Get(compare.key) for compare in compares]
            result = self.store.transact("commit", compares, actions, reads)
            if result.succeeded:
                taking.done(result.revision)
                return True
            answers = dict(zip([compare.key for compare in compares], result.answers, strict=True))
            if self.room.on_conflict(compares, answers):
                self.room.enable_blocks()


@pytest.mark.row("channels:A46")
@pytest.mark.parametrize("capacity", [3, 1000, 5000])
@pytest.mark.parametrize("seed", range(scaled(1, 2, soak=4)))
def test_capacity_is_exact_with_blocks_and_crashes(capacity: int, seed: int) -> None:
    random.seed(seed)  # for the choice of shards
    store = Engine("memory", random=Random(seed), retention=Retention(), quota=1 << 30)
    store.grant(90, 9, 0.0)
    clients = [Client(store, capacity=capacity) for _ in range(12)]
    put = [0, 0]
    done = [0, 0]
    ahead = False
    for _ in range(500):
        place = random.randrange(len(clients))
        client, count = clients[place], random.choice((1, 1, 2, 40))
        if random.random() < 0.02:
            clients[place] = Client(store, capacity=capacity)  # replaces a crashed client
        elif random.random() < 0.1:
            client.look()
        elif random.random() < 0.2:
            done = [random.randint(done[0], put[0]), put[1] if done[0] == put[0] else done[1]]
            freed = Put(KEYS.freed("1"), encode_packed(Total(count=done[0], size=done[1])), lease=9)
            store.transact("put", [], [freed], [])
        elif client.put(count, 7 * count):
            put = [put[0] + count, put[1] + 7 * count]
        assert put[0] - done[0] <= capacity
        page = store.page(KEYS.room, limit=1000, after="", keys_only=False, revision=0)
        there = {item.key: read(Total, "memory", item) for item in page.items}
        spare = [found for key, found in there.items() if key.startswith(KEYS.spare(""))]
        ahead = ahead or bool(spare)
        taken = there.get(KEYS.taken("all"), Total())
        assert [taken.count - sum(one.count for one in spare), taken.size - sum(one.size for one in spare)] == put
    assert ahead is (capacity > 1000)
    for client in clients:  # all capacity is used, including the blocks of crashed clients
        client.look()
        while client.put(1, 7):
            put[0] += 1
    assert put[0] - done[0] == capacity


def test_listing_of_a_restored_store_replaces_counters_from_lost_revisions() -> None:
    room = tracker_of(capacity=10)
    room.learn([total(KEYS.taken("all"), 8, 0, revision=7)])
    room.replace_all([total(KEYS.taken("all"), 3, 0, revision=4)], 9)
    assert room.left("1")[0] == 7


@pytest.mark.parametrize("scope", ["channel", "sub-channel"])
async def test_deleted_counter_restarts_from_zero(scope: Any, autojump_clock: trio.testing.MockClock) -> None:
    store = MemoryStore()
    async with open_channels(store) as kv, kv.producer("jobs", capacity=10, scope=scope) as jobs:
        await jobs.put(b"1")
        taken = ChannelKeys.of("default", jobs.channel).taken("all" if scope == "channel" else "1")
        assert await store.delete(taken)
        with trio.fail_after(5):
            await jobs.put(b"2")
        assert await store.get(taken) is not None
