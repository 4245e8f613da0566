"""Making channels, joining them, and what stays of those who end without a word."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest
import trio
import trio.testing

from actors.mq import (
    MPMC,
    MPSC,
    ChannelBroken,
    ChannelClosed,
    ChannelDiffers,
    ChannelNotFound,
    ChannelSettings,
    ConsumerPresent,
    SettingRefused,
    open_kv_client,
)
from leases import MemoryPayloads, MemoryStore, StoreClosed, StoreError, StoreLimits

from ._clients import consume, in_every_way, is_empty, keys_of, lease_of_payloads, numbers, own_lease, take

if TYPE_CHECKING:
    from actors.mq import Producer

    from ._clients import Process, Shared


# ---------------------------------------------------------------- made


@pytest.mark.row("channels:A1")
async def test_a_new_channel_has_its_leases_and_all_its_keys_are_bound(shared: Shared, a: Process) -> None:
    async with a.kv.producer("frames", ttl=60) as producer:
        attachment = producer._engine.membership
        leases = {attachment.meta.shared_lease, own_lease(producer)}
        assert set(shared.store.state().leases) == leases
        assert (await shared.memory.time_to_live(attachment.meta.payload_lease)).ttl == 60
        items = (await shared.store.range("")).items
        assert {item.lease for item in items if not item.key.startswith("ids/")} == leases
        assert len({item.create_revision for item in items if item.lease}) == 1  # there was no half of it


@pytest.mark.row("channels:A1")
async def test_whoever_dies_while_making_a_channel_leaves_nothing(shared: Shared) -> None:
    """Cut off before each of its calls, one after the other, until one comes through."""
    for calls in range(100):
        process = await shared.process(f"maker {calls}")
        process.store.faults.next("any", "slow", times=calls)
        process.store.faults.next("any", "partition", delay=1e9)
        opened: list[Producer] = []
        with trio.move_on_after(1):
            try:
                opened.append(await process.kv.open_producer("frames"))
            except StoreError:
                pass
        keys = [key for key in await shared.keys() if not key.startswith("ids/")]
        assert len(keys) in (0, 4)  # its name, what it is, a sub-channel, the producer: all of them or none
        await process.kill()
        await trio.sleep(91)
        assert [key for key in await shared.keys() if not key.startswith("ids/")] == []
        assert shared.store.state().leases == ()
        if opened:
            assert keys
            break
    assert calls > 3


@pytest.mark.row("channels:A2")
async def test_a_channel_is_joined_by_its_id(a: Process, b: Process) -> None:
    async with a.kv.producer("frames") as producer, b.kv.consumer(producer.channel) as frames:
        assert frames.channel == producer.channel
        assert own_lease(frames) != own_lease(producer)
        await producer.put(b"0")
        assert await consume(frames, 1) == [b"0"]
        async with b.kv.producer(producer.channel) as other:
            await other.put(b"1")
            assert await consume(frames, 1) == [b"1"]


@pytest.mark.row("channels:A3")
async def test_a_channel_that_is_not_there_cannot_be_joined_by_id(shared: Shared, a: Process) -> None:
    before = shared.store.state()
    for open_ in (a.kv.open_producer, a.kv.open_consumer):
        with pytest.raises(ChannelNotFound) as caught:
            await open_(999)
        assert caught.value.channel == "999"
    assert shared.store.state() == before
    assert len(a.kv.children) == 0


@pytest.mark.row("channels:A4")
@pytest.mark.parametrize("by", ["id", "name"])
async def test_a_channel_that_goes_while_it_is_joined_is_not_half_joined(
    shared: Shared, a: Process, b: Process, by: str
) -> None:
    async with a.kv.producer("frames") as producer:
        leases = set(shared.store.state().leases)
        b.store.faults.next("commit", "slow", delay=5)
        found: list[object] = []

        async def join() -> None:
            try:
                found.append(await b.kv.open_consumer(producer.channel if by == "id" else "frames"))
            except ChannelNotFound as error:
                found.append(error)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(join)
            await trio.sleep(1)
            await shared.store.delete(keys_of(producer).meta)
        await trio.sleep(1)
        (outcome,) = found
        if by == "id":
            assert isinstance(outcome, ChannelNotFound)
            assert set(shared.store.state().leases) == leases
        else:
            assert getattr(outcome, "channel", None) not in (None, producer.channel)
        assert await shared.keys(f"{keys_of(producer).roster}consumers/") == []


# ---------------------------------------------------------------- as it was asked for


@pytest.mark.row("channels:A5")
async def test_a_channel_is_not_what_somebody_else_asks_for_later(shared: Shared, a: Process, b: Process) -> None:
    there = {"kind": MPSC, "ttl": 60, "capacity": 5, "capacity_bytes": 100, "scope": "channel", "max_deliveries": 3}
    there |= {"max_dead_letters": 7, "dead_letter_policy": "drop_newest"}
    asked = {"kind": MPMC, "ttl": 61, "capacity": 6, "capacity_bytes": 99, "scope": "sub-channel", "max_deliveries": 4}
    asked |= {"max_dead_letters": 8, "dead_letter_policy": "drop_oldest"}
    found: Any = there
    async with a.kv.producer("frames", **found) as producer:
        before = shared.store.state()
        for setting, value in asked.items():
            other: Any = {setting: value}
            with pytest.raises(ChannelDiffers) as caught:
                await b.kv.open_producer("frames", **other)
            error = caught.value
            assert (error.setting, error.asked, error.found) == (setting, value, there[setting])
        assert shared.store.state() == before
        async with b.kv.producer("frames", **found), b.kv.producer("frames") as same:
            assert same._engine.membership.meta == producer._engine.membership.meta


@pytest.mark.row("channels:A109")
@pytest.mark.parametrize(
    ("setting", "value"),
    [
        ("ttl", 4), ("ttl", True), ("ttl", 60.0), ("ttl", "60"), ("capacity", 0), ("capacity", False),
        ("capacity_bytes", 0), ("max_deliveries", 0), ("max_dead_letters", 0), ("dead_letter_policy", "wait"),
        ("kind", "spmc"), ("scope", "all"), ("capcity", 5),
    ],
)  # fmt: skip
async def test_settings_are_refused_by_name(
    autojump_clock: trio.testing.MockClock, setting: str, value: object
) -> None:
    store = MemoryStore(limits=StoreLimits(min_ttl=5))
    given: Any = {"ttl": 60, setting: value}
    copy = dict(given)
    async with open_kv_client(store) as kv:
        before = store.state()
        for open_ in (kv.open_producer, kv.open_consumer):
            with pytest.raises(SettingRefused) as caught:
                await open_("frames", **given)
            assert (caught.value.setting, caught.value.value) == (setting, value)
        assert given == copy
        assert store.state() == before


@pytest.mark.row("channels:A109")
async def test_what_only_producers_or_consumers_have_is_checked_too(a: Process) -> None:
    for producers in ({"weight": 0}, {"weight": -1}, {"weight": True}, {"weight": 1.5}):
        given: Any = producers
        with pytest.raises(SettingRefused) as caught:
            await a.kv.open_producer("frames", **given)
        assert caught.value.setting == "weight"
    for setting, value in (
        ("prefetch", -1), ("window", 0), ("window", True), ("ack_within", 0), ("ack_within", float("nan")),
        ("stall_after", -1.0), ("delivery", "exactly-once"),
    ):  # fmt: skip
        given = {setting: value}
        with pytest.raises(SettingRefused) as caught:
            await a.kv.open_consumer("frames", **given)
        assert caught.value.setting == setting
    assert len(a.kv.children) == 0


@pytest.mark.row("channels:A109")
def test_settings_from_a_file_are_left_as_they_are() -> None:
    given = {"ttl": 60, "kind": MPSC}
    assert ChannelSettings.of(given) == ChannelSettings(ttl=60, kind=MPSC)
    assert given == {"ttl": 60, "kind": MPSC}


# ---------------------------------------------------------------- who may


@pytest.mark.row("channels:A10")
async def test_a_channel_for_one_consumer_has_one(a: Process, b: Process) -> None:
    async with a.kv.producer("frames", kind=MPSC) as producer:
        async with a.kv.consumer("frames") as frames:
            for channel in ("frames", producer.channel):
                with pytest.raises(ConsumerPresent) as caught:
                    await b.kv.open_consumer(channel)
                assert caught.value.instance == "a"
            await producer.put(b"0")
            assert await consume(frames, 1) == [b"0"]
            async with a.kv.consumer("frames", dead_letters=True):
                with pytest.raises(ConsumerPresent):
                    await b.kv.open_consumer("frames", dead_letters=True)
        async with b.kv.consumer("frames") as frames:
            await producer.put(b"1")
            assert await consume(frames, 1) == [b"1"]


@pytest.mark.row("channels:A110")
async def test_a_store_that_cannot_be_used_is_refused(shared: Shared, a: Process) -> None:
    async with a.kv.producer("frames") as producer:
        closed = shared.store.client("closed")
        await closed.aclose()
        async with open_kv_client(closed, payload=shared.payloads) as kv:
            with pytest.raises(StoreClosed):
                await kv.open_producer("frames")
        async with open_kv_client(shared.store.client("b"), payload=MemoryPayloads()) as kv:
            with pytest.raises(ChannelBroken) as caught:  # another payload store than the channel's
                await kv.open_consumer("frames")
            assert producer._engine.membership.meta.payload_store in caught.value.problem


# ---------------------------------------------------------------- gone


@pytest.mark.row("channels:A6")
@pytest.mark.parametrize("role", ["producer", "consumer"])
async def test_whoever_dies_is_gone_when_its_lease_is(shared: Shared, a: Process, b: Process, role: str) -> None:
    async with b.kv.producer("frames"):
        member = await (a.kv.open_producer("frames") if role == "producer" else a.kv.open_consumer("frames"))
        keys = keys_of(member)
        record = keys.producer(member.member) if role == "producer" else keys.consumer(member.member)
        item = await shared.store.get(record)
        assert item is not None
        assert item.lease == own_lease(member)
        await a.kill()
        start = trio.current_time()
        while await shared.store.get(record) is not None:  # noqa: ASYNC110 (nobody tells when)
            await trio.sleep(1)
        assert trio.current_time() - start <= 91


@in_every_way
@pytest.mark.row("channels:A7")
async def test_the_weight_of_a_producer_outlives_it(shared: Shared, a: Process, b: Process) -> None:
    heavy = await a.kv.open_producer("frames", weight=3)
    async with b.kv.producer("frames") as light:
        await heavy.put_many([b"heavy"] * 300)
        await light.put_many([b"light"] * 300)
        await a.kill()
        await trio.sleep(91)
        assert await shared.store.get(keys_of(heavy).producer(heavy.member)) is None
        async with b.kv.consumer("frames") as frames:
            got = await consume(frames, 200)
            assert got.count(b"heavy") == pytest.approx(150, abs=1)


@in_every_way
@pytest.mark.row("channels:A50")
async def test_a_channel_that_nobody_uses_goes(shared: Shared, a: Process, b: Process) -> None:
    producer, frames = await a.kv.open_producer("frames", ttl=60), await b.kv.open_consumer("frames")
    await producer.put_many([b"x" * 5000] * 20)
    held = await take(frames, 5)
    await held[0].ack()
    lease = lease_of_payloads(producer)
    await a.kill()
    await trio.sleep(100)
    assert (await shared.memory.usage(lease)).count == 19  # one uses it yet
    await b.kill()
    await trio.sleep(62)
    assert await shared.keys("channels/") == await shared.keys("names/") == []
    assert (await shared.memory.usage(lease)).count == 0
    assert " 0 leases, 0 of " in repr(shared.memory)
    again = await shared.process("c")
    async with again.kv.consumer("frames") as frames:
        assert frames.channel != producer.channel
        assert await is_empty(frames)


# ---------------------------------------------------------------- the two stores do not end together


@in_every_way
@pytest.mark.row("channels:A120")
async def test_lost_payloads_dead_letter_only_their_own_messages(shared: Shared, a: Process, b: Process) -> None:
    producer, frames = await a.kv.open_producer("frames"), await a.kv.open_consumer("frames")
    await producer.put_many([b"x" * 5000] * 3)
    await shared.memory.revoke(lease_of_payloads(producer))
    async with b.kv.producer("frames") as second:
        assert second.channel == producer.channel
        await second.put(b"y" * 5000)
    assert await consume(frames, 1) == [b"y" * 5000]
    assert await is_empty(frames)
    assert (await a.kv.channel("frames")).dead_letters.messages == 3


@in_every_way
@pytest.mark.row("channels:A120")
async def test_messages_that_end_before_the_payloads_are_an_error_and_no_wait(
    shared: Shared, a: Process, b: Process
) -> None:
    producer, frames = await a.kv.open_producer("frames"), await a.kv.open_consumer("frames")
    await producer.put_many(numbers(3))
    await shared.store.revoke(producer._engine.membership.meta.shared_lease)
    with trio.fail_after(60):
        with pytest.raises(ChannelClosed):
            await producer.put(b"3")
        with pytest.raises(ChannelClosed):
            while True:
                await frames.get()
        with pytest.raises(ChannelNotFound):
            await b.kv.open_consumer(producer.channel)
        async with b.kv.producer("frames") as anew, b.kv.consumer("frames") as others:
            assert anew.channel != producer.channel
            assert await is_empty(others)
