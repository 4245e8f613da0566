"""Rebalancing: each message goes to one consumer while consumers join, leave and crash."""

from collections import Counter
from collections.abc import Sequence
from random import Random

import pytest
import trio

from actors.mq import MPSC, ChannelClient, ChannelSnapshot, Consumer, ConsumerPresent, Producer
from leases import Change, Changed
from tests._scale import scaled

from .._clients import Process, SharedStores, consume, is_empty, keys_of, numbers, own_lease, take

SOON = 1.0
"""Seconds in which all unblocked work completes."""


async def open_consumers(*clients: ChannelClient) -> list[Consumer]:
    """Open a consumer in each process concurrently."""
    opened: dict[int, Consumer] = {}

    async def open_(place: int, kv: ChannelClient) -> None:
        opened[place] = await kv.open_consumer("frames")

    async with trio.open_nursery() as nursery:
        for place, kv in enumerate(clients):
            nursery.start_soon(open_, place, kv)
    return [opened[place] for place in range(len(clients))]


def subs_of(consumer: Consumer) -> list[str]:
    """Return the sub-channels that a consumer owns."""
    return sorted(feed.sub for feed in consumer.snapshot().feeds)


async def channel(process: Process) -> ChannelSnapshot:
    return await process.kv.channel("frames")


async def owners(process: Process) -> dict[str, str | None]:
    return {sub.name: sub.owner for sub in (await channel(process)).subs}


async def waiting(process: Process) -> dict[str, int]:
    """Return the message count of each sub-channel."""
    return {sub.name: sub.messages for sub in (await channel(process)).subs}


class DrainingConsumers:
    """Consumers that acknowledge continuously and record their messages."""

    def __init__(self, nursery: trio.Nursery) -> None:
        self.got: dict[str, list[object]] = {}
        self._nursery = nursery

    def add(self, consumer: Consumer) -> None:
        self.got[consumer.member] = []
        self._nursery.start_soon(self._eat, consumer)

    async def _eat(self, consumer: Consumer) -> None:
        async for message in consumer:
            self.got[consumer.member].append(message.payload)
            await message.ack()
            await trio.sleep(0.001)

    @property
    def all(self) -> Counter[object]:
        return Counter(payload for payloads in self.got.values() for payload in payloads)


# -- claims


@pytest.mark.row("channels:A57")
@pytest.mark.row("channels:A54")
async def test_concurrent_consumers_get_one_sub_channel_each(shared: SharedStores, a: Process, b: Process) -> None:
    """Missing sub-channels are created by compare-and-swap, without a lock."""
    consumers = await open_consumers(*[a.kv, b.kv] * 4)
    await trio.sleep(SOON)
    assert [len(subs_of(one)) for one in consumers] == [1] * 8
    owned = await owners(a)
    assert sorted(owned) == [str(number) for number in range(1, 9)]
    assert {sub for one in consumers for sub in subs_of(one)} == set(owned)
    assert set(owned.values()) == {one.member for one in consumers}


@pytest.mark.row("channels:A54")
async def test_contended_sub_channel_has_one_owner(shared: SharedStores, a: Process, b: Process) -> None:
    """The write log shows that an owner is replaced only after it has left."""
    async with a.kv.producer("frames") as producer:
        first = await open_consumers(*[a.kv] * 4)
        await trio.sleep(SOON)
        keys = keys_of(producer)
        await producer.put_many(numbers(100))
        claims: list[Change] = []
        async with (
            shared.store.watch(keys.owner(""), after=shared.store.state().revision) as changes,
            trio.open_nursery() as nursery,
        ):

            async def follow() -> None:
                while True:
                    claims.extend((await changes.receive()).changes)

            nursery.start_soon(follow)
            for one in first:
                nursery.start_soon(one.aclose)
            late = await open_consumers(*[a.kv, b.kv] * 8)
            await trio.sleep(10)
            nursery.cancel_scope.cancel()
        assert {claim.key for claim in claims} >= {keys.owner(str(sub)) for sub in range(1, 5)}
        # No claim was overwritten.
        assert {claim.item.version for claim in claims if isinstance(claim, Changed)} == {1}
        assert {one.member for one in late} == set((await owners(a)).values())
        got = await consume(late[0], 100, within=30)
        got += [payload for one in late for payload in await _rest(one)]
        assert Counter(got) == Counter(numbers(100))


async def _rest(consumer: Consumer) -> list[object]:
    """Consume all available messages."""
    got: list[object] = []
    while not await is_empty(consumer, 0.1):
        got += await consume(consumer, 1)
    return got


@pytest.mark.row("channels:A54")
async def test_late_claim_does_not_replace_the_owner(shared: SharedStores, a: Process, b: Process) -> None:
    async with a.kv.producer("frames") as producer:
        b.store.faults.next("commit", "slow")
        b.store.faults.next("commit", "slow", delay=2)
        late = await b.kv.open_consumer("frames")
        await trio.sleep(1)
        key = keys_of(producer).owner("1")
        await shared.store.create(key, b"faster", lease=own_lease(producer))
        await trio.sleep(3)
        item = await shared.store.get(key)
        assert item is not None
        assert item.value == b"faster"
        assert subs_of(late) == ["2"]
        await shared.store.delete(key)
        await trio.sleep(SOON)
        assert sorted(subs_of(late)) == ["1", "2"]


@pytest.mark.row("channels:A58")
async def test_creation_race_yields_two_sub_channels(shared: SharedStores, a: Process, b: Process) -> None:
    """Both act on the same stale member list, and the loser retries."""
    c = await shared.process("c")
    async with c.kv.consumer("frames"):
        for process in (a, b):
            process.store.faults.next("receive", "slow", delay=0.5, times=4)
        consumers = await open_consumers(a.kv, b.kv)
        await trio.sleep(5)
        owned = await owners(c)
        assert len(owned) == 3
        assert {one.member for one in consumers} < set(owned.values())


@pytest.mark.row("channels:A61")
async def test_producers_without_a_consumer_share_one_sub_channel(shared: SharedStores, a: Process, b: Process) -> None:
    """The first sub-channel is created with the channel."""
    producers = [await process.kv.open_producer("frames") for process in (a, b) * 2]
    for producer in producers:
        await producer.put_many([producer.member.encode()] * 5)
    (sub,) = (await channel(a)).subs
    assert {offset.producer for offset in sub.offsets} == {producer.member for producer in producers}
    assert sub.messages == 20
    async with b.kv.consumer("frames") as frames:
        got = Counter(await consume(frames, 20))
        assert got == {producer.member.encode(): 5 for producer in producers}


@pytest.mark.row("channels:A62")
@pytest.mark.parametrize("together", [False, True], ids=["one by one", "at once"])
async def test_producer_rotates_over_owned_sub_channels(a: Process, b: Process, together: bool) -> None:
    async with a.kv.producer("frames") as producer:
        consumers = await open_consumers(b.kv, b.kv, b.kv)
        await trio.sleep(SOON)
        if together:
            await producer.put_many(numbers(300))
        else:
            for payload in numbers(300):
                await producer.put(payload)
        assert await waiting(a) == {"1": 100, "2": 100, "3": 100}
        assert len(consumers) == 3


@pytest.mark.row("channels:A63")
async def test_producer_writes_no_keys_for_unused_sub_channels(shared: SharedStores, a: Process, b: Process) -> None:
    consumers = await open_consumers(*[b.kv] * 8)
    await trio.sleep(SOON)
    before = set(await shared.keys())
    async with a.kv.producer("frames") as producer:
        assert set(await shared.keys()) - before == {producer._engine.membership.key}
        await producer.put(b"0")
        assert len(await shared.keys(f"{keys_of(producer).root}/log/")) == 1
    assert len(consumers) == 8


@pytest.mark.row("channels:A64")
async def test_producer_follows_ownership_changes(shared: SharedStores, a: Process, b: Process) -> None:
    """A producer promptly sees consumers join and leave."""
    async with a.kv.producer("frames") as producer, b.kv.consumer("frames"):
        await producer.put_many(numbers(10))
        assert await waiting(a) == {"1": 10}
        second = await a.kv.open_consumer("frames")
        await trio.sleep(SOON)
        await producer.put_many(numbers(10))
        assert await waiting(a) == {"1": 15, "2": 5}
        b.store.partition()  # prevents a takeover from the second consumer
        await second.aclose()
        await trio.sleep(SOON)
        await producer.put_many(numbers(10))
        assert await waiting(a) == {"1": 25, "2": 5}
        b.store.heal()
        await trio.sleep(10)  # its watch reconnects after a backoff
        await producer.put_many(numbers(10))
        assert await waiting(a) == {"1": 35, "2": 5}  # one sub-channel per owner


# -- unreadable sub-channels


@pytest.mark.row("channels:A56")
@pytest.mark.parametrize("has_owner", [False, True])
async def test_sub_channel_with_a_corrupt_record_is_skipped(
    shared: SharedStores, a: Process, b: Process, has_owner: bool
) -> None:
    async with a.kv.producer("frames") as producer:
        before = await a.kv.open_consumer("frames")
        if not has_owner:
            await before.aclose()
        key = keys_of(producer).sub("1")
        lease = producer._engine.membership.meta.shared_lease
        await shared.store.put(key, b"no record", lease=lease)
        async with b.kv.consumer("frames") as frames:
            await trio.sleep(SOON)
            assert "1" not in subs_of(frames)
            if not has_owner:
                assert subs_of(frames) == ["2"]
            await producer.put_many(numbers(6))
            if has_owner:  # it also owns an open sub-channel
                assert len(await consume(before, 3)) == len(await consume(frames, 3)) == 3
            else:
                assert await consume(frames, 6) == numbers(6)
            assert [damaged.key for damaged in (await channel(a)).damaged] == [key]


@pytest.mark.row("channels:A56")
@pytest.mark.row("channels:A55")
async def test_unreadable_sub_channel_is_released_and_reported(shared: SharedStores, a: Process, b: Process) -> None:
    """The claim is released, so that the sub-channel can be read once it is repaired."""
    async with a.kv.producer("frames") as producer:
        keys, lease = keys_of(producer), producer._engine.membership.meta.shared_lease
        await producer.put_many(numbers(3))
        await shared.store.put(keys.offsets("1", "nobody"), b"no offsets", lease=lease)
        async with b.kv.consumer("frames") as frames:
            await trio.sleep(SOON)
            assert subs_of(frames) == ["2"]
            assert list(frames.snapshot().set_aside) == ["1"]
            assert "offsets/1/nobody" in frames.snapshot().set_aside["1"]
            await producer.put(b"3")
            assert await consume(frames, 1) == [b"3"]
            assert (await owners(a))["1"] is None
            await shared.store.delete(keys.offsets("1", "nobody"))
            async with a.kv.consumer("frames") as another:
                assert await consume(another, 3) == numbers(3)


@pytest.mark.row("channels:A56")
@pytest.mark.parametrize("kind", ["mpsc", "mpmc"])
@pytest.mark.parametrize("calls", range(4))
async def test_transient_error_does_not_mark_a_sub_channel_unreadable(
    a: Process, b: Process, kind: str, calls: int
) -> None:
    """The store is briefly unavailable while the offsets are loaded."""
    async with a.kv.producer("frames", kind=MPSC if kind == "mpsc" else None) as producer:
        await producer.put_many(numbers(3))
        frames = await b.kv.open_consumer("frames")
        b.store.faults.next("any", "slow", times=calls)
        b.store.faults.next("any", "error", times=3)
        assert await consume(frames, 3, within=30) == numbers(3)
        assert subs_of(frames) == ["1"]
        assert frames.snapshot().set_aside == {}


@pytest.mark.row("channels:A55")
@pytest.mark.parametrize("kind", ["mpsc", "mpmc"])
async def test_failed_consumer_open_leaves_no_claim(shared: SharedStores, a: Process, b: Process, kind: str) -> None:
    async with a.kv.producer("frames", kind=MPSC if kind == "mpsc" else None) as producer:
        await producer.put(b"0")
        b.store.faults.next("commit", "error", error=ZeroDivisionError("a mistake in a store"))
        with pytest.raises(ZeroDivisionError):
            await b.kv.open_consumer("frames")
        assert await owners(a) == {"1": None}
        async with a.kv.consumer("frames") as frames:
            assert await consume(frames, 1) == [b"0"]


# -- failover


@pytest.mark.row("channels:A65")
async def test_close_hands_over_immediately(shared: SharedStores, a: Process, b: Process) -> None:
    """Acks are written first. The member record and its claims are then deleted atomically."""
    async with a.kv.producer("frames") as producer, trio.open_nursery() as nursery:
        leaving, staying = await open_consumers(a.kv, b.kv)
        await trio.sleep(SOON)
        await producer.put_many(numbers(20))
        mine = await take(leaving, 10)
        for message in mine[:5]:
            await message.ack()
        expected = {message.payload for message in mine[5:]}
        others = {message.payload for message in await take(staying, 10)}
        assert expected.isdisjoint(others)
        async with shared.store.watch(keys_of(producer).roster, after=shared.store.state().revision) as changes:
            nursery.start_soon(leaving.aclose)
            gone = {change.key for change in (await changes.receive()).changes}
        start = trio.current_time()
        assert gone == {keys_of(producer).consumer(leaving.member), keys_of(producer).owner(subs_of_closed(leaving))}
        assert set(await consume(staying, 5)) == expected
        assert trio.current_time() - start <= 0.1


def subs_of_closed(consumer: Consumer) -> str:
    """Return the last sub-channel of a closed consumer."""
    (feed,) = consumer.snapshot().feeds
    return feed.sub


@pytest.mark.row("channels:A66")
@pytest.mark.parametrize("kind", ["mpsc", "mpmc"])
async def test_unreleased_claim_expires_with_its_lease(shared: SharedStores, a: Process, b: Process, kind: str) -> None:
    """No other consumer reads the sub-channel until the lease expires."""
    async with a.kv.producer("frames", kind=MPSC if kind == "mpsc" else None) as producer:
        frames = await b.kv.open_consumer("frames")
        await producer.put(b"0")
        await trio.sleep(SOON)
        b.store.faults.next("revoke", "error")
        start = trio.current_time()
        await frames.aclose()
        assert await owners(a) == {"1": frames.member}
        if kind == "mpsc":
            with pytest.raises(ConsumerPresent):
                await b.kv.open_consumer("frames")
            await trio.sleep(91)
        async with b.kv.consumer("frames") as another:
            assert await consume(another, 1, within=91) == [b"0"]
        assert 30 <= trio.current_time() - start <= 92


@pytest.mark.row("channels:A67")
async def test_failover_to_a_live_consumer(shared: SharedStores, a: Process, b: Process) -> None:
    async with a.kv.producer("frames") as producer:
        dying, living = await open_consumers(b.kv, a.kv)
        await trio.sleep(SOON)
        await producer.put_many(numbers(100))
        held = [message.payload for message in await take(dying, 10)]
        await trio.sleep(SOON)
        assert len(await consume(living, 50)) == 50
        await b.kill()
        got = await consume(living, 50, within=92)
        assert set(held) < set(got)
        assert len(set(got)) == 50
        assert await is_empty(living)


# -- rebalancing


async def leave_all_to(consumers: Sequence[Consumer], heir: Consumer) -> None:
    for one in consumers:
        if one is not heir:
            await one.aclose()
    await trio.sleep(SOON)


@pytest.mark.row("channels:A68")
@pytest.mark.parametrize("shared", ["inline", "fetched"], indirect=True)
async def test_second_consumer_triggers_a_rebalance(shared: SharedStores, a: Process, b: Process) -> None:
    """Under load, no message is lost or duplicated."""
    consumers = await open_consumers(*[a.kv] * 4)
    await trio.sleep(SOON)
    async with b.kv.producer("frames") as producer, trio.open_nursery() as nursery:
        drainers = DrainingConsumers(nursery)
        await producer.put_many(numbers(400))
        assert set((await waiting(a)).values()) == {100}
        await leave_all_to(consumers, consumers[2])
        assert subs_of(consumers[2]) == ["1", "2", "3", "4"]
        drainers.add(consumers[2])
        await trio.sleep(0.1)
        async with b.kv.consumer("frames") as second:
            drainers.add(second)
            for first in range(400, 1400, 10):
                await producer.put_many(numbers(10, first))
                await trio.sleep(0.01)
            assert len(subs_of(second)) == len(subs_of(consumers[2])) == 2
            await trio.sleep(5)
            assert drainers.all == Counter(numbers(1400))
            assert len(drainers.got[second.member]) > 300
            await consumers[2].aclose()


@pytest.mark.row("channels:A68")
@pytest.mark.parametrize("seed", range(scaled(1, 4)))
async def test_rebalancing_converges(shared: SharedStores, a: Process, b: Process, seed: int) -> None:
    """After any sequence of joins, closes and dropped handles, the shares become even and stable."""
    random = Random(seed)
    c = await shared.process("c")
    here: list[Consumer] = [await c.kv.open_consumer("frames")]
    async with c.kv.producer("frames") as producer:
        await producer.put_many(numbers(1000))
        for _ in range(scaled(12, 25)):
            if random.random() < 0.6 or len(here) < 2:
                here.append(await random.choice([a, b, c]).kv.open_consumer("frames"))
            else:
                await here.pop(random.randrange(len(here))).aclose()
            await trio.sleep(random.choice([0.0, 0.001, 0.1, 7.0]))
        await trio.sleep(10)
        owned = await owners(c)
        assert None not in owned.values()
        assert {one.member for one in here} == set(owned.values())
        await trio.sleep(200)  # surplus sub-channels are removed
        owned = await owners(c)
        assert None not in owned.values()
        shares = Counter(owned.values())
        assert set(shares) == {one.member for one in here}
        assert max(shares.values()) - min(shares.values()) <= 1
        moved = [item.mod_revision for item in (await shared.store.range(keys_of(producer).roster)).items]
        await trio.sleep(scaled(300, 1000))
        assert moved == [item.mod_revision for item in (await shared.store.range(keys_of(producer).roster)).items]
        got = [payload for one in here for payload in await _rest(one)]
        assert Counter(got) == Counter(numbers(1000))
        assert {own_lease(one) for one in here} < set(shared.store.state().leases)


async def test_rebalance_waits_for_messages_in_flight(shared: SharedStores, a: Process, b: Process) -> None:
    """A sub-channel with messages in flight stays with its owner, and the new consumer creates another."""
    consumers = await open_consumers(a.kv, a.kv)
    await trio.sleep(SOON)
    producer: Producer = await a.kv.open_producer("frames")
    await producer.put_many(numbers(20))
    await leave_all_to(consumers, consumers[0])
    held = await take(consumers[0], 20)
    async with b.kv.consumer("frames") as second:
        assert await is_empty(second, 600)
        assert len(subs_of(consumers[0])) == 2
        for message in held:
            await message.ack()
        await trio.sleep(SOON)
        assert len(subs_of(second)) == 1
        assert await is_empty(second)
        assert await is_empty(consumers[0])
